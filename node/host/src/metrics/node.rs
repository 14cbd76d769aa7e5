//! The tables of a node's metrics, from which the page and its reference are made.

use rumormill_endpoint::{ClassSnapshot, Endpoint, Snapshot, TransportSnapshot, pool};
use rumormill_gossip::{Counters, Gossip, MemberInfo, MemberStatus};
use rumormill_identity::{ExpiryMonitor, Timestamp, Validity};
use rumormill_protocol::{CallStats, ProtocolStats};
use rumormill_transport_api::NodeId;

use super::{Family, VERSION, by_variant, families, page, process_page};

/// The metrics of a node at one moment.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Metrics {
    /// The node.
    pub node: NodeId,
    /// Messages, frames, conns and transports.
    pub endpoint: Snapshot,
    /// What gossip refused or dropped.
    pub gossip: Counters,
    /// Gossip messages that the endpoint did not take. They are repeated.
    pub unsent: u64,
    /// The pool of conns for raw requests.
    pub pool: pool::Snapshot,
    /// The number of other members with each status. A failed member whose name another node has taken
    /// over is not counted.
    pub members: [(MemberStatus, usize); 4],
}

/// What the metrics of tickets and certificates report. There is no sample of what a process does not have.
#[derive(Debug, Default)]
pub(crate) struct AdmissionMetrics {
    pub(crate) ticket_expires: Option<Timestamp>,
    pub(crate) ticket_lifetime: Option<u64>,
    pub(crate) certificate_expires: Option<Timestamp>,
    pub(crate) certificate_lifetime: Option<u64>,
    pub(crate) certificates_refused: u64,
    pub(crate) revoked: Option<usize>,
}

