//! The copies of batches that are under way to members.
//!
//! Each has a receipt, which reports when it is acked or given up. So the queues of the endpoint bound what is
//! listed here.

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    time::Duration,
};

use rumormill_endpoint::flow::{Receipt, Tracker};
use rumormill_transport_api::NodeId;

use crate::{signed::batch::BatchId, time::Time};

/// What this node has sent to each member.
#[derive(Debug, Default)]
pub(crate) struct Copies {
    members: BTreeMap<NodeId, Sent>,
    /// When the last forward was sent.
    last_forward: Time,
    /// The members that have got the last batch of this node from it.
    own_receivers: Vec<NodeId>,
    last_own: Option<BatchId>,
    long: BTreeMap<BatchId, LongForward>,
    /// The last long batch that has reached a member after a long time, and when that was seen.
    last_slow: Option<(BatchId, Time)>,
}

/// The forwards of a long batch, which share the uplink.
#[derive(Debug)]
struct LongForward {
    sent: Time,
    messages: Vec<Tracker>,
    /// How long all of them were seen to be under way.
    quickest: Duration,
    /// How many of them were seen to have ended.
    ended: usize,
}

/// Why a member gets a copy. The copies for one reason arrive in order.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Reason {
    Forward,
    Repair,
}

#[derive(Debug, Default)]
struct Sent {
    /// For each [`Reason`], the oldest first.
    copies: [VecDeque<SentCopy>; 2],
    last_forward: Option<Time>,
}

#[derive(Debug)]
struct SentCopy {
    id: BatchId,
    sent: Time,
    message: Tracker,
}

impl Copies {
    /// Lists a message of `len` bytes with these batches. Returns the receipt that is to travel with it.
    pub(crate) fn watch(
        &mut self,
        to: NodeId,
        reason: Reason,
        ids: &[BatchId],
        len: usize,
        now: Time,
    ) -> Receipt {
        let (receipt, tracker) = Receipt::new();
        let sent = self.members.entry(to).or_default();
        if reason == Reason::Forward {
            sent.last_forward = Some(now);
            self.last_forward = now;
        }
        if let (Reason::Forward, [id], MIN_LONG_FORWARD..) = (reason, ids, len) {
            let new = || LongForward {
                sent: now,
                messages: Vec::new(),
                quickest: Duration::ZERO,
                ended: 0,
            };
            self.long.entry(*id).or_insert_with(new).messages.push(tracker.clone());
        }
        let copies = &mut sent.copies[reason as usize];
        while copies.front().is_some_and(|copy| !copy.is_under_way()) {
            copies.pop_front();
        }
        copies.extend(ids.iter().map(|&id| SentCopy { id, sent: now, message: tracker.clone() }));
        receipt
    }

    /// Notes that a member gets a batch of this node from it.
    pub(crate) fn add_own_receiver(&mut self, to: NodeId, id: BatchId) {
        let order = |id: BatchId| (id.epoch, id.first);
        if self.last_own.map(order) < Some(order(id)) {
            self.last_own = Some(id);
            self.own_receivers.clear();
        }
        if self.last_own == Some(id) {
            self.own_receivers.push(to);
        }
    }

    pub(crate) fn own_receivers(&self) -> &[NodeId] {
        &self.own_receivers
    }

    /// The members that have got forwards about as recently as any.
    pub(crate) fn receivers(&self) -> impl Iterator<Item = NodeId> {
        self.members
            .iter()
            .filter(|(_, sent)| sent.is_recent(self.last_forward))
            .map(|(node, _)| *node)
    }

    /// The batches that are under way to a member.
    pub(crate) fn under_way(&self, to: NodeId) -> BTreeSet<BatchId> {
        self.of(to, Reason::Forward)
            .chain(self.of(to, Reason::Repair))
            .map(|copy| copy.id)
            .collect()
    }

    /// Returns when the forward of a batch was queued, if it is under way.
    pub(crate) fn forwarded_at(&self, to: NodeId, id: BatchId) -> Option<Time> {
        self.of(to, Reason::Forward).rfind(|copy| copy.id == id).map(|copy| copy.sent)
    }

    /// Returns the age of the oldest forward that is under way to a member.
    pub(crate) fn lag(&self, to: NodeId, now: Time) -> Duration {
        self.of(to, Reason::Forward).next().map_or(Duration::ZERO, |copy| now.since(copy.sent))
    }

    /// Returns how long a long batch takes to the quickest of its members, while it is under way to any.
    pub(crate) fn long_delay(&self) -> Duration {
        self.long.values().map(|forward| forward.quickest).max().unwrap_or_default()
    }

    /// Brings [`long_delay`](Self::long_delay) up to date.
    pub(crate) fn observe_long(&mut self, now: Time) {
        self.long.retain(|id, forward| {
            let under_way =
                forward.messages.iter().filter(|message| message.is_under_way()).count();
            // A single one may be late because of its member.
            if under_way == forward.messages.len() && under_way > 1 {
                forward.quickest = now.since(forward.sent);
            }
            let ended = forward.messages.len() - under_way;
            if ended > forward.ended && forward.quickest > MAX_RECEIVER_AGE {
                self.last_slow = Some((*id, now));
            }
            forward.ended = ended;
            under_way > 0
        });
    }

    /// Whether a batch has only just crossed a slow uplink. Its forwarder passes it on sooner than a further copy
    /// would cross.
    pub(crate) fn has_just_crossed(&mut self, id: BatchId, now: Time) -> bool {
        self.observe_long(now);
        self.last_slow.is_some_and(|(slow, at)| slow == id && now.since(at) < MAX_RECEIVER_AGE)
    }

    /// Forgets what has arrived or was given up.
    pub(crate) fn expire(&mut self, now: Time) {
        self.observe_long(now);
        self.members.retain(|_, sent| {
            sent.copies.iter_mut().for_each(|copies| copies.retain(SentCopy::is_under_way));
            sent.copies.iter().any(|copies| !copies.is_empty()) || sent.is_recent(self.last_forward)
        });
    }

    fn of(&self, to: NodeId, reason: Reason) -> impl DoubleEndedIterator<Item = &SentCopy> {
        let copies = self.members.get(&to).map(|sent| &sent.copies[reason as usize]);
        copies.into_iter().flatten().filter(|copy| copy.is_under_way())
    }
}

impl Sent {
    fn is_recent(&self, latest: Time) -> bool {
        self.last_forward.is_some_and(|last| latest.since(last) <= MAX_RECEIVER_AGE)
    }
}

impl SentCopy {
    fn is_under_way(&self) -> bool {
        self.message.is_under_way()
    }
}

/// How long before the last forward another one may lie, for its queue to say something of the uplink.
const MAX_RECEIVER_AGE: Duration = Duration::from_secs(1);
/// The length from which the forwards of one batch can fill an uplink, while the conns to other members are idle.
pub(super) const MIN_LONG_FORWARD: usize = 16 << 10;
