//! The commands that test a network, and what all commands need to dial a peer.

pub(crate) mod ping;
mod serve;
mod transports;

#[cfg(feature = "endpoint")]
mod cluster_node;
#[cfg(feature = "keys")]
pub(crate) mod identity;
#[cfg(not(feature = "keys"))]
mod identity_stub;
pub(crate) mod peer;
pub(crate) mod pings;
pub(crate) mod probe;

use std::process::ExitCode;

#[cfg(feature = "identity")]
use rumormill_identity::tls;
use rumormill_transport_api::Addr;

#[cfg(not(feature = "keys"))]
use self::identity_stub as identity;
use crate::{Result, error::CommandError};

#[derive(Debug, clap::Subcommand)]
pub(crate) enum Command {
    /// Run an echo server, for `ping` and `bench`
    Serve(serve::Args),
    /// List the transports of this build
    Transports(transports::Args),
}

/// Why messages cannot go to a peer and back.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Error {
    /// An address names a node id, but the command names no cluster.
    #[error(
        "{addr} names a node, which needs its cluster; add --cluster NAME, or remove the node id"
    )]
    NoCluster { addr: String },
    /// The peer sent a message that is no echo.
    #[error("{addr} does not echo; run `rumormill serve` there")]
    NoEcho { addr: Addr },
    /// The conn cannot carry messages of this size.
    #[error("messages of {size} bytes are too long for {addr}; the limit is {max}")]
    TooLong { addr: Addr, max: usize, size: usize },
}

impl CommandError for Error {
    fn is_usage(&self) -> bool {
        matches!(self, Self::NoCluster { .. } | Self::TooLong { .. })
    }
}

impl Command {
    pub(crate) async fn run(self) -> Result<ExitCode> {
        match self {
            Self::Serve(args) => serve::run(args).await,
            Self::Transports(args) => transports::run(&args),
        }
    }
}

/// Names the options for what the library says of missing certificates. `peer` is what was dialled.
#[cfg(feature = "identity")]
pub(crate) fn with_options(problem: &str, peer: &str) -> String {
    use rumormill_transport_api::AddrInfo;

    const ADD_ID: &str = "add its id to the address (?expect=NODEID)";
    let needed = format!("the peer refused: {}", tls::CERTIFICATE_NEEDED);
    // The library tries the authorities of the system before it says that it cannot verify a server.
    let unknown_authority = if problem.contains(ADD_ID) {
        "no authority of the system has signed its certificate"
    } else {
        "no authority in --ca has signed its certificate"
    };
    problem
        .replace(&needed, &format!("{peer} asks for a certificate: --ca, --cert, --key"))
        .replace(tls::UNKNOWN_AUTHORITY, unknown_authority)
        .replace(ADD_ID, "name its id with --expect NODEID")
        .replace(AddrInfo::USE_AUTHORITY, "use an authority with --ca, --cert and --key")
}

/// Returns the problem as it is, since no transport of this build checks certificates.
#[cfg(not(feature = "identity"))]
pub(crate) fn with_options(problem: &str, _: &str) -> String {
    problem.into()
}
