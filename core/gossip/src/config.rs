//! The configuration of membership and rumors, with presets for three kinds of network.

use std::time::Duration;

use crate::{
    broadcast::quota_config::{HIGH_QUOTA, QuotaValues},
    signed::{batch::FORWARD_OVERHEAD, rumor::MAX_RUMOR},
};

/// The configuration of membership and rumors. All nodes of a cluster should have the same values.
///
/// The presets have the values of memberlist (`config.go`); `local` alone differs, in
/// [`retransmit_mult`](Self::retransmit_mult), where memberlist's 2 converges slowly.
///
/// Fields will be added, so end a literal with `..Config::lan()`.
// Complete: programs build it with `..base`, which `#[non_exhaustive]` forbids.
#[derive(Clone, Debug, PartialEq)]
pub struct Config {
    /// The period in which a node probes one other member (the period T' of SWIM: Das, Gupta,
    /// Motivala 2002).
    pub probe_interval: Duration,
    /// How long an ack may take before other members are asked to probe; less than the interval.
    pub probe_timeout: Duration,
    /// How many members are asked to probe (K of SWIM).
    pub indirect_probes: usize,
    /// Whether a probe without an ack is repeated over a stream, in case only packets are lost.
    pub stream_probe: bool,
    /// α of Lifeguard (arXiv 1707.00788): the shortest suspicion lasts α · log10(n) probe intervals, and
    /// α − 2 confirmations are needed for it.
    pub suspicion_mult: f64,
    /// β of Lifeguard: the longest suspicion lasts β times the shortest.
    pub suspicion_max_mult: f64,
    /// λ of SWIM: each node sends an update λ · ⌈log10(n + 1)⌉ times. Clusters of fewer than ten
    /// send it as often as one of ten, since half of that would miss members too often.
    pub retransmit_mult: u32,
    /// How often updates are sent in messages of their own, besides those that go with probes;
    /// `None` for never.
    pub gossip_interval: Option<Duration>,
    /// How many random members get them each time.
    pub gossip_fanout: usize,
    /// How long failed members still get updates, so that a live one learns of it.
    pub gossip_to_failed: Duration,
    /// How often state is exchanged with a random member, in clusters of up to 32 members; larger
    /// ones do it less often. `None` for never, not even if digests differ.
    pub exchange_interval: Option<Duration>,
    /// How often state is exchanged with a random failed member, to heal a partition; `None` for
    /// never. In a large cluster only some nodes do so: about eight for each failed member.
    pub heal_interval: Option<Duration>,
    /// Whether a member counts as failed only after this node has suspected it itself for the
    /// shortest timeout, even if another member has declared it failed. So the member can refute an
    /// accusation that is false or an error before it has an effect. Otherwise one accuser is
    /// enough, as in SWIM.
    pub second_opinion: bool,
    /// Which parts of Lifeguard are on.
    pub lifeguard: Lifeguard,
    /// Bytes of a sealed packet, at most. Values below 960, which hold a record of any length,
    /// count as 960.
    pub packet: usize,
    /// Known members, at most, including those that failed or left; never more than the endpoint's
    /// maximum of peers. If there are more, members that failed or left are forgotten first; then
    /// new ones are rejected and counted.
    pub members_max: usize,
    /// How long members that failed or left are remembered. Until then, failed ones are still
    /// contacted. Of each kind, only the latest 64 are remembered, or as many as were ever live at
    /// once if that is more.
    pub failed_kept: Duration,
    /// How long the version of a forgotten member is kept as a tombstone, so that no replay brings
    /// it back.
    pub tombstones_kept: Duration,
    /// Tombstones, at most; beyond it, the oldest are dropped.
    pub tombstones_max: usize,
    /// The largest difference between now and the date of an unknown member's record, in the past
    /// or future. Beyond it, the record is rejected.
    pub record_age_max: Duration,
    /// How often a member signs its record again; well below that age.
    pub resign_interval: Duration,
    /// Bytes per second that this node relays for others, over all conns. Near this limit, it slows
    /// each conn down to 6 MiB/s, and beyond it, it drops messages. Values below 8 MiB count as 8 MiB.
    pub relay_bytes_per_second: usize,
    /// The same for each direction of one relayed conn.
    pub relay_conn_bytes_per_second: usize,
    /// How many members a leaving node asks to confirm, at most.
    pub leave_asked: usize,
    /// The configuration of rumors.
    pub rumors: Dissemination,
}

