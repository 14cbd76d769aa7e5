//! Updates about members: their checks, what they change, and the events that follow.

use std::iter::once;

use rand::{Rng, RngExt};
use rumormill_endpoint::Denied;
use rumormill_transport_api::{NodeId, excerpt};
use tracing::{debug, info, trace};

use crate::{
    detector::suspicion::Timing,
    encoding::FEATURES,
    members::{
        key_conflict::reports_conflict,
        member::{Member, MemberStatus},
        names::{ClaimBasis, NameClaim},
        table::{Freshness, MemberChange, RecordRejection},
    },
    message::{Update, encode_accusation, encode_record},
    output::{Event, Output},
    signed::{
        accusation::{Accusation, AccusationKind, RawAccusation, short_id},
        record::{Record, RecordState},
        signer::{Grant, Signer},
    },
    swim::Swim,
    time::Time,
};

/// How many seconds a record from a state exchange is still gossiped. An older one is known to the
/// whole partition of its sender, and exchanges bring it to the other partitions.
const MAX_NEWS_AGE_SECONDS: u64 = 60;
/// The rivals that are reported when the holder of a name claims it, at most, this node first. The
/// bound keeps one member's record from causing events without end.
const MAX_RIVALS: usize = 16;
/// For how many of the shortest suspicions a node is new after its join. By then those have ended that
/// were under way.
const NEW_SUSPICIONS: u32 = 3;

/// Which node sent an update, and how.
#[derive(Clone, Copy, Debug)]
struct ReceivedFrom {
    node: NodeId,
    source: UpdateSource,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum UpdateSource {
    /// As an update that is being gossiped.
    Gossip,
    /// In a state exchange, as what the sender has known for some time.
    State,
}

impl<S: Signer + ?Sized> Swim<S> {
    /// Handles the updates of a message. A forged one ends it: an honest sender has verified what
    /// it passes on.
    pub(super) fn take_updates(
        &mut self,
        from: NodeId,
        updates: Vec<Update>,
        now: Time,
        rng: &mut dyn Rng,
    ) {
        let sender = ReceivedFrom { node: from, source: UpdateSource::Gossip };
        let forged = self.counters.forged;
        for update in updates {
            match update {
                Update::Record(record) => self.take_record(record, sender, now, rng),
                Update::Accusation(accusation) => {
                    self.take_raw_accusation(&accusation, UpdateSource::Gossip, now, rng)
                }
                Update::Forgotten(forgotten) => self.take_forgotten(from, forgotten, now),
            }
            if self.is_over || self.counters.forged != forged {
                return;
            }
        }
    }

    /// Handles a page of a state exchange. An accusation right after a record belongs to that
    /// record.
    pub(super) fn take_state(
        &mut self,
        node: NodeId,
        updates: Vec<Update>,
        now: Time,
        rng: &mut dyn Rng,
    ) {
        let sender = ReceivedFrom { node, source: UpdateSource::State };
        let forged = self.counters.forged;
        let mut updates = updates.into_iter().peekable();
        while let Some(update) = updates.next() {
            match (update, updates.peek()) {
                (Update::Record(record), Some(Update::Accusation(accusation)))
                    if accusation.about == short_id(record.node)
                        && (self.is_unknown(record.node)
                            || self.has_failed_again(&record, accusation)) =>
                {
                    self.add_failed(record, &accusation.clone(), now);
                    updates.next();
                }
                (Update::Record(record), _) => {
                    self.recall_if_withheld(&record);
                    self.take_record(record, sender, now, rng);
                }
                (Update::Accusation(accusation), _) => {
                    self.take_raw_accusation(&accusation, UpdateSource::State, now, rng)
                }
                // State exchanges have records and accusations only.
                (Update::Forgotten(_), _) => self.counters.malformed += 1,
            }
            if self.is_over || self.counters.forged != forged {
                return;
            }
        }
    }

    fn is_unknown(&self, node: NodeId) -> bool {
        node != self.node() && self.table.get(node).is_none()
    }

    /// Whether a member that has failed here has also failed at the sender, with a record of the same start.
    /// That record may be newer than ours, but is no sign of life.
    fn has_failed_again(&self, record: &Record, accusation: &RawAccusation) -> bool {
        let is_failed = |known: &Member| {
            known.standing == MemberStatus::Failed
                && known.record.version.epoch == record.version.epoch
        };
        accusation.kind == AccusationKind::Failed
            && accusation.version == record.version
            && self.table.get(record.node).is_some_and(is_failed)
    }

