//! Measures the traffic, CPU time and memory of an idle cluster.
//!
//! Its nodes run in a network namespace of their own, whose loopback device carries nothing else.

use std::{
    env, fs,
    io::{BufRead, BufReader},
    process::{Child, Command, Stdio},
    time::Duration,
};

use crate::{
    Outcome, member,
    node::NodeProcess,
    options::{Options, Part, Transports},
    print_line,
    row::{Required, Row},
    temp_dir::TempDir,
    test_cluster::TestCluster,
    usage::Usage,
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
    let Some(output) = NamespaceProcess::run(transports, nodes, settle, options.span)? else {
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

/// This program in a network namespace of its own, killed on drop.
struct NamespaceProcess(Child);

impl NamespaceProcess {
    /// Returns the figures that it prints; `None` if no namespace can be created.
    fn run(
        transports: Transports,
        nodes: usize,
        settle: Duration,
        span: Duration,
    ) -> Outcome<Option<String>> {
        let mut command = Command::new("unshare");
        command.args(["-rn", "sh", "-c", "ip link set lo up && exec \"$0\" \"$@\""]);
        command.arg(env::current_exe()?).args([INSIDE, transports.name(), &nodes.to_string()]);
        command.args([settle, span].map(|it| it.as_millis().to_string()));
        command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
        let Ok(mut child) = command.spawn() else { return Ok(None) };
        let stdout = child.stdout.take().expect("invariant: its output is piped");
        let stderr = child.stderr.take().expect("invariant: its errors are piped");
        let mut process = Self(child);
        let mut lines = BufReader::new(stdout).lines();
        if lines.next().transpose()?.as_deref() != Some(INSIDE) {
            return Ok(None);
        }
        let output = lines.next().transpose()?;
        process.0.wait()?;
        match output {
            Some(output) => Ok(Some(output)),
            None => Err(std::io::read_to_string(stderr)?.into()),
        }
    }
}

impl Drop for NamespaceProcess {
    fn drop(&mut self) {
        // It has ended by itself, except after an error, which is reported elsewhere.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// Measures a cluster in the namespace of this process, and prints the figures per node.
pub(crate) fn run_in_namespace(args: &[String]) -> Outcome<()> {
    member::end_with_parent()?;
    print_line(INSIDE)?;
    let [transports, nodes, settle, span] = args else { return Err("four arguments".into()) };
    let transports = Transports::named(transports).ok_or("a transport")?;
    let (nodes, settle) = (nodes.parse()?, Duration::from_millis(settle.parse()?));
    let span = Duration::from_millis(span.parse()?);
    let temp_dir = TempDir::create()?;
    let mut cluster = TestCluster::joined(transports, temp_dir.path(), nodes)?;
    cluster.listen_for(settle)?;
    let before = (traffic()?, usage(&cluster.nodes)?);
    cluster.listen_for(span)?;
    let after = (traffic()?, usage(&cluster.nodes)?);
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

/// Returns the bytes and packets that the loopback device has carried, with IP headers.
fn traffic() -> Outcome<(u64, u64)> {
    let devices = fs::read_to_string("/proc/net/dev")?;
    let line = devices.lines().find_map(|line| line.trim().strip_prefix("lo:"));
    let mut figures = line.ok_or("no loopback")?.split_whitespace().map(str::parse);
    let (bytes, packets) =
        (figures.next().ok_or("no bytes")??, figures.next().ok_or("no packets")??);
    Ok((bytes, packets))
}

fn usage(nodes: &[NodeProcess]) -> Outcome<Usage> {
    let mut all = Usage::default();
    for node in nodes {
        let Usage { cpu, resident } = node.usage()?;
        all.cpu += cpu;
        all.resident += resident;
    }
    Ok(all)
}

pub(crate) const INSIDE: &str = "inside";
/// The known bytes per second of transports with acks and keep-alives of their own.
const KNOWN: f64 = 1100.0;
