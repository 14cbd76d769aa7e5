//! The tests of the ready stores and of the examples, in one program.
#![cfg(unix)]

mod database;

mod both;
mod examples;
mod faults;
mod postgres;
mod sqlite;

type Result<T> = std::result::Result<T, Box<dyn std::error::Error + Send + Sync>>;
