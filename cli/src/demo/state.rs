//! The state of the demo, which follows from the events of all nodes.

use std::collections::BTreeMap;

use rumormill_gossip::MemberStatus;

use super::{
    event::DemoEvent,
    messages::{ChildEvent, ChildEventKind},
    plan::Plan,
};

/// The state of the demo, which follows from the events of all nodes. Nodes are numbered as in the
/// plan.
#[derive(Debug)]
pub(super) struct DemoState {
    pub(super) nodes: Vec<Node>,
    /// Each change of how a node sees another one, in the order in which they came in.
    pub(super) status_changes: Vec<StatusChange>,
    /// Rumors that were sent, by origin and number.
    pub(super) sent: BTreeMap<(usize, u64), SentRumor>,
    /// Rumors that were received, by origin, number and receiver.
    pub(super) received: BTreeMap<(usize, u64, usize), ReceivedRumor>,
    /// Rumors that were lost, counted for each receiver.
    pub(super) lost: u64,
    pub(super) requests: RequestStats,
    /// How often a running node was reported failed.
    pub(super) false_failures: usize,
    /// The unexpected error that ends the demo.
    pub(super) error: Option<String>,
}

/// A node, and how it sees the others.
#[derive(Debug)]
pub(super) struct Node {
    pub(super) name: &'static str,
    pub(super) schemes: String,
    pub(super) process: ProcessState,
    pub(super) pid: u32,
    pub(super) addrs: Vec<String>,
    /// In which status it sees each node, itself included, as far as that is known.
    pub(super) views: Vec<Option<MemberStatus>>,
    pub(super) has_joined: bool,
    /// The transport that is blocked.
    pub(super) blocked: Option<String>,
    /// How many members it asked to confirm its leave, and how many have.
    pub(super) leave_acks: Option<(usize, usize)>,
    /// Bytes that were received by each transport, by the name of the count.
    pub(super) bytes_received: BTreeMap<String, Vec<(String, u64)>>,
}

/// The state of a node's process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ProcessState {
    /// It is starting.
    Starting,
    /// The node listens.
    Up,
    /// It was killed, and its output has not ended yet.
    Killed,
    /// It was killed, and has ended.
    Dead,
    /// The node is leaving.
    Leaving,
    /// The node has left, and the process has ended.
    Gone,
    /// It was told to end with the demo.
    Ending,
    /// It has ended with the demo.
    Ended,
}

/// A change of how a node sees another one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct StatusChange {
    pub(super) at: u64,
    pub(super) by: usize,
    pub(super) of: usize,
    pub(super) to: MemberStatus,
}

#[derive(Debug)]
pub(super) struct SentRumor {
    pub(super) at: u64,
    pub(super) text: String,
}

#[derive(Debug)]
pub(super) struct ReceivedRumor {
    pub(super) at: u64,
    pub(super) text: String,
    pub(super) times: usize,
}

/// Counts of requests and their replies.
#[derive(Debug, Default)]
pub(super) struct RequestStats {
    /// How long each reply took, in microseconds.
    pub(super) answered: Vec<u64>,
    /// How many requests were sent again.
    pub(super) repeated: u64,
    pub(super) unanswered: Vec<String>,
    pub(super) is_over: bool,
}

impl ProcessState {
    /// Whether the process has ended.
    pub(super) fn has_ended(self) -> bool {
        matches!(self, Self::Dead | Self::Gone | Self::Ended)
    }
}

impl DemoState {
    pub(super) fn new(plan: &Plan) -> Self {
        let node = |(at, planned): (usize, &super::plan::PlannedNode)| Node {
            name: planned.name,
            schemes: planned.schemes.join(" "),
            process: ProcessState::Starting,
            pid: 0,
            addrs: Vec::new(),
            views: initial_views(at, plan.nodes.len()),
            has_joined: false,
            blocked: None,
            leave_acks: None,
            bytes_received: BTreeMap::new(),
        };
        Self {
            nodes: plan.nodes.iter().enumerate().map(node).collect(),
            status_changes: Vec::new(),
            sent: BTreeMap::new(),
            received: BTreeMap::new(),
            lost: 0,
            requests: RequestStats::default(),
            false_failures: 0,
            error: None,
        }
    }

    /// Resets a node whose process was started, perhaps in place of one that was killed.
    pub(super) fn start(&mut self, at: usize, pid: u32) {
        let all = self.nodes.len();
        let node = &mut self.nodes[at];
        node.process = ProcessState::Starting;
        node.pid = pid;
        node.has_joined = false;
        node.addrs.clear();
        node.views = initial_views(at, all);
    }

