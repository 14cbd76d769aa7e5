//! Takes new versions, and passes them on over the tree. Only what was verified is passed on.

use std::{cmp::Ordering, time::Duration};

use bytes::Bytes;
use rumormill_gossip::MemberStatus;
use rumormill_transport_api::NodeId;

use crate::{
    member_state::{MemberState, decode_entries},
    replica::{ACCEPTED_RATE, Call, Replica, Step, members::Relation, store::Held},
    wire::{Contents, Head, Message},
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
        for (child, bound) in self.ring.children(bound) {
            let is_suspected = self.view.get(child).map(|member| member.info.standing)
                == Some(MemberStatus::Suspected);
            match self.ring.substitute(child, bound).filter(|_| is_suspected) {
                Some(substitute) => {
                    self.push(origin, child, substitute);
                    self.push(origin, substitute, bound);
                }
                None => self.push(origin, child, bound),
            }
        }
    }

    /// Lets the next member of a range take over from one that has not replied.
    pub(super) fn push_to_substitute(&mut self, origin: NodeId, child: NodeId, bound: NodeId) {
        if let Some(substitute) = self.ring.substitute(child, bound) {
            self.push(origin, substitute, bound);
        }
    }

    pub(super) fn push_whole(&mut self, origin: NodeId, to: NodeId, bound: NodeId) {
        if let Some(state) = self.store.state(origin) {
            self.send_push(
                origin,
                to,
                bound,
                Contents::Whole(Bytes::copy_from_slice(state.encoded())),
            );
        }
    }

    fn push(&mut self, origin: NodeId, to: NodeId, bound: NodeId) {
        match self.store.get(origin).and_then(|entry| entry.delta.clone()) {
            Some(delta) => self.send_push(origin, to, bound, Contents::Delta(delta)),
            None => self.push_whole(origin, to, bound),
        }
    }

    fn send_push(&mut self, origin: NodeId, to: NodeId, bound: NodeId, contents: Contents) {
        let Some(head) = self.store.get(origin).map(|entry| entry.head.clone()) else { return };
        let step = Step::Push { origin, bound, is_delta: matches!(contents, Contents::Delta(_)) };
        self.calls.push((Call { to, step }, Message::Push { bound, head, contents }));
    }

    /// Passes the known version on, even if repair has brought it first. Bounds are not signed, so a
    /// wider one is served once more, and a replay causes nothing beyond that.
    fn forward(&mut self, origin: NodeId, bound: NodeId) -> Message {
        let entry = self.store.get_mut(origin).filter(|entry| entry.state().is_some());
        let Some(entry) = entry else { return Message::Declined };
        let count = match entry.forwarded {
            None => 1,
            Some((widest, count)) if count < MAX_FORWARDS && self.ring.is_before(widest, bound) => {
                count + 1
            }
            Some(_) => return Message::Done,
        };
        entry.forwarded = Some((bound, count));
        self.push_to_children(origin, bound);
        Message::Done
    }

    /// Refuses what can be refused without the check of a signature.
    fn check_version(&mut self, head: &Head) -> Result<(), Refusal> {
        let relation = self.relation(head);
        let known = self.store.get(head.node);
        if head.node == self.own || relation == Relation::Obsolete {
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
        self.store.state(node)?.changed(&decode_entries(delta)?).ok()
    }
}

/// How often a node passes one version on.
const MAX_FORWARDS: u8 = 2;
