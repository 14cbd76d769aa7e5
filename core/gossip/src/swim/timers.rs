//! Everything that is due by time: probes, ends of suspicions and periodic tasks.

use std::{cmp::Reverse, collections::BTreeSet, time::Duration};

use rand::{Rng, RngExt};
use rumormill_endpoint::Restraint;
use rumormill_transport_api::NodeId;
use tracing::{debug, trace};

use crate::{
    members::{leave::Leave, member::MemberStatus, metadata::MetadataRequest},
    message::{Body, encode_body},
    output::{Output, Via},
    signed::{record::RecordState, signer::Signer},
    swim::Swim,
    time::{EXPIRE_EVERY, MIN_INTERVAL, Time, next_tick},
};

/// How long a leaving node waits for confirmations before it asks again.
const LEAVE_RETRY_INTERVAL: Duration = Duration::from_millis(200);
/// How long members that left are dialled now and then. The first node of a cluster may be restarted
/// without an address to join.
const LEFT_SEEK_TIMEOUT: Duration = Duration::from_secs(600);
/// The average number of nodes that dial a failed member in each heal interval, at most, and of those
/// that dial any of the members that left.
const SEEKERS: f64 = 8.0;
/// How many of the failed members count as the latest.
const LATEST_FAILED: usize = 8;
/// The shortest mean time between the exchanges of a process whose key another one uses.
const MIN_CONFLICT_INTERVAL: Duration = Duration::from_millis(100);

impl Swim<dyn Signer + '_> {
    pub(super) fn on_timers(&mut self, now: Time, rng: &mut dyn Rng) {
        if self.is_over {
            return;
        }
        self.handle_pause(now);
        self.on_probe_timer(now, rng);
        self.on_sweep_timer(now, rng);
        while let Some((requester, number)) = self.prober.take_due_nack(now) {
            self.send(requester, Via::Packet, &Body::Nack { number });
        }
        while let Some(node) = self.table.expired_suspicion(now) {
            self.end_suspicion(node, now);
        }
        self.on_alert_timer(now);
        self.on_check_timer(now, rng);
        self.on_gossip_timer(now, rng);
        self.on_exchange_timer(now, rng);
        self.on_metadata_timer(now, rng);
        self.broadcasting().on_timers(now, rng);
        self.on_leave_timer(now);
        self.re_sign_and_expire(now);
    }
}

impl<S: Signer + ?Sized> Swim<S> {
    /// Makes up for a pause, in which this node missed messages. If it was longer than the probe
    /// timeout, the current probe is void, and suspicions last longer by the length of the pause.
    pub(super) fn handle_pause(&mut self, now: Time) {
        let late = self.next_due().map(|deadline| now.since(deadline.max(self.last_call)));
        self.last_call = self.last_call.max(now);
        if let Some(late) = late.filter(|late| *late > self.config.probe_timeout / 2) {
            self.starvation.on_late_timer(late, now);
        }
        let Some(late) = late.filter(|late| self.config.probe_timeout < *late) else { return };
        debug!(?late, "this node was paused; its current probe is void");
        self.note_stall(late, now);
        self.degradation.on_pause(late, now);
        if self.config.lifeguard.pause {
            self.prober.current = None;
            self.table.postpone(late);
            self.prober.late_acks.on_straggler(now);
            self.on_sweep_paused(now);
        }
        if self.config.lifeguard.pause && self.config.lifeguard.probe {
            self.awareness.paused();
        }
    }

    pub(crate) fn restraint(&self, now: Time) -> Restraint {
        Restraint::new(self.live(), self.starvation.lasts(now))
    }

    fn on_probe_timer(&mut self, now: Time, rng: &mut dyn Rng) {
        let escalates = self.prober.current.as_ref().and_then(|probe| probe.escalate_at);
        if escalates.is_some_and(|at| at <= now) {
            self.escalate(now, rng);
            self.broadcaster.note_loss(now);
        }
        if now < self.timers.probe {
            return;
        }
        if let Some(probe) = self.prober.current.take() {
            self.finish_probe(&probe, now);
        }
        let (interval, timeout) = self.probe_times();
        let next = next_tick(self.timers.probe, interval, now);
        // A probe that begins late, because it is the first or after a pause, gets a whole period.
        let is_short = next.since(now) < interval.mul_f64(0.9);
        self.timers.probe = if is_short { next + interval } else { next };
        if let Some((target, number)) = self.prober.begin(now + timeout, rng) {
            self.timers.probe_began = now;
            self.ping(target, Via::Packet, number);
        }
    }

    /// Cuts a stretched period short if its ack has come in the usual time, as memberlist does. A node would
    /// otherwise count as slow for most of a minute after it has recovered.
    pub(super) fn end_period_if_prompt(&mut self, now: Time) {
        let began = self.timers.probe_began;
        if self.awareness.score() > 0 && now.since(began) < self.config.probe_timeout {
            self.timers.probe = self.timers.probe.min(began + self.config.probe_interval);
        }
    }

