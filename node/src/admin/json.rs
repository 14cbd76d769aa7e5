//! The node, its members and its events as JSON.

use std::{
    fmt::Debug,
    time::{SystemTime, UNIX_EPOCH},
};

use base64::{Engine, engine::general_purpose::STANDARD};
use rumormill_endpoint::{ClassSnapshot, RecentRefusal, TransportSnapshot};
use rumormill_gossip::{Event, Gap, MemberStatus, Rumor, RumorEvent, RumorId};
use rumormill_identity::Timestamp;
use rumormill_transport_api::{Addr, Histogram};
use serde_json::{Map, Value, json};

use super::{known_member::KnownMember, node_api::NodeInfo};
use crate::{
    admin_server::MirroredMessage,
    config::Difference,
    node::{JoinAttempt, LastReload, Metrics, snake},
};

/// The node.
pub(super) fn node(info: &NodeInfo) -> Value {
    json!({
        "node": info.node.to_string(),
        "name": info.name,
        "cluster": info.cluster,
        "addresses": texts(info.addresses()),
        "advertised": texts(&info.advertised),
        "listen": texts(&info.listen),
        "ready": info.is_ready,
        "version": env!("CARGO_PKG_VERSION"),
    })
}

/// The node, the number of members by status, and what became of messages.
pub(super) fn status(
    info: &NodeInfo,
    metrics: &Metrics,
    reload: Option<LastReload>,
    attempts: &[JoinAttempt],
) -> Value {
    let members: Map<_, _> = metrics
        .members
        .iter()
        .map(|(status, count)| (member_status(*status).into(), json!(count)))
        .collect();
    let classes = ["control", "gossip", "bulk"].into_iter().zip(&metrics.endpoint.classes);
    let messages: Map<_, _> =
        classes.map(|(name, snapshot)| (name.into(), class(snapshot))).collect();
    let transports = metrics.endpoint.carriers.iter();
    let transports: Map<_, _> =
        transports.map(|it| (it.scheme.as_ref().into(), transport(it))).collect();
    let rejected: u64 = metrics.endpoint.rejected.iter().map(|(_, count)| count).sum();
    let mut status = node(info);
    status["members"] = members.into();
    status["messages"] = messages.into();
    status["transports"] = transports.into();
    status["rejected"] = rejected.into();
    status["rumors_lost"] = metrics.gossip.rumors_lost.into();
    status["last_reload"] = reload.map_or(Value::Null, |reload| {
        let applied = json!({ "applied": reload.is_applied });
        with_time(applied, reload.at)
    });
    status["rejected_by_reason"] = by_reason(&metrics.endpoint.rejected);
    status["join_attempts"] = attempts.iter().map(join_attempt).collect();
    status
}

fn join_attempt(attempt: &JoinAttempt) -> Value {
    let (node, reason) = match &attempt.outcome {
        Ok(node) => (Some(node.to_string()), None),
        Err(reason) => (None, Some(reason)),
    };
    let address = attempt.address.to_string();
    let attempt_json = json!({ "address": address, "node": node, "reason": reason });
    with_time(attempt_json, attempt.at)
}

fn class(class: &ClassSnapshot) -> Value {
    let dropped: u64 = class.dropped.iter().map(|(_, count)| count).sum();
    json!({
        "sent": class.sent,
        "carried": class.carried,
        "in_flight": class.in_flight(),
        "uncertain": class.uncertain,
        "dropped": dropped,
        "dropped_by_reason": by_reason(&class.dropped),
        "delivered": class.delivered,
        "overflowed": class.overflowed,
    })
}

fn transport(transport: &TransportSnapshot) -> Value {
    let failed: u64 = transport.unopened.iter().map(|(_, count)| count).sum();
    json!({
        "conns": transport.active,
        "dialled": transport.dialled,
        "accepted": transport.accepted,
        "failed_dials": failed,
        "bytes_in": transport.bytes_in,
        "bytes_out": transport.bytes_out,
        "round_trip_seconds": round_trip(&transport.round_trip),
    })
}

