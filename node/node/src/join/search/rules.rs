//! Decides which members a node asks for its cluster, and when it has that. Pure.
//!
//! A node has *found* its cluster once a member says that it has it, and the node knows the members that this one
//! knows. A node *founds* the cluster once it and each live member have tried all their addresses, and have waited to
//! be found. Only the processes that it meets within seconds of the first one count, so a crash loop cannot keep it
//! waiting.
//!
//! If all nodes asked each other, a cold start would open a connection between each pair. So a node asks only the
//! oldest member that replies, which is also the likeliest to have the cluster. That one asks all others, and founds
//! it. Clocks decide only who does that work.
//!
//! A node that gets its cluster notifies the members that have asked it, so they need to repeat their questions only
//! in case a message is lost.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use rumormill_transport_api::NodeId;
use tokio::time::Instant;

use super::{
    obstacle::Obstacle,
    wait::DISCOVERY_WAIT,
    wire::{ShortId, short_id},
};

/// What a node knows of the searches of its members.
#[derive(Debug)]
pub(super) struct Rules {
    own: Member,
    /// The live members, the oldest first.
    members: Vec<Member>,
    /// Those of them that were met early enough to delay the founding.
    early: Vec<Member>,
    /// Since when the node has had a live member.
    met_at: Option<Instant>,
    /// What became of the questions to them.
    asked: BTreeMap<Member, Asked>,
    /// The live members that have asked this node, by their age.
    askers: BTreeSet<Member>,
    witness: Option<Witness>,
}

/// A live member.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Member {
    /// When it has started, by its own clock. This orders the members by their age.
    pub(super) epoch: u64,
    pub(super) node: NodeId,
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

#[derive(Debug)]
struct Asked {
    /// When it may be asked again.
    next: Instant,
    /// When the first question was sent of those that it has not replied to.
    silent_since: Option<Instant>,
    reply: Option<Reply>,
}

/// What a member that is looking has last said of founding the cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Reply {
    Agrees,
    Waits,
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
    pub(super) fn new(own: Member) -> Self {
        Self {
            own,
            members: Vec::new(),
            early: Vec::new(),
            met_at: None,
            asked: BTreeMap::new(),
            askers: BTreeSet::new(),
            witness: None,
        }
    }

    pub(super) fn set_members(&mut self, members: Vec<Member>, now: Instant) {
        debug_assert!(members.is_sorted());
        // A member that has restarted is another process.
        let is_live = |member: &Member| members.binary_search(member).is_ok();
        self.asked.retain(|member, _| is_live(member));
        self.askers.retain(is_live);
        self.early.retain(is_live);
        self.met_at = (!members.is_empty()).then(|| self.met_at.unwrap_or(now));
        if self.met_at.is_some_and(|at| now < at + DISCOVERY_WAIT) {
            self.early.clone_from(&members);
        }
        self.members = members;
    }

    pub(super) fn is_alone(&self) -> bool {
        self.members.is_empty()
    }

    /// Notes that `node` has asked while this node is still looking.
    pub(super) fn on_question(&mut self, node: NodeId) {
        // A node that is not a member yet is noted when it repeats its question.
        self.askers.extend(self.member(node));
    }

    /// Returns the live members that have asked, and are not known to have the cluster.
    pub(super) fn members_to_notify(&self) -> Vec<NodeId> {
        let witness = self.witness.as_ref().map(|witness| witness.node);
        self.askers.iter().map(|asker| asker.node).filter(|node| Some(*node) != witness).collect()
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
        if let Some(member) = self.member(node)
            && let Some(asked) = self.asked.get_mut(&member)
        {
            asked.silent_since = None;
            let agrees = wait.is_zero() && !was_witness;
            asked.reply = Some(if agrees { Reply::Agrees } else { Reply::Waits });
            // An older member may get the cluster at any moment, and its notification may be lost.
            let is_older = member < self.own;
            asked.next = now + if is_older { interval } else { wait.min(DISCOVERY_WAIT) };
        }
    }

    pub(super) fn take_due(&mut self, now: Instant) -> Due {
        let mut next = now + if self.is_alone() { RETRY_INTERVAL } else { self.interval() };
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
        for member in &self.members {
            let is_older = *member < self.own;
            let new = Asked { next: now, silent_since: None, reply: None };
            let asked = self.asked.entry(*member).or_insert(new);
            if is_older || asked.reply != Some(Reply::Agrees) {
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

    /// Returns the member through which the node has found its cluster, if it has.
    pub(super) fn found(&self, now: Instant) -> Option<NodeId> {
        let witness = self.witness.as_ref()?;
        // This node may refuse one of those members, and would then wait for ever.
        let is_complete = self.knows_all(witness) || now >= witness.since + LIST_TIMEOUT;
        (is_complete && self.has_live_witness()).then_some(witness.node)
    }

    /// Whether a member has said that it has the cluster.
    pub(super) fn has_witness(&self) -> bool {
        self.witness.is_some()
    }

    /// Says why the members do not let the node found the cluster yet.
    pub(super) fn obstacle(&self, now: Instant) -> Option<Obstacle> {
        self.early.iter().find_map(|member| match self.asked.get(member) {
            Some(asked) if asked.is_given_up(now) => None,
            Some(asked) if asked.is_silent_for(MAX_PAUSE, now) => {
                Some(Obstacle::Silent(member.node))
            }
            Some(asked) if asked.reply == Some(Reply::Agrees) && *member > self.own => None,
            _ => Some(Obstacle::Newcomers),
        })
    }

    fn member(&self, node: NodeId) -> Option<Member> {
        self.members.iter().copied().find(|member| member.node == node)
    }

    fn knows_all(&self, witness: &Witness) -> bool {
        let nodes = self.members.iter().map(|member| member.node).chain([self.own.node]);
        let mut known: Vec<_> = nodes.map(short_id).collect();
        known.sort_unstable();
        witness.members.iter().all(|member| known.binary_search(member).is_ok())
    }

    fn has_live_witness(&self) -> bool {
        self.witness.as_ref().is_some_and(|witness| self.member(witness.node).is_some())
    }

    /// The time from a reply to the next question. It grows with the members, since they all ask the same one.
    pub(super) fn interval(&self) -> Duration {
        (INTERVAL_PER_MEMBER * self.members.len() as u32).clamp(MIN_INTERVAL, MAX_PAUSE)
    }
}

impl Asked {
    /// A member that has never replied may have the cluster, or may run gossip without a node around it. One that has
    /// replied is known to be a newcomer, and has probably crashed.
    fn is_given_up(&self, now: Instant) -> bool {
        let timeout = if self.reply.is_some() { DISCOVERY_WAIT } else { SILENCE_TIMEOUT };
        self.is_silent_for(timeout, now)
    }

    fn is_silent_for(&self, time: Duration, now: Instant) -> bool {
        self.silent_since.is_some_and(|since| now >= since + time)
    }
}

const MIN_INTERVAL: Duration = Duration::from_millis(100);
const INTERVAL_PER_MEMBER: Duration = Duration::from_millis(2);
/// When a question is repeated, if it has no reply or an older member is still looking.
const RETRY_INTERVAL: Duration = Duration::from_millis(500);
/// The longest time between two questions, and the silence after which the next member is asked as well.
const MAX_PAUSE: Duration = Duration::from_secs(1);
/// How long a live member that has never replied keeps the cluster from being founded.
const SILENCE_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a node waits for the members that a witness has listed: before it requests them, and in all.
const EXCHANGE_DELAY: Duration = Duration::from_millis(250);
const LIST_TIMEOUT: Duration = Duration::from_secs(4);

#[cfg(test)]
mod tests;
