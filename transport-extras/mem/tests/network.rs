//! Tests of conns over a network, with and without faults.

#![expect(clippy::unwrap_used, reason = "what fails outside of a test function fails its test too")]

mod support;

mod datagrams;
mod events;
mod faults;
mod listeners;
mod options;
mod partitions;
mod streams;
mod uplinks;
