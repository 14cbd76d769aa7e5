//! `rumormill drain` and `rumormill ready`: set whether a running node takes work.

use std::process::ExitCode;

use rumormill_host::json::ReadinessSet;

use super::{AdminArgs, print_json, typed};
use crate::{
    Result,
    output::{self, columns::escape},
};

#[derive(Debug, clap::Args)]
#[command(after_help = "\
The node stays a member, and finishes its work. Within seconds its keys move to other members, callers of its service
prefer others, and /readyz answers 503. The node stays drained until you run `rumormill ready`, or until its program
sets another readiness. After a restart, it is still drained only if it has a state directory and is configured for
health checks (node.health_ttl).

Example: rumormill drain")]
pub(crate) struct DrainArgs {
    #[command(flatten)]
    pub(super) admin: AdminArgs,
}

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Makes the node ready if it is drained, or if its program has not yet marked it as ready. If the node is not ready for
another reason, the command prints that reason and exits with 1. For example, the node may be degraded, it may not
have joined, or its service may be unhealthy.

Example: rumormill ready")]
pub(crate) struct ReadyArgs {
    #[command(flatten)]
    pub(super) admin: AdminArgs,
}

pub(super) async fn run(admin: &AdminArgs, path: &str) -> Result<ExitCode> {
    let client = admin.client()?;
    let reply = client.post_json(path, "").await?;
    let set: ReadinessSet = typed(&client, &reply)?;
    let obstacle = set.not_ready.filter(|_| set.readiness != "draining");
    if admin.json {
        print_json(&reply)?;
    } else if let Some(reason) = &obstacle {
        output::line(format_args!("the node is not ready: {}", escape(reason)))?;
    } else {
        output::line(format_args!("the node is {}", escape(&set.readiness)))?;
    }
    Ok(if obstacle.is_some() { ExitCode::FAILURE } else { ExitCode::SUCCESS })
}
