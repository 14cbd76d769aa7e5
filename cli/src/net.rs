//! The commands that test a network, and what all commands need to dial a peer.

mod ping;
mod serve;
mod transports;

pub(crate) mod certificate_help;
#[cfg(feature = "endpoint")]
mod cluster_node;
mod error;
#[cfg(feature = "keys")]
pub(crate) mod identity;
#[cfg(not(feature = "keys"))]
mod identity_stub;
pub(crate) mod peer;
mod peer_addr;
mod ping_summary;
mod pings;
pub(crate) mod probe;
pub(crate) mod timeouts;

use std::process::ExitCode;

pub(crate) use self::error::Error;
#[cfg(not(feature = "keys"))]
use self::identity_stub as identity;
use crate::Result;

#[derive(Debug, clap::Subcommand)]
pub(crate) enum Command {
    /// Measure round trips to a `serve`
    Ping(ping::Args),
    /// Run a server that returns every message
    Serve(serve::Args),
    /// List the transports of this build
    Transports(transports::Args),
}

impl Command {
    pub(crate) async fn run(self) -> Result<ExitCode> {
        match self {
            Self::Ping(args) => ping::run(args).await,
            Self::Serve(args) => serve::run(args).await,
            Self::Transports(args) => transports::run(&args),
        }
    }
}
