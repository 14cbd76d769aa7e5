//! Decides whether this node is degraded. Its times are counted in probe intervals.
//!
//! A suspicion of this node, or a probe to which not even a helper replies, begins an *episode*, in which
//! the node sends checks. It becomes degraded when all of this holds:
//!
//! - Another member has suspected it. A node whose probes pass through helpers is not.
//! - Its own checks fail. So a lying member cannot degrade it.
//! - They fail again, or still, well after the node was first heard again. One outage is over when it ends.
//!   Members that have replied all along do not count for that, since they may be cut off with this node.
//! - Two thirds of the members that reply have no trouble themselves. Otherwise the network is at fault.
//!
//! A node that stalls sends no checks that could fail. Its second stall, for which it is suspected, takes their place.

use std::{collections::BTreeMap, time::Duration};

use rumormill_transport_api::NodeId;
use tracing::{debug, info, warn};

use super::checks::{Check, Outcomes, Rounds, Sample};
use crate::{config::Config, signed::condition::Condition, time::Time};

/// What this node knows about its own connection to the cluster.
#[derive(Debug)]
pub(super) struct Assessment {
    interval: Duration,
    /// The length of a round of checks.
    round: Duration,
    outcomes: Outcomes,
    /// Until when this node tells others that it has trouble itself.
    troubled_until: Time,
    /// The earliest time of the next episode.
    not_before: Time,
    episode: Option<Episode>,
    /// When this node recovered last, and after how long a calm.
    recovery: Option<(Time, u32)>,
    stall: Option<Stall>,
}

/// The latest long pause of this node.
#[derive(Clone, Copy, Debug)]
struct Stall {
    len: Duration,
    end: Time,
    /// Whether it began within the shortest calm after another one.
    is_repeated: bool,
}

#[derive(Debug, Default)]
struct Episode {
    end: Time,
    next_round: Time,
    rounds: Rounds,
    /// The latest suspicion of this node: when, and by which member.
    suspicion: Option<(Time, NodeId)>,
    trouble: Trouble,
    /// The latest severe sample that counts, and when it ended.
    loss: Option<(Time, Sample)>,
    /// Whether each member that has replied has trouble itself; only since `loss` began, if there is one.
    votes: BTreeMap<NodeId, bool>,
    is_flapping: bool,
    degraded: Option<Degraded>,
}

/// What this node has seen for itself in an episode.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Trouble {
    #[default]
    None,
    /// Members did not reply, and none of them has since.
    Unheard,
    /// A member was heard again at this time.
    Heard(Time),
}

#[derive(Clone, Copy, Debug)]
struct Degraded {
    since: Time,
    /// For how many intervals its checks have to pass.
    calm: u32,
}

/// How long an episode lasts after its latest reason.
const EPISODE_INTERVALS: u32 = 20;
/// How long a sign of trouble counts.
const TROUBLE_INTERVALS: u32 = 10;
/// How long checks may fail after an outage, while conns are dialled again.
const GRACE_INTERVALS: u32 = 4;
/// Within which time a second suspicion makes a node flap, if it has seen no trouble itself.
const FLAP_INTERVALS: u32 = 5;
/// The shortest pause that is a stall.
const STALL_INTERVALS: u32 = 2;
/// The calm after which a node recovers. It grows by as much with each relapse.
const MIN_CALM_INTERVALS: u32 = 30;
const MAX_CALM_INTERVALS: u32 = 90;
/// For how long after a recovery a degradation is a relapse.
const RELAPSE_INTERVALS: u32 = 600;
/// The members that have to vouch for the network, if there are so many.
const MIN_VOTES: usize = 3;
/// The votes of an episode, at most. Further ones are ignored.
const MAX_VOTES: usize = 64;
/// How many members in trouble end an episode if they are the majority. Checks would add to an overload.
const MIN_TROUBLED: usize = 6;

impl Assessment {
    pub(super) fn new(config: &Config) -> Self {
        Self {
            interval: config.probe_interval,
            round: config
                .probe_timeout
                .max(config.probe_interval / 2)
                .max(Duration::from_millis(1)),
            outcomes: Outcomes::default(),
            troubled_until: Time::default(),
            not_before: Time::default(),
            episode: None,
            recovery: None,
            stall: None,
        }
    }

    pub(super) fn condition(&self) -> Condition {
        match &self.episode {
            Some(Episode { degraded: Some(_), .. }) => Condition::Degraded,
            Some(Episode { is_flapping: true, .. }) => Condition::Flapping,
            _ => Condition::Steady,
        }
    }

