//! The process of rumormill's broker.

use std::{
    io::{self, BufRead},
    sync::Arc,
};

use rumormill_benches::{
    Outcome,
    process::{allow_descriptors, end_with_parent},
    report::print_line,
};
use rumormill_broker::{Broker, Config, Limits, OverflowPolicy, Routing, TopicConfig};
use rumormill_registry::Registry;
use tokio::runtime::Builder;

use crate::process::UPLINK;

/// Listens at `addrs`, prints the addresses, and serves until the input ends. For each line of
/// input, it prints the memory that is used for messages.
pub(crate) fn run(addrs: &[String]) -> Outcome {
    end_with_parent()?;
    allow_descriptors()?;
    let runtime = Builder::new_multi_thread().worker_threads(2).enable_all().build()?;
    let broker = runtime.block_on(serve(addrs))?;
    for line in io::stdin().lock().lines() {
        line?;
        print_line(&broker.stats().memory_used)?;
    }
    Ok(())
}

async fn serve(addrs: &[String]) -> Outcome<Broker> {
    let broker = Broker::start(Arc::new(Registry::linked()?), None, config()?)?;
    for addr in addrs {
        match addr.strip_prefix(UPLINK) {
            Some(hub) => broker.attach(&[hub.parse()?]).await?,
            None => print_line(&broker.listen(&addr.parse()?).await?)?,
        }
    }
    Ok(broker)
}

/// Returns the default configuration with more conns, a large topic for each kind of routing, a
/// small topic for each overflow policy, and any other topic.
fn config() -> Outcome<Config> {
    let limits = Limits { max_conns: 100_000, ..Limits::default() };
    let mut config = Config { limits, ..Config::default() };
    for (name, routing) in [(FANOUT, Routing::Fanout), (QUEUE, Routing::Queue)] {
        // A queue also counts delivered messages without an ack, which the publisher's window does
        // not include.
        let roomy = TopicConfig {
            routing,
            max_messages: 1 << 20,
            max_bytes: 64 << 20,
            allow_unacked: true,
            ..TopicConfig::default()
        };
        config.topics.insert(name.parse()?, roomy);
    }
    for (name, policy) in POLICIES {
        let small = TopicConfig {
            policy,
            max_bytes: FULL,
            max_message_size: FULL,
            ..TopicConfig::default()
        };
        config.topics.insert(name.parse()?, small);
    }
    config.topics.insert(">".parse()?, TopicConfig::default());
    Ok(config)
}

pub(crate) const FANOUT: &str = "fanout";
pub(crate) const QUEUE: &str = "queue";
/// Topics in which at most [`FULL`] bytes wait for a subscriber.
pub(crate) const POLICIES: [(&str, OverflowPolicy); 3] = [
    ("disconnect", OverflowPolicy::Disconnect),
    ("drop-newest", OverflowPolicy::DropNewest),
    ("drop-oldest", OverflowPolicy::DropOldest),
];
pub(crate) const FULL: usize = 256 << 10;