pub(crate) const NODE: &[Family<Metrics>] = families! { |node|
    /// Always 1; the label is the version of the node.
    Gauge "rumormill_build_info" ["version"] => VERSION;
    /// Other known members, by status. Replaced ones are not counted.
    Gauge "rumormill_members" ["standing"] => by_variant(node.members);
    /// Messages that were accepted for sending. Each is carried, uncertain, dropped or in flight.
    Counter "rumormill_messages_sent_total" ["class"] => by_class(node, |class| class.sent);
    /// Messages that a transport has accepted since the start. The number falls if some turn out not to
    /// have left, and are sent again.
    Gauge "rumormill_messages_carried" ["class"] => by_class(node, |class| class.carried);
    /// Messages that were accepted for sending and are neither carried, uncertain nor dropped yet.
    Gauge "rumormill_messages_in_flight" ["class"] => by_class(node, ClassSnapshot::in_flight);
    /// Messages that may or may not have arrived, since their conn broke.
    Counter "rumormill_messages_uncertain_total" ["class"] => by_class(node, |class| class.uncertain);
    /// Messages that were accepted for sending and never left.
    Counter "rumormill_messages_dropped_total" ["class", "reason"] =>
        by_class(node, |class| by_reason(&class.dropped));
    /// Received messages that were put into an inbox.
    Counter "rumormill_messages_delivered_total" ["class"] => by_class(node, |class| class.delivered);
    /// Received messages that were dropped because the application did not take them in time, or they were
    /// too long.
    Counter "rumormill_messages_overflowed_total" ["class"] => by_class(node, |class| class.overflowed);
    /// Received frames and handshakes that were refused.
    Counter "rumormill_rejected_total" ["reason"] => by_reason(&node.endpoint.rejected);
    /// Requests that were sent again.
    Counter "rumormill_questions_repeated_total" => node.endpoint.repeated;
    /// Open conns, before and after their handshake.
    Gauge "rumormill_conns" => open_conns(node);
    /// Conns that this node has dialled or accepted.
    Counter "rumormill_conns_opened_total" ["by"] =>
        [("dialled", node.endpoint.links.dialled), ("accepted", node.endpoint.links.accepted)];
    /// Conns whose peer has been authenticated.
    Counter "rumormill_conns_verified_total" => node.endpoint.links.verified;
    /// Dials that failed.
    Counter "rumormill_dials_failed_total" => node.endpoint.links.failed_dials;
    /// Dials that were second or later attempts.
    Counter "rumormill_dials_retried_total" => node.endpoint.links.retries;
    /// Open conns whose peer has been authenticated, and those of the pool.
    Gauge "rumormill_transport_conns" ["scheme"] => by_scheme(node, |transport| transport.active);
    /// Conns that this node has dialled: those whose peer has been authenticated, and those of the pool.
    Counter "rumormill_transport_conns_dialled_total" ["scheme"] =>
        by_scheme(node, |transport| transport.dialled);
    /// Conns that this node has accepted, and whose peer has been authenticated.
    Counter "rumormill_transport_conns_accepted_total" ["scheme"] =>
        by_scheme(node, |transport| transport.accepted);
    /// Dials that failed, with their handshakes.
    Counter "rumormill_transport_dials_failed_total" ["scheme", "reason"] =>
        by_scheme(node, |transport| by_reason(&transport.failed_dials));
    /// Conns that ended before both sides had closed them.
    Counter "rumormill_transport_conns_broken_total" ["scheme", "reason"] =>
        by_scheme(node, |transport| by_reason(&transport.failed_conns));
    /// Frames after the handshake, valid or not, and messages of the pool.
    Counter "rumormill_transport_frames_total" ["scheme", "direction"] =>
        by_scheme(node, |transport| [("in", transport.frames_in), ("out", transport.frames_out)]);
    /// Bytes of frames after the handshake, and of messages of the pool.
    Counter "rumormill_transport_bytes_total" ["scheme", "direction"] =>
        by_scheme(node, |transport| [("in", transport.bytes_in), ("out", transport.bytes_out)]);
    /// Duration of successful dials.
    Histogram "rumormill_transport_dial_seconds" ["scheme"] => by_scheme(node, |transport| &transport.dial);
    /// Duration of successful handshakes after dials.
    Histogram "rumormill_transport_greeting_seconds" ["scheme"] =>
        by_scheme(node, |transport| &transport.handshake);
    /// Time from a request to its reply, queues included.
    Histogram "rumormill_transport_round_trip_seconds" ["scheme"] =>
        by_scheme(node, |transport| &transport.round_trip);
    /// Membership records, accusations and messages that had no effect. The reason `stale` is normal.
    Counter "rumormill_gossip_refused_total" ["reason"] => gossip_refused(&node.gossip);
    /// Updates of members that were dropped before they were sent often enough, because there were too
    /// many.
    Counter "rumormill_gossip_unspread_total" => node.gossip.spread_dropped;
    /// Membership messages that were not sent because there were too many. They are repeated.
    Counter "rumormill_gossip_unsent_total" => node.gossip.unsent + node.unsent;
    /// Rumors, ids of rumors and requests for them that were ignored. The reason `stale` is normal.
    Counter "rumormill_rumors_refused_total" ["reason"] => rumors_refused(&node.gossip);
    /// Rumors that were not kept for the configured time, because of the limit on their bytes.
    Counter "rumormill_rumors_displaced_total" => node.gossip.rumors_displaced;
    /// Last batches of an origin that were not kept for members that return, because of that limit.
    Counter "rumormill_rumors_last_batches_dropped_total" => node.gossip.last_batches_dropped;
    /// Rumors of a member that were not requested, because too many requests waited.
    Counter "rumormill_rumors_unasked_total" => node.gossip.rumors_unasked;
    /// Rumors that were given up: the numbers in all gap events.
    Counter "rumormill_rumors_lost_total" => node.gossip.rumors_lost;
    /// Conns for raw requests that are checked out (active) or idle.
    Gauge "rumormill_pool_conns" ["state"] => [("active", node.pool.active), ("idle", node.pool.idle)];
    /// Checkouts that wait for a conn.
    Gauge "rumormill_pool_waiting" => node.pool.waiting;
    /// Targets with conns that are checked out, idle or waited for.
    Gauge "rumormill_pool_targets" => node.pool.targets;
    /// Checkouts that got a conn: a new one (created) or an idle one (reused).
    Counter "rumormill_pool_checkouts_total" ["conn"] =>
        [("created", node.pool.created), ("reused", node.pool.reused)];
    /// Dials of the pool that failed.
    Counter "rumormill_pool_dials_failed_total" => node.pool.failed_dials;
    /// Conns of the pool that were closed or broke.
    Counter "rumormill_pool_conns_ended_total" ["reason"] => by_reason(&node.pool.ended);
};

