//! What a node prints: events, rumors and messages, as text or as JSON.

use std::{io, time::SystemTime};

use rumormill_endpoint::Message;
use rumormill_gossip::{Event, Gap, MemberInfo, Rumor, RumorEvent};
use rumormill_host::{
    json::{EventKind, Time},
    node::Tags,
};
use rumormill_primitives::json_line;
use rumormill_transport_api::{Addr, NodeId};
use serde_json::{Value, json};

use crate::output::{
    self, DROPPED_FROM_STDOUT, FLUSH_TIMEOUT,
    event_text::EventText,
    line_queue::{AfterError, LineQueue, Stream},
    quantity::counted,
    timestamp,
};

/// Prints events without waiting for a reader that is slow or gone: standard output is written by a
/// thread of its own.
pub(super) struct NonBlockingPrinter {
    format: OutputFormat,
    lines: LineQueue,
}

impl NonBlockingPrinter {
    pub(super) fn of_stdout(format: OutputFormat) -> io::Result<Self> {
        let gap_line = Box::new(move |count| {
            format.line(&PrintedEvent::Missed { what: "lines", count }) + "\n"
        });
        let stream = Stream { name: "stdout", dropped: &DROPPED_FROM_STDOUT, gap_line, on_error };
        Ok(Self { format, lines: LineQueue::spawn(stream, io::stdout())? })
    }

    /// Queues a line. If the queue is full, the line is dropped and counted.
    pub(super) fn print(&mut self, event: &PrintedEvent<'_>) {
        self.lines.push(self.format.line(event) + "\n");
    }

