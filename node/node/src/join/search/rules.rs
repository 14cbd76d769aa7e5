//! Decides which members a node asks for its cluster, and when it has that. Pure.
//!
//! A node has *found* its cluster once a member says that it has it, and the node knows the members that this one
//! knows. A node *founds* the cluster once it and each live member have tried all their addresses, and have waited to
//! be found.
//!
//! If all nodes asked each other, a cold start would open a connection between each pair. So a node asks only the
//! oldest member that replies, which is also the likeliest to have the cluster. That one asks all others, and founds
//! it. Clocks decide only who does that work.
//!
//! A node that gets its cluster notifies the members that have asked it, so they need to repeat their questions only
//! in case a message is lost.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
    time::Duration,
};

use rumormill_transport_api::NodeId;
use tokio::time::Instant;

use super::wire::{ShortId, short_id};

/// What a node knows of its search.
#[derive(Debug)]
pub(super) struct Rules {
    /// The epoch and the id of this node, which order it among the members.
    own: (u64, NodeId),
    /// Until when a running cluster may find this node.
    wait_until: Instant,
    /// Whether it has met another node, or has no address to join but its own.
    has_joined: bool,
    /// Whether it has dialled each address that it knows.
    has_tried_all: bool,
    /// The live members, the oldest first.
    members: Vec<Member>,
    /// What became of the questions to them.
    asked: BTreeMap<NodeId, Asked>,
    /// The live members that have asked this node, by their age.
    askers: BTreeSet<(u64, NodeId)>,
    witness: Option<Witness>,
}

/// A live member.
#[derive(Clone, Copy, Debug)]
pub(super) struct Member {
    pub(super) node: NodeId,
    /// When it has started, by its own clock.
    pub(super) epoch: u64,
    /// Whether its version can be asked. A member of 0.13 counts as having its cluster.
    pub(super) has_search: bool,
}

/// What the driver has to do now.
#[derive(Debug)]
pub(super) struct Due {
    pub(super) asks: Vec<NodeId>,
    /// A member with which to exchange the lists of members.
    pub(super) exchange: Option<NodeId>,
    /// When more may be due.
    pub(super) next: Instant,
}

/// How a node has got its cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Success {
    Found(NodeId),
    Founded,
}

/// What a node is waiting for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Obstacle {
    Dialling,
    MembersMissing,
    Newcomers,
    NoMember,
    OwnWait,
    Silent(NodeId),
}

#[derive(Debug)]
struct Asked {
    epoch: u64,
    /// When it may be asked again.
    next: Instant,
    /// When the first question was sent of those that it has not replied to.
    silent_since: Option<Instant>,
    /// Whether it has replied that the cluster may be founded.
    agrees: bool,
}

/// A member that has said that it has the cluster.
#[derive(Debug)]
struct Witness {
    node: NodeId,
    /// The other members that it knows.
    members: Vec<ShortId>,
    /// When the first such reply came, of any member.
    since: Instant,
    next_exchange: Instant,
}

impl Rules {
    pub(super) fn new(node: NodeId, epoch: u64, can_be_found: bool, now: Instant) -> Self {
        Self {
            own: (epoch, node),
            wait_until: if can_be_found { now + DISCOVERY_WAIT } else { now },
            has_joined: false,
            has_tried_all: false,
            members: Vec::new(),
            asked: BTreeMap::new(),
            askers: BTreeSet::new(),
            witness: None,
        }
    }

    pub(super) fn set_members(&mut self, members: Vec<Member>) {
        debug_assert!(members.is_sorted_by_key(Member::age));
        // A member that has restarted has to wait again.
        self.asked.retain(|node, asked| {
            members.binary_search_by_key(&(asked.epoch, *node), Member::age).is_ok()
        });
        self.askers.retain(|age| members.binary_search_by_key(age, Member::age).is_ok());
        self.members = members;
    }

    pub(super) fn on_joined(&mut self) {
        self.has_joined = true;
    }

    pub(super) fn on_round_ended(&mut self) {
        self.has_tried_all = true;
    }

