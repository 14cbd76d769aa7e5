//! Accusations by this node, and a limit on those of others.

use std::time::Duration;

use rumormill_transport_api::NodeId;
use tracing::debug;

use crate::{
    config::scaled,
    detector::{probe::Probe, suspicion::Timing},
    signed::{
        accusation::{Accusation, AccusationKind},
        signer::Signer,
    },
    swim::Swim,
    time::Time,
};

/// Accusations of one node that are verified in a minute: this many, plus twice the number of
/// members. An honest node that was cut off from the cluster has to accuse each member twice.
const MAX_ACCUSATIONS: usize = 64;
const MINUTE: Duration = Duration::from_secs(60);

impl<S: Signer + ?Sized> Swim<S> {
    /// Applies the result of a probe whose period has ended.
    pub(super) fn finish_probe(&mut self, probe: &Probe, now: Time) {
        self.assess_probe(probe, now);
        let (asked, silent) = probe.helper_counts();
        match (probe.is_acked, self.config.lifeguard.probe) {
            (true, true) => self.awareness.probe_acked(),
            (false, true) => self.awareness.probe_failed(asked, silent),
            (_, false) => (),
        }
        if probe.is_acked {
            self.sweeper.probe_acked();
        } else {
            self.sweeper.probe_failed(asked, silent);
            let node = probe.target;
            let number = probe.number;
            let health = self.awareness.score();
            debug!(%node, number, helpers = asked, silent, health, "a probe got no ack");
            // The accusation and its refutation would take a good part of a link that is full already.
            if self.has_moving_backlog(node) {
                debug!(%node, "a full conn makes progress, so the ack is only late");
            } else if self.is_unwitnessed(probe) {
                self.suspect_unwitnessed(node, now);
            } else {
                self.accuse(node, now);
            }
        }
    }

    /// Whether a full conn to a member has made progress within the last probe interval.
    pub(super) fn has_moving_backlog(&self, node: NodeId) -> bool {
        let moved = self.conns.since_backlog_moved(node);
        moved.is_some_and(|ago| ago < self.config.probe_interval)
    }

    /// Suspects a member in this node's name, unless that changes nothing.
    pub(super) fn accuse(&mut self, node: NodeId, now: Time) {
        let accusation = self.accusation(AccusationKind::Suspect, node);
        if let Some(accusation) = accusation.filter(|accusation| self.is_news(accusation)) {
            self.suspect(&accusation, now);
        }
    }

    /// Whether a suspicion by this node changes anything, here or for other members.
    pub(super) fn is_news(&self, accusation: &Accusation) -> bool {
        self.table.wants(accusation) || self.withholds_suspicion(accusation.about)
    }

    /// Declares a member failed whose suspicion is over, unless its refutation may be behind a backlog, or late.
    pub(super) fn end_suspicion(&mut self, node: NodeId, now: Time) {
        let moved = self.conns.since_backlog_moved(node);
        if moved.is_some_and(|ago| self.table.extend_suspicion(node, ago, now)) {
            debug!(%node, "a full conn to a suspected member makes progress; the suspicion goes on");
        } else if self.slow_suspicion(node, now).is_some_and(|it| self.table.stretch(node, it, now))
        {
            debug!(%node, "replies are late or this node was paused; the suspicion goes on");
        } else if self.is_failure_unwitnessed(node) {
            self.fail_unwitnessed(node, now);
        } else {
            self.note_if_last_member(node);
            self.declare_failed(node, now);
        }
    }

    /// Returns the shortest suspicion of a node that is slow. A refutation takes as long as its probes do.
    ///
    /// Failed helpers raise the local health score, too. So it counts only after a late reply or a pause.
    fn slow_suspicion(&self, node: NodeId, now: Time) -> Option<Duration> {
        let shortest = Timing::new(&self.config, self.size()).shortest();
        let longest = scaled(shortest, self.config.suspicion_max_mult);
        let suspicion = self.table.get(node)?.suspicion.as_ref()?;
        let late_acks = &self.prober.late_acks;
        // Once another node has given the member up, one calm suspicion without a refutation is enough.
        let is_slow = if suspicion.is_hastened() {
            late_acks.has_stragglers_within(shortest, now)
        } else {
            late_acks.has_stragglers(now)
        };
        is_slow.then(|| self.awareness.stretch(shortest).min(longest))
    }

    /// Declares a member failed whose suspicion has ended.
    pub(super) fn declare_failed(&mut self, node: NodeId, now: Time) {
        if let Some(accusation) = self.accusation(AccusationKind::Failed, node) {
            self.fail(accusation, now);
        }
    }

    pub(super) fn accusation(&self, kind: AccusationKind, about: NodeId) -> Option<Accusation> {
        let version = self.table.get(about)?.record.version;
        Some(Accusation::sign(kind, about, version, &self.signer))
    }

    /// Whether an accuser has used up its accusations for this minute. Called before a signature is
    /// verified.
    pub(super) fn is_excessive(&mut self, by: NodeId, now: Time) -> bool {
        let limit = MAX_ACCUSATIONS + 2 * self.size();
        let (since, count) = self.accusation_counts.entry(by).or_insert((now, 0));
        if now.since(*since) >= MINUTE {
            *since = now;
            *count = 0;
        }
        *count += 1;
        limit < *count
    }
}
