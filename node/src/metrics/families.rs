//! The table of a node's metrics, from which the page and its reference are made.

use std::fmt::Debug;

use rumormill_endpoint::{ClassSnapshot, TransportSnapshot};
use rumormill_gossip::Counters;

use super::{
    Family,
    MetricType::{Counter, Gauge, Histogram},
    Metrics, Series,
};

pub(super) const FAMILIES: &[Family<Metrics>] = &[
    Family {
        name: BUILD_INFO,
        kind: Gauge,
        labels: &["version"],
        help: "Always 1; the label is the version of the node.",
        fill: |_, series| build_info(series),
    },
    Family {
        name: "rumormill_members",
        kind: Gauge,
        labels: &["standing"],
        help: "Other known members, by status.",
        fill: members,
    },
    Family {
        name: "rumormill_messages_sent_total",
        kind: Counter,
        labels: &["class"],
        help: "Messages that were accepted for sending. Each is carried, uncertain, dropped or in flight.",
        fill: |metrics, series| each_class(metrics, series, |class| class.sent),
    },
    Family {
        name: "rumormill_messages_carried",
        kind: Gauge,
        labels: &["class"],
        help: "Messages that a transport has accepted since the start. The number falls if some turn out not to have left, and are sent again.",
        fill: |metrics, series| each_class(metrics, series, |class| class.carried),
    },
    Family {
        name: "rumormill_messages_in_flight",
        kind: Gauge,
        labels: &["class"],
        help: "Messages that were accepted for sending and are neither carried, uncertain nor dropped yet.",
        fill: |metrics, series| each_class(metrics, series, ClassSnapshot::in_flight),
    },
    Family {
        name: "rumormill_messages_uncertain_total",
        kind: Counter,
        labels: &["class"],
        help: "Messages that may or may not have arrived, since their conn broke.",
        fill: |metrics, series| each_class(metrics, series, |class| class.uncertain),
    },
    Family {
        name: "rumormill_messages_dropped_total",
        kind: Counter,
        labels: &["class", "reason"],
        help: "Messages that were accepted for sending and never left.",
        fill: dropped,
    },
    Family {
        name: "rumormill_messages_delivered_total",
        kind: Counter,
        labels: &["class"],
        help: "Received messages that the application has taken.",
        fill: |metrics, series| each_class(metrics, series, |class| class.delivered),
    },
    Family {
        name: "rumormill_messages_overflowed_total",
        kind: Counter,
        labels: &["class"],
        help: "Received messages that were dropped because the application did not take them in time, or they were too long.",
        fill: |metrics, series| each_class(metrics, series, |class| class.overflowed),
    },
    Family {
        name: "rumormill_rejected_total",
        kind: Counter,
        labels: &["reason"],
        help: "Received frames and handshakes that were refused.",
        fill: |metrics, series| by_reason(&metrics.endpoint.rejected, series, None),
    },
    Family {
        name: "rumormill_questions_repeated_total",
        kind: Counter,
        labels: &[],
        help: "Requests that were sent again.",
        fill: |metrics, series| series.put(&[], metrics.endpoint.repeated),
    },
    Family {
        name: "rumormill_conns",
        kind: Gauge,
        labels: &[],
        help: "Open conns, before and after their handshake.",
        fill: |metrics, series| {
            let links = metrics.endpoint.links;
            series.put(&[], (links.dialled + links.accepted).saturating_sub(links.ended));
        },
    },
    Family {
        name: "rumormill_conns_opened_total",
        kind: Counter,
        labels: &["by"],
        help: "Conns that this node has dialled or accepted.",
        fill: |metrics, series| {
            series.put(&["dialled"], metrics.endpoint.links.dialled);
            series.put(&["accepted"], metrics.endpoint.links.accepted);
        },
    },
    Family {
        name: "rumormill_conns_verified_total",
        kind: Counter,
        labels: &[],
        help: "Conns whose peer has been authenticated.",
        fill: |metrics, series| series.put(&[], metrics.endpoint.links.verified),
    },
    Family {
        name: "rumormill_dials_failed_total",
        kind: Counter,
        labels: &[],
        help: "Dials that failed.",
        fill: |metrics, series| series.put(&[], metrics.endpoint.links.failed_dials),
    },
    Family {
        name: "rumormill_dials_retried_total",
        kind: Counter,
        labels: &[],
        help: "Dials that were second or later attempts.",
        fill: |metrics, series| series.put(&[], metrics.endpoint.links.retries),
    },
    Family {
        name: "rumormill_transport_conns",
        kind: Gauge,
        labels: &["scheme"],
        help: "Open conns whose peer has been authenticated.",
        fill: |metrics, series| each_transport(metrics, series, |transport| transport.active),
    },
    Family {
        name: "rumormill_transport_conns_dialled_total",
        kind: Counter,
        labels: &["scheme"],
        help: "Conns that this node has dialled, and whose peer has been authenticated.",
        fill: |metrics, series| each_transport(metrics, series, |transport| transport.dialled),
    },
    Family {
        name: "rumormill_transport_conns_accepted_total",
        kind: Counter,
        labels: &["scheme"],
        help: "Conns that this node has accepted, and whose peer has been authenticated.",
        fill: |metrics, series| each_transport(metrics, series, |transport| transport.accepted),
    },
    Family {
        name: "rumormill_transport_dials_failed_total",
        kind: Counter,
        labels: &["scheme", "reason"],
        help: "Dials that failed, with their handshakes.",
        fill: |metrics, series| {
            for transport in &metrics.endpoint.carriers {
                by_reason(&transport.unopened, series, Some(&transport.scheme));
            }
        },
    },
    Family {
        name: "rumormill_transport_conns_broken_total",
        kind: Counter,
        labels: &["scheme", "reason"],
        help: "Conns that ended before both sides had closed them.",
        fill: |metrics, series| {
            for transport in &metrics.endpoint.carriers {
                by_reason(&transport.broken, series, Some(&transport.scheme));
            }
        },
    },
    Family {
        name: "rumormill_transport_frames_total",
        kind: Counter,
        labels: &["scheme", "direction"],
        help: "Frames after the handshake, valid or not.",
        fill: |metrics, series| {
            for TransportSnapshot { scheme, frames_in, frames_out, .. } in
                &metrics.endpoint.carriers
            {
                series.put(&[scheme, "in"], frames_in);
                series.put(&[scheme, "out"], frames_out);
            }
        },
    },
    Family {
        name: "rumormill_transport_bytes_total",
        kind: Counter,
        labels: &["scheme", "direction"],
        help: "Bytes of frames after the handshake.",
        fill: |metrics, series| {
            for TransportSnapshot { scheme, bytes_in, bytes_out, .. } in &metrics.endpoint.carriers
            {
                series.put(&[scheme, "in"], bytes_in);
                series.put(&[scheme, "out"], bytes_out);
            }
        },
    },
    Family {
        name: "rumormill_transport_dial_seconds",
        kind: Histogram,
        labels: &["scheme"],
        help: "Duration of successful dials.",
        fill: |metrics, series| {
            for transport in &metrics.endpoint.carriers {
                series.put_histogram(&[&transport.scheme], &transport.dial);
            }
        },
    },
    Family {
        name: "rumormill_transport_greeting_seconds",
        kind: Histogram,
        labels: &["scheme"],
        help: "Duration of successful handshakes after dials.",
        fill: |metrics, series| {
            for transport in &metrics.endpoint.carriers {
                series.put_histogram(&[&transport.scheme], &transport.greeting);
            }
        },
    },
    Family {
        name: "rumormill_transport_round_trip_seconds",
        kind: Histogram,
        labels: &["scheme"],
        help: "Time from a request to its reply, queues included.",
        fill: |metrics, series| {
            for transport in &metrics.endpoint.carriers {
                series.put_histogram(&[&transport.scheme], &transport.round_trip);
            }
        },
    },
    Family {
        name: "rumormill_gossip_refused_total",
        kind: Counter,
        labels: &["reason"],
        help: "Membership records, accusations and messages that had no effect. The reason `stale` is normal.",
        fill: refused,
    },
    Family {
        name: "rumormill_gossip_unspread_total",
        kind: Counter,
        labels: &[],
        help: "Updates of members that were dropped before they were sent often enough, because there were too many.",
        fill: |metrics, series| series.put(&[], metrics.gossip.spread_dropped),
    },
    Family {
        name: "rumormill_gossip_unsent_total",
        kind: Counter,
        labels: &[],
        help: "Membership messages that were not sent because there were too many. They are repeated.",
        fill: |metrics, series| series.put(&[], metrics.gossip.unsent + metrics.unsent),
    },
    Family {
        name: "rumormill_rumors_refused_total",
        kind: Counter,
        labels: &["reason"],
        help: "Rumors, ids of rumors and requests for them that were ignored. The reason `stale` is normal.",
        fill: rumors_refused,
    },
    Family {
        name: "rumormill_rumors_unspread_total",
        kind: Counter,
        labels: &[],
        help: "Rumors that were dropped from packets before they were sent often enough, because there were too many. Members request them.",
        fill: |metrics, series| series.put(&[], metrics.gossip.rumors_unspread),
    },
    Family {
        name: "rumormill_rumors_displaced_total",
        kind: Counter,
        labels: &[],
        help: "Rumors that were not kept for the configured time, because of the limit on their bytes.",
        fill: |metrics, series| series.put(&[], metrics.gossip.rumors_displaced),
    },
    Family {
        name: "rumormill_rumors_unasked_total",
        kind: Counter,
        labels: &[],
        help: "Announced rumors that were not requested, because too many requests were open.",
        fill: |metrics, series| series.put(&[], metrics.gossip.rumors_unasked),
    },
    Family {
        name: "rumormill_rumors_unanswered_total",
        kind: Counter,
        labels: &[],
        help: "Announced rumors that no member sent in time.",
        fill: |metrics, series| series.put(&[], metrics.gossip.rumors_unanswered),
    },
    Family {
        name: "rumormill_rumors_lost_total",
        kind: Counter,
        labels: &[],
        help: "Rumors that were given up: the numbers in all gap events.",
        fill: |metrics, series| series.put(&[], metrics.gossip.rumors_lost),
    },
    Family {
        name: "rumormill_pool_conns",
        kind: Gauge,
        labels: &["state"],
        help: "Conns for raw requests that are checked out (active) or idle.",
        fill: |metrics, series| {
            series.put(&["active"], metrics.pool.active);
            series.put(&["idle"], metrics.pool.idle);
        },
    },
    Family {
        name: "rumormill_pool_waiting",
        kind: Gauge,
        labels: &[],
        help: "Checkouts that wait for a conn.",
        fill: |metrics, series| series.put(&[], metrics.pool.waiting),
    },
    Family {
        name: "rumormill_pool_targets",
        kind: Gauge,
        labels: &[],
        help: "Targets with conns that are checked out, idle or waited for.",
        fill: |metrics, series| series.put(&[], metrics.pool.targets),
    },
    Family {
        name: "rumormill_pool_checkouts_total",
        kind: Counter,
        labels: &["conn"],
        help: "Checkouts that got a conn: a new one (created) or an idle one (reused).",
        fill: |metrics, series| {
            series.put(&["created"], metrics.pool.created);
            series.put(&["reused"], metrics.pool.reused);
        },
    },
    Family {
        name: "rumormill_pool_dials_failed_total",
        kind: Counter,
        labels: &[],
        help: "Dials of the pool that failed.",
        fill: |metrics, series| series.put(&[], metrics.pool.failed_dials),
    },
    Family {
        name: "rumormill_pool_conns_ended_total",
        kind: Counter,
        labels: &["reason"],
        help: "Conns of the pool that were closed or broke.",
        fill: |metrics, series| by_reason(&metrics.pool.ended, series, None),
    },
];

