//! Random runs of `send_to` on a healthy network, in virtual time.
//!
//! A seed draws the path, the sizes and pace of the messages, single losses, addresses that come and go, and the
//! moment of the close. Even seeds use streams, and odd ones datagrams.

use std::{ops::Range, time::Duration};

use bytes::Buf;
use rand::{RngExt, SeedableRng, rngs::StdRng};
use rumormill_endpoint::{AddressedInbox, Class, Endpoint};
use rumormill_identity::SecretKey;
use rumormill_testkit::quick_or_full;
use rumormill_transport_api::Timeouts;
use rumormill_transport_mem::Network;
use tokio::{
    runtime::Builder,
    task::JoinSet,
    time::{Instant, timeout},
};

use super::{
    addr,
    healthy::{MS, QUICK, network},
    links::{DELIVERIES, RECEIVER, SECOND, on, pass},
    recv, start,
};
use crate::seeds;

#[test]
fn messages_arrive_in_order_and_in_time_and_gone_addresses_are_forgotten() {
    match seeds::requested() {
        Some(seed) => run(seed),
        None => drop(seeds::sweep(quick_or_full(2, 8), run)),
    }
}

fn run(seed: u64) {
    let runtime = Builder::new_current_thread().enable_time().start_paused(true).build();
    let runtime = runtime.expect("a runtime starts");
    let _entered = runtime.enter();
    let mut run = Run::new(seed);
    let (sender, _inbox) = runtime.block_on(run.start("sender"));
    // The first round grows the tables that are used again.
    runtime.block_on(run.send_to_gone(&sender, 1..51));
    let heap = allocation_counter::measure(|| runtime.block_on(run.send_to_gone(&sender, 51..101)));
    runtime.block_on(run.check_traffic(&sender));
    assert!(heap.bytes_current < 10_000, "50 gone addresses keep {} bytes", heap.bytes_current);
}

struct Run {
    rng: StdRng,
    network: Network,
    delivery: &'static str,
    /// Each task waits for the message to one short-lived address.
    visitors: JoinSet<()>,
}

impl Run {
    fn new(seed: u64) -> Self {
        let mut rng = StdRng::seed_from_u64(seed);
        let network = network(rng.random_range(1..=150), QUICK);
        Self { rng, network, delivery: DELIVERIES[seed as usize % 2], visitors: JoinSet::new() }
    }

    async fn start(&mut self, host: &str) -> (Endpoint, AddressedInbox) {
        let builder = on(&self.network, host, self.delivery)
            .key(SecretKey::from_bytes(&self.rng.random()))
            .config(|config| config.seed = Some(self.rng.random()));
        start(builder).await
    }

    async fn send_to_gone(&mut self, sender: &Endpoint, ports: Range<u16>) {
        for port in ports {
            sender.send_to(&addr(&format!("mem://gone:{port}")), "lost").expect("it is queued");
            pass(MS * self.rng.random_range(0..2000)).await;
        }
        pass(200 * SECOND).await;
    }

    async fn check_traffic(&mut self, sender: &Endpoint) {
        let (_receiver, mut inbox) = self.start("receiver").await;
        let receive = async {
            let mut arrived = Vec::new();
            while let Ok(Some(mut message)) = timeout(20 * SECOND, inbox.recv()).await {
                arrived.push((message.bytes.get_u32() as usize, Instant::now()));
            }
            arrived
        };
        let (sent, mut arrived) = tokio::join!(self.send_and_close(sender), receive);
        if self.delivery == "datagram" {
            arrived.sort();
        }
        assert_eq!(arrived.len(), sent.len(), "messages are lost");
        for (expected, (number, at)) in arrived.into_iter().enumerate() {
            assert_eq!(number, expected, "messages are out of order");
            let delay = at - sent[number];
            let has_recovered = sent[number] - sent[0] >= MS * LOSSES_MS + RECOVERY;
            assert!(!has_recovered || delay < 500 * MS, "message {number} took {delay:?}");
        }
        while let Some(visit) = self.visitors.join_next().await {
            visit.expect("a new address gets its message");
        }
    }

    /// Returns when each message to the receiver was sent.
    async fn send_and_close(&mut self, sender: &Endpoint) -> Vec<Instant> {
        let whole = LOSSES_MS + RECOVERY.as_millis() as u32 + 500;
        let length = [100, 2000, whole][self.rng.random_range(0..3)];
        let close_at = if self.rng.random() { whole } else { self.rng.random_range(1..length) };
        let losses: Vec<u32> = (0..self.rng.random_range(1..=3))
            .map(|_| self.rng.random_range(0..LOSSES_MS))
            .collect();
        let pace = self.rng.random_range(0.2..0.9);
        let mut sent = Vec::new();
        for millis in 0..close_at {
            self.network.heal_both("sender", "receiver");
            if losses.contains(&millis) {
                self.network.partition_both("sender", "receiver");
            }
            if self.rng.random_bool(pace) {
                let mut message = vec![0; self.draw_len()];
                message[..4].copy_from_slice(&(sent.len() as u32).to_be_bytes());
                sender.send_to(&addr(RECEIVER), message).expect("it is queued");
                sent.push(Instant::now());
            }
            if self.rng.random_bool(0.0005) {
                self.visit(sender).await;
            }
            pass(MS).await;
        }
        self.network.heal_both("sender", "receiver");
        self.visit(sender).await;
        let _departed = self.start("departed").await;
        self.network.partition_both("sender", "departed");
        sender.send_to(&addr("mem://departed:1"), "lost").expect("it is queued");
        let since = Instant::now();
        let report = sender.close(RECOVERY).await;
        assert_eq!((report.unsent, report.snapshot.class(Class::Gossip).in_flight()), (1, 0));
        // Before it has recovered from the losses, the conn to the receiver may have a backlog.
        let limit = if close_at == whole { Timeouts::lan().dial + 10 * MS } else { RECOVERY / 2 };
        assert!(since.elapsed() <= limit, "the close took {:?}", since.elapsed());
        sent
    }

    fn draw_len(&mut self) -> usize {
        match self.rng.random_range(0..200) {
            0 => self.rng.random_range(1200..60_000),
            1..50 => self.rng.random_range(4..100),
            _ => self.rng.random_range(600..1100),
        }
    }

    /// Sends to a new node, which closes once it has the message.
    async fn visit(&mut self, sender: &Endpoint) {
        let (visitor, mut inbox) = self.start(&format!("visitor{}", self.visitors.len())).await;
        let len = self.draw_len();
        sender.send_to(&visitor.addresses()[0], vec![0; len]).expect("it is queued");
        self.visitors.spawn(async move {
            assert_eq!(recv(&mut inbox).await.bytes.len(), len);
            visitor.close(SECOND).await;
        });
    }
}

/// The losses fall into so many milliseconds, which include the dial and the slow start.
const LOSSES_MS: u32 = 3000;
const RECOVERY: Duration = Duration::from_secs(10);
