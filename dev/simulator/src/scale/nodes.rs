//! A large cluster of whole nodes with streams and datagrams, on a network without faults.

use std::{
    collections::BTreeSet,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use rand::{RngExt, SeedableRng, rngs::StdRng};
use rumormill::{
    Admission, Node,
    testing::{Cluster, Transports},
};
use rumormill_endpoint::{Rejected, Snapshot};
use rumormill_gossip::{Event, MemberInfo, RumorEvent, RumorReceiver};
use rumormill_transport_api::NodeId;
use rumormill_transport_mem::{EventKind, Link, Network};
use tokio::{
    sync::broadcast::{self, error::TryRecvError},
    task::JoinSet,
    time::{Instant, timeout},
};

use crate::{
    scale::{Cost, HEADERS, LATENCY, Meter, SECOND, SETTLE_TIME, START_TIMEOUT, rest_time},
    soak::host::{self, Host, pass},
};

/// Whole nodes with the `lan` preset. It needs a runtime with one thread and a paused clock.
pub struct NodeCluster {
    cluster: Cluster,
    rng: StdRng,
    running: Vec<Watched>,
    /// The number of nodes that were started.
    started: u64,
    bytes: u64,
}

/// What rumors, crashes and joins have caused.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Churn {
    /// What a node has cost meanwhile.
    pub cost: Cost,
    /// The conns that a node has turned away.
    pub turned_away: u64,
    /// The reports that a running member was suspected.
    pub false_suspicions: u64,
    /// The reports that a running member has failed.
    pub false_failures: u64,
    /// The gaps that were reported, and the rumors that a node lacks although it ran all the time.
    pub gaps: u64,
    /// The nodes whose live members are not exactly the running ones, a minute later.
    pub wrong_views: u64,
    /// The most conns that a node had open at the last crash.
    pub most_conns: u64,
}

/// A node, and what it reports.
struct Watched {
    host: Host,
    events: broadcast::Receiver<Event>,
    /// The rumors that it has received or broadcast, and its gaps.
    rumors: Arc<[AtomicU64; 2]>,
    _counting: JoinSet<()>,
}

const RUMORS_PER_SECOND: u32 = 10;
const RUMOR_LEN: usize = 256;

/// How long all nodes may take to agree after the last crash.
const AGREEMENT_TIMEOUT: Duration = Duration::from_secs(60);

impl NodeCluster {
    /// Starts `size` nodes at once, which join the first. Returns them with the time until all see all;
    /// `None` if they do not within two minutes.
    pub async fn start(size: usize, seed: u64) -> Option<(Self, Duration)> {
        let (cluster, rng) = (Cluster::new(seed), StdRng::seed_from_u64(seed));
        cluster.network().set_default_link(Link { latency: LATENCY, ..Link::default() });
        let cluster = cluster.with_transports(Transports::Both);
        let mut cluster = Self { cluster, rng, running: Vec::new(), started: 0, bytes: 0 };
        let (began, mut waiting) = (Instant::now(), JoinSet::new());
        for _ in 0..size {
            let node = cluster.add((cluster.started > 0).then_some(0)).await;
            let sees_all = move |members: &Vec<MemberInfo>| {
                members.len() + 1 == size && members.iter().all(|it| it.status().is_live())
            };
            waiting.spawn(async move { drop(node.gossip().wait_for(sees_all).await) });
        }
        timeout(START_TIMEOUT, waiting.join_all()).await.ok()?;
        Some((cluster, began.elapsed()))
    }

    /// Returns the running nodes.
    pub fn hosts(&self) -> impl Iterator<Item = &Host> {
        self.running.iter().map(|watched| &watched.host)
    }

    /// Returns the network between them.
    pub fn network(&self) -> &Network {
        self.cluster.network()
    }

    /// Lets the cluster come to rest, and measures it. Also returns the handshakes that a node begins in
    /// a minute.
    pub async fn rest(&mut self) -> (Cost, f64) {
        pass(SETTLE_TIME).await;
        let (size, dialled) = (self.running.len(), self.sum(|it| it.links.dialled));
        let (before, time) = (self.begin_measuring(), rest_time(size));
        for _ in 0..time.as_secs() {
            self.run(SECOND).await;
        }
        let dialled = (self.sum(|it| it.links.dialled) - dialled) as f64;
        let cost = Meter::read(self.bytes).cost_since(before, size, time);
        self.network().record(0);
        (cost, dialled * 60.0 / time.as_secs_f64() / size as f64)
    }

