//! `rumormill ticket`: issues, revokes and shows the tickets of members.

mod error;
mod issue;
mod revoke;
mod show;

use std::process::ExitCode;

use clap::Subcommand;

pub(crate) use self::error::Error;
use crate::Result;

#[derive(Debug, clap::Args)]
#[command(after_help = "\
A cluster with admission.issuers admits only nodes with a ticket that one of these issuers has signed. An issuer
is a key that `rumormill keygen` creates; do not keep it on the nodes.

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

pub(super) fn run(args: &Args) -> Result<ExitCode> {
    match &args.command {
        Command::Issue(args) => issue::run(args),
        Command::Revoke(args) => revoke::run(args),
        Command::Show(args) => show::run(args),
    }
}
