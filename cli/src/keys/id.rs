//! `rumormill id`: prints the node id of a key.

use std::{path::PathBuf, process::ExitCode};

use rumormill_identity::SecretKey;

use crate::{Result, output};

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Example: rumormill id node.key
         rumormill id node.key --certificate > node.pem")]
pub(crate) struct Args {
    /// The file of a key, from `keygen` or `openssl genpkey -algorithm ed25519`
    file: PathBuf,
    /// Print the certificate of the node in place of its id, in PEM, for other programs to verify it
    #[arg(long)]
    certificate: bool,
}

pub(super) fn run(args: &Args) -> Result<ExitCode> {
    let key = SecretKey::load(&args.file)?;
    if args.certificate {
        output::line(key.certificate_pem().trim_end())?
    } else {
        output::line(key.node())?
    }
    Ok(ExitCode::SUCCESS)
}
