//! Which records are of the process that they claim: those of this node's own key, and those that may be
//! replayed.

use std::time::Duration;

use rumormill_transport_api::{NodeId, excerpt};
use tracing::debug;

use crate::{
    members::{key_conflict::Resolution, table::Freshness},
    message::{Body, Update},
    output::{Event, Output, Via},
    signed::{
        record::{Record, RecordState, Version},
        signer::{Grant, Signer},
    },
    swim::Swim,
    time::Time,
};

/// How many unknown nodes are asked to authenticate themselves at a time. Replayed records of nodes that are gone
/// cause no more dials than these.
const MAX_CHALLENGED: usize = 256;
/// How long an unknown node has for it.
const CHALLENGE_TIMEOUT: Duration = Duration::from_secs(20);

impl<S: Signer + ?Sized> Swim<S> {
    /// Handles a record of this node's own key. A newer one is from an earlier start, before which
    /// the clock was ahead, or from another process.
    pub(super) fn take_own_record(&mut self, record: &Record, now: Time) {
        let is_older = record.version < self.own.version;
        let is_own = (record.version, record.session) == (self.own.version, self.own.session);
        if is_older || is_own || self.own.state == RecordState::Leaving {
            self.counters.stale += 1;
            return;
        }
        if !record.is_genuine(&self.signer) {
            self.counters.forged += 1;
            return;
        }
        // A restored snapshot of this very process is in the same session.
        let resolution = if record.session == self.own.session {
            Resolution::Yield
        } else {
            let unix_millis = self.signer.unix_seconds(now).saturating_mul(1000);
            Resolution::resolve(&self.own, record, &self.process, now, unix_millis)
        };
        debug!(session = record.session, ?resolution, "another start has this node's key");
        match resolution {
            Resolution::Yield => {
                let Record { version, session, .. } = *record;
                self.successor = Some(record.clone());
                self.event(Event::IdentityConflict { version, session });
                self.is_over = true;
            }
            Resolution::Replace { version, is_conflict } => {
                self.process.replace(&self.own, record, now);
                self.schedule_follow_up_exchange(now);
                self.restart_epoch(version, now);
                if is_conflict {
                    let name = self.own.name.clone();
                    let node = self.node();
                    self.report_key_conflict(&name, node);
                }
            }
        }
    }

    /// Continues in another epoch, which is higher than that of a record that others know.
    fn restart_epoch(&mut self, version: Version, now: Time) {
        self.broadcasting().flush_batches(now);
        self.reissue_as(version, RecordState::Alive, now);
        self.owes_record = true;
        // Until now no member can have received a rumor of this start, so they are all sent again.
        let is_unheard = self.process.member_since.is_none_or(|since| since == now);
        self.broadcasting().restart_topics(version.epoch, is_unheard, now);
        self.broadcasting().restart_rumors(version.epoch, is_unheard, now);
    }

    /// Reports that two processes run with the key of `node`, as a conflict of the node with itself.
    pub(super) fn report_key_conflict(&mut self, name: &str, node: NodeId) {
        debug!(%node, name = excerpt(name), "two processes use one key");
        self.event(Event::NameConflict { name: name.into(), holder: node, rival: node });
    }

    /// Sends a node its known record, if that is from another session than the message that it has sent.
    /// Either it was restarted, or two processes use its key, and each has to learn of the other.
    pub(super) fn inform_other_session(&mut self, sender: NodeId) {
        let Some(known) = self.table.get(sender) else { return };
        let live = self.conns.live_session(sender);
        if live.is_some_and(|session| session != known.record.session) {
            self.outbox.send_record(sender, Via::Packet, &Body::Gossip, &known.record);
        }
    }

    /// Whether a message has only a record of this node's key, as those of
    /// [`inform_other_session`](Self::inform_other_session) and
    /// [`answer_rejected`](Self::answer_rejected) do.
    pub(super) fn is_returned_record(&self, body: &Body, updates: &[Update]) -> bool {
        matches!((body, updates), (Body::Gossip, [Update::Record(it)]) if it.node == self.node())
    }

    /// Helps a live node whose record was rejected: its clock may be wrong, or was when it started before.
    pub(super) fn answer_rejected(&mut self, record: &Record, sender: NodeId, now: Time) {
        let known = self.table.get(record.node).map(|known| &known.record);
        match known {
            // It replaces the record that it learns of with a newer one.
            Some(known) if sender == record.node && known.session != record.session => {
                self.outbox.send_record(sender, Via::Packet, &Body::Gossip, known);
            }
            Some(_) => (),
            // The process that was forgotten: its sender is notified instead.
            None if self.is_of_forgotten_process(record) => (),
            None => self.challenge(record, now),
        }
    }

    fn is_of_forgotten_process(&self, record: &Record) -> bool {
        let tombstone = self.table.requested_forget(record);
        tombstone.is_some_and(|tombstone| tombstone.session == record.session)
    }

    /// Contacts an unknown node whose record may be replayed, so that it authenticates itself.
    fn challenge(&mut self, record: &Record, now: Time) {
        let node = record.node;
        self.expire_challenges(now);
        // A full table, a denied node or a forged record are no reasons to dial.
        let date = Freshness::Date(self.signer.unix_seconds(now));
        let seems_old = self.table.precheck(record, date).is_err()
            && self.table.precheck(record, Freshness::LiveSession).is_ok();
        let is_possible = seems_old
            && record.state == RecordState::Alive
            && self.challenged.len() < MAX_CHALLENGED
            && !self.challenged.contains_key(&node)
            && self.conns.live_session(node) != Some(record.session);
        if is_possible
            && self.signer.admits(node, &record.ticket) != Grant::None
            && record.is_genuine(&self.signer)
        {
            debug!(%node, "contacting an unknown node, whose record seems old");
            self.challenged.insert(node, now);
            let session = record.session;
            let addresses = record.addresses.clone();
            self.outbox.emit(Output::Learn { node, session, addresses });
            self.request_state(node, Via::Stream);
        }
    }

    /// Forgets the nodes that did not authenticate themselves in time.
    pub(super) fn expire_challenges(&mut self, now: Time) {
        let is_over = |since: &Time| now.since(*since) >= CHALLENGE_TIMEOUT;
        let expired: Vec<NodeId> = self
            .challenged
            .iter()
            .filter(|(node, since)| is_over(since) || self.table.get(**node).is_some())
            .map(|(node, _)| *node)
            .collect();
        for node in expired {
            self.challenged.remove(&node);
            if self.table.get(node).is_none() {
                self.outbox.emit(Output::Forget(node));
            }
        }
    }
}
