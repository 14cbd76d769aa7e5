//! A queue of jobs, two workers, and a third one that dies before its ack.
//!
//! `cargo run -p rumormill-examples --bin work-queue -- tcp://127.0.0.1:0`
//!
//! Each job is delivered to one worker. If a worker disconnects before its ack, the job is
//! redelivered to another one, with a count of earlier deliveries. So is a job that a worker nacks,
//! with a longer delay each time.
#![expect(clippy::print_stdout, reason = "a program shows what it did")]

use std::{collections::BTreeSet, env, error::Error, pin::pin, sync::Arc, time::Duration};

use rumormill::{
    Registry,
    broker::{
        AckPolicy, Broker, Client, ClientConfig, Config, Delivery, Subscription, SubscriptionEvent,
        TopicConfig,
    },
    identity::SecretKey,
};
use tokio::{task::JoinSet, time::timeout};

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn Error>> {
    let addr = env::args().nth(1).unwrap_or_else(|| "tcp://127.0.0.1:0".into());
    let config =
        Config { topics: [("jobs".parse()?, TopicConfig::queue())].into(), ..Config::default() };
    let broker = Broker::start(registry()?, None, config)?;
    let addr = broker.listen(&addr.parse()?).await?;
    println!("the broker listens at {addr}");

    let connect = async || -> Result<Client, Box<dyn Error>> {
        Ok(Client::connect(registry()?, [addr.clone()], ClientConfig::default()).await?)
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
                if let Err(error) = with_progress(&subscription, &job, store(&job)).await {
                    println!("  {name} nacks {}: {error}", text(&job));
                    subscription.nack(&job);
                    continue;
                }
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

/// Stands for the work on a job, which fails once.
async fn store(job: &Delivery) -> Result<(), &'static str> {
    tokio::task::yield_now().await;
    if job.seq == 5 && job.redelivered == 0 { Err("the database is away") } else { Ok(()) }
}

/// Keeps a job from timing out, however long its work takes.
async fn with_progress<T>(jobs: &Subscription, job: &Delivery, work: impl Future<Output = T>) -> T {
    let mut work = pin!(work);
    loop {
        match timeout(PROGRESS_INTERVAL, &mut work).await {
            Ok(result) => return result,
            Err(_) => jobs.in_progress(job),
        }
    }
}

/// Returns the transports, with a new key for those that encrypt.
fn registry() -> Result<Arc<Registry>, Box<dyn Error>> {
    let credentials = SecretKey::generate().credentials();
    Ok(Arc::new(rumormill::registry()?.with_credentials(credentials.into())))
}

async fn subscribe(client: &Client) -> Result<Subscription, Box<dyn Error>> {
    Ok(client.subscribe_to("jobs").ack_policy(AckPolicy::Manual).await?)
}

async fn next_job(subscription: &mut Subscription) -> Result<Delivery, &'static str> {
    loop {
        match subscription.next().await {
            Some(SubscriptionEvent::Message(job)) => return Ok(job),
            Some(SubscriptionEvent::Gap(_)) => (),
            None => return Err("the subscription has ended"),
        }
    }
}

fn text(job: &Delivery) -> String {
    String::from_utf8_lossy(&job.payload).into_owned()
}

const JOBS: u32 = 10;
const CLOSE_TIMEOUT: Duration = Duration::from_secs(5);
/// A third of the default ack timeout.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(10);
