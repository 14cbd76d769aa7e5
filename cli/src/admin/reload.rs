//! `rumormill reload`: has a running node reload its configuration.

use std::{process::ExitCode, time::Duration};

use rumormill_host::json::{Difference, Reloaded};

use super::{AdminArgs, print_json};
use crate::{
    Result,
    output::{self, columns::escape},
};

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Applies the whole configuration or nothing. It prints what has changed, or what is invalid or needs a restart.

Example: rumormill reload --dry-run")]
pub(crate) struct Args {
    /// Print what would change, and change nothing
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    admin: AdminArgs,
}

pub(super) async fn run(args: Args) -> Result<ExitCode> {
    let client = args.admin.client()?.with_deadline(RELOAD_TIMEOUT);
    let path = if args.dry_run { "/reload?dry_run=true" } else { "/reload" };
    if args.admin.json {
        print_json(&client.post_json(path, "").await?)?;
        return Ok(ExitCode::SUCCESS);
    }
    let Reloaded { changed, .. } = client.post_as(path, "").await?;
    changed.iter().try_for_each(|difference| output::line(text(difference)))?;
    if args.dry_run {
        let result = if changed.is_empty() { "no key would change" } else { "nothing has changed" };
        output::note(format_args!("this was a dry run; {result}"));
    } else if changed.is_empty() {
        output::note("no key has changed; the files that the configuration names were read again");
    }
    Ok(ExitCode::SUCCESS)
}

fn text(Difference { key, from, to, .. }: &Difference) -> String {
    let [from, to] = [from, to].map(|value| escape(value.as_deref().unwrap_or("none")));
    format!("{}: {from} -> {to}", escape(key))
}

/// Longer than the node waits for its program to reload.
const RELOAD_TIMEOUT: Duration = Duration::from_secs(70);