    fn probe_times(&self) -> (Duration, Duration) {
        let interval = self.config.probe_interval;
        let timeout = self.config.probe_timeout;
        (self.awareness.stretch(interval), self.awareness.stretch(timeout))
    }

    /// Asks helpers to probe the target, and probes it again over a stream.
    fn escalate(&mut self, now: Time, rng: &mut dyn Rng) {
        let Some(probe) = &self.prober.current else { return };
        let target = probe.target;
        let number = probe.number;
        if self.has_moving_backlog(target) {
            debug!(node = %target, number, "a full conn makes progress, so the probe is dropped");
            self.prober.current = None;
            return;
        }
        let helpers = self.membership().helpers(self.config.indirect_probes, target, rng);
        debug!(node = %target, number, helpers = helpers.len(), "no ack yet; asking helpers");
        for helper in &helpers {
            self.send(*helper, Via::Packet, &Body::PingRequest { number, target });
        }
        let uses_stream = self.probes_over_streams(now);
        self.prober.late_acks.on_timeout(target, number, uses_stream);
        if uses_stream {
            self.ping(target, Via::Stream, number);
            self.request_check(target);
        }
        self.prober.current.iter_mut().for_each(|probe| probe.escalate(helpers.clone()));
    }

    /// Whether a probe without an ack is repeated over a stream now.
    pub(super) fn probes_over_streams(&self, now: Time) -> bool {
        self.config.stream_probe
            && !self.prober.late_acks.is_recent(now)
            && !self.restraint(now).is_starved
    }

    fn on_gossip_timer(&mut self, now: Time, rng: &mut dyn Rng) {
        let Some(interval) = self.config.gossip_interval else { return };
        if self.has_updates() && self.timers.gossip <= now {
            let is_slow = self.restraint(now).is_starved;
            let interval = if is_slow { self.awareness.stretch(interval) } else { interval };
            self.timers.gossip = next_tick(self.timers.gossip, interval, now);
            self.gossip(now, rng);
        }
    }

    fn on_exchange_timer(&mut self, now: Time, rng: &mut dyn Rng) {
        if self.timers.exchange.is_some_and(|at| at <= now) {
            let interval = self.config.exchange_every(self.size());
            self.timers.exchange = self
                .timers
                .exchange
                .zip(interval)
                .map(|(at, interval)| next_tick(at, interval, now));
            self.exchange_in_turn(rng);
        }
        if self.timers.follow_up_exchange.take_if(|at| *at <= now).is_some() {
            let is_unsettled = self.process.is_unsettled(now);
            for node in self.prober.random_members(1, self.node(), rng) {
                if is_unsettled {
                    // The conn may have just been closed for that of a process with the same key.
                    self.request_state(node, Via::Anew);
                } else {
                    self.exchange_out_of_turn(node, now, rng);
                }
            }
            if is_unsettled {
                self.schedule_follow_up_exchange(now);
            }
        }
        if self.timers.heal.is_some_and(|at| at <= now) {
            let timer = self.timers.heal.zip(self.config.heal_interval);
            self.timers.heal = timer.map(|(at, interval)| next_tick(at, interval, now));
            self.seek_former_members(now, rng);
        }
    }

    /// Contacts a member that has failed and one that has left, each by chance. Most of them do not
    /// return, so the number of dials does not grow with the cluster.
    fn seek_former_members(&mut self, now: Time, rng: &mut dyn Rng) {
        self.table.forget_left(now, LEFT_SEEK_TIMEOUT);
        let chance = |count: usize| (SEEKERS * count as f64 / self.size() as f64).min(1.0);
        let failed = rng.random_bool(chance(self.table.failed().len()));
        let failed = failed.then(|| self.random_failed(rng));
        let left = rng.random_bool(chance(1)).then(|| random(self.table.left(), rng));
        for node in [failed, left].into_iter().flatten().flatten() {
            trace!(%node, "looking for a member that has failed or left");
            self.request_state(node, Via::Anew);
        }
    }

    /// Returns a random failed member, and half of the time one of those that have failed last. So
    /// the members that are long gone do not keep a partition from healing.
    fn random_failed(&self, rng: &mut dyn Rng) -> Option<NodeId> {
        let failed = self.table.failed();
        if failed.len() <= LATEST_FAILED || rng.random() {
            return random(failed, rng);
        }
        let since = |node: &NodeId| Some((Reverse(self.table.get(*node)?.since), *node));
        let mut by_age: Vec<_> = failed.iter().filter_map(since).collect();
        let (_, (_, node), _) = by_age.select_nth_unstable(rng.random_range(0..LATEST_FAILED));
        Some(*node)
    }

