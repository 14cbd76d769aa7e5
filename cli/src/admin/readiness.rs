//! `rumormill drain` and `rumormill ready`: set whether a running node takes work.

use std::process::ExitCode;

use rumormill_node::json::ReadinessSet;

use super::{AdminArgs, print_json, typed};
use crate::{
    Result,
    output::{self, columns::escape},
};

#[derive(Debug, clap::Args)]
#[command(after_help = "\
The node stays a member, and finishes its work. Within seconds its keys move to other members, callers of its service
prefer others, and /readyz answers 503. That lasts until `rumormill ready`, a restart, or until its program sets
another readiness.

Example: rumormill drain")]
pub(crate) struct DrainArgs {
    #[command(flatten)]
    pub(super) admin: AdminArgs,
}

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Ends a drain, or the start of a program that has not made its node ready. A node that has found out that it is
degraded stays so until it recovers, and the exit code is then 1.

Example: rumormill ready")]
pub(crate) struct ReadyArgs {
    #[command(flatten)]
    pub(super) admin: AdminArgs,
}

pub(super) async fn run(admin: &AdminArgs, path: &str) -> Result<ExitCode> {
    let client = admin.client()?;
    let reply = client.post_json(path, "").await?;
    let set: ReadinessSet = typed(&client, &reply)?;
    if admin.json {
        print_json(&reply)?;
    } else {
        output::line(format_args!("the node is {}", escape(&set.readiness)))?;
    }
    Ok(if set.readiness == "degraded" { ExitCode::FAILURE } else { ExitCode::SUCCESS })
}
