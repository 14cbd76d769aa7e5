//! Where the topic messages that a joiner is owed begin.
//!
//! A joiner asks members how far each origin has come. An honest watermark is never ahead of its origin, so
//! all that is published after the reply lies above it. Watermarks are not signed, and one that is too high
//! would hide a loss. So each needs the word of its origin, or of two members. One that has neither is not
//! passed on, and an uncertain gap precedes the first message of its start. That gap also stands for the batch that
//! ends at the watermark, which is from before the join unless the member has lied. An earlier start is such a gap, too.
//!
//! The joiner asks the member that it has joined. For the other origins it asks the two oldest members as well, waits
//! for a probe interval, and takes the second highest watermark. If those two are joining themselves, or late, it asks
//! the origins. If no member replies at all, all messages are owed.
//!
//! A node may be ready before it meets the cluster, or be reached by it first. Its request is then *dated*: it asks
//! how far the origins had come when its process began. The reply to that never changes, so the node asks again if
//! it meets a member that is older than all that it knew. If no member can say that exactly, a node that was ready
//! gets an uncertain gap for what the watermarks skip.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use rumormill_transport_api::NodeId;

use crate::{
    broadcast::wire::Watermark,
    signed::accusation::{ShortId, short_id},
    time::Time,
};

/// How far each origin had come when this node joined.
#[derive(Debug)]
pub(crate) struct Baseline {
    watermarks: Positions,
    /// The watermarks that may be too high. Those whose epoch no record bore out at the join are only here.
    doubted: Positions,
    /// The epochs of the members at the join. One that has just restarted has no watermark of its former start.
    epochs: BTreeMap<ShortId, u64>,
    request: Option<Request>,
    was_requested: bool,
    /// Whether the node was a member before its request.
    pub(crate) is_late: bool,
    /// Whether the program was told that it gets each message or a gap.
    pub(crate) is_promised: bool,
    /// When this process began.
    pub(crate) started: Time,
    /// When the last watermark was set.
    pub(crate) set_at: Option<Time>,
    /// The lowest epoch of this node and of the members that it has known.
    pub(crate) oldest_epoch: u64,
    /// Whether a start may have published before this one began, and no reply covers it.
    pub(crate) is_outdated: bool,
    capacity: usize,
}

/// An epoch and a number, by origin.
type Positions = BTreeMap<ShortId, (u64, u64)>;

#[derive(Debug, Default)]
struct Request {
    /// The members that were asked.
    replies: BTreeMap<NodeId, Reply>,
    /// When the wait for them ends; `None` until a member is known.
    deadline: Option<Time>,
    timeouts: u32,
    is_dated: bool,
    has_asked_witnesses: bool,
    has_asked_origins: bool,
}

#[derive(Debug, Default)]
struct Reply {
    watermarks: Positions,
    /// Whether the member is joining, too, and knows only its own number.
    is_partial: bool,
    /// Whether it is exactly of the time that a dated request has named.
    is_exact: bool,
    has_last_page: bool,
}

/// How long a member may take to reply before another one is asked.
pub(crate) const REPLY_TIMEOUT: Duration = Duration::from_secs(1);
/// How often that happens before all messages count as owed.
const MAX_TIMEOUTS: u32 = 4;

impl Baseline {
    /// Creates the baseline of a node that starts a cluster: all messages are owed. At most `capacity`
    /// watermarks of a member are stored; other origins count as new.
    pub(super) fn new(capacity: usize, epoch: u64, now: Time) -> Self {
        Self {
            watermarks: Positions::new(),
            doubted: Positions::new(),
            epochs: BTreeMap::new(),
            request: None,
            was_requested: false,
            is_late: false,
            is_promised: false,
            started: now,
            set_at: None,
            oldest_epoch: epoch,
            is_outdated: false,
            capacity,
        }
    }

    /// The entry by which a member says that it is joining, too.
    pub(crate) fn partial_mark(own: NodeId) -> Watermark {
        Watermark { by: short_id(own), epoch: 0, highest: 0 }
    }

    /// The entry by which a member says that its watermarks are of the requested time.
    pub(crate) fn exact_mark(own: NodeId) -> Watermark {
        Watermark { by: short_id(own), epoch: 0, highest: 1 }
    }

    /// Starts to request watermarks, because this node joins others.
    pub(crate) fn begin(&mut self) {
        self.request.get_or_insert_default();
        self.was_requested = true;
    }

    pub(crate) fn was_requested(&self) -> bool {
        self.was_requested
    }

    pub(crate) fn is_requesting(&self) -> bool {
        self.request.is_some()
    }