pub(crate) const POOL: &[Family<pool::Pool>] = families! { |pool|
    /// Open conns that are idle in the pool.
    Gauge "rumormill_transport_conns_idle" ["scheme"] => Vec::from_iter(pool.idle_by_scheme());
};

pub(crate) const BROADCAST: &[Family<Counters>] = families! { |counters|
    /// Batches of rumors or topic messages that this node has signed. Under load each has many messages.
    Counter "rumormill_tree_batches_signed_total" => counters.batches_signed;
    /// Batches of this node that have waited, because members were late with their acks.
    Counter "rumormill_tree_batches_paced_total" => counters.batches_paced;
    /// Signatures of batches that this node has verified. Topic messages from their origin need none.
    Counter "rumormill_tree_batches_verified_total" => counters.batches_verified;
    /// Rumors and topic messages of other members that arrived in new batches.
    Counter "rumormill_tree_received_total" => counters.received;
    /// Copies of batches that this node has sent to members.
    Counter "rumormill_tree_forwarded_total" => counters.forwarded;
    /// Times that this node's topic messages returned to the tree, because its direct copies were late.
    Counter "rumormill_tree_direct_fallbacks_total" => counters.direct_fallbacks;
    /// Times that the next member took over for a forwarder that did not ack in time.
    Counter "rumormill_tree_takeovers_total" => counters.takeovers;
    /// Copies that asked for no ack, because too many were unacked.
    Counter "rumormill_tree_untracked_total" => counters.untracked;
    /// Requests for batches that the tree did not bring.
    Counter "rumormill_tree_repair_requests_total" => counters.repair_requests;
    /// Messages that this node has published on topics of the cluster.
    Counter "rumormill_cluster_topic_published_total" => counters.topic_published;
    /// Topic messages in gaps: lost if they never reached this node, subscriber if one was too slow or
    /// could not decode them.
    Counter "rumormill_cluster_topic_missed_total" ["reason"] =>
        [("lost", counters.topic_lost), ("subscriber", counters.topic_missed)];
};

pub(crate) const GAPS: &[Family<Gossip>] = families! { |gossip|
    /// Gaps that subscribers of topics got. One that all subscribers get counts once. limits.md
    /// explains the reasons.
    Counter "rumormill_cluster_topic_gaps_total" ["reason"] => gossip.topic_gaps();
};

