//! Takes new versions, and passes them on over the tree. Only what was verified is passed on.
//!
//! A long state is offered first, as an empty delta, and follows only if the receiver is behind. While much is
//! on its way to a receiver, later versions wait, and only the latest of them is sent.

use std::{cmp::Ordering, collections::btree_map::Entry, time::Duration};

use bytes::Bytes;
use rumormill_transport_api::NodeId;

use crate::{
    exchange::MAX_SHORT,
    member_state::{MemberState, Readiness, decode_entries},
    replica::{
        ACCEPTED_RATE, Call, Push, Replica, Step,
        entry::{Held, MAX_DELTA},
        members::Relation,
    },
    ring::Hop,
    wire::{Changes, Contents, Head, Message, Version},
};

/// Why a version was not taken.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Refusal {
    /// Its delta does not fit the known state.
    Behind,
    Forged,
    /// This version is known already.
    Known,
    /// It is older than the known one, or found no room.
    Unwanted,
}

/// The open pushes of one member's state to one receiver.
#[derive(Debug, Default)]
pub(super) struct OpenPushes {
    bytes: usize,
    has_long: bool,
    /// The version of the latest of them.
    sent: Option<Version>,
    waiting: Option<Push>,
}

impl OpenPushes {
    /// Whether a further push would only queue, or would overtake one that travels over a stream.
    fn is_full(&self) -> bool {
        self.has_long || self.bytes > MAX_SHORT
    }
}

impl Replica {
    pub(super) fn on_push(
        &mut self,
        now: Duration,
        from: NodeId,
        bound: NodeId,
        head: Head,
        contents: Contents,
        changes: Option<&Changes>,
    ) -> Message {
        let origin = head.node;
        // Twice what an honest member signs.
        let mut quota = self.store.get(origin).map(|entry| entry.quota).unwrap_or_default();
        if !quota.try_take(1, ACCEPTED_RATE, now) {
            self.stats.over_quota += 1;
            return Message::Done;
        }
        match self.take(now, head.clone(), contents.clone()) {
            // Only genuine versions count, or any member could use up the quota of another.
            Ok(()) => self.store.get_mut(origin).into_iter().for_each(|entry| entry.quota = quota),
            Err(Refusal::Known) => (),
            Err(Refusal::Behind) => return self.on_behind(from, head, &contents),
            Err(Refusal::Forged | Refusal::Unwanted) => return Message::Done,
        }
        if let Some(changes) = changes {
            self.take_pushed(now, origin, changes);
        }
        self.forward(origin, bound)
    }

    /// Checks a version of another member, and stores it.
    pub(super) fn take(
        &mut self,
        now: Duration,
        head: Head,
        contents: Contents,
    ) -> Result<(), Refusal> {
        self.check_version(&head)?;
        let (state, delta) = match contents {
            Contents::Whole(bytes) => (MemberState::decode(&bytes), None),
            // Copied, or the delta would keep the whole frame in which it arrived.
            Contents::Delta(delta) => {
                (self.apply(head.node, &delta), Some(Bytes::copy_from_slice(&delta)))
            }
        };
        match state.filter(|state| head.describes(state)) {
            None if delta.is_some() => Err(Refusal::Behind),
            Some(state) if head.is_genuine(&self.cluster) => {
                self.stats.accepted += 1;
                self.keep(now, head, state, delta);
                Ok(())
            }
            _ => {
                self.stats.forged += 1;
                Err(Refusal::Forged)
            }
        }
    }

    pub(super) fn push_to_children(&mut self, origin: NodeId, bound: NodeId) {
        let Some(number) = self.store.get(origin).map(|entry| entry.head.version.number) else {
            return;
        };
        for hop in self.ring.hops(bound, &self.view) {
            self.send_push(Push { origin, number, hop, is_delta: true, len: 0 }, None);
        }
    }

    /// Pushes the changes of a long state to a member that has the version `since`. Returns false if they
    /// are not kept.
    pub(super) fn push_changes(&mut self, to: NodeId, origin: NodeId, since: Version) -> bool {
        let entry = self.store.get(origin).filter(|entry| entry.is_long());
        let Some(entry) = entry.filter(|entry| entry.delta_since(since).is_some()) else {
            return false;
        };
        let number = entry.head.version.number;
        self.send_push(
            Push { origin, number, hop: Hop::only(to), is_delta: true, len: 0 },
            Some(since),
        );
        true
    }

    /// Whether this node's state is long, and its first copies are still on their way. All members ask a
    /// joiner for its state, and a slow uplink would carry a copy for each.
    pub(super) fn is_withholding(&self) -> bool {
        !self.has_pushed_first
            && !self.own_pushes.is_empty()
            && self.store.get(self.own).is_some_and(|entry| entry.is_long())
    }

    /// Sends the whole state to a member that is behind, and lets the next member of the range take over
    /// from one that has declined or has not replied.
    pub(super) fn on_pushed(&mut self, push: Push, reply: Option<&Message>) {
        let is_own = push.origin == self.own;
        // Repair does not bring a state that is withheld, and would come too late for a node that leaves.
        let insists =
            is_own && (self.is_withholding() || self.local.readiness() == Readiness::Draining);
        let waiting = self.close_push(push);
        let whole = Push { is_delta: false, ..push };
        match reply {
            Some(Message::Done) => (),
            Some(Message::Behind) if push.is_delta => self.send_push(whole, None),
            Some(Message::Declined) if push.is_delta && insists => self.send_push(whole, None),
            _ => {
                if let Some(hop) = self.ring.takeover(push.hop) {
                    self.send_push(Push { hop, is_delta: true, ..push }, None);
                }
            }
        }
        if let Some((waiting, sent)) = waiting {
            self.uncount(waiting);
            self.send_push(Push { is_delta: true, ..waiting }, Some(sent));
        }
        self.has_pushed_first |= is_own && self.has_pushed(push.number);
    }