    /// Whether the watermarks of the time when this process began are being requested.
    pub(crate) fn is_dated(&self) -> bool {
        self.request.as_ref().is_some_and(|request| request.is_dated)
    }

    /// Whether watermarks are wanted, and no member was asked yet.
    pub(crate) fn is_unasked(&self) -> bool {
        self.request.as_ref().is_some_and(|request| request.replies.is_empty())
    }

    pub(crate) fn was_asked(&self, node: NodeId) -> bool {
        self.request.as_ref().is_some_and(|request| request.replies.contains_key(&node))
    }

    /// The members that were asked and have not replied.
    pub(crate) fn awaited(&self) -> impl Iterator<Item = NodeId> {
        self.replies().filter(|(_, reply)| !reply.has_last_page).map(|(node, _)| *node)
    }

    /// Whether the replies differ on how far a member has come whose own reply is awaited. The lower watermark
    /// would have this node fetch messages that are still on their way to the others.
    pub(crate) fn awaits_disputed_origin(&self) -> bool {
        self.awaited().map(short_id).any(|by| {
            let mut stated = self.complete_replies().map(|reply| reply.get(&by));
            stated.next().is_some_and(|first| stated.any(|other| other != first))
        })
    }

    /// Whether a member has sent the watermarks of all origins.
    pub(crate) fn has_reply(&self) -> bool {
        self.complete_replies().next().is_some()
    }

    /// The member that has sent the most watermarks.
    pub(crate) fn best_informed(&self) -> Option<NodeId> {
        self.replies().max_by_key(|(_, reply)| reply.watermarks.len()).map(|(node, _)| *node)
    }

    /// When the wait for replies ends.
    pub(crate) fn next_due(&self) -> Option<Time> {
        self.request.as_ref()?.deadline
    }

    /// Waits for the replies of further members until `deadline`.
    pub(crate) fn wait_for(&mut self, members: &[NodeId], deadline: Time) {
        if let Some(request) = &mut self.request {
            request.is_dated |= request.replies.is_empty() && (self.is_late || self.is_promised);
            request.deadline = Some(deadline);
            members.iter().for_each(|node| _ = request.replies.entry(*node).or_default());
        }
    }

    /// Counts a wait that was in vain. Returns whether another one may follow.
    pub(crate) fn retry(&mut self) -> bool {
        self.request.as_mut().is_some_and(|request| {
            request.timeouts += 1;
            request.timeouts < MAX_TIMEOUTS
        })
    }

    /// Returns true once: witnesses are asked only one time.
    pub(crate) fn may_ask_witnesses(&mut self) -> bool {
        let request = self.request.as_mut();
        request.is_some_and(|request| !std::mem::replace(&mut request.has_asked_witnesses, true))
    }

    /// Returns true once: origins are asked only one time.
    pub(crate) fn may_ask_origins(&mut self) -> bool {
        let request = self.request.as_mut();
        request.is_some_and(|request| !std::mem::replace(&mut request.has_asked_origins, true))
    }

    /// Stores a page of a member. Returns whether it was requested.
    pub(crate) fn take_page(&mut self, from: NodeId, page: &[Watermark], pages_left: u16) -> bool {
        let reply = self.request.as_mut().and_then(|request| request.replies.get_mut(&from));
        let Some(reply) = reply else { return false };
        let partial_mark = Self::partial_mark(from);
        reply.is_partial = page.contains(&partial_mark);
        let exact_mark = Self::exact_mark(from);
        reply.is_exact = page.contains(&exact_mark);
        reply.has_last_page = pages_left == 0;
        let room = self.capacity.saturating_sub(reply.watermarks.len());
        let watermarks =
            page.iter().filter(|it| **it != partial_mark && **it != exact_mark).take(room);
        reply.watermarks.extend(watermarks.map(|it| (it.by, (it.epoch, it.highest))));
        true
    }

    /// The watermarks for which there is only the word of one member that is not their origin.
    pub(crate) fn unconfirmed(&self) -> impl Iterator<Item = Watermark> {
        let stated: Positions = self.stated_by_origins().collect();
        let single =
            move |it: &Watermark| !stated.contains_key(&it.by) && self.votes(it.by).len() == 1;
        self.agreed().into_iter().filter(single)
    }

    /// What the replies come to. Each origin gets its own word, or else the second highest, which one member
    /// cannot raise.
    pub(crate) fn agreed(&self) -> Vec<Watermark> {
        let second_highest = |by: &ShortId| {
            let votes = self.votes(*by);
            Some((*by, votes[votes.len().saturating_sub(2)]?))
        };
        let origins: BTreeSet<_> = self.complete_replies().flat_map(Positions::keys).collect();
        let agreed = origins.into_iter().filter_map(second_highest).chain(self.stated_by_origins());
        let capped =
            agreed.map(|(by, position)| (by, self.exact(by).unwrap_or(position).min(position)));
        list(&capped.collect()).collect()
    }

