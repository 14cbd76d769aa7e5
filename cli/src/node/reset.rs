//! `rumormill reset`: empties the state directory, so that the machine can become another node.

use std::{path::PathBuf, process::ExitCode};

use super::defaults::{self, Error};
use crate::{Result, output};

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Deletes the key, the ticket and the configuration of the node. Stop the node first. `rumormill init` or an invitation
then makes a new one. The old cluster is not notified: to free the node's name, run `rumormill remove` in that
cluster.

Example: rumormill reset && rumormill node --join rm1…")]
pub(crate) struct Args {
    /// Delete the issuer's key, too. Without a copy of it, the cluster can no longer invite, renew or remove
    #[arg(long)]
    force: bool,
    /// The directory of the node [default: systemd's STATE_DIRECTORY, or ~/.local/state/rumormill]
    #[arg(long, value_name = "DIR")]
    state_dir: Option<PathBuf>,
}

pub(super) fn run(args: Args) -> Result<ExitCode> {
    let dir = defaults::state_dir(args.state_dir)?;
    let had_node = if args.force { dir.reset_with_issuer_key() } else { dir.reset() };
    let path = dir.path().display();
    if had_node.map_err(Error::from)? {
        output::note(format_args!(
            "deleted the node in {path}; unless it was a clone, `rumormill remove` in its cluster frees its name"
        ));
    } else {
        output::note(format_args!("{path} has no node"));
    }
    Ok(ExitCode::SUCCESS)
}