    /// Handles an event of a node. Returns the event to show, if there is one.
    pub(super) fn on_event(&mut self, by: usize, event: ChildEvent) -> Option<DemoEvent> {
        let ChildEvent { at, kind } = event;
        match kind {
            ChildEventKind::Replied { micros, times } => {
                self.requests.answered.push(micros);
                self.requests.repeated += times.saturating_sub(1);
            }
            ChildEventKind::BytesReceived { when, bytes } => {
                _ = self.nodes[by].bytes_received.insert(when, bytes)
            }
            ChildEventKind::Ended => self.end(by),
            ChildEventKind::RumorReceived { origin, number, text } => {
                let origin = self.number(&origin)?;
                let received = ReceivedRumor { at, text, times: 0 };
                self.received.entry((origin, number, by)).or_insert(received).times += 1;
            }
            ChildEventKind::RequestsStopped => self.requests.is_over = true,
            ChildEventKind::Joined => self.nodes[by].has_joined = true,
            ChildEventKind::Left { asked, confirmed } => {
                self.nodes[by].leave_acks = Some((asked, confirmed))
            }
            ChildEventKind::Lost(count) => self.lost += count,
            ChildEventKind::Ready { addrs } => return Some(self.ready(by, addrs)),
            ChildEventKind::BroadcastSent { number, text } => {
                _ = self.sent.insert((by, number), SentRumor { at, text })
            }
            ChildEventKind::Failed(why) => {
                self.error = Some(format!("{}: {why}", self.nodes[by].name));
            }
            ChildEventKind::StatusChanged { node, to } => {
                let of = self.number(&node)?;
                return self.on_status_change(StatusChange { at, by, of, to });
            }
            ChildEventKind::RequestFailed(why) => self.requests.unanswered.push(why),
        }
        None
    }

    fn number(&mut self, name: &str) -> Option<usize> {
        let number = self.nodes.iter().position(|node| node.name == name);
        if number.is_none() {
            self.error = Some(format!("no node is called '{}'", name.escape_debug()));
        }
        number
    }

    fn ready(&mut self, by: usize, addrs: Vec<String>) -> DemoEvent {
        let node = &mut self.nodes[by];
        node.process = ProcessState::Up;
        node.addrs = addrs.clone();
        DemoEvent::Started { node: node.name, pid: node.pid, addrs }
    }

    fn end(&mut self, by: usize) {
        let node = &mut self.nodes[by];
        node.process = match node.process {
            ProcessState::Killed | ProcessState::Dead => ProcessState::Dead,
            ProcessState::Leaving | ProcessState::Gone => ProcessState::Gone,
            ProcessState::Ending | ProcessState::Ended => ProcessState::Ended,
            ProcessState::Starting | ProcessState::Up => {
                let error = format!("{} (process {}) has ended by itself", node.name, node.pid);
                self.error.get_or_insert(error);
                ProcessState::Dead
            }
        };
    }

    fn on_status_change(&mut self, change: StatusChange) -> Option<DemoEvent> {
        let StatusChange { by, of, to, .. } = change;
        let before = self.nodes[by].views[of].replace(to);
        self.status_changes.push(change);
        let is_there = !matches!(self.nodes[of].process, ProcessState::Killed | ProcessState::Dead);
        self.false_failures += usize::from(to == MemberStatus::Failed && is_there);
        let [by_name, of_name] = [by, of].map(|it| self.nodes[it].name);
        match before {
            // One event for all others, since one for each would be too long to read.
            None if self.sees_all(by) => {
                Some(DemoEvent::SeesAll { by: by_name, others: self.others(by).count() })
            }
            None => None,
            Some(_) => Some(DemoEvent::StatusChanged { by: by_name, of: of_name, to }),
        }
    }

    /// Returns the nodes that are running.
    pub(super) fn present(&self) -> impl Iterator<Item = usize> {
        let is_up = |at: &usize| {
            matches!(self.nodes[*at].process, ProcessState::Starting | ProcessState::Up)
        };
        (0..self.nodes.len()).filter(is_up)
    }

    /// Returns the nodes that are running, without one of them.
    pub(super) fn others(&self, than: usize) -> impl Iterator<Item = usize> {
        self.present().filter(move |at| *at != than)
    }

    /// Whether node `by` sees node `of` in this status.
    pub(super) fn has_status(&self, by: usize, of: usize, status: MemberStatus) -> bool {
        self.nodes[by].views[of] == Some(status)
    }

    /// Whether a node sees all others that are running.
    pub(super) fn sees_all(&self, by: usize) -> bool {
        self.others(by).all(|of| self.has_status(by, of, MemberStatus::Alive))
    }

    /// Returns how many views of others there are among the running nodes, and how many there
    /// should be.
    pub(super) fn views(&self) -> (usize, usize) {
        let sees =
            |by| self.others(by).filter(|of| self.has_status(by, *of, MemberStatus::Alive)).count();
        let present = self.present().count();
        (self.present().map(sees).sum(), present * present.saturating_sub(1))
    }

    /// Returns how many rumors of others a node has received, and how many there are.
    pub(super) fn received_count(&self, by: usize) -> (usize, usize) {
        let of_others = self.sent.keys().filter(|(origin, _)| *origin != by);
        let mut received = 0;
        let mut all = 0;
        for (origin, number) in of_others {
            all += 1;
            received += usize::from(self.received.contains_key(&(*origin, *number, by)));
        }
        (received, all)
    }
}

/// Returns the views of a node that has just started: it knows only itself.
fn initial_views(at: usize, all: usize) -> Vec<Option<MemberStatus>> {
    (0..all).map(|other| (other == at).then_some(MemberStatus::Alive)).collect()
}