    fn take_record(&mut self, record: Record, sender: ReceivedFrom, now: Time, rng: &mut dyn Rng) {
        if record.node == self.node() {
            return self.take_own_record(&record, now);
        }
        let Some(grant) = self.check_record(&record, now) else {
            return self.answer_rejected(&record, sender.node, now);
        };
        let was_live = self.table.is_live(record.node);
        let known = self.table.get(record.node);
        let is_renamed = known.is_some_and(|known| known.record.name != record.name);
        let is_conflict = known.is_some_and(|known| reports_conflict(&known.record, &record));
        let is_changed = known.is_some_and(|known| !known.record.has_same_content(&record));
        let node = record.node;
        let name = record.name.clone();
        let metadata = record.metadata;
        self.outbox.updates.forget(node);
        self.outage.forget(node);
        if sender.source == UpdateSource::Gossip
            || self.signer.unix_seconds(now).abs_diff(record.issued) <= MAX_NEWS_AGE_SECONDS
        {
            self.outbox.updates.put_record(node, encode_record(&record));
            if self.is_unknown(node) {
                self.on_join_queued(node, record.version);
            }
        }
        let session = record.session;
        let addresses = record.addresses.clone();
        let is_alive = record.state == RecordState::Alive;
        let was_forgotten = self.table.requested_forget(&record).is_some();
        let failure = self.failure_to_report(&record, sender.node);
        self.broadcasting().on_origin_record(&record, now);
        let (change, evicted) = self.table.admit(record, &grant, now);
        self.broadcasting().review_origin(node, now);
        self.clean_up(evicted);
        if was_forgotten {
            // Others reject this version.
            self.accuse_privately(node);
        }
        if is_alive {
            self.process.member_since.get_or_insert(now);
            self.outbox.emit(Output::Learn { node, session, addresses });
            self.metadata.request(node, metadata, sender.node, now);
        }
        if let Some(failure) = failure {
            self.report_failure(&failure);
        }
        match (was_live, is_alive) {
            (false, true) => self.prober.add(node, rng),
            (true, false) => self.prober.remove(node),
            (true, true) | (false, false) => (),
        }
        if (change, is_alive) == (MemberChange::Noted, false) {
            self.outbox.emit(Output::Noted(node));
        }
        trace!(%node, from = %sender.node, source = ?sender.source, "took a record");
        let reported = self.damp(node, change, is_changed);
        self.report(node, reported);
        let may_clash = match change {
            MemberChange::Joined | MemberChange::Returned | MemberChange::Updated => true,
            // A member may have changed its name together with the refutation.
            MemberChange::Cleared => is_renamed,
            MemberChange::Left | MemberChange::Noted => false,
        };
        if is_conflict {
            self.report_key_conflict(&name, node);
        }
        if may_clash {
            self.check_name(&name, node);
        }
    }

    /// Returns the grant of a record's subject, if the record is valid and changes anything. The
    /// cheapest checks come first.
    fn check_record(&mut self, record: &Record, now: Time) -> Option<Grant> {
        let freshness = if self.conns.live_session(record.node) == Some(record.session) {
            Freshness::LiveSession
        } else {
            Freshness::Date(self.signer.unix_seconds(now))
        };
        let grant = match self.table.precheck(record, freshness) {
            Ok(()) => self.signer.admits(record.node, &record.ticket),
            Err(rejection) => {
                let node = record.node;
                match rejection {
                    RecordRejection::Stale => trace!(%node, "dropped a stale record"),
                    _ => {
                        debug!(%node, reason = ?rejection, "dropped the record of an unknown node")
                    }
                }
                match rejection {
                    RecordRejection::Stale => self.counters.stale += 1,
                    RecordRejection::Undated => self.counters.undated += 1,
                    RecordRejection::Full => self.counters.full += 1,
                }
                self.note_forgotten(record);
                if rejection == RecordRejection::Undated && record.state == RecordState::Leaving {
                    self.remember_ended(record, now);
                }
                return None;
            }
        };
        if grant == Grant::None {
            debug!(node = %record.node, "dropped the record of a node that is not admitted");
            self.counters.denied += 1;
            return None;
        }
        if !record.is_genuine(&self.signer) {
            debug!(node = %record.node, "dropped a forged record");
            self.counters.forged += 1;
            return None;
        }
        Some(grant)
    }

