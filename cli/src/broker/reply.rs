//! `rumormill reply`: replies to the requests of a topic.

use std::process::ExitCode;

use rumormill_broker::{Client, ClientConfig, Delivery, Routing, SubscriptionEvent, TopicName};
use rumormill_transport_api::{excerpt, with_causes};
use tokio::task::block_in_place;

use super::{
    Error,
    conn::{ConnectArgs, EventPrinter},
    job_output::JobOutput,
    publish::message_args::header,
    subscribe::{CLOSE_TIMEOUT, print_gap, subscribe},
};
use crate::{
    Result,
    output::{self, columns::escape},
    signals::Signals,
};

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Prints a line for each request, and publishes the reply to the request's reply-to topic. A message without a reply-to
topic is only printed. If the connection to the broker is lost, the command connects again. It exits on a signal, or
after the number of replies that --count sets. If the broker ends the subscription, it exits with code 1.

If the topic is a queue, the command acks each job once the reply has reached the broker. A job without a reply-to
topic is acked once it has been printed to a terminal or a file. If the output is a pipe or a socket, such a job stays
in its queue, because the reader might never process it.

Example: rumormill reply time 'noon'
         rumormill pub time 'now?' --request 2s")]
pub(crate) struct Args {
    /// The topic of the requests, or a wildcard pattern such as 'time.*' or 'time.>'
    topic: TopicName,
    /// The reply [default: the payload of the request]
    message: Option<String>,
    /// A header of the reply; may be repeated
    #[arg(short = 'H', long = "header", value_name = "NAME:VALUE", value_parser = header)]
    headers: Vec<(String, String)>,
    /// Share the requests with all subscribers that name the same group
    #[arg(short, long, value_name = "NAME")]
    group: Option<TopicName>,
    /// End after this number of replies
    #[arg(short = 'n', long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    count: Option<u64>,
    #[command(flatten)]
    connect: ConnectArgs,
}

pub(super) async fn run(args: Args) -> Result<ExitCode> {
    let mut signals = Signals::new()?;
    let client = tokio::select! {
        biased;
        () = signals.next() => return Err(Error::InterruptedConnect { undone: "received" }.into()),
        client = args.connect.client(ClientConfig::default()) => client?,
    };
    let event_printer = EventPrinter::of(&client);
    let result = tokio::select! {
        biased;
        () = signals.next() => Ok(ExitCode::SUCCESS),
        result = reply_to_all(&client, &args) => result,
    };
    drop(event_printer);
    tokio::select! {
        biased;
        () = signals.next() => (),
        _ = client.close(CLOSE_TIMEOUT) => (),
    }
    result
}

async fn reply_to_all(client: &Client, args: &Args) -> Result<ExitCode> {
    let mut requests = subscribe(client, args.topic.clone(), args.group.as_ref(), None).await?;
    let jobs = JobOutput::of_stdout();
    let mut remaining = args.count.unwrap_or(u64::MAX);
    let mut has_noted_pipe = false;
    while remaining > 0 {
        match requests.next().await {
            Some(SubscriptionEvent::Message(request)) => {
                let text = escape(&String::from_utf8_lossy(&request.payload));
                // A job that needs no reply is done once it has been read. In a pipe that is not known, so it
                // is nacked. Unacked, such jobs would fill the window and hold up the requests.
                let is_job = requests.routing() == Routing::Queue && request.reply_to().is_none();
                let stays = is_job && jobs != JobOutput::Direct;
                // It comes back after each nack, and is printed only the first time.
                if !stays || request.redelivered == 0 {
                    block_in_place(|| output::line(text))?;
                }
                let has_replied = reply(client, args, &request).await;
                remaining -= u64::from(has_replied);
                if has_replied || is_job && !stays {
                    requests.ack(&request);
                } else {
                    requests.nack(&request);
                    if is_job && !std::mem::replace(&mut has_noted_pipe, true) {
                        output::note(
                            "jobs that need no reply stay in their queue; send the output to a file",
                        );
                    }
                }
            }
            Some(SubscriptionEvent::Gap(gap)) => print_gap(requests.last_topic(), &gap),
            None => {
                let reason = requests.ended().map(|ended| ended.to_string()).unwrap_or_default();
                output::note(format_args!("{} has ended: {reason}", args.topic));
                return Ok(ExitCode::FAILURE);
            }
        }
    }
    Ok(ExitCode::SUCCESS)
}

/// Returns whether the broker has accepted a reply. One that fails does not end the command, since the
/// requester chooses its topic.
async fn reply(client: &Client, args: &Args, request: &Delivery) -> bool {
    let Some(topic) = request.reply_to() else { return false };
    let payload = args.message.clone().map_or_else(|| request.payload.clone(), Into::into);
    let mut reply = client.publish_to(&topic, payload);
    for (name, value) in &args.headers {
        reply = reply.header(name, value);
    }
    let replied = reply.await;
    if let Err(error) = &replied {
        let topic = excerpt(topic.as_str());
        output::error(format_args!("no reply to {topic}: {}", with_causes(error)));
    }
    replied.is_ok()
}
