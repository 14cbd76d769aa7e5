//! `rumormill purge`: removes all jobs of a queue.

use std::process::ExitCode;

use rumormill_host::json::ChangedJobs;

use super::{
    broker_args::{BrokerArgs, explain},
    percent_encode, print_json, typed,
};
use crate::{
    Result,
    output::{self, columns::escape, quantity::counted},
};

#[derive(Debug, clap::Args)]
#[command(after_help = "\
This cannot be undone, and the jobs do not go to a dead-letter topic. If a reload has removed the queue from the
configuration, purging deletes the queue itself. To remove only jobs that keep failing, use `rumormill parked remove`.

Example: rumormill purge jobs")]
pub(crate) struct Args {
    /// The name of the queue
    #[arg(value_name = "QUEUE")]
    queue: String,
    #[command(flatten)]
    broker: BrokerArgs,
    /// Print JSON
    #[arg(long)]
    json: bool,
}

pub(super) async fn run(args: Args) -> Result<ExitCode> {
    let client = args.broker.client()?;
    let path = format!("/purge?queue={}", percent_encode(&args.queue));
    let reply = client.post_json(&path, "").await.map_err(explain)?;
    if args.json {
        print_json(&reply)?;
    } else {
        let ChangedJobs { queue, jobs, .. } = typed(&client, &reply)?;
        output::line(format_args!("removed {} of {}", counted(jobs, "job"), escape(&queue)))?;
    }
    Ok(ExitCode::SUCCESS)
}
