//! Brings the keys of large states.
//!
//! Of a large state a member signs only a summary with a digest, which spreads like any small state.
//! Short changes travel with its push. A node that still lacks the state with that
//! digest pulls the changes since the revision that it has. One reply brings one whole version, so a slow
//! node gets one however often the state changes. It asks the member itself, and after each failure another
//! one in turn, so that members serve each other when many of them need the same state.

use std::time::Duration;

use bytes::Bytes;
use rand::seq::IteratorRandom;
use rumormill_endpoint::{Jitter, Retry};
use rumormill_transport_api::NodeId;

use super::{
    Call, Replica, Step,
    entry::{Large, Whole},
    repair::MAX_FAILED_ASKS,
};
use crate::{
    exchange::MAX_SHORT,
    member_state::{MAX_SMALL, MemberState},
    view::Member,
    wire::{Changes, Digest, Head, Message, PULLED_LEN, Version},
};

/// The attempts to get the present state of one member.
#[derive(Debug, Default)]
pub(super) struct Pull {
    due: Duration,
    is_open: bool,
    /// Whether it needs a stream, which goes on for as long as it makes progress.
    is_long: bool,
    /// Whether the member's own changes did not fit what this node has.
    needs_all: bool,
    failures: u32,
}

impl Replica {
    /// Whether no large state is missing, but those without room and those that cannot be had.
    pub(crate) fn has_large_states(&self) -> bool {
        let is_missing = |node| self.view.get(node).is_some_and(|member| member.state.is_none());
        let mut pulls = self.pulls.iter();
        pulls.all(|(node, pull)| pull.failures >= MAX_FAILED_ASKS.into() || !is_missing(*node))
    }

    /// Returns a request that a member replies to with [`Message::Behind`] for as long as it shows an older
    /// state of this node, and the members to ask; `None` unless the state is large.
    pub(crate) fn inquiry(&self) -> Option<(Message, Vec<NodeId>)> {
        let oldest = self.store.large(self.own)?.oldest;
        let is_asked = |member: &&Member| !member.is_local && !member.is_suspected();
        let members = self.view.iter().filter(is_asked).map(Member::id).collect();
        Some((Message::Pull { node: self.own, oldest, since: 0, max_len: 0 }, members))
    }

    /// Plans a pull if the state of a live member is behind its summary, and drops it otherwise.
    pub(super) fn plan_pull(&mut self, now: Duration, node: NodeId) {
        if self.lacking(node).is_some() {
            self.pulls.entry(node).or_insert_with(|| Pull { due: now, ..Pull::default() });
        } else if self.pulls.get(&node).is_some_and(|pull| !pull.is_open) {
            self.pulls.remove(&node);
            self.has_view_changed = true;
        }
    }

    /// Returns the pull that is due first, among those for which a call or a stream is free.
    pub(super) fn next_pull(&self) -> Option<(Duration, NodeId)> {
        let open = |is_long| {
            self.pulls.values().filter(|pull| pull.is_open && pull.is_long == is_long).count()
        };
        let is_call_free = open(false) < MAX_SHORT_PULLS;
        let is_stream_free = open(true) < MAX_LONG_PULLS;
        let can_start = |pull: &Pull| if pull.is_long { is_stream_free } else { is_call_free };
        let waiting = self.pulls.iter().filter(|(_, pull)| !pull.is_open && can_start(pull));
        waiting.map(|(node, pull)| (pull.due, *node)).min()
    }

    pub(super) fn start_pulls(&mut self, now: Duration) {
        while let Some((_, node)) = self.next_pull().filter(|(due, _)| *due <= now) {
            self.store.skip_if_full(node, self.own);
            self.reconcile(now, node);
            self.start_pull(node);
        }
    }

    /// Returns the latest whole version of a member, if it is of use to the caller.
    pub(super) fn on_pull(
        &self,
        node: NodeId,
        oldest: Version,
        since: u64,
        max_len: u32,
    ) -> Message {
        let is_useful = |whole: &&Whole| {
            let version = whole.head.version;
            version.epoch == oldest.epoch && version >= oldest && whole.revision > since
        };
        let whole = self.store.large(node).and_then(|large| large.whole.as_ref());
        let Some(Whole { head, signed, state, .. }) = whole.filter(is_useful) else {
            let shown = self.view.get(node).filter(|member| member.epoch() == oldest.epoch);
            let has_older = shown.is_some_and(|member| member.state.is_some())
                && self.store.get(node).is_some_and(|entry| {
                    entry.head.version < oldest || self.lacking(node).is_some()
                });
            return if has_older { Message::Behind } else { Message::Declined };
        };
        let room = (max_len as usize).checked_sub(PULLED_LEN + signed.encoded_len());
        match room.and_then(|room| Changes::of(state, since, room)) {
            Some(changes) => {
                Message::Pulled { head: head.clone(), signed: signed.encoded().into(), changes }
            }
            None => Message::TooLong,
        }
    }