    /// Keeps the version of a member that has ended, and whose last record has a wrong date. It need
    /// not be listed, but its earlier records must not make it live.
    fn remember_ended(&mut self, record: &Record, now: Time) {
        let is_admitted = self.signer.admits(record.node, &record.ticket) != Grant::None;
        if is_admitted && record.is_genuine(&self.signer) {
            self.table.add_tombstone(record, now);
        }
    }

    fn report(&mut self, node: NodeId, change: MemberChange) {
        let (event, message) = match change {
            MemberChange::Joined => (Event::Joined(node), "a member has joined"),
            MemberChange::Cleared => (Event::Cleared(node), "a member has refuted a suspicion"),
            MemberChange::Returned => (Event::Returned(node), "a member has returned"),
            MemberChange::Updated => (Event::Updated(node), "a member has changed its record"),
            MemberChange::Left => (Event::Left(node), "a member has left"),
            MemberChange::Noted => return,
        };
        debug!(%node, "{message}");
        if change == MemberChange::Joined {
            self.check_predecessors(node);
        }
        self.event(event);
    }

    /// Reports conflicts about the name that `node`, which may be this node, claims now: with the
    /// holder of the name or, if that is `node` itself, with each rival.
    pub(super) fn check_name(&mut self, name: &str, node: NodeId) {
        let is_own = &*self.own.name == name && !name.is_empty();
        let own = is_own.then(|| self.name_claim());
        let claims = || own.into_iter().chain(self.table.names().claims(name));
        let Some(holder) = claims().min().map(|claim| claim.node) else { return };
        let rivals: Vec<NodeId> = if holder == node {
            let others = claims().map(|claim| claim.node).filter(|other| *other != node);
            others.take(MAX_RIVALS).collect()
        } else {
            vec![node]
        };
        for rival in rivals {
            debug!(name = excerpt(name), %holder, %rival, "members claim the same name");
            self.event(Event::NameConflict { name: name.into(), holder, rival });
        }
    }

    /// This node's claim to its name.
    fn name_claim(&self) -> NameClaim {
        let Record { name, node, version, ticket, .. } = &self.own;
        let basis = ClaimBasis::for_name(name, &self.signer.admits(*node, ticket));
        NameClaim { basis, epoch: version.epoch, node: *node }
    }

    /// Adds an unknown member that other nodes consider failed, or a newer record of a failed one.
    fn add_failed(&mut self, record: Record, raw: &RawAccusation, now: Time) {
        let accusers = self.accusers(raw);
        let is_known = !accusers.is_empty();
        let is_match = raw.kind == AccusationKind::Failed
            && raw.version == record.version
            && record.state == RecordState::Alive;
        if !is_match {
            return;
        }
        let undated = self.counters.undated;
        let grant = self.check_record(&record, now);
        let is_undated = undated < self.counters.undated;
        if grant.is_none() && !is_undated {
            return;
        }
        let is_genuine = |by: &NodeId| raw.resolve(record.node, *by).is_genuine(&self.signer);
        let accuser = accusers.into_iter().find(is_genuine);
        let Some(grant) = grant else {
            if accuser.is_some() {
                self.remember_ended(&record, now);
            }
            return;
        };
        match accuser {
            Some(by) => {
                let failure = raw.resolve(record.node, by);
                let Record { node, session, addresses, .. } = record.clone();
                let evicted = self.table.admit_failed(record, &grant, failure, now);
                self.broadcasting().review_origin(node, now);
                self.clean_up(evicted);
                debug!(%node, %by, "learned of a member that has failed before");
                self.outbox.emit(Output::Learn { node, session, addresses });
            }
            None if is_known => self.counters.forged += 1,
            None => self.counters.unknown += 1,
        }
    }

    fn take_raw_accusation(
        &mut self,
        raw: &RawAccusation,
        source: UpdateSource,
        now: Time,
        rng: &mut dyn Rng,
    ) {
        let own = once(self.node()).filter(|node| short_id(*node) == raw.about);
        let parties: Vec<(NodeId, NodeId)> = own
            .chain(self.table.matching(raw.about))
            .flat_map(|about| self.accusers(raw).into_iter().map(move |by| (about, by)))
            .filter(|(about, by)| about != by)
            .collect();
        if parties.is_empty() {
            trace!("dropped an accusation by or about an unknown node");
            self.counters.unknown += 1;
        }
        // There are several only if ids share a prefix; the signature then shows the right ones.
        for (about, by) in parties {
            if self.take_accusation(raw.resolve(about, by), source, now, rng) {
                return;
            }
        }
    }

