//! The harness of the benchmarks in `src/bin/`: options, rounds, statistics, child processes and reports.

pub mod echo;
pub mod options;
pub mod rounds;
pub mod statistics;

pub mod meter;
pub mod usage;

pub mod nats_server;
pub mod process;
pub mod temp_dir;

pub mod report;

use std::{env, process::ExitCode};

use rumormill_identity::SecretKey;
use rumormill_transport_api::Context;

/// Any error. A benchmark only prints it.
pub type Error = Box<dyn std::error::Error + Send + Sync>;

/// A result with any error.
pub type Outcome<T = ()> = Result<T, Error>;

/// Runs a program with its arguments, and prints its error.
pub fn run_program(run: impl FnOnce(&[String]) -> Outcome) -> ExitCode {
    let args: Vec<String> = env::args().skip(1).collect();
    match run(&args) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("{error}");
            ExitCode::FAILURE
        }
    }
}

/// Returns new credentials for transports that encrypt.
pub fn credentials() -> Context {
    let credentials = SecretKey::generate().credentials();
    Context { credentials: Some(credentials.into()), ..Context::default() }
}