    /// Whether this node became degraded so lately that members may not know it.
    pub(super) fn has_news(&self, now: Time) -> bool {
        let degraded = self.episode.as_ref().and_then(|episode| episode.degraded);
        degraded.is_some_and(|it| now < it.since + self.intervals(EPISODE_INTERVALS))
    }

    /// Whether this node has trouble with the members for which `counts` holds.
    pub(super) fn has_trouble(&self, now: Time, counts: impl Fn(NodeId) -> bool) -> bool {
        now < self.troubled_until || self.outcomes.are_poor(counts)
    }

    /// When the current round of checks ends.
    pub(super) fn next_due(&self) -> Option<Time> {
        self.episode.as_ref().map(|episode| episode.next_round)
    }

    pub(super) fn end_episode(&mut self) {
        self.episode = None;
    }

    /// Notes whether a probe had an ack before helpers were asked.
    pub(super) fn on_probe(&mut self, target: NodeId, is_acked: bool) {
        self.outcomes.note(target, is_acked);
    }

    /// Notes that most members do not reply.
    pub(super) fn on_silence(&mut self, now: Time) {
        self.troubled_until = now + self.intervals(TROUBLE_INTERVALS);
        if let Some(episode) = self.extend_episode(now).filter(|it| it.trouble == Trouble::None) {
            episode.trouble = Trouble::Unheard;
        }
    }

    /// Notes that this node has to refute a suspicion.
    pub(super) fn on_suspicion(&mut self, by: NodeId, now: Time) {
        // Only its own checks keep a node degraded, or a lying member could.
        if self.condition() == Condition::Degraded {
            return;
        }
        let flap = self.intervals(FLAP_INTERVALS);
        let Some(episode) = self.extend_episode(now) else { return };
        if let Some((last, _)) = episode.suspicion.replace((now, by)) {
            episode.is_flapping |= episode.trouble != Trouble::None || now.since(last) < flap;
        }
        episode.on_heard(now);
    }

    /// Notes that this node was paused. Its checks then say nothing about the network.
    pub(super) fn on_pause(&mut self, len: Duration, now: Time) {
        self.troubled_until = now + self.intervals(TROUBLE_INTERVALS);
        if let Some(episode) = &mut self.episode {
            episode.rounds = Rounds::default();
            episode.loss = None;
        }
        if len < self.intervals(STALL_INTERVALS) {
            return;
        }
        let calm = self.intervals(MIN_CALM_INTERVALS);
        let is_repeated = self.stall.is_some_and(|last| now < last.end + calm + len);
        self.stall = Some(Stall { len, end: now, is_repeated });
        if is_repeated
            && self.episode.is_some()
            && let Some(episode) = self.extend_episode(now)
        {
            // Members that were well before may have stalled with this node.
            episode.votes.clear();
        }
    }

    /// Degrades a node with so many other live members if it stalls again and again, and they do not.
    pub(super) fn degrade_if_stalling(&mut self, live: usize, now: Time) {
        let timeout = self.intervals(TROUBLE_INTERVALS);
        let counts = |stall: &Stall| stall.is_repeated && now.since(stall.end) < timeout;
        let Some(stall) = self.stall.filter(counts) else { return };
        let calm = self.next_calm(now);
        let calm_time = self.intervals(calm);
        let Some(episode) = &mut self.episode else { return };
        if let Some((_, suspected_by)) = episode.suspicion.filter(|(at, _)| *at >= stall.end)
            && episode.degraded.is_none()
            && episode.is_network_well(live)
        {
            warn!(
                %suspected_by,
                "this node is degraded and takes no work: it stalls again and again, last for {:.1?}, \
                 and members suspect it; check for swapping, a CPU limit, or code that blocks its \
                 runtime. It recovers once it has run for {calm_time:?} without a stall",
                stall.len,
            );
            episode.degraded = Some(Degraded { since: now, calm });
            episode.end = now + calm_time;
        }
    }

    /// Counts a reply as in time, however late it is.
    pub(super) fn excuse_delay(&mut self, from: NodeId, number: u32, now: Time) {
        if let Some(episode) = &mut self.episode {
            episode.rounds.on_reply(from, number, now, Duration::MAX);
        }
    }

    /// Handles a reply that may belong to a check.
    pub(super) fn on_reply(&mut self, from: NodeId, number: u32, has_trouble: bool, now: Time) {
        let Some(episode) = &mut self.episode else { return };
        if episode.rounds.on_reply(from, number, now, self.round) {
            if episode.rounds.has_missed(from) {
                episode.on_heard(now);
            }
            if episode.votes.len() < MAX_VOTES || episode.votes.contains_key(&from) {
                episode.votes.insert(from, has_trouble);
            }
        }
    }

    pub(super) fn begin_round(&mut self, checks: Vec<Check>, now: Time) {
        if let Some(episode) = &mut self.episode {
            episode.rounds.begin(now, checks);
            episode.next_round = now + self.round;
        }
    }