    /// Notes that `node` has asked while this node is still looking.
    pub(super) fn on_question(&mut self, node: NodeId) {
        // A node that is not a member yet is noted when it repeats its question.
        let member = self.members.iter().find(|member| member.node == node);
        self.askers.extend(member.map(Member::age));
    }

    /// Returns the live members that have asked, and are not known to have the cluster.
    pub(super) fn members_to_notify(&self) -> Vec<NodeId> {
        let witness = self.witness.as_ref().map(|witness| witness.node);
        self.askers.iter().map(|(_, node)| *node).filter(|node| Some(*node) != witness).collect()
    }

    /// Notes that `node` has the cluster, with these other members.
    pub(super) fn on_cluster(&mut self, node: NodeId, members: Vec<ShortId>, now: Instant) {
        let since = self.witness.as_ref().map_or(now, |witness| witness.since);
        self.witness = Some(Witness { node, members, since, next_exchange: now + EXCHANGE_DELAY });
    }

    /// Notes that `node` is looking, too, and that the cluster must not be founded for so long.
    pub(super) fn on_looking(&mut self, node: NodeId, wait: Duration, now: Instant) {
        let interval = self.interval().max(RETRY_INTERVAL);
        // It has restarted since it had the cluster, or its notification has overtaken this reply. Only the reply to
        // another question can tell.
        let was_witness = self.witness.take_if(|witness| witness.node == node).is_some();
        if let Some(asked) = self.asked.get_mut(&node) {
            asked.silent_since = None;
            asked.agrees = wait.is_zero() && !was_witness;
            // An older member may get the cluster at any moment, and its notification may be lost.
            let is_older = (asked.epoch, node) < self.own;
            asked.next = now + if is_older { interval } else { wait.min(DISCOVERY_WAIT) };
        }
    }

    /// For how long this node keeps the others from founding the cluster, at least.
    pub(super) fn own_wait(&self, now: Instant) -> Duration {
        let wait = self.wait_until.saturating_duration_since(now);
        let is_busy = !self.has_tried_all || self.witness.is_some();
        if is_busy { wait.max(self.interval()) } else { wait }
    }

    pub(super) fn take_due(&mut self, now: Instant) -> Due {
        let alone = self.members.is_empty();
        let mut next = now + if alone { MAX_PAUSE } else { self.interval() };
        if self.wait_until > now {
            next = next.min(self.wait_until);
        }
        let has_live_witness = self.has_live_witness();
        // It has ended before this node has joined it.
        self.witness.take_if(|witness| !has_live_witness && now >= witness.since + LIST_TIMEOUT);
        if let Some(witness) = self.witness.as_mut().filter(|_| has_live_witness) {
            // The members that it has listed are usually on their way, as the reply to a join or by gossip.
            let exchange = (now >= witness.next_exchange).then_some(witness.node);
            if exchange.is_some() {
                witness.next_exchange = now + MAX_PAUSE;
            }
            // Its list may have a member that has gone meanwhile.
            return Due { asks: Vec::from_iter(exchange), exchange, next };
        }
        let mut asks = Vec::new();
        for member in self.members.iter().filter(|member| member.has_search) {
            let is_older = member.age() < self.own;
            let new = Asked { epoch: member.epoch, next: now, silent_since: None, agrees: false };
            let asked = self.asked.entry(member.node).or_insert(new);
            if is_older || !asked.agrees {
                if now >= asked.next {
                    asked.next = now + RETRY_INTERVAL;
                    asked.silent_since.get_or_insert(now);
                    asks.push(member.node);
                }
                next = next.min(asked.next);
            }
            if is_older && !asked.is_silent_for(MAX_PAUSE, now) {
                break;
            }
        }
        Due { asks, exchange: None, next }
    }

    /// Returns how the node has got its cluster, if it has.
    pub(super) fn success(&self, now: Instant) -> Option<Success> {
        if !self.has_joined {
            return None;
        }
        if let Some(witness) = &self.witness {
            // This node may refuse one of those members, and would then wait for ever.
            let is_complete = self.knows_all(witness) || now >= witness.since + LIST_TIMEOUT;
            return (is_complete && self.has_live_witness())
                .then_some(Success::Found(witness.node));
        }
        if let Some(member) = self.members.iter().find(|member| !member.has_search) {
            return Some(Success::Found(member.node));
        }
        self.obstacle_to_founding(now).is_none().then_some(Success::Founded)
    }

