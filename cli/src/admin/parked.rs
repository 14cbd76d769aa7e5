//! `rumormill parked`: lists, retries and removes the jobs of a queue that keep failing.

use std::process::ExitCode;

use rumormill_host::json::{ChangedJobs, ParkedJob, ParkedJobs, Topic};
use serde_json::Value;

use super::{
    broker_args::{BrokerArgs, explain},
    natural_order, percent_encode, print_json, typed,
};
use crate::{
    Result,
    output::{
        self,
        columns::{Style, align, display_width, escape},
        quantity::counted,
    },
};

#[derive(Debug, clap::Args)]
#[command(after_help = "\
If a job has failed several times (five by default), its queue parks it, and retries it only now and then. To list or
change jobs over TCP, pass the broker's admin token with --token.

Example: rumormill parked list
         rumormill parked list jobs
         rumormill parked retry jobs --all
         rumormill parked remove jobs 17")]
pub(crate) struct Args {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, clap::Subcommand)]
enum Command {
    /// List the parked jobs of a queue, or the queues that have any
    #[command(after_help = "\
IDLE is the time since a consumer last had the job. Jobs that a consumer is working on right now are not listed. The
table shows the start of each payload, with control characters escaped. --json prints up to 1 MiB of each payload.

Example: rumormill parked list jobs --json | jq -r '.jobs[].payload.text'")]
    List(ListArgs),
    /// Remove parked jobs for good
    #[command(after_help = "\
The jobs do not go to a dead-letter topic. Exits with 1 if JOBS names no parked job.

Example: rumormill parked remove jobs 17")]
    Remove(ChangeArgs),
    /// Deliver parked jobs again now
    #[command(after_help = "\
Exits with 1 if JOBS names no parked job.

Example: rumormill parked retry jobs --all")]
    Retry(ChangeArgs),
}

#[derive(Debug, clap::Args)]
struct ListArgs {
    /// The name of the queue
    #[arg(value_name = "QUEUE")]
    queue: Option<String>,
    /// Begin at the job with this number
    #[arg(long, value_name = "NUMBER", requires = "queue")]
    from: Option<u64>,
    /// The maximum number of jobs to list, up to 1000
    #[arg(long, value_name = "N", default_value_t = 100, requires = "queue")]
    limit: usize,
    #[command(flatten)]
    broker: BrokerArgs,
    /// Print JSON
    #[arg(long)]
    json: bool,
}

#[derive(Debug, clap::Args)]
struct ChangeArgs {
    /// The name of the queue
    #[arg(value_name = "QUEUE")]
    queue: String,
    /// The number of a job, or a range such as 7-12
    #[arg(value_name = "JOBS", required_unless_present = "all", conflicts_with = "all")]
    jobs: Option<String>,
    /// All parked jobs of the queue
    #[arg(long)]
    all: bool,
    #[command(flatten)]
    broker: BrokerArgs,
    /// Print JSON
    #[arg(long)]
    json: bool,
}

pub(super) async fn run(args: Args) -> Result<ExitCode> {
    match args.command {
        Command::List(args) => {
            match &args.queue {
                Some(queue) => list_jobs(queue, &args).await?,
                None => list_queues(&args).await?,
            }
            Ok(ExitCode::SUCCESS)
        }
        Command::Remove(args) => change(&args, "/remove-parked", "removed").await,
        Command::Retry(args) => change(&args, "/retry-parked", "retried").await,
    }
}

async fn list_queues(args: &ListArgs) -> Result<()> {
    let client = args.broker.client()?;
    let mut queues: Vec<Value> = client.get_as("/queues").await.map_err(explain)?;
    queues.retain(|queue| queue["parked_jobs"]["messages"] != 0);
    let queues = Value::from(queues);
    if args.json {
        return print_json(&queues);
    }
    let mut queues: Vec<Topic> = typed(&client, &queues)?;
    queues.sort_by(|one, other| natural_order::compare(&one.topic, &other.topic));
    let style = Style::of_stdout();
    let mut rows = vec![["QUEUE", "QUEUED", "PARKED"].map(String::from).to_vec()];
    for Topic { topic, queued, parked_jobs, .. } in queues {
        let [queued, parked] = [queued, parked_jobs].map(|jobs| style.number(jobs.messages));
        rows.push(vec![escape(&topic), queued, parked]);
    }
    align(&rows, 1).iter().try_for_each(output::line)
}