/// The counts that are not 0, by reason.
fn by_reason<T: Debug>(counts: &[(T, u64)]) -> Value {
    let counts = counts.iter().filter(|(_, count)| 0 < *count);
    let counts = counts.map(|(reason, count)| (snake(reason), json!(count)));
    Value::Object(counts.collect())
}

/// The peers that this node has refused, and those that have refused it, the latest first.
pub(super) fn refusals(refusals: &[RecentRefusal]) -> Value {
    let refusal = |it: &RecentRefusal| {
        json!({
            "address": it.addr.to_string(),
            "node": it.node.map(|node| node.to_string()),
            "by_peer": it.is_by_peer,
            "reason": it.reason,
            "count": it.count,
            "age_seconds": it.age.as_secs_f64(),
        })
    };
    refusals.iter().map(refusal).collect()
}

fn round_trip(times: &Histogram) -> Value {
    match times.count() {
        0 => Value::Null,
        count => json!({
            "count": count,
            "p50": times.quantile(0.5).as_secs_f64(),
            "p99": times.quantile(0.99).as_secs_f64(),
        }),
    }
}

/// A membership event. One about a member has its name and addresses; null if they are not known.
pub(super) fn member_event(event: &Event, member: Option<&KnownMember>) -> Value {
    let mut value = self::event(event);
    if value["node"].is_string() {
        value["name"] = member.map(|member| &*member.name).into();
        value["addresses"] = member.map(|member| texts(&member.addresses)).into();
    }
    value
}

fn event(event: &Event) -> Value {
    let of = |name: &str, node: &dyn ToString| json!({ "event": name, "node": node.to_string() });
    match event {
        Event::Joined(node) => of("joined", node),
        Event::Cleared(node) => of("cleared", node),
        Event::Returned(node) => of("returned", node),
        Event::Updated(node) => of("updated", node),
        Event::Described(node) => of("described", node),
        Event::Left(node) => of("left", node),
        Event::Suspected { node, by } => {
            json!({ "event": "suspected", "node": node.to_string(), "by": by.to_string() })
        }
        Event::Failed { node, by } => {
            json!({ "event": "failed", "node": node.to_string(), "by": by.to_string() })
        }
        // Two processes run with the key of this member.
        Event::NameConflict { holder, rival, .. } if holder == rival => of("conflict", holder),
        Event::NameConflict { name, holder, rival } => json!({
            "event": "name_conflict",
            "name": name,
            "holder": holder.to_string(),
            "rival": rival.to_string(),
        }),
        Event::IdentityConflict { version, session } => json!({
            "event": "identity_conflict",
            "started_ms": version.epoch,
            "version": version.n,
            "session": session,
            // Many programs round numbers of 64 bits.
            "session_text": session.to_string(),
        }),
    }
}

/// A rumor, or rumors that were lost or missed.
pub(super) fn rumor_event(event: &RumorEvent, max_payload: usize) -> Value {
    match event {
        RumorEvent::Rumor(Rumor { origin, epoch, number, bytes, .. }) => json!({
            "event": "rumor",
            "origin": origin.to_string(),
            "epoch": epoch,
            "number": number,
            "bytes": bytes.len(),
            "payload": payload(start(bytes, max_payload)),
        }),
        RumorEvent::Gap(Gap { origin, epoch, from, to }) => json!({
            "event": "gap",
            "origin": origin.to_string(),
            "epoch": epoch,
            "from": from,
            "to": to,
        }),
        RumorEvent::Missed(count) => missed("rumors", *count),
    }
}

/// A message of an application.
pub(super) fn message(message: &MirroredMessage, max_payload: usize) -> Value {
    json!({
        "event": "message",
        "from": message.from.to_string(),
        "via": message.via.to_string(),
        "question": message.is_request,
        "bytes": message.len,
        "payload": payload(start(&message.bytes, max_payload)),
    })
}

