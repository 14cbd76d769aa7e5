//! Many senders push to one reader, in virtual time.
//!
//! A seed draws the senders, their chunks, the reader's speed, pauses, cuts, outages, closes and dead third hosts.
//! None of these may fail a transfer, and the reader gets each chunk once and in order.

use std::{
    collections::BTreeMap,
    net::{IpAddr, SocketAddr},
    sync::Arc,
    time::Duration,
};

use bytes::{Buf, Bytes};
use rand::{RngExt, SeedableRng, rngs::StdRng, seq::IndexedRandom};
use rumormill_endpoint::{
    AddressedInbox, Admission, Config, Endpoint, TransferError,
    flow::{Flow, Receipt},
};
use rumormill_identity::SecretKey;
use rumormill_registry::Registry;
use rumormill_testkit::quick_or_full;
use rumormill_transport_api::{Context, NodeId};
use rumormill_transport_mem::Network;
use tokio::{runtime::Builder, task::JoinSet, time::timeout};

use super::{
    addr,
    healthy::{MS, QUICK, network},
    links::{RECEIVER, SECOND, on, pass},
    start,
    transfers::push,
};
use crate::seeds;

#[test]
fn all_chunks_arrive_once_and_in_order() {
    let run = |seed| {
        let runtime = Builder::new_current_thread().enable_time().start_paused(true).build();
        runtime.expect("a runtime starts").block_on(run(seed));
    };
    match seeds::requested() {
        Some(seed) => run(seed),
        None => drop(seeds::sweep(quick_or_full(4, 16), run)),
    }
}

#[tokio::test(start_paused = true)]
async fn interrupted_chunks_arrive_although_they_exceed_the_inbox() {
    let network = network(20, QUICK / 20);
    let (receiver, mut inbox) = host(&network, "receiver", 0, small_inbox).await;
    let mut pushes = JoinSet::new();
    let mut senders = Vec::new();
    for number in 1..=6 {
        let (sender, _inbox) = host(&network, &format!("10.0.0.{number}"), number, |_| ()).await;
        let receiver = receiver.clone();
        senders.push(sender.clone());
        pushes.spawn(async move { push(&sender, &receiver, 1, &[MAX_CHUNK]).await });
    }
    pass(350 * MS).await;
    senders.iter().for_each(|sender| cut(sender));
    pushes.join_all().await.into_iter().for_each(Result::unwrap);
    assert_eq!(read_all(&mut inbox, Duration::ZERO).await.len(), 6);
}

