//! Measures clusters of real processes on this machine against their requirements.
//!
//! `cargo run --release --manifest-path dev/benches/Cargo.toml --bin cluster -- kill --only udp,tcp`
//!
//! Each node is a child process of this program. The traffic of an idle cluster is read from the
//! loopback device of a network namespace, if the system lets users create one.

#[path = "cluster/options.rs"]
mod options;

#[path = "cluster/debug.rs"]
mod debug;
#[path = "cluster/join.rs"]
mod join;
#[path = "cluster/kill.rs"]
mod kill;
#[path = "cluster/rest.rs"]
mod rest;
#[path = "cluster/start.rs"]
mod start;
#[path = "cluster/stop.rs"]
mod stop;

#[path = "cluster/busy_loops.rs"]
mod busy_loops;
#[path = "cluster/child_event.rs"]
mod child_event;
#[path = "cluster/cpu_time.rs"]
mod cpu_time;
#[path = "cluster/member.rs"]
mod member;
#[path = "cluster/node.rs"]
mod node;
#[path = "cluster/serf.rs"]
mod serf;
#[path = "cluster/test_cluster.rs"]
mod test_cluster;

#[path = "cluster/row.rs"]
mod row;
#[path = "../temp_dir.rs"]
mod temp_dir;
#[path = "../usage.rs"]
mod usage;

use std::{
    env,
    error::Error,
    io::{self, Write},
    path::Path,
    process::ExitCode,
    thread,
};

use rumormill_transport_quic as _;
use rumormill_transport_tcp as _;
use rumormill_transport_udp as _;
use rumormill_transport_unix as _;

use crate::{
    options::{Options, Part, Transports, USAGE},
    row::Row,
    temp_dir::TempDir,
};

type Outcome<T> = Result<T, Box<dyn Error + Send + Sync>>;

fn main() -> ExitCode {
    let args: Vec<String> = env::args().skip(1).collect();
    match run(&args) {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(error) => {
            eprintln!("{error}");
            ExitCode::FAILURE
        }
    }
}

/// Returns whether all requirements are met.
fn run(args: &[String]) -> Outcome<bool> {
    match args {
        [first, rest @ ..] if first == member::NAME => member::run(rest).map(|()| true),
        [first, rest @ ..] if first == busy_loops::NAME => busy_loops::run(rest).map(|()| true),
        [first, rest @ ..] if first == serf::NAME => serf::run(rest).map(|()| true),
        [first, rest @ ..] if first == rest::INSIDE => rest::run_in_namespace(rest).map(|()| true),
        [first, ..] if first == "--help" || first == "-h" => print_line(USAGE).map(|()| true),
        _ => measure(&Options::parse(args)?),
    }
}

fn measure(options: &Options) -> Outcome<bool> {
    let temp_dir = TempDir::create()?;
    print_line(&Row::head())?;
    let mut is_met = true;
    for &part in &options.parts {
        for row in rows(part, options, temp_dir.path())? {
            print_line(&row.to_string())?;
            is_met &= row.is_met();
        }
    }
    Ok(is_met)
}

/// Measures one part with all transports, in parallel if that does not distort the results.
fn rows(part: Part, options: &Options, temp_dir: &Path) -> Outcome<Vec<Row>> {
    let measure = |transports: Transports| match part {
        Part::Debug => debug::measure(transports, options, temp_dir),
        Part::Join => join::measure(transports, options, temp_dir),
        Part::Kill => kill::measure(transports, options, temp_dir),
        Part::Rest => rest::measure(transports, options),
        Part::Start => start::measure(transports, options, temp_dir),
        Part::Stop => stop::measure(transports, options, temp_dir),
    };
    if !part.is_side_by_side(options) {
        let rows: Outcome<Vec<_>> =
            options.transports.iter().map(|transports| measure(*transports)).collect();
        return Ok(rows?.concat());
    }
    let rows: Outcome<Vec<_>> = thread::scope(|scope| {
        let started: Vec<_> = options
            .transports
            .iter()
            .map(|transports| scope.spawn(move || measure(*transports)))
            .collect();
        started.into_iter().map(|it| it.join().map_err(|_| "a part has panicked")?).collect()
    });
    Ok(rows?.concat())
}

fn print_line(line: &str) -> Outcome<()> {
    let mut out = io::stdout().lock();
    writeln!(out, "{line}")?;
    Ok(out.flush()?)
}
