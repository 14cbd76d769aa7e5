//! The commands that make and show keys, secrets and tickets.

mod id;
mod keygen;
#[cfg(feature = "node")]
mod secret;
#[cfg(feature = "node")]
mod ticket;

use std::process::ExitCode;

use crate::{Result, error::CommandError};

#[derive(Debug, clap::Subcommand)]
pub(crate) enum Command {
    /// Print the node id of a key
    Id(id::Args),
    /// Create a key for a new node
    Keygen(keygen::Args),
    /// Print a new secret for a cluster
    #[cfg(feature = "node")]
    Secret(secret::Args),
    /// Issue, revoke and show tickets, which admit nodes to a cluster
    #[cfg(feature = "node")]
    Ticket(ticket::Args),
}

impl Command {
    pub(crate) fn run(self) -> Result<ExitCode> {
        match self {
            Self::Id(args) => id::run(&args),
            Self::Keygen(args) => keygen::run(&args),
            #[cfg(feature = "node")]
            Self::Secret(args) => secret::run(&args),
            #[cfg(feature = "node")]
            Self::Ticket(args) => ticket::run(&args),
        }
    }
}

/// A key or a certificate could not be read or written.
impl CommandError for rumormill_identity::Error {}
