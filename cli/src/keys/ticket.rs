//! `rumormill ticket`: issues, revokes and shows the tickets of members.

mod issue;
mod revoke;
mod show;

use std::{io, path::PathBuf, process::ExitCode};

use clap::Subcommand;
use rumormill_endpoint::MAX_REVOKED;
use rumormill_transport_api::NodeId;

use crate::{Result, error::CommandError};

#[derive(Debug, clap::Args)]
#[command(after_help = "\
A cluster with admission.issuers admits only nodes with a ticket that one of these issuers has signed. These commands
are for issuing tickets by hand, instead of with `rumormill invite`. Create the issuer's key with `rumormill keygen`,
and keep it off the nodes.

Example: rumormill ticket issue --cluster c --key issuer.key --node NODEID --out node.ticket")]
pub(crate) struct Args {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Sign a ticket for a node
    Issue(issue::Args),
    /// Add tickets to a signed list of revoked tickets
    Revoke(revoke::Args),
    /// Print a ticket or a list of revocations, and whether it is valid
    Show(show::Args),
}

/// Why a ticket or a list could not be signed or shown. Files have not changed.
#[derive(Debug, thiserror::Error)]
enum Error {
    /// The list would have too many tickets.
    #[error(
        "{path} would hold {count} tickets, and {MAX_REVOKED} are the limit; issue tickets that expire \
         sooner, or change to a new issuer"
    )]
    ListFull { path: PathBuf, count: usize },
    /// A file could not be read or written.
    #[error("{doing} {path} failed")]
    Io { doing: &'static str, path: PathBuf, source: io::Error },
    /// The list is of another key or another cluster.
    #[error(
        "{path} is not signed by this key for cluster '{cluster}'; name the right --cluster, --key or --list"
    )]
    Foreign { path: PathBuf, cluster: String },
    /// The file is no ticket, or no list.
    #[error("{path} holds {problem}")]
    Malformed { path: PathBuf, problem: &'static str },
    /// The node id is no public key.
    #[error("{node} is no node id: no public key has this value; copy the id again")]
    NoKey { node: NodeId },
    /// The record of issued tickets could not be read.
    #[error(transparent)]
    Ledger(#[from] rumormill_host::tickets::StateError),
    /// No ticket of this key was found.
    #[error(
        "this key has issued no ticket for '{what}', as far as {ledger} shows; name the ticket or its serial"
    )]
    NotIssued { what: String, ledger: PathBuf },
    /// A serial seems to have lost its last digits.
    #[error(
        "the serial {serial} looks rounded, as jq and spreadsheets round long numbers; name the ticket, or \
         take serial_text of `ticket show --json`. If it is exact, add --exact"
    )]
    Rounded { serial: u64 },
}

impl Error {
    fn reading(path: &std::path::Path) -> impl FnOnce(io::Error) -> Self {
        move |source| Self::Io { doing: "reading", path: path.into(), source }
    }

    fn writing(path: &std::path::Path) -> impl FnOnce(io::Error) -> Self {
        move |source| Self::Io { doing: "writing", path: path.into(), source }
    }
}

impl CommandError for Error {
    fn is_usage(&self) -> bool {
        matches!(self, Self::NoKey { .. } | Self::Rounded { .. })
    }
}

pub(super) fn run(args: &Args) -> Result<ExitCode> {
    match &args.command {
        Command::Issue(args) => issue::run(args),
        Command::Revoke(args) => revoke::run(args),
        Command::Show(args) => show::run(args),
    }
}
