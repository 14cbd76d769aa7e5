//! Measures clusters of real processes on this machine against their requirements.
//!
//! `cargo run --release --manifest-path dev/benches/Cargo.toml --bin cluster -- join --only udp,tcp`
//!
//! Each node is a child process of this program. `hosts.py` measures crashes and idle nodes.

mod options;

mod join;
mod start;
mod stop;

mod busy_loops;
mod child_event;
mod member;
mod node;
mod serf;
mod test_cluster;

mod row;

use std::{path::Path, process::ExitCode, thread};

use rumormill_benches::{Outcome, report::print_line, run_program, temp_dir::TempDir};
use rumormill_transport_quic as _;
use rumormill_transport_tcp as _;
use rumormill_transport_udp as _;
use rumormill_transport_unix as _;

use crate::{
    options::{Options, Part, Transports, USAGE},
    row::Row,
};

fn main() -> ExitCode {
    run_program(run)
}

fn run(args: &[String]) -> Outcome {
    match args {
        [first, rest @ ..] if first == member::NAME => member::run(rest),
        [first, rest @ ..] if first == busy_loops::NAME => busy_loops::run(rest),
        [first, rest @ ..] if first == serf::NAME => serf::run(rest),
        [first, ..] if first == "--help" || first == "-h" => print_line(USAGE),
        _ => measure(&Options::parse(args)?),
    }
}

fn measure(options: &Options) -> Outcome {
    let temp_dir = TempDir::create()?;
    print_line(&Row::head())?;
    let mut is_met = true;
    for &part in &options.parts {
        for row in rows(part, options, temp_dir.path())? {
            print_line(&row.to_string())?;
            is_met &= row.is_met();
        }
    }
    if is_met { Ok(()) } else { Err("a requirement is missed".into()) }
}

/// Measures one part with all transports, in parallel if that does not distort the results.
fn rows(part: Part, options: &Options, temp_dir: &Path) -> Outcome<Vec<Row>> {
    let measure = |transports: Transports| match part {
        Part::Join => join::measure(transports, options, temp_dir),
        Part::Start => start::measure(transports, options, temp_dir),
        Part::Stop => stop::measure(transports, options, temp_dir),
    };
    if !part.is_side_by_side() {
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