    /// Asks for the whole state in place of a delta, unless that is long and repair may be bringing it.
    fn on_behind(&mut self, from: NodeId, head: Head, contents: &Contents) -> Message {
        let (Contents::Delta(delta) | Contents::Whole(delta)) = contents;
        if usize::from(head.len) <= MAX_DELTA || delta.len() > MAX_DELTA {
            return Message::Behind;
        }
        if self.incoming.has(head.node) {
            self.incoming.keep_delta(from, head, delta);
            Message::Declined
        } else {
            Message::Behind
        }
    }

    /// Sends the latest version, or lets it wait. `base` is what the receiver has, if that is not the
    /// version before.
    fn send_push(&mut self, mut push: Push, base: Option<Version>) {
        let Some(entry) = self.store.get(push.origin) else { return };
        let Some(state) = entry.state() else { return };
        if push.origin == self.own {
            *self.own_pushes.entry(push.number).or_default() += 1;
        }
        let open = self.open_pushes.entry(key(push)).or_default();
        if open.is_full() {
            // The earlier of two stands for both.
            if let Some(other) = open.waiting.replace(push) {
                open.waiting = Some(Push { number: other.number.min(push.number), ..push });
                self.uncount(Push { number: other.number.max(push.number), ..push });
            }
            return;
        }
        let delta = base.map_or_else(|| entry.last_delta(), |base| entry.delta_since(base));
        let offer = entry.is_long().then(Bytes::new);
        let delta = delta.or(offer).filter(|_| push.is_delta);
        let changes = entry.large.as_ref().and_then(|large| large.changes.clone());
        push.is_delta = delta.is_some();
        push.len = delta.as_ref().map_or_else(|| state.encoded_len(), Bytes::len)
            + changes.as_ref().map_or(0, Changes::len);
        open.bytes += push.len + PUSH_OVERHEAD;
        open.has_long = push.is_long();
        open.sent = Some(entry.head.version);
        let contents =
            delta.map_or_else(|| Contents::Whole(state.encoded().into()), Contents::Delta);
        let message = Message::Push { bound: push.hop.bound, head: entry.head.clone(), contents };
        let message = match changes {
            Some(changes) => Message::LargePush { changes, push: message.into() },
            None => message,
        };
        self.calls.push((Call { to: push.hop.to, step: Step::Push(push) }, message));
    }

    /// Notes the end of a push. Returns the one that waits behind it, and the version that was sent last.
    fn close_push(&mut self, push: Push) -> Option<(Push, Version)> {
        self.uncount(push);
        let open = self.open_pushes.get_mut(&key(push))?;
        open.bytes -= push.len + PUSH_OVERHEAD;
        open.has_long &= !push.is_long();
        let waiting = open.waiting.take().zip(open.sent);
        if open.bytes == 0 {
            self.open_pushes.remove(&key(push));
        }
        waiting
    }

    /// Lets a leave no longer wait for a push.
    fn uncount(&mut self, push: Push) {
        if push.origin == self.own
            && let Entry::Occupied(mut open) = self.own_pushes.entry(push.number)
        {
            *open.get_mut() -= 1;
            if *open.get() == 0 {
                open.remove();
            }
        }
    }

    /// Passes the known version on, even if repair has brought it first.
    fn forward(&mut self, origin: NodeId, bound: NodeId) -> Message {
        let entry = self.store.get_mut(origin).filter(|entry| entry.state().is_some());
        let Some(entry) = entry else { return Message::Declined };
        if entry.forwarded.admit(&self.ring, bound) {
            self.push_to_children(origin, bound);
        }
        Message::Done
    }

    /// Refuses what can be refused without the check of a signature.
    fn check_version(&mut self, head: &Head) -> Result<(), Refusal> {
        let relation = self.relation(head);
        let known = self.store.get(head.node);
        let is_outdated = self.store.is_before_forgotten(head.node, head.version);
        if head.node == self.own || relation == Relation::Obsolete || is_outdated {
            return Err(Refusal::Unwanted);
        }
        match known.map(|known| (head.version.cmp(&known.head.version), &known.held)) {
            Some((Ordering::Less, _)) => Err(Refusal::Unwanted),
            Some((Ordering::Equal, Held::State(_) | Held::Skipped)) => Err(Refusal::Known),
            _ if relation == Relation::Early && !self.store.has_room_for_early(head) => {
                self.stats.overflowed += 1;
                Err(Refusal::Unwanted)
            }
            _ => Ok(()),
        }
    }

    fn apply(&self, node: NodeId, delta: &[u8]) -> Option<MemberState> {
        Some(self.store.state(node)?.edited(&decode_entries(delta)?))
    }
}

fn key(push: Push) -> [NodeId; 3] {
    [push.origin, push.hop.to, push.hop.bound]
}

/// About the bytes of a push without its contents.
const PUSH_OVERHEAD: usize = 256;
