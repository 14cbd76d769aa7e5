//! Measures the traffic, CPU time and memory of an idle cluster.
//!
//! Its nodes run in a network namespace of their own, whose loopback device carries nothing else.

use std::{
    env,
    process::{Command, Stdio},
    time::Duration,
};

use rumormill_benches::{
    Outcome,
    process::{Process, end_with_parent},
    report::print_line,
    temp_dir::TempDir,
    usage::{Usage, loopback_traffic},
};

use crate::{
    node::NodeProcess,
    options::{Options, Part, Transports},
    row::{Required, Row},
    test_cluster::TestCluster,
};

pub(crate) fn measure(transports: Transports, options: &Options) -> Outcome<Vec<Row>> {
    let sizes = options.sizes_or(if options.is_quick { &[16] } else { &[16, 64] });
    let rows: Outcome<Vec<_>> =
        sizes.into_iter().map(|nodes| of_size(transports, options, nodes)).collect();
    Ok(rows?.concat())
}

fn of_size(transports: Transports, options: &Options, nodes: usize) -> Outcome<Vec<Row>> {
    let row = |figure: &str, value, required| Row {
        part: Part::Rest,
        transports,
        label: format!("{nodes} nodes: {figure}"),
        value,
        required,
    };
    // After this time, all nodes have contacted each other, and no conns are opened any more.
    let settle = Duration::from_secs(if options.is_quick { 3 } else { nodes as u64 + 10 });
    let Some(output) = start_in_namespace(transports, nodes, settle, options.span)? else {
        let why = "no network namespace (unshare, ip)".into();
        return Ok(vec![row("skipped", why, Required::Nothing)]);
    };
    let figures: Vec<f64> = output.split(' ').filter_map(|it| it.parse().ok()).collect();
    let [bytes, packets, cpu, resident] = figures[..] else { return Err(output.into()) };
    let is_counted = transports != Transports::One("unix");
    let required = Required::at_most(400.0, bytes, "<= 400");
    let required = match transports {
        // In a quick run, conns are still being opened.
        _ if options.is_quick => required.or_known(bytes, f64::INFINITY),
        Transports::One("udp") => required,
        // docs/reference/performance.md explains the difference.
        _ => required.or_known(bytes, KNOWN),
    };
    let on_wire = [
        row("bytes a second, each", format!("{bytes:.0}"), required),
        row("packets a second, each", format!("{packets:.2}"), Required::Nothing),
    ];
    let others = [
        row("CPU ms a second, each", format!("{cpu:.2}"), Required::Nothing),
        row("resident, each", format!("{resident:.1} MB"), Required::Nothing),
    ];
    Ok(on_wire.into_iter().filter(|_| is_counted).chain(others).collect())
}

/// Measures in a child process, and returns its figures; `None` if it gets no network namespace.
fn start_in_namespace(
    transports: Transports,
    nodes: usize,
    settle: Duration,
    span: Duration,
) -> Outcome<Option<String>> {
    let mut command = Command::new("unshare");
    command.args(["-rn", "sh", "-c", "ip link set lo up && exec \"$0\" \"$@\""]);
    command.arg(env::current_exe()?).args([INSIDE, transports.name(), &nodes.to_string()]);
    command.args([settle, span].map(|it| it.as_millis().to_string()));
    let Ok(mut process) = Process::of(command.stderr(Stdio::piped())) else { return Ok(None) };
    if process.line()? != INSIDE {
        return Ok(None);
    }
    let output = process.line()?;
    process.wait()?;
    if output.is_empty() { Err(process.errors()?.into()) } else { Ok(Some(output)) }
}

/// Measures a cluster in the namespace of this process, and prints the figures per node.
pub(crate) fn run_in_namespace(args: &[String]) -> Outcome {
    end_with_parent()?;
    print_line(INSIDE)?;
    let [transports, nodes, settle, span] = args else { return Err("four arguments".into()) };
    let transports = Transports::named(transports).ok_or("a transport")?;
    let (nodes, settle) = (nodes.parse()?, Duration::from_millis(settle.parse()?));
    let span = Duration::from_millis(span.parse()?);
    let temp_dir = TempDir::create()?;
    let mut cluster = TestCluster::joined(transports, temp_dir.path(), nodes)?;
    cluster.listen_for(settle)?;
    let before = (loopback_traffic()?, usage(&cluster.nodes)?);
    cluster.listen_for(span)?;
    let after = (loopback_traffic()?, usage(&cluster.nodes)?);
    let each = |all: f64| all / nodes as f64 / span.as_secs_f64();
    let cpu = after.1.cpu.saturating_sub(before.1.cpu).as_secs_f64() * 1000.0;
    print_line(&format!(
        "{} {} {} {}",
        each((after.0.0 - before.0.0) as f64),
        each((after.0.1 - before.0.1) as f64),
        each(cpu),
        after.1.resident as f64 / nodes as f64 / 1e6,
    ))
}

fn usage(nodes: &[NodeProcess]) -> Outcome<Usage> {
    let mut all = Usage::default();
    for node in nodes {
        let Usage { cpu, resident } = Usage::of(node.process.id())?;
        all.cpu += cpu;
        all.resident += resident;
    }
    Ok(all)
}

pub(crate) const INSIDE: &str = "inside";
/// The known bytes per second of transports with acks and keep-alives of their own.
const KNOWN: f64 = 1100.0;
