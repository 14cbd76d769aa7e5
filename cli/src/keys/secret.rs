//! `rumormill secret`: generates the secret of a new cluster.

use std::process::ExitCode;

use rumormill_host::Secret;

use crate::{Result, output};

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Every node that has the secret is a member. Give it to nodes by --secret-file, by the variable RUMORMILL_SECRET, or by
the configuration key admission.secrets. To lock out a machine that has had the secret, you have to replace the secret.
If you redirect the output to a file, the command restricts that file to its owner before it writes the secret.

Example: rumormill secret > cluster.secret")]
pub(crate) struct Args {}

pub(super) fn run(_: &Args) -> Result<ExitCode> {
    output::private::restrict_to_owner()?;
    output::line(Secret::generate().reveal())?;
    Ok(ExitCode::SUCCESS)
}
