//! A cluster of child processes, and the events that they print.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::Path,
    sync::{
        atomic::{AtomicUsize, Ordering::Relaxed},
        mpsc::{Receiver, RecvTimeoutError, SyncSender, sync_channel},
    },
    time::Duration,
};

use rumormill_benches::{Outcome, usage::cpu_time};
use rumormill_transport_api::NodeId;

use crate::{
    child_event::{ChildEvent, EventKind, now},
    node::NodeProcess,
    options::Transports,
};

/// A cluster of child processes, and the events that they print.
pub(crate) struct TestCluster<'a> {
    transports: Transports,
    temp_dir: &'a Path,
    pub(crate) nodes: Vec<NodeProcess>,
    sender: SyncSender<ChildEvent>,
    events: Receiver<ChildEvent>,
    /// The live members that each node knows, and since when.
    views: BTreeMap<usize, BTreeMap<NodeId, u64>>,
    /// The member of each failure that was reported.
    pub(crate) failed: Vec<NodeId>,
    /// The suspicions that were reported: the accuser, and the number of the node that reported it.
    suspected: Vec<(NodeId, usize)>,
    joined: BTreeSet<usize>,
}

impl<'a> TestCluster<'a> {
    /// Starts `count` nodes that do not know each other.
    pub(crate) fn start(transports: Transports, temp_dir: &'a Path, count: usize) -> Outcome<Self> {
        let (sender, events) = sync_channel(MAX_QUEUED_EVENTS);
        let mut cluster = Self {
            transports,
            temp_dir,
            nodes: Vec::new(),
            sender,
            events,
            views: BTreeMap::new(),
            failed: Vec::new(),
            suspected: Vec::new(),
            joined: BTreeSet::new(),
        };
        for _ in 0..count {
            cluster.add()?;
        }
        cluster.wait("nodes did not start", CLUSTER_TIMEOUT, |cluster| {
            cluster.nodes.iter().all(|node| node.identity_and_addrs.is_some())
        })?;
        Ok(cluster)
    }

    /// Starts a cluster in which all nodes know each other.
    pub(crate) fn joined(
        transports: Transports,
        temp_dir: &'a Path,
        count: usize,
    ) -> Outcome<Self> {
        let mut cluster = Self::start(transports, temp_dir, count)?;
        for node in 1..count {
            cluster.join(node, 0)?;
        }
        cluster.wait("nodes did not join", CLUSTER_TIMEOUT, Self::is_converged)?;
        Ok(cluster)
    }

    /// Starts another node, and does not wait for it.
    pub(crate) fn add(&mut self) -> Outcome {
        let number = NUMBER.fetch_add(1, Relaxed);
        self.nodes.push(NodeProcess::start(
            number,
            self.transports,
            self.temp_dir,
            self.sender.clone(),
        )?);
        self.views.insert(number, BTreeMap::new());
        Ok(())
    }

    /// Tells a node to join another one; both are indexes.
    pub(crate) fn join(&mut self, node: usize, contact: usize) -> Outcome {
        let identity_and_addrs =
            self.nodes[contact].identity_and_addrs.as_ref().and_then(|(_, addrs)| addrs.first());
        let addr = identity_and_addrs.ok_or("it does not listen")?.clone();
        self.nodes[node].join(&addr)
    }

    /// Tells a node to join another one, and waits until it has joined.
    pub(crate) fn join_and_wait(&mut self, node: usize, contact: usize) -> Outcome {
        self.join(node, contact)?;
        let number = self.nodes[node].number;
        self.wait("two nodes did not meet", CLUSTER_TIMEOUT, |cluster| {
            cluster.joined.contains(&number)
        })
    }

    /// Whether all nodes know each other, and no other member.
    pub(crate) fn is_converged(&self) -> bool {
        self.views.values().all(|view| view.len() + 1 == self.nodes.len())
    }

    /// Returns when the last node learnt of the last member.
    pub(crate) fn last_seen_at(&self) -> u64 {
        self.views.values().flat_map(BTreeMap::values).copied().max().unwrap_or_default()
    }

    /// Returns the CPU time of all nodes since they started.
    pub(crate) fn cpu_time(&self) -> Outcome<Duration> {
        self.nodes.iter().map(|node| cpu_time(node.process.id())).sum()
    }

    /// Returns how often a node reported that it suspects another one itself.
    pub(crate) fn own_suspicions(&self) -> usize {
        let nodes: BTreeMap<usize, Option<NodeId>> =
            self.nodes.iter().map(|node| (node.number, node.node())).collect();
        let is_own = |(accuser, by): &&(NodeId, usize)| nodes.get(by) == Some(&Some(*accuser));
        self.suspected.iter().filter(is_own).count()
    }

    /// Handles events until `is_done`, or fails after `timeout`.
    pub(crate) fn wait(
        &mut self,
        otherwise: &str,
        timeout: Duration,
        mut is_done: impl FnMut(&Self) -> bool,
    ) -> Outcome {
        let until = now() + timeout.as_micros() as u64;
        while !is_done(self) {
            if !self.listen(until)? {
                return Err(
                    format!("{}: {otherwise} within {timeout:?}", self.transports.name()).into()
                );
            }
        }
        Ok(())
    }

    /// Handles events for some time.
    pub(crate) fn listen_for(&mut self, span: Duration) -> Outcome {
        let until = now() + span.as_micros() as u64;
        while self.listen(until)? {}
        Ok(())
    }

    /// Handles the next event; returns false if there is none until `until`.
    fn listen(&mut self, until: u64) -> Outcome<bool> {
        let left = Duration::from_micros(until.saturating_sub(now()));
        let ChildEvent { by, at, kind } = match self.events.recv_timeout(left) {
            Ok(events) => events,
            Err(RecvTimeoutError::Timeout) => return Ok(false),
            Err(RecvTimeoutError::Disconnected) => unreachable!("a sender is kept"),
        };
        match kind {
            EventKind::Listening(node, addrs) => {
                let identity_and_addrs = Some((node, addrs));
                self.nodes.iter_mut().filter(|it| it.number == by).for_each(|it| {
                    it.identity_and_addrs.clone_from(&identity_and_addrs);
                });
            }
            EventKind::Met => _ = self.joined.insert(by),
            EventKind::Unmet(why) => return Err(format!("a node reached no other: {why}").into()),
            EventKind::Here(node) => self.view(by, |view| _ = view.insert(node, at)),
            EventKind::Suspected(_, accuser) => self.suspected.push((accuser, by)),
            EventKind::Failed(node) => {
                self.failed.push(node);
                self.view(by, |view| _ = view.remove(&node));
            }
            EventKind::Left(node) => self.view(by, |view| _ = view.remove(&node)),
            EventKind::Ended => return Err("a node has ended".into()),
        }
        Ok(true)
    }

    fn view(&mut self, by: usize, change: impl FnOnce(&mut BTreeMap<NodeId, u64>)) {
        if let Some(view) = self.views.get_mut(&by) {
            change(view);
        }
    }
}

/// The number of the next node in this process.
static NUMBER: AtomicUsize = AtomicUsize::new(0);
/// The number of events that wait. Nodes wait while the queue is full.
const MAX_QUEUED_EVENTS: usize = 1024;
/// The timeout of starting and joining nodes.
pub(crate) const CLUSTER_TIMEOUT: Duration = Duration::from_secs(60);
