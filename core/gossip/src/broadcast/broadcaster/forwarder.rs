//! This node as a forwarder: accepting batches, passing them on, and replacing forwarders that do not ack.
//!
//! | fault | what happens |
//! |---|---|
//! | a forwarder has crashed, or is slow | Its ack is overdue after three round trips, and at least a fifth of the probe timeout. The next member of its range takes over. The forwarder gets no range until it has acked again, nor does a suspected member |
//! | most members are late | No member takes over for as long as the [pace](crate::broadcast::tree::pace) explains the missing ack |
//! | the uplink of a forwarder is full | It neither passes the batch on nor acks it, so the next member takes over. Its own forwards get the time that they are queued |
//! | a forward is lost | A short one is sent again, unless it is still under way or a stream has delivered it. Members with an empty range are asked for acks only while the network counts as lossy, and no stream to them makes progress |
//! | the origin is not known yet | The forward [waits](super::early) for its record |
//! | a forwarder acks and withholds, or a view lacks a member | A later batch or a digest shows what is missing. The node waits for one ack timeout, and requests the ranges of numbers from that peer |

use rumormill_transport_api::NodeId;
use tracing::debug;

use crate::{
    broadcast::{
        broadcaster::{Broadcasting, RumorRejection, VERIFY_COST},
        rumors::RumorPrecheck,
        tree::{
            Claim,
            copies::Reason,
            forwards::{Forward, MAX_TIMEOUTS},
            ring::Range,
            wire::TreeMessage,
            zones::Scope,
        },
    },
    outbox::MAX_OUTPUTS,
    output::{Output, Via},
    signed::{
        accusation::short_id,
        batch::{Batch, BatchId, MAX_ENTRIES, Proof, RawBatch, Sequence, unnamed_payload},
        signer::Signer,
    },
    time::Time,
};

/// Members that are passed over for one range, at most; then the rest of it is left to repair. A node
/// that is cut off or starved would otherwise dial all members.
const MAX_SKIPPED: usize = 6;
/// Bytes of a batch that is sent again if its ack is overdue, at most. A longer one would add to the
/// load of a member that is only slow.
pub(super) const MAX_RETRANSMITTED: usize = 4096;

