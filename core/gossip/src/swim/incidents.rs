//! What has happened to this node itself: it was stalled, or the members have dropped it.
//!
//! A dropped node often refutes the suspicion before it sees the accusation that ended it, and gossip then
//! spreads only the refutation. So the first members that hear from it again send it that accusation.

use std::{fmt, time::Duration};

use rumormill_transport_api::{NodeId, excerpt};
use tracing::{debug, warn};

use crate::{
    message::{Body, encode_accusation},
    output::Via,
    signed::{
        accusation::{Accusation, AccusationKind},
        record::{Record, RecordState, Version},
        signer::Signer,
    },
    swim::Swim,
    time::Time,
};

/// Something that has happened to this node, and that other members see only as a suspicion or a failure.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Incident {
    /// Members had declared it failed while it was running.
    #[non_exhaustive]
    Dropped {
        /// The member that declared it.
        by: NodeId,
        /// The stall that preceded it, if there was one.
        stall: Option<Duration>,
    },
    /// It did not run for a second or longer.
    #[non_exhaustive]
    Stalled {
        /// By how much its timers were late. The stall may have begun up to a probe interval earlier.
        length: Duration,
    },
}

/// The stalls and drops of a node since its start.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Incidents {
    /// How often members have dropped it.
    pub drops: u64,
    /// How often it has stalled.
    pub stalls: u64,
    last_drop: Option<(Time, Incident)>,
    last_stall: Option<(Time, Duration)>,
}

/// The incidents, and what keeps one from being counted or logged twice.
#[derive(Debug, Default)]
pub(super) struct IncidentLog {
    incidents: Incidents,
    /// The version of this node's record that was last declared failed.
    dropped: Option<Version>,
    /// The only other member, if this node has dropped it, and the version of this node's record then.
    last_member: Option<(NodeId, Version)>,
    /// The last stall with a warning.
    warned_stall: Option<(Time, Duration)>,
}

/// Shorter stalls are usual on a busy machine.
const MIN_STALL: Duration = Duration::from_secs(1);
/// How long after the warning about a stall further ones get none, unless they are twice as long.
const MIN_WARNING_INTERVAL: Duration = Duration::from_secs(60);
/// For how many probe intervals a stall counts as the reason of a drop.
const STALL_INTERVALS: u32 = 10;

impl Incident {
    /// The kind of the incident in one word: `dropped` or `stalled`.
    pub fn label(&self) -> &'static str {
        match self {
            Self::Dropped { .. } => "dropped",
            Self::Stalled { .. } => "stalled",
        }
    }
}

impl fmt::Display for Incident {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Dropped { by, stall } => {
                write!(f, "{by} declared this node failed, since ")?;
                match stall {
                    Some(stall) => write!(f, "it was stalled for {:.1} s", stall.as_secs_f64()),
                    None => f.write_str("it could not be reached; check the network"),
                }
            }
            Self::Stalled { length } => write!(
                f,
                "this node was stalled for {:.1} s: its process was paused or starved, or a task \
                 blocked its runtime",
                length.as_secs_f64()
            ),
        }
    }
}

impl Incidents {
    /// The last incident of each kind that has happened since `earlier`, with its time. A stall comes first.
    pub fn since(self, earlier: Self) -> impl Iterator<Item = (Time, Incident)> {
        let stall = self.last_stall.filter(|_| self.stalls > earlier.stalls);
        let stall = stall.map(|(at, length)| (at, Incident::Stalled { length }));
        stall.into_iter().chain(self.last_drop.filter(|_| self.drops > earlier.drops))
    }
}

impl<S: Signer + ?Sized> Swim<S> {
    pub(crate) fn incidents(&self) -> Incidents {
        self.incident_log.incidents
    }

    /// Notes that the timers of this node were late.
    pub(super) fn note_stall(&mut self, length: Duration, now: Time) {
        if length < MIN_STALL {
            return;
        }
        let log = &mut self.incident_log;
        log.last_member = None;
        log.incidents.stalls += 1;
        log.incidents.last_stall = Some((now, length));
        let is_repetition = |(at, warned): (Time, Duration)| {
            now.since(at) < MIN_WARNING_INTERVAL && length < warned.saturating_mul(2)
        };
        if !log.warned_stall.is_some_and(is_repetition) {
            log.warned_stall = Some((now, length));
            warn!(total = log.incidents.stalls, "{}", Incident::Stalled { length });
        }
    }

    /// Notes that this node drops a member. Two nodes that lose each other both do so, and neither can tell which one
    /// was cut off. So that is no incident.
    pub(super) fn note_if_last_member(&mut self, node: NodeId) {
        if self.live() == 1 {
            self.incident_log.last_member = Some((node, self.own.version));
        }
    }

    /// Notes an accusation if it shows that this process was dropped, even one that is refuted already.
    pub(super) fn note_own_failure(&mut self, accusation: &Accusation, now: Time) {
        let Accusation { kind, about, by, version, .. } = *accusation;
        let is_news = kind == AccusationKind::Failed
            && about == self.node()
            && self.own.state == RecordState::Alive
            && version.epoch == self.own.version.epoch
            && version <= self.own.version
            && Some(version) > self.incident_log.dropped
            && self.incident_log.last_member != Some((by, version));
        if !is_news || self.is_excessive(by, now) || !accusation.is_genuine(&self.signer) {
            return;
        }
        let recent = self.config.probe_interval.saturating_mul(STALL_INTERVALS);
        let IncidentLog { incidents, dropped, .. } = &mut self.incident_log;
        let stall = incidents.last_stall.filter(|(at, _)| now.since(*at) < recent);
        let incident = Incident::Dropped { by, stall: stall.map(|(_, length)| length) };
        *dropped = Some(version);
        incidents.drops += 1;
        incidents.last_drop = Some((now, incident));
        let by_name = self.table.get(by).map(|member| excerpt(&member.record.name));
        warn!(by_name, total = incidents.drops, "members had dropped this node: {incident}");
    }

    /// Returns the accusation to send to a failed member whose own process has sent this record.
    pub(super) fn failure_to_report(&self, record: &Record, from: NodeId) -> Option<Accusation> {
        let known = self.table.get(record.node).filter(|_| from == record.node)?;
        let is_back = known.record.session == record.session && record.state == RecordState::Alive;
        known.failure.as_deref().filter(|_| is_back && !known.has_withheld_failure()).cloned()
    }

    pub(super) fn report_failure(&mut self, failure: &Accusation) {
        debug!(node = %failure.about, "a member that has returned is informed of its failure");
        self.outbox.send_updates(
            failure.about,
            Via::Packet,
            &Body::Gossip,
            &encode_accusation(failure),
        );
    }
}
