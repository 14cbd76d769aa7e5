//! A node of a scenario, and the tasks that log what it reports.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use rand::{RngExt, SeedableRng, rngs::StdRng};
use rumormill::{Admission, NodeBuilder, Preset, StartError, node::WeakNode, testing};
use rumormill_endpoint::{Clock, Inbox};
use rumormill_gossip::{Event, LeaveReport, MemberInfo, RumorEvent, RumorReceiver};
use rumormill_identity::SecretKey;
use rumormill_primitives::sync::Mutex;
use rumormill_transport_api::{Addr, NodeId};
use tokio::{
    sync::broadcast,
    task::{JoinSet, yield_now},
    time::{Instant, sleep_until, timeout},
};

use crate::nodes::{
    log::{Cluster, LogEvent, MemberView, MessageId, NodeStats, ProcessId},
    scenario::NodeIndex,
    shared_log::SharedLog,
};

/// What all nodes of a run share.
pub(crate) struct SharedContext {
    pub(crate) hosts: testing::Cluster,
    pub(crate) seed: u64,
    pub(crate) preset: Preset,
    pub(crate) log: SharedLog,
    pub(crate) join_addrs: JoinAddrs,
}

/// The addresses by which new nodes can join. Clones share them.
#[derive(Clone, Default)]
pub(crate) struct JoinAddrs(Arc<Mutex<BTreeMap<NodeIndex, JoinAddr>>>);

/// The addresses of a node.
struct JoinAddr {
    /// The number of the node's first start among all starts of the run. Nodes that started later
    /// can join by it, also after it has restarted.
    serial: usize,
    addrs: Vec<Addr>,
}

/// What a node is started with.
#[derive(Clone, Debug)]
pub(crate) struct NodeSetup {
    pub(crate) process: ProcessId,
    pub(crate) key: NodeIndex,
    pub(crate) cluster: Cluster,
    pub(crate) host: String,
    pub(crate) serial: usize,
    pub(crate) clock: Clock,
}

/// A running node, from one start to the next.
pub(crate) struct Node {
    pub(crate) setup: NodeSetup,
    node: rumormill::Node,
    metadata: String,
    /// The tasks that a crash ends first.
    tasks: JoinSet<()>,
    /// The task that receives messages, until the endpoint ends.
    receiving: JoinSet<()>,
    log: SharedLog,
}

pub(crate) fn key(index: NodeIndex) -> SecretKey {
    let mut bytes = [1; 32];
    bytes[..2].copy_from_slice(&index.to_be_bytes());
    SecretKey::from_bytes(&bytes)
}

async fn log_degradation(process: ProcessId, node: rumormill::Node, log: SharedLog) {
    let id = node.id();
    let mut degraded = node.gossip().internals().watch_degraded();
    drop(node);
    if degraded.wait_for(|members| members.contains(&id)).await.is_ok() {
        log.write(LogEvent::Degraded(process));
    }
}

/// Returns the name of a node.
pub(crate) fn name(index: NodeIndex) -> String {
    format!("n{index}")
}

impl Cluster {
    fn name(self) -> &'static str {
        match self {
            Self::Ours => "ours",
            Self::Other => "another",
        }
    }
}

impl JoinAddrs {
    fn insert(&self, setup: &NodeSetup, addrs: Vec<Addr>) {
        let mut join_addrs = self.0.lock();
        let serial = join_addrs
            .get(&setup.process.node_index)
            .map_or(setup.serial, |join_addr| join_addr.serial);
        join_addrs.insert(setup.process.node_index, JoinAddr { serial, addrs });
    }

    /// Returns a random address of a node that started before this one.
    fn pick_older(&self, serial: usize, rng: &mut StdRng) -> Option<Addr> {
        let join_addrs = self.0.lock();
        let older = join_addrs.values().filter(|join_addr| join_addr.serial < serial);
        let addrs: Vec<&Addr> = older.flat_map(|join_addr| &join_addr.addrs).collect();
        let at = rng.random_range(0..addrs.len().max(1));
        addrs.get(at).map(|addr| (*addr).clone())
    }
}

impl NodeSetup {
    fn builder(&self, context: &SharedContext) -> NodeBuilder {
        let builder = context.hosts.builder(&self.host, Admission::Open);
        builder
            .expect("invariant: each scheme has one transport")
            .set("node.cluster", self.cluster.name())
            .name(name(self.key))
            .identity(key(self.key))
            .preset(context.preset)
            .simulated(seed(context.seed, self.process), self.clock)
    }