    fn accusers(&self, raw: &RawAccusation) -> Vec<NodeId> {
        let own = once(self.node()).filter(|node| short_id(*node) == raw.by);
        own.chain(self.table.matching(raw.by)).collect()
    }

    /// Returns whether the accusation was wanted and genuine.
    fn take_accusation(
        &mut self,
        accusation: Accusation,
        source: UpdateSource,
        now: Time,
        rng: &mut dyn Rng,
    ) -> bool {
        self.note_own_failure(&accusation, now);
        let is_about_self = accusation.about == self.node();
        self.owes_record |= is_about_self && accusation.version <= self.own.version;
        let node = accusation.about;
        let by = accusation.by;
        if !self.wants(&accusation) {
            trace!(%node, %by, "dropped an accusation that changes nothing");
            self.counters.stale += 1;
        } else if self.is_excessive(by, now) {
            debug!(%node, %by, "dropped an accusation: its accuser has sent too many");
            self.counters.excessive += 1;
        } else if !accusation.is_genuine(&self.signer) {
            debug!(%node, %by, "dropped a forged accusation");
            self.counters.forged += 1;
        } else {
            self.assess_suspicion(node, by, now);
            if is_about_self {
                debug!(%by, kind = ?accusation.kind, "this node refutes an accusation");
                self.refute(now);
            } else {
                self.apply_accusation(accusation, source, now, rng)
            }
            return true;
        }
        false
    }

    fn wants(&self, accusation: &Accusation) -> bool {
        if accusation.about == self.node() {
            accusation.version == self.own.version && self.own.state == RecordState::Alive
        } else {
            self.table.wants(accusation)
        }
    }

    /// Refutes an accusation with a new record.
    fn refute(&mut self, now: Time) {
        if self.config.lifeguard.probe {
            self.awareness.suspected();
        }
        self.reissue(RecordState::Alive, now);
    }

    fn apply_accusation(
        &mut self,
        accusation: Accusation,
        source: UpdateSource,
        now: Time,
        rng: &mut dyn Rng,
    ) {
        match (accusation.kind, source) {
            (AccusationKind::Suspect, _) => {
                if self.suspect(&accusation, now) {
                    self.maybe_probe_next(accusation.about, rng);
                }
            }
            // A probe would only reach this node, so it cannot have a second opinion.
            (AccusationKind::Failed, _) if self.has_replaced(accusation.about, now) => {
                self.fail(accusation, now);
            }
            (AccusationKind::Failed, UpdateSource::Gossip) if self.config.second_opinion => {
                if self.suspect(&accusation, now) {
                    self.maybe_probe_next(accusation.about, rng);
                }
                self.hasten_if_new(&accusation, now);
            }
            (AccusationKind::Failed, UpdateSource::Gossip) => self.fail(accusation, now),
            // The other node may just have lost its own connection to that member. Suspecting it
            // here lets it receive the accusation and refute it.
            (AccusationKind::Failed, UpdateSource::State) => {
                self.accuse(accusation.about, now);
                self.hasten_if_new(&accusation, now);
            }
        }
    }

    /// Shortens the suspicion of a member that has failed elsewhere, if this node is new. The alert and the
    /// suspicions have passed this node by, and no member confirms the suspicion of one that has failed. An older
    /// node may have been cut off from the sender, and waits longer.
    fn hasten_if_new(&mut self, failure: &Accusation, now: Time) {
        if !self.is_new(now) {
            return;
        }
        if self.table.wants(failure) {
            self.table.suspect(failure, now, Timing::new(&self.config, self.size()));
        }
        self.assume_alert(failure.about, now);
    }

    fn is_new(&self, now: Time) -> bool {
        let limit =
            Timing::new(&self.config, self.size()).shortest().saturating_mul(NEW_SUSPICIONS);
        self.process.member_since.is_some_and(|since| now.since(since) < limit)
    }

