//! Prints figures of membership from a simulated network, beside the expected ones.

use std::{io, process::ExitCode};

use clap::Parser;
use rumormill_simulator::figures::{Options, print};

fn main() -> ExitCode {
    match print(&Options::parse(), &mut io::stdout()) {
        Ok(0) => ExitCode::SUCCESS,
        Ok(missed) => {
            eprintln!("figures: {missed} expectations missed");
            ExitCode::FAILURE
        }
        // The reader of the output has closed it.
        Err(error) if error.kind() == io::ErrorKind::BrokenPipe => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("figures: cannot print: {error}");
            ExitCode::FAILURE
        }
    }
}