    /// Draws the conclusions from a round, for a node with so many other live members.
    pub(super) fn end_round(&mut self, live: usize, now: Time) {
        let Some(episode) = &self.episode else { return };
        episode.rounds.latest().iter().for_each(|it| self.outcomes.note(it.to, it.is_acked));
        let sample = episode.rounds.sample();
        if sample.is_some_and(Sample::is_poor) {
            self.on_silence(now);
        }
        let Some(mut episode) = self.episode.take() else { return };
        if let Some(Degraded { since, calm }) = episode.degraded {
            if now < episode.end {
                self.episode = Some(episode);
            } else {
                let seconds = now.since(since).as_secs();
                info!(seconds, "this node is no longer degraded: members reply to its checks");
                self.recovery = Some((now, calm));
            }
            return;
        }
        self.note_loss(&mut episode, sample, now);
        let (troubled, well) = episode.count_votes();
        if troubled >= MIN_TROUBLED && troubled > well {
            debug!(troubled, well, "most members have trouble, so the network is at fault");
            self.not_before = now + self.intervals(TROUBLE_INTERVALS);
            return;
        }
        if episode.is_network_well(live) {
            self.degrade_if_losing(&mut episode, now);
        }
        let is_calm = |(at, _): (Time, _)| now.since(at) >= self.intervals(FLAP_INTERVALS);
        if episode.trouble == Trouble::None && episode.suspicion.is_some_and(is_calm) {
            episode.is_flapping = false;
        }
        self.episode = (now < episode.end).then_some(episode);
        self.degrade_if_stalling(live, now);
    }

    fn note_loss(&self, episode: &mut Episode, sample: Option<Sample>, now: Time) {
        episode.loss.take_if(|(at, _)| now.since(*at) >= self.intervals(TROUBLE_INTERVALS));
        let Trouble::Heard(heard) = episode.trouble else { return };
        let counts =
            |it: &Sample| it.is_severe() && it.start >= heard + self.intervals(GRACE_INTERVALS);
        if let Some(sample) = sample.filter(counts)
            && episode.loss.replace((now, sample)).is_none()
        {
            // Members that were well before may have the same trouble by now.
            episode.votes.clear();
        }
    }

    fn degrade_if_losing(&self, episode: &mut Episode, now: Time) {
        let Some(((_, sample), (_, suspected_by))) = episode.loss.zip(episode.suspicion) else {
            return;
        };
        let calm = self.next_calm(now);
        warn!(
            %suspected_by,
            "this node is degraded and takes no work: members suspect it, and only {} of its {} \
             checks had a reply in time, while others have no such trouble; check its network. \
             It recovers once its checks have passed for {:?}",
            sample.acked,
            sample.sent,
            self.intervals(calm),
        );
        episode.degraded = Some(Degraded { since: now, calm });
        episode.end = now + self.intervals(calm);
    }

    /// Returns the calm of a degradation that begins now.
    fn next_calm(&self, now: Time) -> u32 {
        let relapse = self.intervals(RELAPSE_INTERVALS);
        let previous = self.recovery.filter(|(at, _)| now.since(*at) < relapse);
        (previous.map_or(0, |(_, calm)| calm) + MIN_CALM_INTERVALS).min(MAX_CALM_INTERVALS)
    }

    /// Returns the current episode or a new one, which lasts on from now.
    fn extend_episode(&mut self, now: Time) -> Option<&mut Episode> {
        if self.episode.is_none() && now >= self.not_before {
            self.episode = Some(Episode { next_round: now, ..Episode::default() });
        }
        let episode = self.episode.as_mut()?;
        let intervals = episode.degraded.map_or(EPISODE_INTERVALS, |degraded| degraded.calm);
        episode.end = now + self.interval.saturating_mul(intervals);
        Some(episode)
    }

    fn intervals(&self, count: u32) -> Duration {
        self.interval.saturating_mul(count)
    }
}

impl Episode {
    /// Returns how many members have trouble themselves, and how many are well.
    fn count_votes(&self) -> (usize, usize) {
        let troubled = self.votes.values().filter(|has_trouble| **has_trouble).count();
        (troubled, self.votes.len() - troubled)
    }

    /// Whether enough of so many other live members vouch for the network.
    fn is_network_well(&self, live: usize) -> bool {
        let (troubled, well) = self.count_votes();
        well >= live.clamp(2, MIN_VOTES) && well >= 2 * troubled
    }

    fn on_heard(&mut self, now: Time) {
        if self.trouble == Trouble::Unheard {
            self.trouble = Trouble::Heard(now);
        }
    }
}
