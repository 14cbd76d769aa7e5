//! Takes new versions, and passes them on over the tree. Only what was verified is passed on.

use std::{cmp::Ordering, collections::btree_map::Entry, time::Duration};

use bytes::Bytes;
use rumormill_transport_api::NodeId;

use crate::{
    member_state::{MemberState, decode_entries},
    replica::{ACCEPTED_RATE, Call, Push, Replica, Step, entry::Held, members::Relation},
    wire::{Changes, Contents, Head, Message},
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

impl Replica {
    pub(super) fn on_push(
        &mut self,
        now: Duration,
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
        match self.take(now, head, contents) {
            // Only genuine versions count, or any member could use up the quota of another.
            Ok(()) => self.store.get_mut(origin).into_iter().for_each(|entry| entry.quota = quota),
            Err(Refusal::Known) => (),
            Err(Refusal::Behind) => return Message::Behind,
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
            self.send_push(Push { origin, number, hop, is_delta: true });
        }
    }

    /// Sends the whole state to a member that is behind, and lets the next member of the range take over
    /// from one that has declined or has not replied.
    pub(super) fn on_pushed(&mut self, push: Push, reply: Option<&Message>) {
        if push.origin == self.own
            && let Entry::Occupied(mut open) = self.own_pushes.entry(push.number)
        {
            *open.get_mut() -= 1;
            if *open.get() == 0 {
                open.remove();
            }
        }
        match reply {
            Some(Message::Done) => (),
            Some(Message::Behind) if push.is_delta => {
                self.send_push(Push { is_delta: false, ..push })
            }
            _ => {
                if let Some(hop) = self.ring.takeover(push.hop) {
                    self.send_push(Push { hop, is_delta: true, ..push });
                }
            }
        }
    }

    /// Sends the latest version, as a delta if the push allows that and there is one.
    fn send_push(&mut self, push: Push) {
        let Some(entry) = self.store.get(push.origin) else { return };
        let contents = match (entry.delta.clone().filter(|_| push.is_delta), entry.state()) {
            (Some(delta), _) => Contents::Delta(delta),
            (None, Some(state)) => Contents::Whole(state.encoded().into()),
            (None, None) => return,
        };
        if push.origin == self.own {
            *self.own_pushes.entry(push.number).or_default() += 1;
        }
        let step = Step::Push(Push { is_delta: matches!(contents, Contents::Delta(_)), ..push });
        let message = Message::Push { bound: push.hop.bound, head: entry.head.clone(), contents };
        let message = match entry.large.as_ref().and_then(|large| large.changes.clone()) {
            Some(changes) => Message::LargePush { changes, push: message.into() },
            None => message,
        };
        self.calls.push((Call { to: push.hop.to, step }, message));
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