/// The configuration of rumors. All nodes of a cluster should have the same values.
///
/// The quota (`per_second`, `burst` and `bytes_per_second`) applies to rumors, and once more to the
/// messages of all topics. Each of these values that is `None` has a default:
///
/// | | the defaults are |
/// |---|---|
/// | topics | 120,000, 120,000 and 48 MiB |
/// | topics, while there is no other member, or any node has lowered its quota | 5,000, 5,000 and 4 MiB |
/// | rumors | 5,000, 5,000 and 4 MiB |
///
/// Fields will be added, so end a literal with `..Dissemination::default()`.
// Complete: programs build it with `..base`, which `#[non_exhaustive]` forbids.
#[derive(Clone, Debug, PartialEq)]
pub struct Dissemination {
    /// Bytes of a rumor of this node, at most. It cannot exceed [`MAX_RUMOR`], nor what the
    /// endpoint's longest message has room for.
    pub longest: usize,
    /// Rumors that a node may broadcast in a second. Others accept twice as many from an origin;
    /// they drop and count the rest, which repair brings later.
    pub per_second: Option<usize>,
    /// Rumors that it may broadcast at once after a pause. Members track 65,536 rumors of an origin,
    /// so a member that is further behind gets a gap.
    pub burst: Option<usize>,
    /// Bytes that it may broadcast in a second, and at once after a pause; a single rumor always
    /// passes.
    pub bytes_per_second: Option<usize>,
    /// How long a rumor is kept for members that have not received it.
    pub kept: Duration,
    /// Bytes of kept rumors, including overhead, at most; beyond it, the oldest are dropped and
    /// counted. Unless it or the quota is below its default, topics may take up to 96 MiB for a few seconds: an
    /// origin keeps its own messages for 10 s, a member holds those that follow missing ones, and its subscribers
    /// share as much for a burst.
    pub kept_bytes: usize,
    /// How often a node sends a digest of its rumors to a random member, so that losses are found.
    /// It does so only while it keeps rumors; `None` for never.
    pub repair_interval: Option<Duration>,
    /// How long a node waits for a requested rumor before it asks another one.
    pub pull_timeout: Duration,
}

/// Two seconds of the default quota. A node has three such backlogs, which together must fit a container of 512 MB.
const MAX_BACKLOG_BYTES: usize = 96 << 20;

impl Dissemination {
    /// The longest rumor of this node, in bytes: the field [`longest`](Self::longest).
    #[must_use]
    pub fn max_len(&self) -> usize {
        self.longest
    }

    /// How long a rumor is kept for other members: the field [`kept`](Self::kept).
    #[must_use]
    pub fn retention(&self) -> Duration {
        self.kept
    }

    /// Returns the quota with the highest defaults.
    #[doc(hidden)] // For the configuration, which shows them.
    pub fn quota(&self) -> QuotaValues {
        self.quota_or(HIGH_QUOTA)
    }

    pub(crate) fn quota_or(&self, default: QuotaValues) -> QuotaValues {
        QuotaValues {
            per_second: self.per_second.unwrap_or(default.per_second),
            burst: self.burst.unwrap_or(default.burst),
            bytes_per_second: self.bytes_per_second.unwrap_or(default.bytes_per_second),
        }
    }

    /// Bytes of topic messages that are kept for a few seconds, at most: by their origin for repair, by a
    /// member behind missing ones, and for all subscribers of a node. A node that has lowered `kept_bytes` wants to
    /// save memory, and one that has lowered its quota needs no more.
    pub(crate) fn max_backlog(&self) -> usize {
        if self.kept_bytes < Self::default().kept_bytes || !self.quota().is_high() {
            self.kept_bytes
        } else {
            self.kept_bytes.max(MAX_BACKLOG_BYTES)
        }
    }

    /// Bytes of the messages that share a batch, at most. Sealed, it fits into a datagram.
    pub(crate) fn max_batch(&self) -> usize {
        self.longest.saturating_sub(FORWARD_OVERHEAD).clamp(1, 32 << 10)
    }
}

impl Default for Dissemination {
    /// For nodes of one data centre.
    fn default() -> Self {
        Self {
            longest: MAX_RUMOR,
            per_second: None,
            burst: None,
            bytes_per_second: None,
            kept: Duration::from_secs(120),
            kept_bytes: 16 << 20,
            repair_interval: Some(Duration::from_secs(1)),
            pull_timeout: Duration::from_secs(2),
        }
    }
}

/// Which parts of Lifeguard (arXiv 1707.00788) are on, and which of two additions to it. All are,
/// except in experiments.
///
/// Fields will be added, so end a literal with `..Lifeguard::ON`.
// Complete: programs build it with `..base`, which `#[non_exhaustive]` forbids.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Lifeguard {
    /// A node that gets no acks sends probes more slowly, and helpers without an ack send a nack.
    pub probe: bool,
    /// Suspicions start with a long timeout, which each independent confirmation shortens.
    pub suspicion: bool,
    /// A suspected member learns of the suspicion from the next probe.
    pub buddy: bool,
    /// A node that was paused for longer than a probe's timeout does not suspect members because of
    /// it. This is not in the paper, whose nodes fire their timers first and then read what had
    /// arrived.
    pub pause: bool,
    /// A suspected member is probed next by some others, so that the confirmations that shorten a
    /// suspicion, or the refutation, come at once. This is not in the paper, where they come when
    /// it is the member's turn: of a hundred crashes in a cluster of ten, one took more than ten
    /// seconds to detect. Together with [`probe`](Self::probe), a node also probes many members at
    /// once if most of them seem to have failed.
    pub haste: bool,
}