/// Adds to an event when it happened: as milliseconds since 1970, and in RFC 3339.
pub(super) fn with_time(mut event: Value, at: SystemTime) -> Value {
    let since_epoch = at.duration_since(UNIX_EPOCH).unwrap_or_default();
    let second = Timestamp(since_epoch.as_secs()).to_string();
    event["at_ms"] = u64::try_from(since_epoch.as_millis()).unwrap_or(u64::MAX).into();
    event["time"] =
        format!("{}.{:03}Z", second.trim_end_matches('Z'), since_epoch.subsec_millis()).into();
    event
}

/// The number of events that a slow client has missed.
pub(super) fn missed(what: &str, count: u64) -> Value {
    json!({ "event": "missed", "what": what, "count": count })
}

/// The last line of a stream, when the node ends it.
pub(super) fn end() -> Value {
    json!({ "event": "end", "reason": "the node has left" })
}

/// The id of a rumor.
pub(super) fn rumor_id(id: RumorId) -> Value {
    json!({ "origin": id.origin.to_string(), "epoch": id.epoch, "number": id.number })
}

/// A key whose value has changed.
pub(super) fn difference(difference: &Difference) -> Value {
    let Difference { key, from, to } = difference;
    let [from, to] = [from, to].map(|value| value.as_ref().map(ToString::to_string));
    json!({ "key": key, "from": from, "to": to })
}

/// Bytes as text if they are UTF-8, and otherwise in base64. The other field is null.
pub(super) fn payload(bytes: &[u8]) -> Value {
    let text = std::str::from_utf8(bytes).ok();
    json!({ "text": text, "base64": text.is_none().then(|| STANDARD.encode(bytes)) })
}

/// Returns the first bytes of a payload, at most `max`. Text ends with a whole character.
fn start(bytes: &[u8], max: usize) -> &[u8] {
    match std::str::from_utf8(bytes) {
        Ok(text) => {
            let end = (0..=max.min(text.len())).rev().find(|end| text.is_char_boundary(*end));
            &bytes[..end.unwrap_or_default()]
        }
        Err(_) => &bytes[..max.min(bytes.len())],
    }
}

pub(super) fn texts(addresses: &[Addr]) -> Value {
    addresses.iter().map(ToString::to_string).collect()
}

pub(super) fn member_status(status: MemberStatus) -> &'static str {
    match status {
        MemberStatus::Alive => "alive",
        MemberStatus::Suspected => "suspected",
        MemberStatus::Failed => "failed",
        MemberStatus::Left => "left",
    }
}

#[cfg(test)]
mod tests {
    use rumormill_transport_api::NodeId;

    use super::*;
    use rumormill_transport_api::json_line;

    #[test]
    fn events_have_their_time_in_two_forms() {
        let at = UNIX_EPOCH + std::time::Duration::from_millis(86_400_007);
        let expected = json!({ "at_ms": 86_400_007, "time": "1970-01-02T00:00:00.007Z" });
        assert_eq!(with_time(json!({}), at), expected);
    }

    #[test]
    fn payload_is_text_if_it_is_utf8() {
        assert_eq!(payload(b"caf\xc3\xa9"), json!({ "text": "café", "base64": null }));
        assert_eq!(payload(b"\xff\x00"), json!({ "text": null, "base64": "/wA=" }));
        assert_eq!(payload(b""), json!({ "text": "", "base64": null }));
        let starts = [0, 4, 5, 99].map(|max| start("café".as_bytes(), max).len());
        assert_eq!((starts, start(b"\xff\x00", 1)), ([0, 3, 5, 5], &b"\xff"[..]));
    }

    #[test]
    fn events_have_their_name_and_nodes() {
        let (node, by) = (NodeId([1; 32]), NodeId([2; 32]));
        let value = event(&Event::Failed { node, by });
        assert_eq!(value["event"], "failed");
        assert_eq!(
            (value["node"].as_str(), value["by"].as_str()),
            (Some(&*node.to_string()), Some(&*by.to_string()))
        );
        let name = "\u{1b}[31m".into();
        let value = event(&Event::NameConflict { name, holder: node, rival: by });
        assert!(json_line(&value).contains(r#""name":"\u001b[31m""#), "{value}");
    }
}
