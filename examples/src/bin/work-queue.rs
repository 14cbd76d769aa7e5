//! A queue of jobs, two workers, and a third one that dies before its ack.
//!
//! `cargo run -p rumormill-examples --bin work-queue -- tcp://127.0.0.1:0`
//!
//! Each job is delivered to one worker. If a worker disconnects before its ack, the job is
//! redelivered to another one, with a count of earlier deliveries.
//!
//! With `--delay 20ms`, messages arrive later. `--drop` is rejected, because a stream loses no
//! messages.
#![expect(clippy::print_stdout, reason = "a program shows what it did")]

use std::{collections::BTreeSet, env, process::ExitCode};

use rumormill::broker::{
    AckPolicy, Broker, Client, ClientConfig, Config, Delivery, Subscription, SubscriptionEvent,
    TopicConfig,
};
use rumormill_examples::{CLOSE_TIMEOUT, Outcome, exit_code, parse_broker_args, shared_registry};
use tokio::task::JoinSet;

#[tokio::main(flavor = "current_thread")]
async fn main() -> ExitCode {
    exit_code(run(env::args().skip(1)).await)
}

async fn run(arguments: impl Iterator<Item = String>) -> Outcome<()> {
    let (addr, faults) = parse_broker_args(arguments)?;
    let config =
        Config { topics: [("jobs".parse()?, TopicConfig::queue())].into(), ..Config::default() };
    let broker = Broker::start(shared_registry(faults)?, None, config)?;
    let addr = broker.listen(&addr).await?;
    println!("the broker listens at {addr}");

    let connect = async || -> Outcome<Client> {
        Ok(Client::connect(shared_registry(faults)?, [addr.clone()], ClientConfig::default())
            .await?)
    };
    let producer = connect().await?;
    for number in 1..=JOBS {
        producer.publish_to("jobs", format!("job {number}")).await?;
    }
    println!("{JOBS} jobs wait for workers");

    let crashing_client = connect().await?;
    let mut subscription = subscribe(&crashing_client).await?;
    let job = next_job(&mut subscription).await?;
    println!("a worker takes {}, and dies", text(&job));
    drop((subscription, crashing_client));

    let mut workers = JoinSet::new();
    let (done, mut finished) = tokio::sync::mpsc::channel(16);
    for name in ["alice", "bob"] {
        let client = connect().await?;
        let mut subscription = subscribe(&client).await?;
        let done = done.clone();
        workers.spawn(async move {
            while let Ok(job) = next_job(&mut subscription).await {
                subscription.ack(&job);
                if done.send((name, text(&job), job.redelivered)).await.is_err() {
                    break;
                }
            }
        });
    }
    let mut remaining: BTreeSet<String> =
        (1..=JOBS).map(|number| format!("job {number}")).collect();
    while let Some((name, job, redelivered)) = finished.recv().await {
        let suffix = if 0 < redelivered { ", which was taken before" } else { "" };
        println!("  {name} did {job}{suffix}");
        remaining.remove(&job);
        if remaining.is_empty() {
            break;
        }
    }
    println!("all {JOBS} jobs are done");
    workers.shutdown().await;
    let _ = producer.close(CLOSE_TIMEOUT).await;
    let _ = broker.stop(CLOSE_TIMEOUT).await;
    Ok(())
}

async fn subscribe(client: &Client) -> Outcome<Subscription> {
    Ok(client.subscribe_to("jobs").ack_policy(AckPolicy::Manual).await?)
}

async fn next_job(subscription: &mut Subscription) -> Outcome<Delivery> {
    loop {
        match subscription.next().await {
            Some(SubscriptionEvent::Message(job)) => return Ok(job),
            Some(SubscriptionEvent::Gap(_)) => (),
            None => return Err("the subscription has ended".into()),
        }
    }
}

fn text(job: &Delivery) -> String {
    String::from_utf8_lossy(&job.payload).into_owned()
}

const JOBS: u32 = 10;