pub(super) fn build_info(series: &mut Series<'_>) {
    series.put(&[env!("CARGO_PKG_VERSION")], 1);
}

fn members(metrics: &Metrics, series: &mut Series<'_>) {
    for (standing, count) in metrics.members {
        series.put(&[&snake(&standing)], count);
    }
}

fn each_class(metrics: &Metrics, series: &mut Series<'_>, number: fn(&ClassSnapshot) -> u64) {
    for (name, class) in CLASSES.iter().zip(&metrics.endpoint.classes) {
        series.put(&[name], number(class));
    }
}

fn dropped(metrics: &Metrics, series: &mut Series<'_>) {
    for (name, class) in CLASSES.iter().zip(&metrics.endpoint.classes) {
        by_reason(&class.dropped, series, Some(name));
    }
}

fn each_transport(
    metrics: &Metrics,
    series: &mut Series<'_>,
    number: fn(&TransportSnapshot) -> u64,
) {
    for transport in &metrics.endpoint.carriers {
        series.put(&[&transport.scheme], number(transport));
    }
}

/// Writes a series for each reason, with `first` as the label before it if it is set.
fn by_reason<T: Debug>(counts: &[(T, u64)], series: &mut Series<'_>, first: Option<&str>) {
    for (reason, count) in counts {
        let reason = snake(reason);
        let labels: Vec<_> = first.into_iter().chain([&*reason]).collect();
        series.put(&labels, count);
    }
}

