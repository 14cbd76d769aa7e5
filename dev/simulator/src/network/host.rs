//! One host: a membership core and the state of its process.

use std::{
    collections::{BTreeMap, VecDeque},
    sync::Arc,
    time::Duration,
};

use bytes::Bytes;
use rumormill_gossip::{Gap, LeaveReport, MemberStatus, RumorId, Signer, Swim, Time};
use rumormill_transport_api::NodeId;

use crate::network::{
    clock::HostClock,
    conns::HostConns,
    invariants::{MemberView, Observation},
    keys::id,
    processor::Processor,
};

/// A host of the network, also after its process has ended.
pub struct Host {
    /// The membership core.
    pub swim: Swim<Box<dyn Signer>>,
    /// Whether its process exists. A paused process exists, too.
    pub is_up: bool,
    /// The side of the partition that it is on. Hosts on the same side reach each other.
    pub partition: u8,
    /// The outcome of its leave, once it has left.
    pub left: Option<LeaveReport>,
    /// The rumors that it received, and when.
    pub rumors: BTreeMap<RumorId, Time>,
    /// The gaps in rumors that were reported to it.
    pub gaps: Vec<Gap>,
    /// Whether it was told to leave.
    pub is_leaving: bool,
    /// Whether it acks the batches of the tree, and sends none to other hosts.
    pub withholds: bool,
    /// The clocks of its machine.
    pub clock: HostClock,
    /// The bytes of batches that it can send in a second; `None` if they never wait.
    pub uplink: Option<usize>,
    pub(super) conns: Arc<HostConns>,
    /// Since when its machine sleeps.
    pub(super) asleep: Option<(Time, Asleep)>,
    /// Its share of a busy machine; `None` if it can always run.
    pub(super) share: Option<Share>,
    /// `None` if its work takes no time.
    pub(super) processor: Option<Processor>,
    pub(super) next_turn: Time,
    /// The messages that wait for its next turn, with their senders.
    pub(super) queue: VecDeque<(usize, Bytes)>,
    /// The messages that arrived while it is paused, with their senders; `None` if it is not
    /// paused.
    pub(super) paused: Option<Vec<(usize, Bytes)>>,
    pub(super) deadline: Option<Time>,
    /// The second of its last wake, and the number of wakes in that second.
    pub(super) woken: (u64, u64),
    /// The member that is observed next.
    pub(super) next: usize,
}

/// The share of a busy machine that a host gets: it runs now and then, and handles what has arrived
/// meanwhile.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Share {
    /// The mean time from one turn to the next. Each is random, up to twice as long.
    pub wait: Duration,
    /// The messages that it can handle in one turn.
    pub messages: usize,
}

/// What the monotonic clock does while a machine sleeps.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Asleep {
    /// It goes on, as Linux's `CLOCK_BOOTTIME`.
    GoesOn,
    /// It stands still, as Linux's `CLOCK_MONOTONIC`.
    StandsStill,
}

impl Host {
    pub(super) fn new(swim: Swim<Box<dyn Signer>>, clock: HostClock) -> Self {
        let conns = Arc::<HostConns>::default();
        Self {
            swim: swim.with_conns(conns.clone()),
            is_up: true,
            partition: 0,
            left: None,
            rumors: BTreeMap::new(),
            gaps: Vec::new(),
            is_leaving: false,
            withholds: false,
            clock,
            uplink: None,
            conns,
            asleep: None,
            share: None,
            processor: None,
            next_turn: Time::default(),
            queue: VecDeque::new(),
            paused: None,
            deadline: None,
            woken: (0, 0),
            next: 0,
        }
    }

    /// Whether its process exists and is not paused.
    #[must_use]
    pub fn is_running(&self) -> bool {
        self.is_up && self.paused.is_none()
    }

    /// Whether it lists a host as alive, or does not know it.
    #[must_use]
    pub fn trusts(&self, at: usize) -> bool {
        let member = self.swim.member(id(at));
        member.is_none_or(|member| member.status() == MemberStatus::Alive)
    }

    /// Whether it lists a node as a live member.
    #[must_use]
    pub fn has_live_member(&self, node: NodeId) -> bool {
        self.swim.member(node).is_some_and(|member| member.status().is_live())
    }

    pub(super) fn member_view(&self, node: NodeId) -> Option<MemberView> {
        let member = self.swim.member(node)?;
        let record = member.record();
        let (standing, version, session) = (member.status(), record.version, record.session);
        Some(MemberView { node, standing, version, session, bytes: record.whole().clone() })
    }

    /// Returns an observation of its own record.
    pub(super) fn own(&self, host: usize) -> Observation {
        let (version, state) = (self.swim.own().version, self.swim.own().state);
        Observation::Own { host, version, state, is_leaving: self.is_leaving }
    }

    /// Counts a wake of the core, and returns the number of wakes in this second.
    pub(super) fn count_wake(&mut self, now: Time) -> u64 {
        if self.woken.0 != now.seconds() {
            self.woken = (now.seconds(), 0);
        }
        self.woken.1 += 1;
        self.woken.1
    }
}