impl Lifeguard {
    /// All of it.
    pub const ON: Self =
        Self { probe: true, suspicion: true, buddy: true, pause: true, haste: true };
    /// None of it: plain SWIM.
    pub const OFF: Self =
        Self { probe: false, suspicion: false, buddy: false, pause: false, haste: false };
}

impl Config {
    /// For nodes of one data centre.
    #[must_use]
    pub fn lan() -> Self {
        Self {
            probe_interval: Duration::from_secs(1),
            probe_timeout: Duration::from_millis(500),
            indirect_probes: 3,
            stream_probe: true,
            suspicion_mult: 4.0,
            suspicion_max_mult: 6.0,
            retransmit_mult: 4,
            gossip_interval: Some(Duration::from_millis(200)),
            gossip_fanout: 3,
            gossip_to_failed: Duration::from_secs(30),
            exchange_interval: Some(Duration::from_secs(30)),
            heal_interval: Some(Duration::from_secs(5)),
            second_opinion: true,
            lifeguard: Lifeguard::ON,
            packet: 1200,
            members_max: 16_384,
            failed_kept: Duration::from_secs(24 * 3600),
            tombstones_kept: Duration::from_secs(48 * 3600),
            tombstones_max: 65_536,
            record_age_max: Duration::from_secs(24 * 3600),
            resign_interval: Duration::from_secs(6 * 3600),
            relay_bytes_per_second: 256 << 20,
            relay_conn_bytes_per_second: 128 << 20,
            leave_asked: 16,
            rumors: Dissemination::default(),
        }
    }

    /// For nodes on several continents.
    #[must_use]
    pub fn wan() -> Self {
        Self {
            probe_interval: Duration::from_secs(5),
            probe_timeout: Duration::from_secs(3),
            suspicion_mult: 6.0,
            gossip_interval: Some(Duration::from_millis(500)),
            gossip_fanout: 4,
            gossip_to_failed: Duration::from_secs(60),
            exchange_interval: Some(Duration::from_secs(60)),
            rumors: Dissemination {
                repair_interval: Some(Duration::from_secs(2)),
                pull_timeout: Duration::from_secs(5),
                ..Dissemination::default()
            },
            ..Self::lan()
        }
    }

    /// For nodes on one machine.
    #[must_use]
    pub fn local() -> Self {
        Self {
            probe_timeout: Duration::from_millis(200),
            indirect_probes: 1,
            suspicion_mult: 3.0,
            gossip_interval: Some(Duration::from_millis(100)),
            gossip_to_failed: Duration::from_secs(15),
            exchange_interval: Some(Duration::from_secs(15)),
            rumors: Dissemination {
                repair_interval: Some(Duration::from_millis(500)),
                pull_timeout: Duration::from_secs(1),
                ..Dissemination::default()
            },
            ..Self::lan()
        }
    }

    /// How many times a node sends an update when it knows of `members`.
    pub(crate) fn retransmits(&self, members: usize) -> u32 {
        let digits = ((members + 1) as f64).log10().ceil();
        self.retransmit_mult.saturating_mul(digits.max(2.0) as u32)
    }

    /// The time between exchanges: longer by itself with each doubling beyond 32 members, as in
    /// memberlist, so that their sum grows slowly.
    pub(crate) fn exchange_every(&self, members: usize) -> Option<Duration> {
        let doublings = (members.max(32) as f64 / 32.0).log2().ceil();
        self.exchange_interval.map(|interval| scaled(interval, 1.0 + doublings))
    }
}

/// A duration times a factor; the longest there is, if that is longer.
pub(crate) fn scaled(duration: Duration, factor: f64) -> Duration {
    Duration::try_from_secs_f64(duration.as_secs_f64() * factor.max(0.0)).unwrap_or(Duration::MAX)
}

impl Default for Config {
    /// The values of [`lan`](Self::lan).
    fn default() -> Self {
        Self::lan()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn updates_are_sent_as_often_as_memberlist_sends_them_but_in_small_clusters() {
        let check =
            |members, times| assert_eq!(Config::lan().retransmits(members), times, "{members}");
        check(1, 8);
        check(9, 8);
        check(10, 8);
        check(99, 8);
        check(100, 12);
        check(9999, 16);
    }

    #[test]
    fn exchanges_get_rarer_with_size() {
        let check = |members, seconds| {
            let every = Config::lan().exchange_every(members);
            assert_eq!(every, Some(Duration::from_secs(seconds)), "{members}");
        };
        check(1, 30);
        check(32, 30);
        check(33, 60);
        check(64, 60);
        check(1024, 180);
    }
}
