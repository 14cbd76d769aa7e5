//! Compares rumormill's broker with nats-server, and with a bare relay of tokio's sockets. Each server
//! and the load run in a process of their own.
//!
//! `cargo run --release --manifest-path dev/benches/Cargo.toml --bin broker -- speed --only 1KiB`
//!
//! If nats-server is not installed, its rows are missing, and the rest is measured.

mod options;
mod workload;

mod latency;
mod memory;
mod publish;
mod routing;
mod speed;
mod stopped;
mod uplink;

mod bare;
mod load;
mod nats;
mod ours;
mod progress;
mod rate_timer;

mod process;
mod serve;
mod servers;

use std::process::ExitCode;

use rumormill_benches::{Outcome, nats_server, report::print_line, run_program, temp_dir::TempDir};
use rumormill_transport_tcp as _;
use rumormill_transport_unix as _;

use crate::{
    options::{Options, Part, USAGE},
    servers::Servers,
};

fn main() -> ExitCode {
    run_program(start)
}

fn start(args: &[String]) -> Outcome {
    match args {
        [first, rest @ ..] if first == process::SERVE => serve::run(rest),
        [first, rest @ ..] if first == process::BARE => bare::run(rest),
        [first, rest @ ..] if first == nats_server::NATS => nats_server::become_nats(rest),
        [first, ..] if first == "--help" || first == "-h" => print_line(&USAGE),
        _ => measure(&Options::parse(args)?),
    }
}

fn measure(options: &Options) -> Outcome {
    let temp_dir = TempDir::create()?;
    let mut servers = Servers::start(temp_dir.path())?;
    for part in &options.parts {
        match part {
            Part::Speed => speed::measure(&servers, options)?,
            Part::Latency => latency::measure(&servers, options)?,
            Part::Routing => routing::measure(temp_dir.path(), options)?,
            Part::Publish => publish::measure(&servers, options)?,
            Part::Memory => memory::measure(&servers, options)?,
            Part::Stopped => stopped::measure(&mut servers, options)?,
            Part::Uplink => uplink::measure(temp_dir.path(), options)?,
        }
    }
    Ok(())
}