    /// Starts the node as soon as the one that had its addresses is gone.
    async fn start(&self, context: &SharedContext) -> (rumormill::Node, Inbox) {
        for _ in 0..YIELDS {
            match Box::pin(self.builder(context).start_with_inbox()).await {
                Err(StartError::Listen { .. }) => yield_now().await,
                started => return started.expect("invariant: these settings are valid"),
            }
        }
        panic!("the addresses of {} are in use", self.host);
    }
}

impl Node {
    pub(crate) async fn start(setup: NodeSetup, context: &SharedContext) -> Self {
        let (node, inbox) = setup.start(context).await;
        context.join_addrs.insert(&setup, node.addresses());
        let (process, cluster, log) = (setup.process, setup.cluster, context.log.clone());
        log.write(LogEvent::Started { process, node: node.id(), cluster });
        let (mut tasks, mut receiving) = (JoinSet::new(), JoinSet::new());
        tasks.spawn(log_membership(process, node.clone(), node.gossip().events(), log.clone()));
        tasks.spawn(log_degradation(process, node.clone(), log.clone()));
        tasks.spawn(log_rumors(process, node.rumors(), log.clone()));
        let rng = StdRng::seed_from_u64(seed(context.seed, process));
        tasks.spawn(join_loop(setup.serial, node.clone(), context.join_addrs.clone(), rng));
        receiving.spawn(receive(process, inbox, node.downgrade(), log.clone()));
        Self { setup, node, metadata: String::new(), tasks, receiving, log }
    }

    pub(crate) fn name(&self) -> Box<str> {
        self.node.name()
    }

    pub(crate) fn process(&self) -> ProcessId {
        self.setup.process
    }

    pub(crate) fn send(&self, id: MessageId) {
        if self.node.send(id.to, id.bytes()).is_ok() {
            self.log.write(LogEvent::Sent(id));
        }
    }

    /// Sends a request in a task of its own, which ends with the node.
    pub(crate) fn request(&mut self, id: MessageId) {
        // For an unknown peer, it shows only later whether the endpoint accepts the request. Such a
        // request is not sent.
        if self.node.endpoint().peers().iter().any(|peer| peer.node == id.to) {
            self.log.write(LogEvent::Sent(id));
            let (node, log) = (self.node.clone(), self.log.clone());
            self.tasks.spawn(async move {
                let reply = node.request(id.to, id.bytes(), REQUEST_TIMEOUT).await;
                let is_right = reply.ok().map(|reply| *reply == *id.bytes());
                log.write(LogEvent::RequestFinished { process: id.from, is_right });
            });
        }
    }

    pub(crate) async fn broadcast(&mut self, len: u16) {
        // A rumor over the limit is rejected, and uses no number.
        if let Ok(id) = self.node.broadcast(rumor_bytes(self.node.id(), len.into())).await {
            self.log.write(LogEvent::RumorSent { process: self.process(), id });
        }
    }

    /// Reloads its configuration, with this name and other metadata.
    pub(crate) async fn update_profile(&mut self, name: &str, context: &SharedContext) {
        self.metadata.push('+');
        let builder = self.setup.builder(context).name(name).set("node.metadata", &self.metadata);
        let loaded = builder.load().expect("invariant: these settings are valid");
        self.node.operator().reload(&loaded).await.expect("invariant: both keys are live");
    }

    pub(crate) async fn leave(&self) -> Option<LeaveReport> {
        self.node.leave().await.leave
    }

    /// Whether it knows that another process has its key.
    pub(crate) fn is_replaced(&self) -> bool {
        self.log.truth(|truth| truth.is_replaced(self.process()))
    }

    pub(crate) fn measure(&self) {
        let snapshot = self.node.endpoint().snapshot();
        let links = snapshot.links;
        let gauge = NodeStats {
            members: self.node.gossip().members().len() as u64,
            peers: self.node.endpoint().peers().len() as u64,
            conns: (links.dialled + links.accepted).saturating_sub(links.ended),
            waiting: snapshot.classes.iter().map(|class| class.in_flight()).sum(),
            sent: snapshot.classes.iter().map(|class| class.sent).sum(),
        };
        self.log.write(LogEvent::Measured { process: self.process(), gauge });
    }

    /// Ends its tasks, so that it no longer logs events or joins others.
    pub(crate) async fn stop_observing(&mut self) {
        self.tasks.shutdown().await;
    }

    /// Ends it as a crash would.
    pub(crate) async fn crash(mut self) {
        self.tasks.shutdown().await;
        drop(self.node);
        while self.receiving.join_next().await.is_some() {}
    }

    /// Closes its endpoint, and logs the final counters.
    pub(crate) async fn close(mut self) {
        self.tasks.shutdown().await;
        let snapshot = Box::new(self.node.endpoint().close(CLOSE_TIMEOUT).await.snapshot);
        while self.receiving.join_next().await.is_some() {}
        self.log.write(LogEvent::Closed { process: self.process(), snapshot });
    }
}