impl<S: Signer + ?Sized> Broadcasting<'_, S> {
    pub(super) fn handle_forward(
        &mut self,
        now: Time,
        from: NodeId,
        token: u32,
        scope: Scope,
        bound: u64,
        raw: &RawBatch<'_>,
    ) {
        let reach = self.tree.ring.reach(bound);
        let least = if reach == 0 { Proof::Session } else { Proof::Signature };
        match self.take_batch(now, from, raw, least) {
            Ok(id) => {
                let ring = &self.tree.ring;
                let before = |node| ring.distance(node).saturating_sub(1);
                let reach = reach.min(before(id.origin)).min(before(from));
                if reach > 0 && token != 0 && self.uplink_delay(now) > self.config.probe_timeout {
                    debug!(%from, "the uplink is full; a range is left to the next member");
                    return;
                }
                if reach > 0 && self.verify_kept(id, from, now) {
                    self.pass_on(id, scope, reach, now);
                }
            }
            // Without an ack, the next member takes over, and a further copy or repair brings it here.
            Err(RumorRejection::Unknown | RumorRejection::Unpolled | RumorRejection::Forged) => {
                return;
            }
            Err(RumorRejection::Stale | RumorRejection::Excessive) => (),
        }
        if token != 0 {
            self.send_tree(from, Via::Stream, &TreeMessage::Ack { token });
        }
    }

    /// Takes requested batches. A forged one ends the message: an honest sender has verified them.
    pub(super) fn handle_batches(&mut self, now: Time, from: NodeId, batches: &[RawBatch<'_>]) {
        for raw in batches {
            if self.is_for_former_process(raw) {
                debug!(%from, last = raw.last, "dropped a batch that this process has not requested");
                self.counters.rumors_stale += 1;
                continue;
            }
            if self.take_batch(now, from, raw, Proof::Session) == Err(RumorRejection::Forged) {
                return;
            }
        }
    }

    /// Whether only a former process of this node can have requested a batch. The reply may have waited in a queue
    /// during the restart, and would replay all messages since.
    fn is_for_former_process(&self, raw: &RawBatch<'_>) -> bool {
        // A node that leaves sends its end marker without a request.
        let is_marker = unnamed_payload(raw.whole).is_some();
        self.members.table.matching(raw.by).map(|origin| raw.id(origin)).any(|id| {
            id.sequence == Sequence::Topics
                && !is_marker
                && self.tree.topics.precedes_beginning(id, raw.last)
        })
    }

    /// Keeps a batch, so that it can be passed on and requested.
    pub(super) fn keep_batch(&mut self, batch: Batch, now: Time) {
        if batch.id.sequence == Sequence::Rumors {
            self.resume_repair(now);
            self.rumors.note_kept_batch(now);
            self.rumors.catch_up.keep(&batch);
        }
        self.resume_batch_repair(now);
        self.tree.store.put(batch, now);
    }

    /// Passes a kept batch to the members up to a distance that this node has not passed it to.
    pub(super) fn pass_on(&mut self, id: BatchId, scope: Scope, reach: u64, now: Time) {
        let Some((batch, range)) = self.tree.store.serve(id, scope, reach, now) else { return };
        self.refresh_scope(scope);
        self.tree.ring.has_carried_batch = true;
        for part in self.tree.ring_of(scope).map(|ring| ring.split(range)).unwrap_or_default() {
            self.delegate(&batch, scope, part, 0, now);
        }
    }

    pub(super) fn on_forward_timer(&mut self, now: Time) {
        if self.tree.forwards.first_overdue(now).is_some() {
            self.tree.copies.observe_long(now);
        }
        while let Some((forward, sent, was_late)) = self.tree.forwards.first_overdue(now) {
            let queued_at = self.tree.copies.forwarded_at(forward.to, forward.batch.id);
            // The next member would be as late, and would add copies and dials to the load.
            if self.tree.pace.explains_late_ack(sent, now) {
                self.tree.forwards.postpone_first(was_late, now);
                continue;
            }
            // If the next member took over, the whole range would get the batch twice.
            // One that has just arrived has had no time for its ack yet.
            if queued_at.map_or(was_late, |at| self.is_merely_late(forward.to, at, was_late, now)) {
                self.tree.forwards.postpone_first(queued_at.is_some(), now);
                continue;
            }
            let Some((forward, token, timeouts)) = self.tree.forwards.take_overdue(now) else {
                return;
            };
            let Forward { to, batch, scope, reach, skipped } = forward;
            self.refresh_scope(scope);
            let after = self.tree.ring.distance(to);
            let rest = Range { after, reach };
            if timeouts == 1 && skipped < MAX_SKIPPED && !self.tree.within(scope, rest).is_empty() {
                debug!(forwarder = %to, "a forwarder has not acked; the next member takes over");
                self.counters.takeovers += 1;
                self.delegate(&batch, scope, rest, skipped + 1, now);
            }
            // A stream has delivered it, so a busy member would find each further copy in the same queue.
            let has_arrived =
                self.members.conns.progress_to(to).is_some_and(|status| !status.has_datagrams);
            let is_repeated = queued_at.is_none()
                && !has_arrived
                && timeouts < MAX_TIMEOUTS
                && batch.whole.len() <= MAX_RETRANSMITTED;
            if is_repeated && self.tree.ring.contains(to) && self.members.table.is_alive(to) {
                let bound = self.tree.ring.bound(after);
                let id = batch.id;
                let forward = TreeMessage::Forward { token, bound, batch };
                self.send_batches(to, Reason::Forward, &[id], &forward, now);
            }
        }
    }

    /// Gives a range to its first member that is neither suspected, silent nor slow. Those before it get the
    /// batch for themselves.
    pub(super) fn delegate(
        &mut self,
        batch: &Batch,
        scope: Scope,
        mut range: Range,
        mut skipped: usize,
        now: Time,
    ) {
        while let [to, rest @ ..] = self.tree.within(scope, range) {
            let to = *to;
            let is_last = rest.is_empty();
            let is_fit = self.members.table.is_alive(to)
                && !self.tree.forwards.is_silent(to)
                && (is_last || !self.is_slow(to, now));
            let is_forwarder = is_fit || is_last || skipped >= MAX_SKIPPED;
            range.after = self.tree.ring.distance(to);
            let reach = if is_forwarder { range.reach } else { range.after };
            let mut token = 0;
            if !is_last || !is_fit || self.may_lose_forward(to, now) {
                let forward = Forward { to, batch: batch.clone(), scope, reach, skipped };
                let round_trip = self.members.conns.round_trip_to(to);
                token = self.tree.forwards.track(forward, round_trip, now).unwrap_or(0);
                self.counters.untracked += u64::from(token == 0);
            }
            // An ack that waits for a dial says nothing of load.
            if self.tree.pace.wants_ack()
                && self.members.table.is_alive(to)
                && let Some(status) = self.members.conns.progress_to(to)
            {
                if token == 0 {
                    token = self.tree.forwards.next_token();
                }
                self.tree.pace.expect_ack(to, token, status.round_trip, now);
            }
            self.counters.forwarded += 1;
            let bound = self.tree.ring.bound(reach);
            let id = batch.id;
            if id.sequence == Sequence::Topics && id.origin == self.node() {
                self.tree.copies.add_own_receiver(to, id);
            }
            let batch = batch.clone();
            let forward = match scope {
                Scope::All => TreeMessage::Forward { token, bound, batch },
                Scope::Zone(_) => TreeMessage::ZoneForward { token, bound, batch },
            };
            self.send_batches(to, Reason::Forward, &[id], &forward, now);
            if is_forwarder {
                return;
            }
            skipped += 1;
        }
    }

    /// Whether a kept batch may leave this node. If its signature has to be verified, `peer` pays for that.
    fn verify_kept(&mut self, id: BatchId, peer: NodeId, now: Time) -> bool {
        let batch = self.tree.store.get(id).cloned();
        batch.is_some_and(|batch| self.verify_for(&batch, peer, now))
    }

    /// Whether the signature of an accepted batch is valid, and `peer` could pay for verifying it.
    pub(super) fn verify_for(&mut self, batch: &Batch, peer: NodeId, now: Time) -> bool {
        if batch.proof == Proof::Signature {
            return true;
        }
        if !self.may_serve_batches(peer, VERIFY_COST, now) {
            return false;
        }
        self.counters.batches_verified += 1;
        let is_genuine = batch.is_genuine(self.signer);
        if is_genuine {
            self.tree.store.set_verified(batch.id);
        } else {
            self.counters.forged += 1;
        }
        is_genuine
    }

    /// Delivers a batch if it is new. Returns its id if it is kept, now or from before. `least` is the
    /// weakest proof that suffices.
    pub(super) fn take_batch(
        &mut self,
        now: Time,
        from: NodeId,
        raw: &RawBatch<'_>,
        least: Proof,
    ) -> Result<BatchId, RumorRejection> {
        let mut rejection = self.rejection_without_origin(raw.by);
        // There are several only if ids share a prefix; the signature then shows the right one.
        let origins = self.origins(raw.by);
        let is_from_origin = matches!(origins[..], [(origin, _)] if origin == from);
        for (origin, current_epoch) in origins {
            let id = raw.id(origin);
            let is_topics = id.sequence == Sequence::Topics;
            // A member that got it from this node would take it for one of this node.
            if is_topics && raw.by == short_id(self.node()) {
                break;
            }
            let proof = if is_topics && is_from_origin { least } else { Proof::Signature };
            if self.tree.store.contains(id) {
                self.counters.rumors_stale += 1;
                return Ok(id);
            }
            match self.check_batch(raw, origin, current_epoch, proof, now) {
                Ok(batch) => {
                    self.accept_batch(batch, from, now);
                    return Ok(id);
                }
                Err(reason) => rejection = rejection.max(reason),
            }
        }
        self.count_rejection(rejection);
        Err(rejection)
    }

    /// Returns a batch if it is wanted and genuine. The cheapest checks come first.
    fn check_batch(
        &mut self,
        raw: &RawBatch<'_>,
        origin: NodeId,
        current_epoch: u64,
        proof: Proof,
        now: Time,
    ) -> Result<Batch, RumorRejection> {
        let id = raw.id(origin);
        let precheck = match id.sequence {
            Sequence::Rumors => {
                let member = self.members.table.get(origin);
                let first_epoch =
                    member.map_or(current_epoch, |it| self.rumors.first_owed_epoch(it));
                self.rumors.precheck_batch(id, raw.last, first_epoch, now)
            }
            Sequence::Topics => self.tree.topics.precheck(id, raw.last, current_epoch, proof, now),
        };
        match precheck {
            RumorPrecheck::Stale => Err(RumorRejection::Stale),
            RumorPrecheck::Excessive => Err(RumorRejection::Excessive),
            RumorPrecheck::Wanted if self.outbox.outputs.len() + 2 * MAX_ENTRIES > MAX_OUTPUTS => {
                Err(RumorRejection::Unpolled)
            }
            RumorPrecheck::Wanted if proof == Proof::Session => Ok(raw.to_batch(origin, proof)),
            RumorPrecheck::Wanted => {
                self.counters.batches_verified += 1;
                raw.verify(origin, self.signer).ok_or(RumorRejection::Forged)
            }
        }
    }

    fn accept_batch(&mut self, batch: Batch, from: NodeId, now: Time) {
        let BatchId { sequence, origin, epoch, first } = batch.id;
        self.counters.received += batch.count();
        self.tree.pace.on_received(batch.whole.len());
        let is_early = match sequence {
            Sequence::Topics => {
                let is_first = self.tree.topics.is_first(batch.id);
                let standing = is_first.then(|| self.standing(origin)).flatten();
                self.tree.topics.accept(batch.clone(), standing, now)
            }
            Sequence::Rumors => {
                self.resume_repair(now);
                let (rumors, gaps) = self.rumors.accept_batch(&batch, now);
                self.report_gaps(gaps);
                rumors.into_iter().for_each(|rumor| self.outbox.emit(Output::Rumor(rumor)));
                if !self.fits_forward(&batch) {
                    self.offer_to_children(&batch);
                }
                self.rumors.is_early(batch.id)
            }
        };
        self.keep_batch(batch, now);
        if is_early {
            self.note_claim(Claim { peer: from, sequence, origin, epoch, highest: first - 1 }, now);
        }
    }
}
