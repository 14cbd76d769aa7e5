//! What a node prints: events, rumors and messages, as text or as JSON.

use rumormill_endpoint::Message;
use rumormill_gossip::{Gap, MemberInfo, Rumor};
use rumormill_transport_api::{Addr, NodeId};
use serde_json::{Value, json};

use crate::{output::with_payload, quantity::counted, timestamp};
use rumormill_transport_api::json_line;

/// The format of printed lines.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum OutputFormat {
    Json,
    Text,
}

/// Something that a node prints.
#[derive(Debug)]
pub(super) enum PrintedEvent<'a> {
    /// Rumors that are lost.
    Gap(&'a Gap),
    Listening(&'a Addr),
    Member {
        what: &'static str,
        node: NodeId,
        by: Option<NodeId>,
        info: Option<&'a MemberInfo>,
    },
    Message(&'a Message),
    /// Lines or events that were dropped, because they were not taken in time.
    Missed(u64),
    NameConflict {
        name: &'a str,
        holder: NodeId,
        rival: NodeId,
    },
    Ready,
    Rumor(&'a Rumor),
    Started {
        node: NodeId,
        name: &'a str,
        cluster: &'a str,
    },
}

impl OutputFormat {
    /// Formats an event that happens now.
    pub(super) fn line(self, event: &PrintedEvent<'_>) -> String {
        let time = timestamp::now();
        match self {
            Self::Json => {
                let mut object = event.object();
                object["time"] = time.into();
                json_line(&object)
            }
            Self::Text => match event {
                // Scripts wait for these lines, and read the addresses from them.
                PrintedEvent::Started { .. } | PrintedEvent::Listening(_) | PrintedEvent::Ready => {
                    event.text()
                }
                PrintedEvent::Missed(_) => format!("{} until {time}", event.text()),
                _ => format!("{time} {}", event.text()),
            },
        }
    }
}

impl PrintedEvent<'_> {
    /// Returns one printable line, whatever peers have sent.
    fn text(&self) -> String {
        match self {
            Self::Gap(gap) => {
                let Gap { origin, from, to, .. } = gap;
                format!("gap in the rumors from {origin}: {from} to {to} are lost")
            }
            Self::Listening(addr) => format!("listening on {addr}"),
            Self::Member { what, node, by, info } => {
                let name = info.map(|info| &*info.name).filter(|name| !name.is_empty());
                let name = name.map(|name| format!(" {name:?}")).unwrap_or_default();
                let by = by.map(|by| format!(" by {by}")).unwrap_or_default();
                format!("{what} {node}{name}{by}")
            }
            Self::Message(Message { from, bytes, question, .. }) => {
                let what = if question.is_some() { "question" } else { "message" };
                format!("{what} from {from}: {}", payload_text(bytes))
            }
            Self::Missed(count) => format!("missed {}", counted(*count, "line")),
            Self::NameConflict { name, holder, rival } => {
                format!("conflict of the name {name:?}: {holder} has it, and {rival} uses it, too")
            }
            Self::Ready => "ready".into(),
            Self::Rumor(Rumor { origin, bytes, .. }) => {
                format!("rumor from {origin}: {}", payload_text(bytes))
            }
            Self::Started { node, name, cluster } => {
                let name = if name.is_empty() { "".into() } else { format!(" {name:?}") };
                format!("node {node}{name} of cluster {cluster:?}")
            }
        }
    }

    fn object(&self) -> Value {
        match self {
            Self::Gap(Gap { origin, epoch, from, to }) => {
                json!({ "event": "gap", "origin": id(origin), "epoch": epoch, "from": from, "to": to })
            }
            Self::Listening(addr) => json!({ "event": "listening", "address": addr.to_string() }),
            Self::Member { what, node, by, info } => member(what, node, by.as_ref(), *info),
            Self::Message(Message { from, via, bytes, question }) => {
                let event = if question.is_some() { "question" } else { "message" };
                let object = json!({ "event": event, "from": id(from), "via": via.to_string(),
                    "question": question.is_some() });
                with_payload(object, bytes)
            }
            Self::Missed(count) => json!({ "event": "missed", "count": count }),
            Self::NameConflict { name, holder, rival } => {
                let (holder, rival) = (id(holder), id(rival));
                json!({ "event": "name-conflict", "name": name, "holder": holder, "rival": rival })
            }
            Self::Ready => json!({ "event": "ready" }),
            Self::Rumor(Rumor { origin, epoch, number, bytes, .. }) => {
                let origin = id(origin);
                let object =
                    json!({ "event": "rumor", "origin": origin, "epoch": epoch, "number": number });
                with_payload(object, bytes)
            }
            Self::Started { node, name, cluster } => {
                json!({ "event": "started", "node": id(node), "name": name, "cluster": cluster })
            }
        }
    }
}

fn member(what: &str, node: &NodeId, by: Option<&NodeId>, info: Option<&MemberInfo>) -> Value {
    let addresses =
        info.map(|info| info.addresses.iter().map(ToString::to_string).collect::<Value>());
    json!({
        "event": what,
        "node": id(node),
        "by": by.map(id),
        "name": info.map(|info| &*info.name),
        "addresses": addresses,
    })
}

fn id(node: &NodeId) -> String {
    node.to_string()
}

/// Returns the beginning of a payload, escaped, so that it can neither control a terminal nor begin
/// a line.
fn payload_text(bytes: &[u8]) -> String {
    let (start, _) = bytes.split_at(bytes.len().min(MAX_PAYLOAD_BYTES));
    let is_whole = start.len() == bytes.len();
    let text = match std::str::from_utf8(start) {
        Ok(text) => Some(text),
        // `start` ends within a character.
        Err(error) if !is_whole && error.error_len().is_none() => {
            std::str::from_utf8(&start[..error.valid_up_to()]).ok()
        }
        Err(_) => None,
    };
    match (text, is_whole) {
        (Some(text), true) => format!("{text:?}"),
        (Some(text), false) => format!("{text:?}… ({} bytes)", bytes.len()),
        (None, _) => format!("{} of binary data", counted(bytes.len() as u64, "byte")),
    }
}

/// Bytes of a payload that are shown in text.
const MAX_PAYLOAD_BYTES: usize = 1000;

#[cfg(test)]
mod tests {
    use super::*;

    fn message(bytes: impl Into<bytes::Bytes>) -> Message {
        let via = std::sync::Arc::new("tcp://127.0.0.1:1".parse().unwrap());
        Message { from: NodeId([7; 32]), via, bytes: bytes.into(), question: None }
    }

    #[test]
    fn a_payload_is_one_printable_line() {
        let from = NodeId([7; 32]);
        for (bytes, expected) in [
            (b"hi".to_vec(), "\"hi\""),
            (b"a\nlistening on x\x1b[2J\"".to_vec(), r#""a\nlistening on x\u{1b}[2J\"""#),
            ("\u{202e}".into(), r#""\u{202e}""#),
            (b"\xff".to_vec(), "1 byte of binary data"),
        ] {
            let text = PrintedEvent::Message(&message(bytes)).text();
            assert_eq!(text, format!("message from {from}: {expected}"));
        }
        let long = PrintedEvent::Message(&message("ö".repeat(501))).text();
        assert!(long.ends_with("ö\"… (1002 bytes)"), "{long}");
        let cut = PrintedEvent::Message(&message(format!("x{}", "ö".repeat(501)))).text();
        assert!(cut.ends_with("ö\"… (1003 bytes)"), "{cut}");
        let long = PrintedEvent::Message(&message(vec![0xff; 5000])).text();
        assert!(long.ends_with(": 5000 bytes of binary data"), "{long}");
    }

    #[test]
    fn events_have_a_time_and_start_lines_stay_as_scripts_read_them() {
        let node = NodeId([7; 32]);
        let left = PrintedEvent::Member { what: "left", node, by: None, info: None };
        let line = OutputFormat::Text.line(&left);
        let (time, text) = line.split_once(' ').unwrap();
        assert_eq!(
            (time.len(), text),
            ("2026-12-18T07:00:00.123Z".len(), &*format!("left {node}"))
        );
        assert!(time.as_bytes()[10] == b'T' && time.ends_with('Z'), "{time}");
        let addr = "tcp://127.0.0.1:1".parse().unwrap();
        let listening = OutputFormat::Text.line(&PrintedEvent::Listening(&addr));
        assert_eq!(listening, "listening on tcp://127.0.0.1:1");
        assert_eq!(OutputFormat::Text.line(&PrintedEvent::Ready), "ready");
        let ready: Value =
            serde_json::from_str(&OutputFormat::Json.line(&PrintedEvent::Ready)).unwrap();
        assert_eq!(
            (&ready["event"], ready["time"].as_str().map(str::len)),
            (&json!("ready"), Some(24))
        );
    }

    #[test]
    fn json_has_the_whole_payload() {
        let parse = |event: &PrintedEvent<'_>| {
            serde_json::from_str::<Value>(&OutputFormat::Json.line(event)).unwrap()
        };
        let object = parse(&PrintedEvent::Message(&message("a\n\u{1b}")));
        assert_eq!((&object["event"], &object["text"]), (&json!("message"), &json!("a\n\u{1b}")));
        // `rumormill events --json` has the same field.
        assert_eq!(object["question"], false);
        let request = Message { question: Some(1), ..message("?") };
        let object = parse(&PrintedEvent::Message(&request));
        assert_eq!((&object["event"], &object["question"]), (&json!("question"), &json!(true)));
        assert!(PrintedEvent::Message(&request).text().starts_with("question from node1"));
        let object = parse(&PrintedEvent::Message(&message(vec![0xff; 3])));
        assert_eq!((&object["base64"], &object["text"]), (&json!("////"), &Value::Null));
        let node = NodeId([7; 32]);
        let joined = PrintedEvent::Member { what: "joined", node, by: None, info: None };
        let fields = parse(&joined).as_object().map(|it| it.keys().cloned().collect::<Vec<_>>());
        assert_eq!(fields.unwrap(), ["addresses", "by", "event", "name", "node", "time"]);
        let controls = "a\nb\u{9b}2J\u{7f}\u{202e}\u{e0001}é";
        let line = OutputFormat::Json.line(&PrintedEvent::Message(&message(controls)));
        assert!(!line.contains(['\n', '\u{9b}', '\u{7f}', '\u{202e}', '\u{e0001}']), "{line:?}");
        assert_eq!(serde_json::from_str::<Value>(&line).unwrap()["text"], controls);
    }
}
