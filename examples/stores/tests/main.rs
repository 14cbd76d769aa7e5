//! The tests of the ready stores and of the examples, in one program.
#![cfg(unix)]

mod database;

mod both;
mod examples;
mod faults;
mod postgres;
mod sqlite;

/// Lets one test at a time run a cluster of processes, so that they do not starve each other on a small machine.
static CLUSTER: tokio::sync::Mutex<()> = tokio::sync::Mutex::const_new(());

type Result<T> = std::result::Result<T, Box<dyn std::error::Error + Send + Sync>>;