    fn on_metadata_timer(&mut self, now: Time, rng: &mut dyn Rng) {
        let interval = self.config.probe_interval.max(MIN_INTERVAL);
        while let Some(request) = self.metadata.take_due(now, interval) {
            let MetadataRequest { about, hash, target } = request;
            let random_member = || self.prober.random_members(1, about, rng).first().copied();
            match target.filter(|target| self.table.is_live(*target)).or_else(random_member) {
                _ if !self.table.is_live(about) => self.metadata.stop(about),
                Some(target) => self.outbox.push(
                    target,
                    Via::Packet,
                    encode_body(&Body::MetadataRequest { about, hash }).freeze(),
                ),
                None => (),
            }
        }
    }

    /// Schedules another exchange for when the current updates have spread. Members that they did
    /// not reach then need not wait until digests have differed for some time.
    pub(super) fn schedule_follow_up_exchange(&mut self, now: Time) {
        let round = self.config.gossip_interval.unwrap_or(self.config.probe_interval);
        let is_allowed = self.config.exchange_interval.is_some();
        let delay = if self.process.is_contested(now) {
            // A member is connected with one process of a key at a time. Processes that take turns in a
            // fixed order never see the answers to their own records.
            let jitter = (self.own.session ^ self.own.version.epoch) % 1024;
            (round / 2).max(MIN_CONFLICT_INTERVAL).mul_f64(0.5 + jitter as f64 / 1024.0)
        } else {
            round.saturating_mul(2)
        };
        self.timers.follow_up_exchange = is_allowed.then(|| now + delay);
    }

    /// Has a starved node exchange state once no further members join.
    pub(super) fn exchange_after_joins(&mut self, now: Time) {
        // The exchanges of a process whose key is contested must not be put off.
        let is_allowed = self.config.exchange_interval.is_some() && !self.process.is_unsettled(now);
        if is_allowed && self.restraint(now).is_starved {
            self.timers.follow_up_exchange = Some(now + self.config.probe_interval);
        }
    }

    /// Whether there are members that may return, and are dialled now and then.
    pub(super) fn has_absent(&self) -> bool {
        !self.table.failed().is_empty() || !self.table.left().is_empty()
    }

    /// Begins to leave. A second call changes nothing.
    pub(super) fn begin_leave(&mut self, now: Time, timeout: Duration, rng: &mut dyn Rng) {
        if self.leave.is_some() {
            return;
        }
        debug!(?timeout, "this node leaves");
        self.reissue(RecordState::Leaving, now);
        let members = self.prober.random_members(self.config.leave_asked, self.node(), rng);
        let subscribers = self.broadcasting().end_topics(&members, now);
        let leave = Leave::new(members, self.table.live_count(), now, timeout);
        self.leave.insert(leave).await_topics(subscribers);
        self.on_leave_timer(now);
    }

    fn on_leave_timer(&mut self, now: Time) {
        let linger = self.linger();
        let Some(leave) = &mut self.leave else { return };
        let standing = |node| self.table.get(node).map(|member| member.standing);
        leave.remove_left(|node| standing(node) == Some(MemberStatus::Left), now, linger);
        // One that has failed may only be behind a link that these very messages fill.
        let is_member = |node| standing(node).is_some_and(|status| status != MemberStatus::Left);
        let requests = leave.due_topic_requests(now, is_member);
        let unconfirmed = leave.due_requests(now, LEAVE_RETRY_INTERVAL);
        let report = leave.report(now);
        for node in unconfirmed {
            self.outbox.send_record(node, Via::Packet, &Body::Leave, &self.own);
        }
        requests
            .into_iter()
            .for_each(|(node, progress)| self.broadcasting().ask_topic_progress(node, progress));
        if let Some(report) = report {
            debug!(?report, "this node has left");
            // Not by `emit`: there is only one, and its receiver waits for it.
            self.outbox.outputs.push_back((Output::Left(report), None));
            self.is_over = true;
        }
    }

    /// How long a leaving node still answers probes after the last confirmation: until other
    /// members have sent its leaving record as often as they send any update.
    pub(super) fn linger(&self) -> Duration {
        let interval = self.config.gossip_interval.unwrap_or(self.config.probe_interval);
        interval.saturating_mul(self.config.retransmits(self.size()))
    }

    fn re_sign_and_expire(&mut self, now: Time) {
        if self.timers.re_sign <= now {
            self.timers.re_sign = now + self.config.resign_interval;
            // A leaving record is not signed again: other members are confirming its version.
            if self.own.state == RecordState::Alive {
                self.reissue(RecordState::Alive, now);
            }
        }
        let surplus = self.table.trim_former(now);
        self.clean_up(surplus);
        if self.timers.expire <= now {
            self.timers.expire = now + EXPIRE_EVERY;
            let Self { config, table, .. } = self;
            let expired = table.expire(now, config.failed_kept, config.tombstones_kept);
            self.clean_up(expired);
            self.broadcasting().expire_rumors(now);
            self.expire_challenges(now);
        }
    }
}

fn random(nodes: &BTreeSet<NodeId>, rng: &mut dyn Rng) -> Option<NodeId> {
    nodes.iter().nth(rng.random_range(0..nodes.len().max(1))).copied()
}