pub(crate) const PROTOCOLS: &[Family<rumormill_protocol::Stats>] = families! { |stats|
    /// Calls and streams that this node was asked to serve: ok, failed, panicked, busy, denied, invalid,
    /// expired, cancelled, unavailable, or spilled from the caller's zone to other members.
    Counter "rumormill_protocol_requests_total" ["protocol", "outcome"] => by_protocol(stats, outcomes);
    /// Calls that wait for a handler.
    Gauge "rumormill_protocol_queued" ["protocol"] => by_protocol(stats, |protocol| protocol.queued);
    /// Handlers that run, or streams that are open.
    Gauge "rumormill_protocol_running" ["protocol"] => by_protocol(stats, |protocol| protocol.running);
    /// The time from the arrival of a call to the end of its handler.
    Histogram "rumormill_protocol_call_seconds" ["protocol"] =>
        by_protocol(stats, |protocol| &protocol.latency);
    /// Received requests for unknown protocols, and malformed ones.
    Counter "rumormill_protocol_refused_total" ["reason"] =>
        [("unknown", stats.unknown), ("malformed", stats.malformed)];
    /// Calls and streams of this node that got no reply of their handler.
    Counter "rumormill_protocol_call_errors_total" ["reason"] => by_variant(&stats.errors);
    /// Streams that were dropped, and have then ended before the peer acked all flushed bytes.
    Counter "rumormill_protocol_streams_abandoned_total" => stats.abandoned_streams;
    /// Calls and opens of this node, each once for all its attempts: ok, failed with the handler's error,
    /// cancelled, or the kind of another error.
    Counter "rumormill_caller_calls_total" ["protocol", "outcome"] => by_called(stats, call_outcomes);
    /// The time from the start of a call of this node to its reply or error.
    Histogram "rumormill_caller_call_seconds" ["protocol"] => by_called(stats, |calls| &calls.latency);
    /// Attempts of calls to a service or an owner that have followed a failed or refused one.
    Counter "rumormill_caller_retries_total" ["protocol"] => by_called(stats, |calls| calls.retries);
    /// Attempts that have begun beside a late one.
    Counter "rumormill_caller_hedges_total" ["protocol"] => by_called(stats, |calls| calls.hedges);
    /// How often this node has left a member out that failed calls, was unavailable, or refused the protocol.
    Counter "rumormill_caller_members_left_out_total" ["protocol"] => by_called(stats, |calls| calls.left_out);
};

pub(crate) const STATE: &[Family<rumormill_state::Stats>] = families! { |stats|
    /// Bytes of the states of all members that this node holds; the limit is state.max_total.
    Gauge "rumormill_state_bytes" => stats.bytes;
    /// Live members of which this node holds only tags and readiness because of that limit.
    Gauge "rumormill_state_skipped" => stats.skipped;
    /// Versions of states that this node has signed (local) or accepted (remote).
    Counter "rumormill_state_versions_total" ["origin"] =>
        [("local", stats.signed), ("remote", stats.accepted)];
    /// Versions and messages of states that were dropped: forged, malformed, over_quota or overflowed.
    Counter "rumormill_state_dropped_total" ["reason"] => [
        ("forged", stats.forged),
        ("malformed", stats.malformed),
        ("over_quota", stats.over_quota),
        ("overflowed", stats.overflowed),
    ];
};

pub(crate) const ADMISSION: &[Family<AdmissionMetrics>] = families! { |admission|
    /// When the ticket of the node ends, in seconds since 1970; no sample if it has none.
    Gauge "rumormill_ticket_expiry_timestamp_seconds" => admission.ticket_expires.map(|end| end.0);
    /// The lifetime of that ticket. The node renews it when half of this is left.
    Gauge "rumormill_ticket_lifetime_seconds" => admission.ticket_lifetime;
    /// When the next certificate of a listener or the uplink ends, overdue ones first; no sample without one.
    Gauge "rumormill_certificate_expiry_timestamp_seconds" => admission.certificate_expires.map(|end| end.0);
    /// The time from the start of that certificate to its end.
    Gauge "rumormill_certificate_lifetime_seconds" => admission.certificate_lifetime;
    /// Certificates of peers that a listener has refused, or for which a connection was closed.
    Counter "rumormill_certificates_refused_total" => admission.certificates_refused;
    /// Revocations that the node knows. All members have the same number within seconds.
    Gauge "rumormill_revoked_tickets" => admission.revoked;
};

impl Metrics {
    pub(crate) fn of(endpoint: &Endpoint, gossip: &Gossip, members: &[MemberInfo]) -> Self {
        Self {
            node: endpoint.node(),
            endpoint: endpoint.snapshot(),
            gossip: gossip.counters(),
            unsent: gossip.unsent(),
            pool: endpoint.pool().snapshot(),
            members: count_by_status(members),
        }
    }

    /// Returns all metrics in the text format of Prometheus, version 0.0.4.
    pub fn prometheus(&self) -> String {
        page(NODE, self) + &process_page()
    }
}