    /// Whether this node has just taken all addresses of a member, as after a restart with a new key.
    fn has_replaced(&self, node: NodeId, now: Time) -> bool {
        let entries = self.table.get(node).into_iter().flat_map(|member| &member.record.addresses);
        let mut addresses = entries.filter(|entry| !entry.starts_with(&FEATURES)).peekable();
        self.is_new(now)
            && addresses.peek().is_some()
            && addresses.all(|addr| self.own.addresses.contains(addr))
            // Behind a load balancer, live members share an address.
            && self.conns.live_session(node).is_none()
    }

    /// Lets a few members probe a suspected one next, by chance: as many as the suspicion needs
    /// confirmations, and as many again. A live member learns of the suspicion from the probe.
    fn maybe_probe_next(&mut self, node: NodeId, rng: &mut dyn Rng) {
        let wanted = 2.0 * (self.config.suspicion_mult - 2.0).max(0.0);
        let chance = wanted / self.size().saturating_sub(2).max(1) as f64;
        if self.config.lifeguard.haste && rng.random::<f64>() < chance {
            self.prober.prioritize(node);
        }
    }

    /// Adds a suspicion. Returns whether it is the first one of this member.
    pub(super) fn suspect(&mut self, accusation: &Accusation, now: Time) -> bool {
        let node = accusation.about;
        let by = accusation.by;
        let timing = self.suspicion_timing(node);
        self.outbox.updates.put_accusation(node, by, encode_accusation(accusation));
        let is_first = self.table.suspect(accusation, now, timing);
        self.stop_withholding(node, now);
        if is_first {
            self.check_if_watched(node);
        }
        if is_first && !self.degradation.is_held(node) {
            debug!(%node, %by, "a member is suspected");
            self.event(Event::Suspected { node, by });
        } else {
            trace!(%node, %by, "a suspicion was confirmed")
        }
        is_first
    }

    pub(super) fn fail(&mut self, accusation: Accusation, now: Time) {
        let node = accusation.about;
        let by = accusation.by;
        self.outbox.updates.forget(node);
        self.outbox.updates.put_accusation(node, by, encode_accusation(&accusation));
        self.table.fail(accusation, now);
        self.outage.forget(node);
        self.degradation.release(node);
        self.prober.remove(node);
        self.broadcasting().on_origin_failed(node, now);
        if self.refuses_dials(node) {
            self.broadcaster.note_crash(node, now);
        }
        self.crashes.forget(node);
        self.expect_digest_mismatch();
        debug!(%node, %by, "a member has failed");
        self.event(Event::Failed { node, by });
    }

    /// Removes what is kept about members that the table has forgotten.
    pub(super) fn clean_up(&mut self, nodes: impl IntoIterator<Item = NodeId>) {
        let now = self.last_call;
        for node in nodes {
            self.outbox.updates.forget(node);
            self.accusation_counts.remove(&node);
            self.outage.forget(node);
            self.crashes.forget(node);
            self.metadata.forget(node);
            self.degradation.release(node);
            self.broadcasting().forget_rumors_of(node);
            self.broadcasting().review_origin(node, now);
            self.outbox.emit(Output::Forget(node));
        }
    }

    /// Removes the members that `check` denies, with all that is kept of them. Their rumors and
    /// accusations then count as those of an unknown node, whichever member passes them on.
    ///
    /// A live member is reported as left if its ticket was revoked, and otherwise as failed. One that is
    /// gone stays listed if its ticket has only expired. Returns the revoked ones.
    pub(crate) fn remove_denied(
        &mut self,
        now: Time,
        check: impl Fn(&Record) -> Result<(), Denied>,
    ) -> Vec<NodeId> {
        let mut revoked = Vec::new();
        let denied = self.table.iter().filter_map(|member| {
            let why = check(&member.record).err()?;
            let is_live = member.standing.is_live();
            (is_live || why != Denied::Expired).then_some((member.record.node, why, is_live))
        });
        for (node, why, was_live) in denied.collect::<Vec<_>>() {
            info!(%node, "removed a member: {why}");
            self.table.remove_denied(node, now);
            if was_live {
                self.prober.remove(node);
                let failed = Event::Failed { node, by: self.node() };
                self.event(if why == Denied::Revoked { Event::Left(node) } else { failed });
            }
            self.clean_up([node]);
            revoked.extend((why == Denied::Revoked).then_some(node));
        }
        revoked
    }
}
