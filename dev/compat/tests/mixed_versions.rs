//! Nodes, brokers and clients of the last release work together with those of this commit.
//!
//! The program of the last release is built once, from the history of this repository.
#![cfg(target_os = "linux")]

mod brokers;
mod clusters;

mod node;
mod process;
mod programs;

use std::{error::Error, time::Duration};

/// How a test ends.
type Outcome<T = ()> = Result<T, Box<dyn Error>>;

/// The deadline of everything that is waited for.
const DEADLINE: Duration = Duration::from_secs(60);
