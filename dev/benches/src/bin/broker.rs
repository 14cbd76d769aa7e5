//! Compares rumormill's broker with nats-server, and with a bare relay of tokio's sockets. Each server
//! and the load run in a process of their own.
//!
//! `cargo run --release --manifest-path dev/benches/Cargo.toml --bin broker -- speed --only 1KiB`
//!
//! If nats-server is not installed, its columns say so, and the rest is measured.

#[path = "broker/options.rs"]
mod options;
#[path = "broker/workload.rs"]
mod workload;

#[path = "broker/latency.rs"]
mod latency;
#[path = "broker/memory.rs"]
mod memory;
#[path = "broker/publish.rs"]
mod publish;
#[path = "broker/routing.rs"]
mod routing;
#[path = "broker/speed.rs"]
mod speed;
#[path = "broker/stopped.rs"]
mod stopped;
#[path = "broker/uplink.rs"]
mod uplink;

#[path = "broker/bare.rs"]
mod bare;
#[path = "broker/load.rs"]
mod load;
#[path = "broker/nats.rs"]
mod nats;
#[path = "broker/ours.rs"]
mod ours;
#[path = "broker/progress.rs"]
mod progress;
#[path = "broker/rate_timer.rs"]
mod rate_timer;

#[path = "broker/process.rs"]
mod process;
#[path = "broker/serve.rs"]
mod serve;
#[path = "broker/servers.rs"]
mod servers;

#[path = "broker/statistics.rs"]
mod statistics;
#[path = "../temp_dir.rs"]
mod temp_dir;
#[path = "../usage.rs"]
mod usage;

use std::{
    env,
    error::Error,
    fmt,
    io::{self, Write},
    process::ExitCode,
};

use rumormill_transport_tcp as _;
use rumormill_transport_unix as _;

use crate::{
    options::{Options, Part, USAGE},
    servers::Servers,
    temp_dir::TempDir,
};

type Outcome<T> = Result<T, Box<dyn Error + Send + Sync>>;

fn main() -> ExitCode {
    let args: Vec<String> = env::args().skip(1).collect();
    match start(&args) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("{error}");
            ExitCode::FAILURE
        }
    }
}

fn start(args: &[String]) -> Outcome<()> {
    match args {
        [first, rest @ ..] if first == process::SERVE => serve::run(rest),
        [first, rest @ ..] if first == process::BARE => bare::run(rest),
        [first, rest @ ..] if first == process::NATS => process::become_nats(rest),
        [first, ..] if first == "--help" || first == "-h" => print_line(&USAGE),
        _ => measure(&Options::parse(args)?),
    }
}

fn measure(options: &Options) -> Outcome<()> {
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

fn print_line(line: &dyn fmt::Display) -> Outcome<()> {
    let mut out = io::stdout().lock();
    writeln!(out, "{line}")?;
    Ok(out.flush()?)
}
