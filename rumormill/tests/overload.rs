//! Full links and busy handlers, among whole nodes with the preset `lan`.
//!
//! Each test prints its figures.
#![cfg(feature = "testing")]
#![expect(clippy::unwrap_used, reason = "a test that cannot go on has failed")]

mod calls;
mod given_up;
mod hiccups;
mod members;
mod mixed_sizes;
mod streams;
mod topics;

use std::{num::NonZeroU64, time::Duration};

use rumormill::{
    Node, NodeBuilder, Preset,
    gossip::Event,
    testing::{Cluster, Link, Transports},
};
use tokio::{
    sync::broadcast::Receiver,
    time::{Instant, sleep_until},
};

use crate::seeds::shifted;

const MS: Duration = Duration::from_millis(1);
const SECOND: Duration = Duration::from_secs(1);

/// The link of the one slow node.
#[derive(Clone, Copy, Debug)]
struct Path {
    kbit: u64,
    round_trip: Duration,
    transports: Transports,
}

/// A cluster whose first node is slow.
struct Net {
    cluster: Cluster,
    nodes: Vec<Node>,
    events: Vec<Receiver<Event>>,
}

impl Path {
    fn new(kbit: u64, round_trip_ms: u32) -> Self {
        Self { kbit, round_trip: round_trip_ms * MS, transports: Transports::Both }
    }

    fn with_datagrams(self) -> Self {
        Self { transports: Transports::Datagram, ..self }
    }

    fn with_streams(self) -> Self {
        Self { transports: Transports::Stream, ..self }
    }

    fn bytes_per_second(self) -> f64 {
        self.kbit as f64 * 125.0
    }
}

impl Net {
    async fn start(size: usize, path: Path, steps: impl Fn(NodeBuilder) -> NodeBuilder) -> Self {
        let mut cluster = Cluster::new(shifted(1)).with_transports(path.transports);
        cluster
            .network()
            .set_default_link(Link { latency: path.round_trip / 2, ..Link::default() });
        cluster.set_bandwidth("n0", NonZeroU64::new(path.bytes_per_second() as u64));
        let mut nodes = Vec::new();
        for index in 0..size {
            let steps = |node: NodeBuilder| steps(node.preset(Preset::Lan));
            nodes.push(cluster.start_with(&format!("n{index}"), steps).await.unwrap());
        }
        cluster.converged().await;
        pause(3 * SECOND).await;
        let events = nodes.iter().map(|node| node.gossip().events()).collect();
        Self { cluster, nodes, events }
    }

    /// Returns the bytes that have gone `in` or `out` of the slow node.
    fn bytes(&self, direction: &str) -> f64 {
        let page = self.nodes[0].prometheus();
        let label = format!("\"{direction}\"");
        let is_wanted = |line: &&str| {
            line.starts_with("rumormill_transport_bytes_total") && line.contains(&label)
        };
        page.lines()
            .filter(is_wanted)
            .map(|line| line.rsplit(' ').next().unwrap().parse::<f64>().unwrap())
            .sum()
    }

    fn assert_no_member_was_dropped(mut self) {
        for events in &mut self.events {
            while !events.is_empty() {
                let event = events.try_recv().unwrap();
                assert!(!matches!(event, Event::Failed { .. }), "{event:?}");
            }
        }
    }
}

async fn pause(duration: Duration) {
    sleep_until(Instant::now() + duration).await;
}