fn seed(run_seed: u64, process: ProcessId) -> u64 {
    let own = u64::from(process.node_index) << 32 | u64::from(process.start) << 16 | 1;
    run_seed.wrapping_mul(0x9e37_79b9_7f4a_7c15) ^ own
}

/// Logs the events of a node and the changes of its member list: after each event, and once in an
/// interval.
async fn log_membership(
    process: ProcessId,
    node: rumormill::Node,
    mut events: broadcast::Receiver<Event>,
    log: SharedLog,
) {
    let mut logged = BTreeMap::new();
    loop {
        tokio::select! {
            biased;
            event = events.recv() => {
                let event = event.expect("invariant: it is taken at once, from one who lives");
                log.write(LogEvent::MemberEvent { process, event });
            }
            () = sleep_until(Instant::now() + POLL_INTERVAL) => (),
        }
        // The member list includes the effects of all events so far.
        while let Ok(event) = events.try_recv() {
            log.write(LogEvent::MemberEvent { process, event });
        }
        log_member_changes(process, &node.gossip().members(), &mut logged, &log);
    }
}

fn log_member_changes(
    process: ProcessId,
    members: &[MemberInfo],
    logged: &mut BTreeMap<NodeId, MemberView>,
    log: &SharedLog,
) {
    let now: BTreeMap<NodeId, MemberView> =
        members.iter().map(|info| (info.node, MemberView::of(info))).collect();
    for member in now.values().filter(|member| logged.get(&member.node) != Some(member)) {
        log.write(LogEvent::MemberChanged { process, member: *member });
    }
    for node in logged.keys().filter(|node| !now.contains_key(node)) {
        log.write(LogEvent::MemberRemoved { process, node: *node });
    }
    *logged = now;
}

/// Joins by a node that started earlier, until that one is a live member, and again whenever no
/// live member is left.
async fn join_loop(serial: usize, node: rumormill::Node, join_addrs: JoinAddrs, mut rng: StdRng) {
    while let Some(addr) = join_addrs.pick_older(serial, &mut rng) {
        let contact = timeout(JOIN_TIMEOUT, node.operator().join(&addr)).await;
        if let Ok(Ok(contact)) = contact {
            let is_there = |members: &Vec<MemberInfo>| {
                members.iter().any(|member| member.node == contact && member.standing.is_live())
            };
            if timeout(JOIN_TIMEOUT, node.gossip().wait_for(is_there))
                .await
                .is_ok_and(|it| is_there(&it))
            {
                let is_alone = |members: &Vec<MemberInfo>| {
                    !members.iter().any(|member| member.standing.is_live())
                };
                node.gossip().wait_for(is_alone).await;
            }
        }
        sleep_until(Instant::now() + POLL_INTERVAL).await;
    }
}

/// Returns the content of a node's rumors. It does not depend on their numbers, which begin again if
/// the node has to replace its epoch.
fn rumor_bytes(origin: NodeId, len: usize) -> Vec<u8> {
    origin.0.into_iter().cycle().take(len).collect()
}

/// Logs the rumors and gaps that a node receives.
async fn log_rumors(process: ProcessId, mut rumors: RumorReceiver, log: SharedLog) {
    while let Some(event) = rumors.recv().await {
        match event {
            RumorEvent::Rumor(rumor) => {
                let is_right = *rumor.bytes == *rumor_bytes(rumor.origin, rumor.bytes.len());
                log.write(LogEvent::RumorReceived { process, id: rumor.id(), is_right });
            }
            RumorEvent::Gap(gap) => log.write(LogEvent::RumorGap { process, gap }),
            RumorEvent::Missed(count) => {
                unreachable!("{count} were not taken, though all are at once")
            }
        }
    }
}

/// Logs the messages that a node receives, and replies to each request with its own content.
async fn receive(process: ProcessId, mut inbox: Inbox, node: WeakNode, log: SharedLog) {
    while let Some(message) = inbox.recv().await {
        let label = MessageId::read(&message.bytes).expect("invariant: only labels are sent");
        log.write(LogEvent::Received { process, from: message.from, label });
        let Some(node) = node.upgrade().filter(|_| message.is_request()) else {
            continue;
        };
        if node.reply(&message, message.bytes.clone()).is_ok() {
            log.write(LogEvent::Replied(process));
        }
    }
}

const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
const CLOSE_TIMEOUT: Duration = Duration::from_secs(2);
/// The timeout of a join, and of waiting until the contact is a live member.
const JOIN_TIMEOUT: Duration = Duration::from_secs(3);
/// How often the member list is read if there is no event, and how long to wait between joins.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// How often to yield until a task that was ended is gone.
const YIELDS: usize = 100;