    /// Lets a member crash and a new one join in each of so many seconds, while the first half of the
    /// nodes, which all stay, broadcast ten rumors of 256 bytes a second. Call it once.
    pub async fn churn(&mut self, seconds: u32) -> Churn {
        let (size, crowded) = (self.running.len(), self.sum(|it| it.rejected(Rejected::Crowded)));
        let first: BTreeSet<NodeId> = self.hosts().map(Host::id).collect();
        self.running.iter_mut().for_each(|it| it.events = it.events.resubscribe());
        let (before, mut turned_away, mut reports) = (self.begin_measuring(), 0, [0; 2]);
        for _ in 0..seconds {
            self.count_false_reports(&mut reports);
            let victim = self.running.swap_remove(self.rng.random_range(size / 2..size));
            turned_away += victim.host.endpoint().snapshot().rejected(Rejected::Crowded);
            drop(victim);
            let seed = self.rng.random_range(0..size / 2);
            self.add(Some(seed)).await;
            for _ in 0..RUMORS_PER_SECOND {
                let origin = &self.running[self.rng.random_range(0..size / 2)];
                let is_sent = origin.host.node.broadcast(vec![7; RUMOR_LEN]).await.is_ok();
                origin.rumors[0].fetch_add(is_sent.into(), Relaxed);
                self.run(SECOND / RUMORS_PER_SECOND).await;
            }
        }
        let cost = Meter::read(self.bytes).cost_since(before, size, SECOND * seconds);
        self.network().record(0);
        let links = self.hosts().map(|host| host.endpoint().snapshot().links);
        let most_conns = links.map(|it| (it.dialled + it.accepted).saturating_sub(it.ended)).max();
        pass(AGREEMENT_TIMEOUT).await;
        self.count_false_reports(&mut reports);
        let gaps = |it: &Watched| {
            let owed = if first.contains(&it.host.id()) { seconds * RUMORS_PER_SECOND } else { 0 };
            u64::from(owed).saturating_sub(it.rumors[0].load(Relaxed)) + it.rumors[1].load(Relaxed)
        };
        Churn {
            cost,
            turned_away: turned_away + self.sum(|it| it.rejected(Rejected::Crowded)) - crowded,
            false_suspicions: reports[0],
            false_failures: reports[1],
            gaps: self.running.iter().map(gaps).sum(),
            wrong_views: self.wrong_views(),
            most_conns: most_conns.unwrap_or_default(),
        }
    }

    /// Starts a node, which joins the running one with this index.
    async fn add(&mut self, seed: Option<usize>) -> Node {
        let (number, name) = (self.started, format!("h{}", self.started));
        let addr = seed.and_then(|seed| self.running[seed].host.node.addresses().pop());
        let builder = host::builder(&self.cluster, &name, number, Admission::Open);
        let host = Host::start(builder.join_all(addr)).await;
        let (node, rumors, mut counting) = (host.node.clone(), Arc::default(), JoinSet::new());
        counting.spawn(count_rumors(node.rumors(), Arc::clone(&rumors)));
        self.running.push(Watched {
            host,
            events: node.gossip().events(),
            rumors,
            _counting: counting,
        });
        self.started += 1;
        node
    }

    fn begin_measuring(&self) -> Meter {
        self.network().record(usize::MAX);
        Meter::read(self.bytes)
    }

    /// Lets time pass, and counts the bytes that were sent, those of handshakes included.
    async fn run(&mut self, time: Duration) {
        pass(time).await;
        for event in self.network().take_events() {
            if let EventKind::Sent { len } = event.kind {
                self.bytes += (HEADERS + len) as u64;
            }
        }
    }

    fn sum(&self, count: impl Fn(&Snapshot) -> u64) -> u64 {
        self.hosts().map(|host| count(&host.endpoint().snapshot())).sum()
    }

    /// Adds the suspicions and the failures of running members that were reported since the last call.
    fn count_false_reports(&mut self, [suspicions, failures]: &mut [u64; 2]) {
        let running: BTreeSet<NodeId> = self.hosts().map(Host::id).collect();
        for watched in &mut self.running {
            loop {
                match watched.events.try_recv() {
                    Ok(Event::Suspected { node, .. }) if running.contains(&node) => {
                        *suspicions += 1
                    }
                    Ok(Event::Failed { node, .. }) if running.contains(&node) => *failures += 1,
                    // Any of the missed events may have been one.
                    Err(TryRecvError::Lagged(missed)) => *failures += missed,
                    Ok(_) => (),
                    Err(TryRecvError::Closed | TryRecvError::Empty) => break,
                }
            }
        }
    }

    fn wrong_views(&self) -> u64 {
        let running: BTreeSet<NodeId> = self.hosts().map(Host::id).collect();
        let is_wrong = |host: &&Host| {
            let live = host.node.gossip().live_members();
            live.len() + 1 != running.len() || live.iter().any(|it| !running.contains(&it.node))
        };
        self.hosts().filter(is_wrong).count() as u64
    }
}

impl Churn {
    /// Whether no conn was turned away, no running member failed, no rumor is missing and all agree.
    pub fn is_clean(&self) -> bool {
        [self.turned_away, self.false_failures, self.gaps, self.wrong_views] == [0; 4]
    }
}

async fn count_rumors(mut receiver: RumorReceiver, counts: Arc<[AtomicU64; 2]>) {
    while let Some(event) = receiver.recv().await {
        counts[usize::from(!matches!(event, RumorEvent::Rumor(_)))].fetch_add(1, Relaxed);
    }
}