    /// Says why the node has no [`success`](Self::success) yet.
    pub(super) fn obstacle(&self, now: Instant) -> Obstacle {
        match &self.witness {
            _ if !self.has_joined => Obstacle::NoMember,
            Some(_) => Obstacle::MembersMissing,
            // The driver is about to find that the wait is over.
            None => self.obstacle_to_founding(now).unwrap_or(Obstacle::OwnWait),
        }
    }

    fn obstacle_to_founding(&self, now: Instant) -> Option<Obstacle> {
        if !self.has_tried_all {
            return Some(Obstacle::Dialling);
        }
        let of_member = |member: &Member| match self.asked.get(&member.node) {
            // It may run gossip without a node around it.
            Some(asked) if asked.is_silent_for(SILENCE_TIMEOUT, now) => None,
            Some(asked) if asked.is_silent_for(MAX_PAUSE, now) => {
                Some(Obstacle::Silent(member.node))
            }
            Some(asked) if asked.agrees && member.age() > self.own => None,
            _ => Some(Obstacle::Newcomers),
        };
        let own = (now < self.wait_until).then_some(Obstacle::OwnWait);
        self.members.iter().find_map(of_member).or(own)
    }

    fn knows_all(&self, witness: &Witness) -> bool {
        let nodes = self.members.iter().map(|member| member.node).chain([self.own.1]);
        let mut known: Vec<_> = nodes.map(short_id).collect();
        known.sort_unstable();
        witness.members.iter().all(|member| known.binary_search(member).is_ok())
    }

    fn has_live_witness(&self) -> bool {
        let node = self.witness.as_ref().map(|witness| witness.node);
        self.members.iter().any(|member| Some(member.node) == node)
    }

    /// The time from a reply to the next question. It grows with the members, since they all ask the same one.
    fn interval(&self) -> Duration {
        (INTERVAL_PER_MEMBER * self.members.len() as u32).clamp(MIN_INTERVAL, MAX_PAUSE)
    }
}

impl Member {
    fn age(&self) -> (u64, NodeId) {
        (self.epoch, self.node)
    }
}

impl Asked {
    fn is_silent_for(&self, time: Duration, now: Instant) -> bool {
        self.silent_since.is_some_and(|since| now >= since + time)
    }
}

impl fmt::Display for Obstacle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Dialling => f.write_str("it is still dialling the addresses that it knows"),
            Self::MembersMissing => f.write_str("it is still fetching the list of members"),
            Self::Newcomers => {
                f.write_str("it has only met nodes that are looking for the cluster, too")
            }
            Self::NoMember => f.write_str("no member has answered at the addresses to join"),
            Self::OwnWait => write!(
                f,
                "it has just started, and waits {DISCOVERY_WAIT:?} for a running cluster to find it"
            ),
            Self::Silent(node) => write!(f, "the member {node} does not reply"),
        }
    }
}

/// How long a node waits for a running cluster to dial it. Members dial a missing seed twice a second.
pub(super) const DISCOVERY_WAIT: Duration = Duration::from_secs(4);
const MIN_INTERVAL: Duration = Duration::from_millis(100);
const INTERVAL_PER_MEMBER: Duration = Duration::from_millis(2);
/// When a question is repeated, if it has no reply or an older member is still looking.
const RETRY_INTERVAL: Duration = Duration::from_millis(500);
/// The longest time between two questions, and the silence after which the next member is asked as well.
const MAX_PAUSE: Duration = Duration::from_secs(1);
/// How long a live member that does not reply keeps the cluster from being founded.
const SILENCE_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a node waits for the members that a witness has listed: before it requests them, and in all.
const EXCHANGE_DELAY: Duration = Duration::from_millis(250);
const LIST_TIMEOUT: Duration = Duration::from_secs(4);

#[cfg(test)]
mod tests;
