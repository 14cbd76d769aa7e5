//! The keys of `[gossip]`: membership and rumors. All nodes of a cluster should have the same
//! values.

use std::time::Duration;

use rumormill_gossip::MAX_RUMOR;

use super::{DAY, GIB, HOUR, MIB, MS, OFF, S, YEAR, duration, integer, size};
use crate::config::{
    draft::Draft,
    key::{Key, keys},
    rule::{Boolean, DurationRange, FloatRange, OrKeyword},
};

pub(in crate::config) const GOSSIP: &[Key<Draft>] = keys! {
    Draft:
    "gossip.probe_interval", Restart PERIOD, |c| c.gossip.probe_interval,
        "How often the node probes a member.";
    "gossip.probe_timeout", Restart duration(MS, HOUR), |c| c.gossip.probe_timeout,
        "How long a member may take to reply before others are asked to probe it; less than the interval.";
    "gossip.indirect_probes", Restart integer(0, 64), |c| c.gossip.indirect_probes,
        "How many others are asked to probe it.";
    "gossip.stream_probe", Restart Boolean, |c| c.gossip.stream_probe,
        "Whether a probe without a reply is also sent over a stream, in case only packets are lost.";
    "gossip.suspicion_mult", Restart MULTIPLE, |c| c.gossip.suspicion_mult,
        "The shortest suspicion lasts this many times log10 of the number of members, in probe intervals.";
    "gossip.suspicion_max_mult", Restart MULTIPLE, |c| c.gossip.suspicion_max_mult,
        "The longest suspicion lasts this many times the shortest.";
    "gossip.retransmit_mult", Restart integer(1, 100), |c| c.gossip.retransmit_mult,
        "Each node sends an update this many times the number of digits of the number of members, at least two.";
    "gossip.gossip_interval", Restart OrKeyword(OFF, PERIOD), |c| c.gossip.gossip_interval,
        "How often updates are sent in packets of their own. Probes carry them, too.";
    "gossip.gossip_fanout", Restart integer(1, 64), |c| c.gossip.gossip_fanout,
        "To how many members these packets are sent each time.";
    "gossip.gossip_to_failed", Restart duration(Duration::ZERO, DAY), |c| c.gossip.gossip_to_failed,
        "How long failed members still get updates, so that a live one learns that it was reported failed.";
    "gossip.exchange_interval", Restart OrKeyword(OFF, SLOW), |c| c.gossip.exchange_interval,
        "How often state is exchanged with a random member. With more than 32 members it is less often.";
    "gossip.heal_interval", Restart OrKeyword(OFF, SLOW), |c| c.gossip.heal_interval,
        "How often state is exchanged with a random failed member, to heal a partition.";
    "gossip.second_opinion", Restart Boolean, |c| c.gossip.second_opinion,
        "Whether this node reports a member failed only after its own suspicion has timed out.";
    "gossip.packet", Restart integer(960, 65_507), |c| c.gossip.packet,
        "The longest packet, signature included. 960 bytes hold a record of any length.";
    "gossip.members_max", Restart integer(1, 1 << 20), |c| c.gossip.members_max,
        "Members that are known at once; never more than endpoint.max_peers. Beyond that, failed and former members are forgotten first, and then new ones are refused.";
    "gossip.failed_kept", Restart duration(S, YEAR), |c| c.gossip.failed_kept,
        "How long members that have failed or left are remembered. Failed ones are looked for until then. Of each kind, the latest 64 are remembered, or as many as were ever alive at once.";
    "gossip.tombstones_kept", Restart duration(S, YEAR), |c| c.gossip.tombstones_kept,
        "How long the version of a forgotten member is remembered, so that no replay brings the member back; at least gossip.record_age_max.";
    "gossip.tombstones_max", Restart integer(1, 1 << 24), |c| c.gossip.tombstones_max,
        "Forgotten members whose version is remembered. Beyond that, the oldest are dropped.";
    "gossip.record_age_max", Restart duration(S, YEAR), |c| c.gossip.record_age_max,
        "The record of an unknown member is refused if it is older than this, or as far in the future.";
    "gossip.resign_interval", Restart duration(S, YEAR), |c| c.gossip.resign_interval,
        "How often the node signs its record again; less than gossip.record_age_max.";
    "gossip.relay", Live Boolean, |c| c.settings.relay,
        "Whether the node relays conns between members that cannot dial each other.";
    "gossip.leave_asked", Restart integer(1, 1024), |c| c.gossip.leave_asked,
        "How many members a leaving node asks to confirm.";
};

pub(in crate::config) const RUMORS: &[Key<Draft>] = keys! {
    Draft:
    "gossip.rumors.small", Restart size(0, 64 << 10), |c| c.gossip.rumors.small,
        "While a member of 0.1 or 0.2 is alive, rumors up to this length are sent in packets with updates of members. Longer ones are announced, and members request them.";
    "gossip.rumors.longest", Restart size(0, MAX_RUMOR), |c| c.gossip.rumors.longest,
        "The longest rumor that this node broadcasts. If udp is the only transport, about 65,000 bytes are possible.";
    "gossip.rumors.per_second", Restart integer(1, 1 << 20), |c| c.gossip.rumors.per_second,
        "Rumors that a node may broadcast in a second, and as many topic messages. Members accept twice as many from one origin. While a member of 0.1 or 0.2 is alive, the default counts as 100 for rumors.";
    "gossip.rumors.burst", Restart integer(1, 1 << 20), |c| c.gossip.rumors.burst,
        "Rumors that a node may broadcast in one burst, and as many topic messages. While a member of 0.1 or 0.2 is alive, the default counts as 200 for rumors.";
    "gossip.rumors.bytes_per_second", Restart size(1, GIB), |c| c.gossip.rumors.bytes_per_second,
        "Bytes of rumors that a node may broadcast in a second and in one burst, and as many of topic messages. While a member of 0.1 or 0.2 is alive, the default counts as 1MiB for rumors.";
    "gossip.rumors.kept", Restart duration(S, DAY), |c| c.gossip.rumors.kept,
        "How long a rumor is kept for members that have not received it.";
    "gossip.rumors.kept_bytes", Restart size(MIB, GIB), |c| c.gossip.rumors.kept_bytes,
        "Bytes of rumors and topic messages that are kept; rumors that are signed singly are kept up to this limit once more. Beyond that, the oldest are dropped.";
    "gossip.rumors.repair_interval", Restart OrKeyword(OFF, PERIOD), |c| c.gossip.rumors.repair_interval,
        "How often a node tells a random member which rumors it has, while it keeps any.";
    "gossip.rumors.pull_timeout", Restart PERIOD, |c| c.gossip.rumors.pull_timeout,
        "How long a member may take to send a requested rumor before another one is asked.";
};

const PERIOD: DurationRange = duration(Duration::from_millis(10), HOUR);
const SLOW: DurationRange = duration(Duration::from_millis(100), DAY);
const MULTIPLE: FloatRange = FloatRange { min: 1.0, max: 100.0 };
