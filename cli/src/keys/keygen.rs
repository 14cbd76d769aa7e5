//! `rumormill keygen`: generates the key of a new node.

use std::{path::PathBuf, process::ExitCode};

use rumormill_identity::SecretKey;

use crate::{Result, output};

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Prints the node id, by which peers identify the node. The file is in PEM (PKCS#8), and only its owner can read it.
Keep it secret: every program that has the key can act as the node.

Example: rumormill keygen node.key")]
pub(crate) struct Args {
    /// Where to write the key; a file that exists is never overwritten
    file: PathBuf,
}

pub(super) fn run(args: &Args) -> Result<ExitCode> {
    let key = SecretKey::generate();
    key.save(&args.file)?;
    output::line(key.node())?;
    Ok(ExitCode::SUCCESS)
}