#[tokio::test(start_paused = true)]
async fn a_stopped_reader_acks_no_more_than_it_can_keep() {
    let network = network(2, QUICK);
    let (receiver, mut inbox) = host(&network, "receiver", 0, |config| {
        small_inbox(config);
        config.max_conns = 8;
    })
    .await;
    let mut acked = Vec::new();
    for number in 1..=30 {
        let (sender, _inbox) = host(&network, &format!("10.0.0.{number}"), number, |_| ()).await;
        if push(&sender, &receiver, 1, &[MAX_CHUNK]).await.is_ok() {
            acked.push(sender.node());
        }
        sender.close(SECOND).await;
        pass(10 * SECOND).await;
    }
    assert!((8..30).contains(&acked.len()), "{}", acked.len());
    let arrived = read_all(&mut inbox, Duration::ZERO).await;
    assert!(acked.iter().all(|node| arrived.contains_key(node)));

    let (sender, _inbox) = host(&network, "late", 99, |_| ()).await;
    push(&sender, &receiver, 1, &[MAX_CHUNK]).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn short_lived_senders_wait_for_a_stopped_or_slow_reader() {
    assert_senders_wait(Duration::ZERO).await;
}

#[tokio::test(start_paused = true)]
async fn senders_that_close_later_wait_too() {
    assert_senders_wait(140 * SECOND).await;
}

async fn assert_senders_wait(linger: Duration) {
    let network = network(2, QUICK);
    let (receiver, mut inbox) = host(&network, "receiver", 0, |config| {
        config.max_message = 4_000_000;
        config.inbox.bytes = 5_000_000;
    })
    .await;
    let mut jobs = JoinSet::new();
    for number in 1..=15 {
        let (sender, _inbox) = host(&network, &format!("10.0.0.{number}"), number, |_| ()).await;
        let receiver = receiver.clone();
        jobs.spawn(async move {
            push(&sender, &receiver, 1, &[4_000_000]).await.expect("it arrives");
            tokio::spawn(async move {
                pass(linger).await;
                sender.close(SECOND).await;
            });
        });
        pass(10 * SECOND).await;
    }
    for read in 0..15 {
        while let Some(job) = jobs.try_join_next() {
            job.expect("no push fails");
        }
        // One fits the inbox, one the backlog, and four the 16 MiB beyond them.
        let kept = 15 - jobs.len() - read;
        assert!(kept <= 6, "{kept} messages are kept after {read} were read");
        timeout(SECOND, inbox.recv()).await.ok().flatten().expect("a message waits");
        pass(5 * SECOND).await;
    }
}

#[tokio::test(start_paused = true)]
async fn replies_pass_the_chunks_that_ended_conns_have_left() {
    let network = network(2, QUICK);
    let (receiver, _inbox) = host(&network, "receiver", 0, small_inbox).await;
    // One fits the inbox, and one the backlog.
    for number in 1..=3 {
        let (sender, _inbox) = host(&network, &format!("10.0.0.{number}"), number, |_| ()).await;
        push(&sender, &receiver, 1, &[MAX_CHUNK]).await.unwrap();
        sender.close(SECOND).await;
        pass(10 * SECOND).await;
    }
    let registry = Registry::linked().unwrap();
    let mut context = Context::default();
    context.extensions.insert(network.clone());
    registry.configure("mem", context).unwrap();
    let config = Config::new("test", Admission::Open);
    let (healthy, mut inboxes) =
        Endpoint::start(registry.into(), SecretKey::generate(), config).unwrap();
    // Three chunks fit the inbox, and the reply is behind the fourth.
    push(&healthy, &receiver, 4, &[30_000]).await.unwrap();
    let reply = async {
        let request = inboxes.bulk.recv().await.unwrap();
        healthy.reply(&request, "!").unwrap();
    };
    let (replied, ()) = tokio::join!(receiver.request(healthy.node(), "?", 10 * SECOND), reply);
    assert_eq!(replied.unwrap(), "!");
}

#[tokio::test(start_paused = true)]
async fn a_full_table_keeps_a_sender_whose_chunks_wait() {
    let network = network(2, QUICK);
    let (receiver, mut inbox) = host(&network, "10.1.0.1", 0, |config| {
        small_inbox(config);
        config.max_peers = 2;
    })
    .await;
    let (sender, _inbox) = host(&network, "10.0.0.1", 1, |_| ()).await;
    let (visitor, _inbox) = host(&network, "visitor", 2, |_| ()).await;
    let at = &receiver.addresses()[0];
    let chunks = (0..200_u32).map(|number| number.to_be_bytes().repeat(5000));
    let read = async {
        pass(2 * SECOND).await;
        cut(&receiver);
        network.partition_both("10.0.0.1", "10.1.0.1");
        pass(200 * MS).await;
        visitor.connect(at).await.ok();
        visitor.close(SECOND).await;
        network.heal_both("10.0.0.1", "10.1.0.1");
        pass(5 * SECOND).await;
        read_all(&mut inbox, MS).await
    };
    let transfer = sender.transfer(receiver.node(), Some(at), chunks, 60 * SECOND);
    let (pushed, arrived) = tokio::join!(transfer, read);
    pushed.unwrap();
    assert_eq!(arrived[&sender.node()], 200);
}

#[tokio::test(start_paused = true)]
async fn a_receipt_waits_for_the_ack_and_not_for_the_buffer() {
    let network = network(200, QUICK);
    let (receiver, _inbox) = host(&network, "receiver", 0, |_| ()).await;
    let (sender, _inbox) = host(&network, "sender", 1, |_| ()).await;
    push(&sender, &receiver, 1, &[100]).await.unwrap();
    for len in [100, MAX_CHUNK] {
        let message = Bytes::from(vec![0; len]);
        let (receipt, tracker) = Receipt::new();
        sender
            .internals()
            .send_in_flow(receiver.node(), Flow::DEFAULT, message.clone(), Some(receipt))
            .unwrap();
        pass(150 * MS).await;
        assert!(tracker.is_under_way(), "{len}");
        pass(10 * SECOND).await;
        assert!(!tracker.is_under_way(), "{len}");
        assert!(message.is_unique(), "{len}");
    }
}

async fn run(seed: u64) {
    let mut rng = StdRng::seed_from_u64(seed);
    let network = network(pick(&mut rng, [2, 20, 150]), pick(&mut rng, [QUICK / 10, QUICK]));
    let (receiver, mut inbox) = host(&network, "receiver", seed << 8, small_inbox).await;
    let mut senders = Vec::new();
    let most = pick(&mut rng, [3, 30]);
    for number in 1..=rng.random_range(1..=most) {
        let name = format!("10.0.0.{number}");
        let (sender, _inbox) = host(&network, &name, seed << 8 | number, |_| ()).await;
        if rng.random_bool(0.2) {
            push_to_dead_host(&sender).await;
        }
        senders.push((name, sender));
    }
    for (_, sender) in &senders {
        // A second stream, in either direction.
        match rng.random_range(0..4) {
            0 => drop(sender.connect(&addr(RECEIVER)).await.expect("it listens")),
            1 => drop(receiver.connect(&sender.addresses()[0]).await.expect("it listens")),
            _ => (),
        }
    }

    let mut tasks = JoinSet::new();
    let mut expected = BTreeMap::new();
    for (name, sender) in senders.clone() {
        let (most, lens) = pick(&mut rng, CHUNKS);
        let count = rng.random_range(1..=most);
        expected.insert(sender.node(), count);
        tasks.spawn(disturb_link(network.clone(), sender.clone(), StdRng::from_rng(&mut rng)));
        let receiver = receiver.clone();
        let closes = rng.random();
        tasks.spawn(async move {
            let pushed = push(&sender, &receiver, count, lens).await;
            pushed.unwrap_or_else(|error| panic!("seed {seed}, {name}: {error:?}"));
            if closes {
                sender.close(SECOND).await;
            }
        });
    }
    let pause_at = rng.random_range(0..20_000) * MS;
    let pause = async {
        pass(pause_at).await;
        receiver.pause_tasks();
        pass(2 * SECOND).await;
        receiver.resume_tasks();
    };
    let read = async {
        pass(pick(&mut rng, [0, 0, 30]) * SECOND).await;
        read_all(&mut inbox, pick(&mut rng, [0, 10, 200]) * MS).await
    };
    let (_, (), arrived) = tokio::join!(biased; tasks.join_all(), pause, read);
    expected.retain(|node, count| arrived.get(node) != Some(count));
    assert!(expected.is_empty(), "seed {seed}: chunks are missing of {expected:?}");
}

/// Cuts the conns of a sender or interrupts its link, twice at most.
async fn disturb_link(network: Network, sender: Arc<Endpoint>, mut rng: StdRng) {
    let host = ip(&sender).to_string();
    for _ in 0..2 {
        let latest = pick(&mut rng, [0, 500, 5000]);
        pass(rng.random_range(0..=latest) * MS).await;
        match rng.random_range(0..3) {
            0 => cut(&sender),
            1 => {
                network.partition_both(&host, "receiver");
                pass(rng.random_range(500..5500) * MS).await;
                network.heal_both(&host, "receiver");
            }
            _ => (),
        }
        pass(10 * SECOND).await;
    }
}

fn cut(sender: &Endpoint) {
    sender.internals().close_conns_at(&[ip(sender)]);
}

fn ip(sender: &Endpoint) -> IpAddr {
    sender.addresses()[0].rest().parse::<SocketAddr>().expect("its host is an IP address").ip()
}

async fn push_to_dead_host(sender: &Endpoint) {
    let dead = SecretKey::from_bytes(&[9; 32]).node();
    for _ in 0..8 {
        let pushed =
            sender.transfer(dead, Some(&addr("mem://dead:1")), ["state"], 600 * SECOND).await;
        assert!(matches!(pushed, Err(TransferError::Unreachable)), "{pushed:?}");
    }
}

/// Reads until nothing more arrives. Returns the number of chunks of each sender.
async fn read_all(inbox: &mut AddressedInbox, work: Duration) -> BTreeMap<NodeId, u32> {
    let mut arrived = BTreeMap::new();
    while let Ok(Some(mut chunk)) = timeout(40 * SECOND, inbox.recv()).await {
        let next = arrived.entry(chunk.from).or_default();
        assert_eq!(chunk.bytes.get_u32(), *next, "a chunk is missing or out of order");
        *next += 1;
        pass(work).await;
    }
    arrived
}

async fn host(
    network: &Network,
    name: &str,
    seed: u64,
    configure: fn(&mut Config),
) -> (Arc<Endpoint>, AddressedInbox) {
    let key = SecretKey::from_bytes(&StdRng::seed_from_u64(seed).random());
    let builder = on(network, name, "stream").key(key).config(move |config| {
        config.seed = Some(seed);
        configure(config);
    });
    let (endpoint, inbox) = start(builder).await;
    (Arc::new(endpoint), inbox)
}

/// Lets a few chunks fill the inbox and its backlog.
fn small_inbox(config: &mut Config) {
    config.max_message = MAX_CHUNK;
    config.inbox.bytes = MAX_CHUNK + 100_000;
}

fn pick<T: Copy, const N: usize>(rng: &mut StdRng, values: [T; N]) -> T {
    *values.choose(rng).expect("there are values")
}

const MAX_CHUNK: usize = 300_000;
/// The highest number of chunks of a push, and their lengths.
const CHUNKS: [(u32, &[usize]); 4] =
    [(4, &[MAX_CHUNK]), (20, &[60_000]), (12, &[MAX_CHUNK, 10, 60_000, 2000]), (150, &[1000])];