    /// Writes the queued lines, as far as the reader takes them in time.
    pub(super) fn close(self) {
        // An error was reported when it happened.
        self.lines.flush(FLUSH_TIMEOUT).unwrap_or_default();
    }
}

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
    /// An event of the membership, all members by id, and the tags of the one that it is about.
    Member(&'a Event, &'a [MemberInfo], Tags),
    Message(&'a Message),
    /// `lines`, `events` or `rumors` that were dropped, because they were not taken in time.
    Missed {
        what: &'static str,
        count: u64,
    },
    Ready,
    Rumor(&'a Rumor),
    Started {
        node: NodeId,
        name: &'a str,
        cluster: &'a str,
    },
    /// A change of tags or readiness, or an incident.
    Status(&'a EventKind),
}

impl OutputFormat {
    /// Formats an event that happens now.
    pub(super) fn line(self, event: &PrintedEvent<'_>) -> String {
        match self {
            Self::Json => {
                let Time { at_ms, time, .. } = SystemTime::now().into();
                let mut object = event.object();
                object["at_ms"] = at_ms.into();
                object["time"] = time.into();
                json_line(&object)
            }
            Self::Text => match event {
                // Scripts wait for these lines, and read the addresses from them.
                PrintedEvent::Started { .. } | PrintedEvent::Listening(_) | PrintedEvent::Ready => {
                    event.text()
                }
                PrintedEvent::Missed { .. } => {
                    format!("{} until {}", event.text(), timestamp::now())
                }
                _ => format!("{} {}", timestamp::now(), event.text()),
            },
        }
    }
}

impl PrintedEvent<'_> {
    /// Returns one printable line, whatever peers have sent.
    fn text(&self) -> String {
        let of_rumor = |event| event_text(&EventKind::of_rumor(&event, MAX_PAYLOAD_BYTES));
        match self {
            Self::Gap(gap) => of_rumor(RumorEvent::Gap(**gap)),
            Self::Listening(addr) => format!("listening on {addr}"),
            Self::Member(event, members, tags) => event_text(&membership(event, members, tags)),
            Self::Message(message) => {
                event_text(&EventKind::of_message(message, MAX_PAYLOAD_BYTES))
            }
            Self::Missed { count, .. } => format!("missed {}", counted(*count, "line")),
            Self::Ready => "ready".into(),
            Self::Rumor(rumor) => of_rumor(RumorEvent::Rumor((*rumor).clone())),
            Self::Started { node, name, cluster } => {
                let name = if name.is_empty() { "".into() } else { format!(" {name:?}") };
                format!("node {node}{name} of cluster {cluster:?}")
            }
            Self::Status(event) => event_text(event),
        }
    }

    /// Returns the event as the admin API has it, without its time.
    fn object(&self) -> Value {
        let of_rumor = |event| json!(EventKind::of_rumor(&event, usize::MAX));
        match *self {
            Self::Gap(gap) => of_rumor(RumorEvent::Gap(*gap)),
            Self::Listening(addr) => json!({ "event": "listening", "address": addr.to_string() }),
            Self::Member(event, members, ref tags) => {
                json!(membership(event, members, tags))
            }
            Self::Message(message) => json!(EventKind::of_message(message, usize::MAX)),
            Self::Missed { what, count } => {
                json!({ "event": "missed", "what": what, "count": count })
            }
            Self::Ready => json!({ "event": "ready" }),
            Self::Rumor(rumor) => of_rumor(RumorEvent::Rumor(rumor.clone())),
            Self::Started { node, name, cluster } => {
                let node = node.to_string();
                json!({ "event": "started", "node": node, "name": name, "cluster": cluster })
            }
            Self::Status(event) => json!(event),
        }
    }
}

/// Reports a write that has failed, unless it was a retry.
fn on_error(error: &io::Error, errors_before: u32) -> AfterError {
    let why = match error.kind() {
        io::ErrorKind::BrokenPipe => "standard output is closed".into(),
        _ => format!("writing to standard output failed: {error}"),
    };
    let after = AfterError::of(error);
    match after {
        AfterError::Retry if errors_before > 0 => (),
        AfterError::Retry => output::note(format_args!("{why}; trying again")),
        AfterError::Stop => output::note(format_args!("{why}; the node goes on without it")),
    }
    after
}

fn membership(event: &Event, members: &[MemberInfo], tags: &Tags) -> EventKind {
    EventKind::of_membership(event, |node| {
        let member = &members[members.binary_search_by_key(&node, |member| member.node).ok()?];
        Some((&*member.name, &*member.addresses))
    })
    .with_tags(tags)
}

fn event_text(event: &EventKind) -> String {
    let what = event.member().map(|_| json!(event)["event"].take()).unwrap_or_default();
    let text = EventText { id: &str::to_owned, name: &|_| None, max_payload: usize::MAX };
    text.of(what.as_str().unwrap_or_default(), event)
}

/// Bytes of a payload that are shown in text.
const MAX_PAYLOAD_BYTES: usize = 1000;

#[cfg(test)]
mod tests {
    use super::*;

    fn message(bytes: impl Into<bytes::Bytes>) -> Message {
        let via = std::sync::Arc::new("tcp://127.0.0.1:1".parse().unwrap());
        Message::new(NodeId([7; 32]), via, bytes.into(), None)
    }

    fn request() -> Message {
        let Message { from, via, bytes, .. } = message("?");
        Message::new(from, via, bytes, Some(1))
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
        let line = OutputFormat::Text.line(&PrintedEvent::Member(
            &Event::Left(node),
            &[],
            Tags::default(),
        ));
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
    fn objects_are_those_of_the_admin_api() {
        let (node, by) = (NodeId([7; 32]), NodeId([8; 32]));
        let line = |event: PrintedEvent<'_>| {
            json_line(&event.object()).replace(&node.to_string(), "A").replace(&by.to_string(), "B")
        };
        let member = |event: Event| line(PrintedEvent::Member(&event, &[], Tags::default()));
        let conflict = |rival| Event::NameConflict { name: "n".into(), holder: node, rival };
        let found = [
            member(Event::Failed { node, by }),
            member(conflict(node)),
            member(conflict(by)),
            line(PrintedEvent::Gap(&Gap { origin: node, epoch: 1, from: 2, to: 3 })),
            line(PrintedEvent::Message(&request())),
        ];
        let expected = [
            r#"{"addresses":null,"by":"B","event":"failed","name":null,"node":"A"}"#,
            r#"{"addresses":null,"event":"conflict","name":null,"node":"A"}"#,
            r#"{"event":"name_conflict","holder":"A","name":"n","rival":"B"}"#,
            r#"{"epoch":1,"event":"gap","from":2,"origin":"A","to":3}"#,
            r#"{"bytes":1,"event":"message","from":"A","payload":{"base64":null,"text":"?"},"question":true,"via":"tcp://127.0.0.1:1"}"#,
        ];
        assert_eq!(found, expected);
    }

    #[test]
    fn json_has_the_whole_payload() {
        let parse = |event: &PrintedEvent<'_>| {
            serde_json::from_str::<Value>(&OutputFormat::Json.line(event)).unwrap()
        };
        let object = parse(&PrintedEvent::Message(&message("a\n\u{1b}")));
        assert_eq!(object["payload"]["text"], "a\n\u{1b}");
        assert_eq!(object["question"], false);
        let request = request();
        assert!(PrintedEvent::Message(&request).text().starts_with("request from node1"));
        let object = parse(&PrintedEvent::Message(&message(vec![0xff; 3])));
        assert_eq!(object["payload"], json!({ "base64": "////", "text": null }));
        let node = NodeId([7; 32]);
        let joined = parse(&PrintedEvent::Member(&Event::Joined(node), &[], Tags::default()));
        let fields = joined.as_object().map(|it| it.keys().cloned().collect::<Vec<_>>());
        assert_eq!(fields.unwrap(), ["addresses", "at_ms", "event", "name", "node", "time"]);
        let controls = "a\nb\u{9b}2J\u{7f}\u{202e}\u{e0001}é";
        let line = OutputFormat::Json.line(&PrintedEvent::Message(&message(controls)));
        assert!(!line.contains(['\n', '\u{9b}', '\u{7f}', '\u{202e}', '\u{e0001}']), "{line:?}");
        assert_eq!(serde_json::from_str::<Value>(&line).unwrap()["payload"]["text"], controls);
    }
}