impl AdmissionMetrics {
    pub(crate) fn with_certificates(self, monitor: &ExpiryMonitor) -> Self {
        let dates = monitor.check();
        Self {
            certificates_refused: monitor.refusals(),
            certificate_expires: dates.map(|dates| dates.end),
            certificate_lifetime: dates.map(Validity::lifetime),
            ..self
        }
    }

    pub(crate) fn page(&self) -> String {
        page(ADMISSION, self)
    }
}

fn count_by_status(members: &[MemberInfo]) -> [(MemberStatus, usize); 4] {
    [MemberStatus::Alive, MemberStatus::Suspected, MemberStatus::Failed, MemberStatus::Left]
        .map(|status| (status, members.iter().filter(|member| member.standing == status).count()))
}

fn by_class<'a, S>(
    node: &'a Metrics,
    samples: impl Fn(&'a ClassSnapshot) -> S,
) -> Vec<(&'static str, S)> {
    CLASSES.into_iter().zip(node.endpoint.classes.iter().map(samples)).collect()
}

fn by_scheme<'a, S>(
    node: &'a Metrics,
    samples: impl Fn(&'a TransportSnapshot) -> S,
) -> Vec<(&'a str, S)> {
    node.endpoint
        .transports
        .iter()
        .map(|transport| (&*transport.scheme, samples(transport)))
        .collect()
}

fn by_protocol<'a, S>(
    stats: &'a rumormill_protocol::Stats,
    samples: impl Fn(&'a ProtocolStats) -> S,
) -> Vec<(&'a str, S)> {
    stats.served.iter().map(|(name, protocol)| (&**name, samples(protocol))).collect()
}

fn by_called<'a, S>(
    stats: &'a rumormill_protocol::Stats,
    samples: impl Fn(&'a CallStats) -> S,
) -> Vec<(&'a str, S)> {
    stats.called.iter().map(|(name, calls)| (&**name, samples(calls))).collect()
}

fn by_reason(counts: &[(impl std::fmt::Debug, u64)]) -> Vec<(String, u64)> {
    by_variant(counts.iter().map(|(reason, count)| (reason, *count)))
}

fn open_conns(node: &Metrics) -> u64 {
    let links = node.endpoint.links;
    (links.dialled + links.accepted).saturating_sub(links.ended)
}

fn gossip_refused(gossip: &Counters) -> [(&'static str, u64); 10] {
    [
        ("denied", gossip.denied),
        ("malformed", gossip.malformed),
        ("forged", gossip.forged),
        ("stale", gossip.stale),
        ("undated", gossip.undated),
        ("full", gossip.full),
        ("unknown", gossip.unknown),
        ("excessive", gossip.excessive),
        ("unserved", gossip.unserved),
        ("unwanted", gossip.unwanted),
    ]
}

fn rumors_refused(gossip: &Counters) -> [(&'static str, u64); 4] {
    [
        ("unknown", gossip.rumors_unknown),
        ("stale", gossip.rumors_stale),
        ("excessive", gossip.rumors_excessive),
        ("unserved", gossip.rumors_unserved),
    ]
}

fn outcomes(stats: &ProtocolStats) -> [(&'static str, u64); 10] {
    [
        ("ok", stats.ok),
        ("failed", stats.failed),
        ("panicked", stats.panicked),
        ("busy", stats.busy),
        ("denied", stats.denied),
        ("invalid", stats.invalid),
        ("expired", stats.expired),
        ("cancelled", stats.cancelled),
        ("unavailable", stats.unavailable),
        ("spilled", stats.spilled),
    ]
}

fn call_outcomes(stats: &CallStats) -> Vec<(String, u64)> {
    let ends = [("ok", stats.ok), ("failed", stats.failed), ("cancelled", stats.cancelled)];
    let ends = ends.into_iter().map(|(outcome, count)| (outcome.to_owned(), count));
    ends.chain(by_variant(stats.errors.iter().map(|(kind, count)| (kind, *count)))).collect()
}

/// The classes in the order of [`Class`](rumormill_endpoint::Class).
const CLASSES: [&str; 3] = ["control", "gossip", "bulk"];
