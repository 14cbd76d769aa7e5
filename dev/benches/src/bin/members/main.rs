//! What the other members cost a node: memory, connections, and the bytes of state and topics.
//!
//! Whole nodes run in virtual time, so no figure depends on the speed of the machine. Memory grows with the
//! square of the size.

mod heap;

use std::{process::ExitCode, time::Duration};

use rumormill::{
    Node, Preset, TopicEvent,
    testing::{Cluster, Transports},
};
use rumormill_benches::{
    Outcome,
    report::{decimal, grouped, print_head, print_row},
    run_program,
};
use rumormill_transport_mem::EventKind;
use tokio::{
    runtime::Builder,
    time::{Instant, sleep_until, timeout},
};

fn main() -> ExitCode {
    run_program(|args| {
        let sizes: Vec<usize> = args.iter().map_while(|size| size.parse().ok()).collect();
        let ascends = sizes.is_sorted_by(|smaller, larger| smaller < larger);
        if sizes.len() < args.len() || !ascends || sizes.first().is_none_or(|size| *size < 2) {
            return Err(USAGE.into());
        }
        let run = |&size: &usize| {
            // Each size has its own runtime, so that nothing of its nodes is left afterwards.
            let runtime = Builder::new_current_thread().enable_all().start_paused(true).build()?;
            runtime.block_on(Box::pin(measure(size)))
        };
        print(&sizes.iter().map(run).collect::<Outcome<Vec<_>>>()?)
    })
}

/// The means over the nodes of one cluster.
struct Figures {
    size: usize,
    /// After each of [`STAGES`].
    rests: [Rest; 3],
    /// Under each of [`LOADS`].
    loads: [Load; 2],
}

struct Rest {
    heap: f64,
    conns: f64,
}

struct Load {
    /// All that the network has carried, for each write and receiver.
    bytes: f64,
    conns: f64,
}

async fn measure(size: usize) -> Outcome<Figures> {
    let nodes = Nodes::start(size).await?;
    let membership = nodes.rest().await;

    let set_tag = async |node: &Node, turn: usize| {
        Ok(node.state().set_tag("version", &format!("{turn:020}"))?)
    };
    let changes = nodes.load(set_tag).await?;
    let tagged = "version".parse()?;
    if nodes.all.iter().any(|node| node.select(&tagged).len() < size) {
        return Err("a node lacks the tag of a member".into());
    }
    let state = nodes.rest().await;

    let mut subscription = nodes.all[0].topic(TOPIC)?.subscribe();
    let publish = async |node: &Node, _| Ok(node.topic(TOPIC)?.publish(vec![7; 256]).await?);
    let messages = nodes.load(publish).await?;
    for _ in 0..size + WRITES {
        if !matches!(timeout(SETTLE, subscription.recv()).await?, Some(TopicEvent::Message(_))) {
            return Err("the subscriber lacks a message".into());
        }
    }
    let topic = nodes.rest().await;
    Ok(Figures { size, rests: [membership, state, topic], loads: [changes, messages] })
}

struct Nodes {
    cluster: Cluster,
    all: Vec<Node>,
    heap_before: usize,
}

impl Nodes {
    async fn start(size: usize) -> Outcome<Self> {
        let heap_before = heap::in_use();
        let mut cluster = Cluster::new(1).with_transports(Transports::Both);
        let mut all = Vec::new();
        for index in 0..size {
            let name = format!("n{index}");
            all.push(cluster.start_with(&name, |node| node.preset(Preset::Lan)).await?);
        }
        cluster.converged().await;
        Ok(Self { cluster, all, heap_before })
    }

    async fn rest(&self) -> Rest {
        pause(SETTLE).await;
        let heap = heap::in_use().saturating_sub(self.heap_before);
        Rest { heap: heap as f64 / self.all.len() as f64, conns: self.conns() }
    }

    /// Lets each node write once, which opens the connections, and then measures further writes in turn.
    async fn load(&self, write: impl AsyncFn(&Node, usize) -> Outcome) -> Outcome<Load> {
        let (size, network) = (self.all.len(), self.cluster.network());
        for (turn, node) in self.all.iter().enumerate() {
            write(node, turn).await?;
            pause(WARM_UP / size as u32).await;
        }
        network.record(usize::MAX);
        let mut bytes = 0;
        for (turn, node) in (size..size + WRITES).zip(self.all.iter().cycle()) {
            write(node, turn).await?;
            pause(WRITE_INTERVAL).await;
            for event in network.take_events() {
                if let EventKind::Sent { len } = event.kind {
                    bytes += HEADERS + len;
                }
            }
        }
        network.record(0);
        Ok(Load { bytes: bytes as f64 / (WRITES * (size - 1)) as f64, conns: self.conns() })
    }

    fn conns(&self) -> f64 {
        let links = self.all.iter().map(|node| node.endpoint().snapshot().links);
        let open = links.map(|links| (links.dialled + links.accepted).saturating_sub(links.ended));
        open.sum::<u64>() as f64 / self.all.len() as f64
    }
}

async fn pause(duration: Duration) {
    sleep_until(Instant::now() + duration).await;
}

fn print(clusters: &[Figures]) -> Outcome {
    print_head("a node at rest | members | heap, MB | kB for each added member | connections")?;
    for (stage, name) in STAGES.iter().enumerate() {
        let mut smaller: Option<&Figures> = None;
        for cluster in clusters {
            let Rest { heap, conns } = cluster.rests[stage];
            let added = smaller.replace(cluster).map_or(f64::NAN, |smaller| {
                (heap - smaller.rests[stage].heap) / (cluster.size - smaller.size) as f64
            });
            let (size, added) = (cluster.size, decimal(added / 1e3));
            print_row(&format!("{name} | {size} | {:.2} | {added} | {conns:.0}", heap / 1e6))?;
        }
    }
    print_head("ten writes a second | members | bytes for each write and receiver | connections")?;
    for (load, name) in LOADS.iter().enumerate() {
        for cluster in clusters {
            let Load { bytes, conns } = cluster.loads[load];
            print_row(&format!("{name} | {} | {} | {conns:.0}", cluster.size, grouped(bytes)))?;
        }
    }
    Ok(())
}

const USAGE: &str = "usage: members SIZE..   the sizes of the clusters, ascending and from 2 on";
const STAGES: [&str; 3] = ["membership alone", "each member has a tag", "each has published, too"];
const LOADS: [&str; 2] = ["a tag of 20 B changes", "a topic message of 256 B"];
const TOPIC: &str = "news";
/// Idle connections are closed after 90 s, and messages are kept for 120 s.
const SETTLE: Duration = Duration::from_secs(150);
const WARM_UP: Duration = Duration::from_secs(20);
const WRITES: usize = 100;
const WRITE_INTERVAL: Duration = Duration::from_millis(100);
/// The bytes of the headers of IPv4 and UDP.
const HEADERS: usize = 28;