    pub(super) fn on_pulled(
        &mut self,
        now: Duration,
        from: NodeId,
        node: NodeId,
        reply: Option<Message>,
    ) {
        let Some(mut pull) = self.pulls.remove(&node) else { return };
        let revision = |replica: &Self| replica.store.large(node).map(Large::revision);
        let before = revision(self);
        let needs_stream = !pull.is_long && matches!(reply, None | Some(Message::TooLong));
        let is_only_long = needs_stream && reply.is_some();
        if let Some(Message::Pulled { head, signed, changes }) = reply
            && self.take_pulled(now, node, head, &signed, &changes).is_none()
        {
            self.stats.forged += 1;
            pull.needs_all |= from == node;
        }
        pull.is_open = false;
        pull.is_long |= needs_stream;
        if revision(self) == before {
            if !is_only_long {
                self.count_failed_pull(now, node, &mut pull);
            }
            self.pulls.insert(node, pull);
        }
        self.has_view_changed = true;
        self.plan_pull(now, node);
    }

    /// Applies the changes that have come with the push of the known version, and keeps them for its children.
    pub(super) fn take_pushed(&mut self, now: Duration, node: NodeId, changes: &Changes) {
        let Some(entry) = self.store.get(node) else { return };
        let (Some(signed), Some(large)) = (entry.state(), &entry.large) else { return };
        let base = large.base(changes.since).filter(|_| large.is_behind());
        let Some(state) = base.and_then(|base| changes.apply(&base, &large.digest)) else { return };
        let whole = Whole::new(entry.head.clone(), signed.clone(), state);
        self.keep_whole(now, whole, Some(changes.detached()));
    }

    /// Stores a whole version of a large state. `changes` are those to push with it.
    pub(super) fn keep_whole(&mut self, now: Duration, whole: Whole, changes: Option<Changes>) {
        let node = whole.head.node;
        let displaced = self.store.insert_whole(whole, changes, self.own);
        displaced.into_iter().chain([node]).for_each(|node| self.reconcile(now, node));
    }

    /// Stores a pulled version, unless it has been overtaken. Returns `None` if it is not genuine.
    fn take_pulled(
        &mut self,
        now: Duration,
        node: NodeId,
        head: Head,
        signed: &Bytes,
        changes: &Changes,
    ) -> Option<()> {
        let summary = MemberState::decode(signed).filter(|signed| head.describes(signed))?;
        let digest = Digest::find(&summary).filter(|_| head.node == node)?;
        let is_news = |large: &&Large| {
            let is_in_order =
                head.version.epoch == large.oldest.epoch && head.version >= large.oldest;
            is_in_order && digest.revision > large.revision()
        };
        let base = self.lacking(node).filter(is_news).and_then(|large| large.base(changes.since));
        let Some(base) = base else { return Some(()) };
        let state = head.is_genuine(&self.cluster).then(|| changes.apply(&base, &digest))??;
        if self.store.get(node).is_some_and(|known| head.version > known.head.version) {
            self.stats.accepted += 1;
            self.keep(now, head.clone(), summary.clone(), None);
        }
        self.keep_whole(now, Whole::new(head, summary, state), None);
        Some(())
    }

    fn start_pull(&mut self, node: NodeId) {
        let Some(large) = self.lacking(node) else { return };
        let (oldest, revision, len) = (large.oldest, large.revision(), large.digest.len);
        let Some(pull) = self.pulls.get_mut(&node) else { return };
        let since = if pull.needs_all { 0 } else { revision };
        if since == 0 && !std::mem::replace(&mut pull.is_long, true) {
            // It has to wait for a stream.
            return;
        }
        pull.is_open = true;
        // Changes are at most half as long again as their state, which may have grown meanwhile.
        let max_len = if pull.is_long { len.saturating_mul(2) + MAX_SMALL } else { MAX_SHORT };
        let max_len = u32::try_from(max_len).unwrap_or(u32::MAX);
        let is_other = |member: &&Member| !member.is_local && member.id() != node;
        let others = self.view.iter().filter(is_other).map(Member::id);
        let other = (pull.failures % 2 == 1).then(|| others.choose(&mut self.rng)).flatten();
        let call = Call { to: other.unwrap_or(node), step: Step::Pull { of: node, max_len } };
        self.calls.push((call, Message::Pull { node, oldest, since, max_len }));
    }

    fn count_failed_pull(&mut self, now: Duration, member: NodeId, pull: &mut Pull) {
        pull.due = now + BACK_OFF.wait(pull.failures.saturating_add(1), &mut self.rng);
        pull.failures = pull.failures.wrapping_add(1);
        if pull.failures == u32::from(MAX_FAILED_ASKS) {
            self.report_missing(now, member, "the large state of a member does not arrive; only its tags and readiness are current");
        }
    }

    /// Returns what is known of the large state of another live member, if it has to be pulled.
    fn lacking(&self, node: NodeId) -> Option<&Large> {
        let entry = self.store.get(node).filter(|entry| entry.is_current && node != self.own)?;
        entry.large.as_ref().filter(|large| large.is_behind() && !large.is_skipped)
    }
}

/// The pulls that are open at a time, as calls and as streams. Further ones wait.
const MAX_SHORT_PULLS: usize = 32;
const MAX_LONG_PULLS: usize = 4;
/// The pause after a failed pull, which doubles with each further one.
const BACK_OFF: Retry = Retry {
    attempts: u32::MAX,
    base: Duration::from_millis(100),
    cap: Duration::from_secs(10),
    jitter: Jitter::Half,
};
