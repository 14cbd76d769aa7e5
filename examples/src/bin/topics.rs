//! A broker with a topic, a fast subscriber and a slow one.
//!
//! `cargo run -p rumormill-examples --bin topics -- tcp://127.0.0.1:0`
//!
//! The topic keeps five messages for each subscriber, and drops the oldest ones when there are
//! more. The slow subscriber gets the last five, after a gap event with the numbers of the missing
//! ones.
#![expect(clippy::print_stdout, reason = "a program shows what it did")]

use std::{env, error::Error, sync::Arc, time::Duration};

use rumormill::{
    Registry,
    broker::{
        Broker, Client, ClientConfig, Config, Routing, Subscription, SubscriptionEvent, TopicConfig,
    },
    identity::SecretKey,
};

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn Error>> {
    let addr = env::args().nth(1).unwrap_or_else(|| "tcp://127.0.0.1:0".into());
    let news = TopicConfig {
        routing: Routing::Fanout,
        max_messages: MAX_MESSAGES,
        ..TopicConfig::default()
    };
    let config = Config { topics: [("news".parse()?, news)].into(), ..Config::default() };
    let broker = Broker::start(registry()?, None, config)?;
    let addr = broker.listen(&addr.parse()?).await?;
    println!("the broker listens at {addr}");

    let connect = async || -> Result<Client, Box<dyn Error>> {
        Ok(Client::connect(registry()?, [addr.clone()], ClientConfig::default()).await?)
    };
    let (alice, bob, carol) = (connect().await?, connect().await?, connect().await?);
    let mut quick = alice.subscribe_to("news").await?;
    // With a window of one, the next message comes after the ack of the one before.
    let mut slow = bob.subscribe_to("news").window(1).await?;

    for number in 1..=MESSAGES {
        let receipt = carol.publish_to("news", format!("headline {number}")).await?;
        next(&mut quick).await?;
        if number == 1 {
            println!("message 1 was queued for {} subscribers", receipt.subscribers);
        }
    }
    println!("the quick one has all {MESSAGES} messages; the slow one begins:");
    while next(&mut slow).await? != format!("headline {MESSAGES}") {}

    let report = carol.close(CLOSE_TIMEOUT).await;
    println!("the publisher leaves {} unsent, {} uncertain", report.unsent, report.uncertain);
    drop((quick, slow));
    let _ = broker.stop(CLOSE_TIMEOUT).await;
    Ok(())
}

/// Returns the transports, with a new key for those that encrypt.
fn registry() -> Result<Arc<Registry>, Box<dyn Error>> {
    let credentials = SecretKey::generate().credentials();
    Ok(Arc::new(rumormill::registry()?.with_credentials(credentials.into())))
}

async fn next(subscription: &mut Subscription) -> Result<String, Box<dyn Error>> {
    match subscription.next().await {
        Some(SubscriptionEvent::Message(delivery)) => {
            let text = String::from_utf8_lossy(&delivery.payload).into_owned();
            println!("  {}: {text}", delivery.seq);
            Ok(text)
        }
        Some(SubscriptionEvent::Gap(gap)) => {
            println!("  {} to {} are missing: {}", gap.from, gap.to, gap.reason);
            Ok(String::new())
        }
        None => Err("the subscription has ended".into()),
    }
}

const MAX_MESSAGES: usize = 5;
const MESSAGES: u32 = 20;
const CLOSE_TIMEOUT: Duration = Duration::from_secs(5);