fn refused(metrics: &Metrics, series: &mut Series<'_>) {
    let Counters { denied, malformed, forged, stale, undated, full, .. } = metrics.gossip;
    let Counters { unknown, excessive, unserved, unwanted, .. } = metrics.gossip;
    series.put(&["denied"], denied);
    series.put(&["malformed"], malformed);
    series.put(&["forged"], forged);
    series.put(&["stale"], stale);
    series.put(&["undated"], undated);
    series.put(&["full"], full);
    series.put(&["unknown"], unknown);
    series.put(&["excessive"], excessive);
    series.put(&["unserved"], unserved);
    series.put(&["unwanted"], unwanted);
}

fn rumors_refused(metrics: &Metrics, series: &mut Series<'_>) {
    let Counters { rumors_unknown, rumors_stale, rumors_excessive, rumors_unserved, .. } =
        metrics.gossip;
    series.put(&["unknown"], rumors_unknown);
    series.put(&["stale"], rumors_stale);
    series.put(&["excessive"], rumors_excessive);
    series.put(&["unserved"], rumors_unserved);
}

/// Returns the name of a variant as the value of a label: `TooLarge` becomes `too_large`.
pub(crate) fn snake(variant: &impl Debug) -> String {
    let mut text = String::new();
    for letter in format!("{variant:?}").chars() {
        if letter.is_ascii_uppercase() && !text.is_empty() {
            text.push('_');
        }
        text.push(letter.to_ascii_lowercase());
    }
    text
}

pub(super) const BUILD_INFO: &str = "rumormill_build_info";
/// The classes in the order of [`Class`](rumormill_endpoint::Class).
const CLASSES: [&str; 3] = ["control", "gossip", "bulk"];
