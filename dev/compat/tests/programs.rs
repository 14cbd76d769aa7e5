//! Small programs in the names of 0.1, which have to go on working.
#![cfg(unix)]
#![expect(deprecated, reason = "released names stay, and may be deprecated")]

mod broker;
mod config;
mod endpoint;
mod frames;
mod gossip;
mod node;
mod transport;

use std::{error::Error, time::Duration};

/// How a program ends.
type Outcome<T = ()> = Result<T, Box<dyn Error>>;

/// The deadline of everything that is waited for.
const DEADLINE: Duration = Duration::from_secs(30);

/// Keeps the expectation above fulfilled while no released name is deprecated.
#[deprecated = "an example"]
const DEPRECATED: () = ();
const _: () = DEPRECATED;