async fn list_jobs(queue: &str, args: &ListArgs) -> Result<()> {
    let client = args.broker.client()?;
    let queue = percent_encode(queue);
    let from = args.from.unwrap_or(0);
    let mut path = format!("/parked?queue={queue}&from={from}&limit={}", args.limit);
    if !args.json {
        path += &format!("&max_payload={MAX_SHOWN_BYTES}");
    }
    let reply = client.get_json(&path).await.map_err(explain)?;
    let page: ParkedJobs = typed(&client, &reply)?;
    if args.json {
        print_json(&reply)?;
    } else {
        table(&page.jobs, Style::of_stdout()).iter().try_for_each(output::line)?;
    }
    if let Some(next) = page.next {
        output::note(format_args!("there are more parked jobs; list them with --from {next}"));
    }
    Ok(())
}

async fn change(args: &ChangeArgs, path: &str, done: &str) -> Result<ExitCode> {
    let client = args.broker.client()?;
    let selected = args.jobs.as_deref().unwrap_or("all");
    let path =
        format!("{path}?queue={}&jobs={}", percent_encode(&args.queue), percent_encode(selected));
    let reply = client.post_json(&path, "").await.map_err(explain)?;
    let ChangedJobs { queue, jobs, .. } = typed(&client, &reply)?;
    let queue = escape(&queue);
    if args.json {
        print_json(&reply)?;
    } else {
        output::line(format_args!("{done} {} of {queue}", counted(jobs, "parked job")))?;
    }
    if jobs == 0 && !args.all {
        output::error(format_args!(
            "{selected} names no parked job of {queue}; it may be done, or a consumer has it right now"
        ));
        return Ok(ExitCode::FAILURE);
    }
    Ok(ExitCode::SUCCESS)
}

fn table(jobs: &[ParkedJob], style: Style) -> Vec<String> {
    let mut rows = vec![["JOB", "DELIVERIES", "IDLE", "BYTES"].map(String::from).to_vec()];
    let mut payloads = vec!["PAYLOAD".to_owned()];
    for job in jobs {
        let age = style.age(job.parked_seconds);
        // The number has no commas, so that it can be pasted.
        rows.push(vec![
            job.seq.to_string(),
            style.number(job.deliveries),
            age,
            style.number(job.bytes),
        ]);
        let start = match (&job.payload.text, &job.payload.base64) {
            (Some(text), _) => text.clone(),
            (None, base64) => format!("base64:{}", base64.as_deref().unwrap_or_default()),
        };
        payloads.push(if job.bytes > MAX_SHOWN_BYTES { start + "…" } else { start });
    }
    let lines = align(&rows, 0).into_iter().zip(payloads).map(|(line, payload)| {
        let columns = style.width().saturating_sub(display_width(&line) + 2);
        format!("{line}  {}", style.text(&payload, columns))
    });
    lines.collect()
}

/// The table has so many bytes of each payload.
const MAX_SHOWN_BYTES: u64 = 200;

#[cfg(test)]
mod tests {
    use serde_json::{from_value, json};

    use super::*;

    #[test]
    fn payloads_stay_text_and_fit_the_terminal() {
        let jobs: Vec<ParkedJob> = from_value(json!([
            { "seq": 1_000, "deliveries": 5, "bytes": 6, "payload": { "text": "a\n\u{1b}[2J" } },
            { "seq": 1_001, "bytes": 2, "payload": { "base64": "/wA=" } },
            { "seq": 1_002, "bytes": 999, "payload": { "text": "x".repeat(200) } },
        ]))
        .unwrap();
        for style in [Style::Pipe, Style::Terminal(60)] {
            let lines = table(&jobs, style);
            assert!(lines[1].starts_with("1000 "), "{lines:#?}");
            assert!(lines[1].ends_with(r"  a\n\u{1b}[2J"), "{lines:#?}");
            assert!(lines[2].ends_with("  base64:/wA=") && lines[3].ends_with("x…"), "{lines:#?}");
            assert!(lines.iter().all(|line| display_width(line) <= style.width()), "{lines:#?}");
        }
    }
}
