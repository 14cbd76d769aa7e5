//! Forgetting members on request, in the whole cluster.

use bytes::BytesMut;
use rumormill_transport_api::NodeId;
use tracing::debug;

use crate::{
    members::{
        forget::{ForgetError, Forgotten},
        member::MemberStatus,
    },
    message::{Body, encode_accusation, encode_body, encode_record},
    output::Via,
    signed::{
        accusation::AccusationKind,
        record::{Record, RecordState},
        signer::Signer,
    },
    swim::Swim,
    time::Time,
};

impl<S: Signer + ?Sized> Swim<S> {
    /// Forgets a member that will not return. No member contacts it any more, and it is in no list;
    /// a member that was away and still tells of it forgets it, too. This is no ban: if the node
    /// starts again, or was only unreachable and contacts a member, it is a member again.
    ///
    /// A member that was forgotten before may be forgotten again, in case others still know it.
    ///
    /// # Errors
    /// [`ForgetError`]; nothing has changed.
    pub fn forget(&mut self, now: Time, node: NodeId) -> Result<(), ForgetError> {
        if self.is_over || self.own.state == RecordState::Leaving {
            return Err(ForgetError::Over);
        }
        if node == self.node() {
            return Err(ForgetError::Live { status: MemberStatus::Alive });
        }
        self.handle_pause(now);
        match self.table.get(node).map(|member| (member.standing, member.record.version)) {
            Some((status, _)) if status.is_live() => return Err(ForgetError::Live { status }),
            Some((_, version)) => self.apply_forget(self.node(), Forgotten { node, version }, now),
            None => {
                let version = self.table.request_forget(node).ok_or(ForgetError::Unknown)?;
                self.spread_forget(Forgotten { node, version });
            }
        }
        Ok(())
    }

    pub(crate) fn is_forgotten(&self, node: NodeId) -> bool {
        self.table.is_forgotten_on_request(node)
    }

    /// Handles the statement of another member that a member was forgotten.
    pub(super) fn take_forgotten(&mut self, from: NodeId, forgotten: Forgotten, now: Time) {
        let Forgotten { node, version } = forgotten;
        if node == self.node() && self.table.get(from).is_some() {
            return self.refute_forget(from, forgotten, now);
        }
        if node == self.node() || !self.table.is_live(from) {
            self.counters.unknown += 1;
            return;
        }
        match self.table.get(node) {
            Some(member) if version < member.record.version => self.counters.stale += 1,
            Some(member) if member.standing.is_live() => self.request_refutation(from, node, now),
            Some(_) => self.apply_forget(from, forgotten, now),
            None => self.counters.stale += 1,
        }
    }

    /// Signs a new record if this node was forgotten while it was unreachable: the others accept
    /// only a higher version.
    fn refute_forget(&mut self, from: NodeId, forgotten: Forgotten, now: Time) {
        if forgotten.version != self.own.version || self.own.state != RecordState::Alive {
            self.counters.stale += 1;
        } else if self.is_excessive(from, now) {
            self.counters.excessive += 1;
        } else {
            debug!(by = %from, "this node was forgotten; it signs a new record");
            self.reissue(RecordState::Alive, now);
        }
        // The forgotten version itself would only cause the same statement again.
        self.owes_record |= forgotten.version < self.own.version;
    }

    /// Lets a live member know that another one has forgotten it, by an accusation.
    fn request_refutation(&mut self, from: NodeId, node: NodeId, now: Time) {
        if self.is_excessive(from, now) {
            self.counters.excessive += 1;
            return;
        }
        debug!(%node, by = %from, "a member was forgotten elsewhere, and is alive");
        self.accuse_privately(node);
    }

    /// Sends a member an accusation that no other member gets, so that it signs a new record. This
    /// node's record goes along, by which the member verifies it.
    pub(super) fn accuse_privately(&mut self, node: NodeId) {
        let Some(accusation) = self.accusation(AccusationKind::Suspect, node) else { return };
        let updates = [encode_record(&self.own), encode_accusation(&accusation)].concat();
        self.outbox.send_updates(node, Via::Packet, &Body::Gossip, &updates);
    }

    fn apply_forget(&mut self, by: NodeId, forgotten: Forgotten, now: Time) {
        debug!(node = %forgotten.node, %by, "a member is forgotten on request");
        self.table.forget_on_request(forgotten.node, now);
        self.clean_up([forgotten.node]);
        self.spread_forget(forgotten);
    }

    fn spread_forget(&mut self, forgotten: Forgotten) {
        self.forget_queue.put(forgotten.node, forgotten.encode());
    }

    /// Notes that the sender of a message tells of a member that was forgotten on request.
    pub(super) fn note_forgotten(&mut self, record: &Record) {
        if let Some(tombstone) = self.table.requested_forget(record) {
            let version = tombstone.version;
            self.known_forgotten.push(Forgotten { node: record.node, version });
        }
    }

    /// Tells the sender of a message which of the members in it were forgotten.
    pub(super) fn answer_forgotten(&mut self, to: NodeId) {
        let known = std::mem::take(&mut self.known_forgotten);
        if !known.is_empty() {
            let mut buf = encode_body(&Body::Forget);
            known.iter().for_each(|forgotten| buf.extend_from_slice(&forgotten.encode()));
            self.outbox.push(to, Via::Stream, buf.freeze());
        }
    }

    /// Sends queued statements to a member, in a message of their own.
    pub(super) fn gossip_forgotten(&mut self, to: NodeId) {
        if !self.forget_queue.is_empty() {
            let mut buf: BytesMut = encode_body(&Body::Forget);
            let limit = self.config.retransmits(self.size());
            self.forget_queue.fill(&mut buf, self.outbox.room, limit, None);
            self.outbox.push(to, Via::Packet, buf.freeze());
        }
    }
}