    /// How far an origin had come when this process began, if a member has said that exactly.
    pub(crate) fn exact(&self, by: ShortId) -> Option<(u64, u64)> {
        let exact = self.replies().filter(|(_, reply)| reply.is_exact);
        exact.filter_map(|(_, reply)| reply.watermarks.get(&by).copied()).max()
    }

    /// Takes a watermark, if there is room.
    pub(crate) fn set(&mut self, Watermark { by, epoch, highest }: Watermark, now: Time) {
        if self.watermarks.len() < self.capacity {
            self.watermarks.insert(by, (epoch, highest));
            self.doubted.remove(&by);
            self.set_at = Some(now);
        }
    }

    /// Ends the request.
    pub(super) fn finish(&mut self) {
        self.is_outdated &= !self.has_reply();
        self.request = None;
    }

    /// Notes the epochs of the members at the join.
    pub(crate) fn set_epochs(&mut self, epochs: impl IntoIterator<Item = (ShortId, u64)>) {
        self.epochs = epochs.into_iter().take(self.capacity).collect();
    }

    /// Whether a start is known to have ended before the join.
    pub(super) fn has_ended(&self, by: ShortId, epoch: u64) -> bool {
        self.epochs.get(&by).is_some_and(|current| epoch < *current)
    }

    /// Whether this node has joined members that knew neither an origin nor its watermark.
    pub(super) fn was_unknown(&self, by: ShortId) -> bool {
        !self.epochs.is_empty() && !self.epochs.contains_key(&by) && self.stated(by).is_none()
    }

    /// Keeps a watermark that may be too high, if there is room.
    pub(crate) fn doubt(&mut self, Watermark { by, epoch, highest }: Watermark) {
        if self.doubted.len() < self.capacity || self.watermarks.contains_key(&by) {
            self.doubted.insert(by, (epoch, highest));
        }
    }

    /// Whether owed messages of a start may lie below its watermark.
    pub(super) fn is_doubted(&self, by: ShortId, epoch: u64) -> bool {
        self.doubted.get(&by).is_some_and(|(of, highest)| *of == epoch && *highest > 0)
    }

    /// Whether only a watermark that may be too high says that a start is from before the join.
    pub(super) fn is_before_doubted(&self, by: ShortId, epoch: u64) -> bool {
        self.doubted.get(&by).is_some_and(|(of, _)| epoch < *of)
    }

    /// The epoch and the number up to which the messages of an origin are not owed.
    pub(super) fn get(&self, by: ShortId) -> Option<(u64, u64)> {
        self.watermarks.get(&by).copied()
    }

    /// The watermark of an origin, even if no record bore out its epoch.
    pub(super) fn stated(&self, by: ShortId) -> Option<(u64, u64)> {
        self.get(by).or_else(|| self.doubted.get(&by).copied())
    }

    /// The first owed number of a start.
    pub(super) fn promised(&self, by: ShortId, epoch: u64) -> u64 {
        let watermark = self.stated(by).filter(|(of, _)| *of == epoch);
        watermark.map_or(1, |(_, highest)| highest.saturating_add(1))
    }

    pub(crate) fn watermarks(&self) -> impl Iterator<Item = Watermark> {
        list(&self.watermarks)
    }

    fn replies(&self) -> impl Iterator<Item = (&NodeId, &Reply)> {
        self.request.iter().flat_map(|request| &request.replies)
    }

    fn complete_replies(&self) -> impl Iterator<Item = &Positions> {
        let complete = self.replies().filter(|(_, reply)| reply.has_last_page && !reply.is_partial);
        complete.map(|(_, reply)| &reply.watermarks)
    }

    /// What each reply says of an origin, the lowest first.
    fn votes(&self, by: ShortId) -> Vec<Option<(u64, u64)>> {
        let mut votes: Vec<_> =
            self.complete_replies().map(|reply| reply.get(&by).copied()).collect();
        // A member that was apart from the cluster with this node knows no more than this node.
        votes.retain(|vote| vote.is_some() || !self.is_late);
        votes.sort_unstable();
        votes
    }

    fn stated_by_origins(&self) -> impl Iterator<Item = (ShortId, (u64, u64))> {
        self.replies().filter_map(|(node, reply)| {
            let by = short_id(*node);
            Some((by, *reply.watermarks.get(&by)?))
        })
    }
}

fn list(positions: &Positions) -> impl Iterator<Item = Watermark> {
    positions.iter().map(|(&by, &(epoch, highest))| Watermark { by, epoch, highest })
}
