//! `rumormill events`: prints events, as a running node sees them.

use std::{collections::HashMap, process::ExitCode, time::Duration};

use rumormill_host::{
    admin::{Client, ClientError},
    json::{End, Event, EventKind, Member},
};
use serde_json::Value;
use tokio::time::Instant;

use super::{AdminArgs, error::Error, percent_encode, print_json, typed};
use crate::{
    Result,
    output::{
        self,
        columns::{Style, display_width, wrap},
        event_text::EventText,
        timestamp::rfc3339,
    },
    signals::Signals,
};

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Runs until the node leaves or the command is interrupted. If the output is read too slowly, a line reports how many
events were missed. Times are in UTC. If you connect with --token and the node's token is then replaced, the command
exits with code 1.

Example: rumormill events --history 100
         rumormill events --topic invalidate
         rumormill events --json | jq 'select(.event == \"rumor\")'")]
pub(crate) struct Args {
    /// Begin with the last N events that the node remembers
    #[arg(long, value_name = "N", default_value_t = 0)]
    history: usize,
    /// Print the messages of this topic of the cluster instead
    #[arg(long, value_name = "NAME", conflicts_with = "history")]
    topic: Option<String>,
    #[command(flatten)]
    admin: AdminArgs,
}

pub(super) async fn run(args: Args) -> Result<ExitCode> {
    let mut signals = Signals::despite_blocked_output()?;
    tokio::select! {
        biased;
        () = signals.next() => Ok(ExitCode::SUCCESS),
        followed = follow(&args) => followed,
    }
}

/// Prints events until the stream ends, which is a success if the node has left.
async fn follow(args: &Args) -> Result<ExitCode> {
    let client = args.admin.client()?;
    let path = match (&args.topic, args.history) {
        (Some(topic), _) => format!("/events?topic={}", percent_encode(topic)),
        (None, count) => format!("/events?history={count}"),
    };
    let mut lines = client.follow(&path).await?;
    let mut names = NameCache { style: Style::of_stdout(), by_id: HashMap::new(), fetched: None };
    let mut end = None;
    loop {
        let line = match lines.next_line().await {
            Err(ClientError::HungUp { .. }) => None,
            line => line?,
        };
        // A line that is no JSON ends the stream, as if the node had hung up.
        let value = line.and_then(|line| serde_json::from_slice::<Value>(&line).ok());
        let Some(value) = value else { break };
        let event: Event = typed(&client, &value)?;
        if event.kind == EventKind::Heartbeat {
            continue;
        }
        if let EventKind::End(End { reason, .. }) = &event.kind {
            end =
                Some(if reason == End::NODE_LEFT { ExitCode::SUCCESS } else { ExitCode::FAILURE });
        }
        if args.admin.json {
            print_json(&value)?
        } else {
            // The line has the name of the event even if this version does not know it.
            let what = value["event"].as_str().unwrap_or_default();
            output::line(names.text(what, &event, &client).await)?
        }
    }
    end.ok_or_else(|| Error::NodeClosed { addr: client.addr().clone() }.into())
}

/// The names of members, as far as they were fetched.
#[derive(Debug)]
struct NameCache {
    style: Style,
    by_id: HashMap<String, String>,
    fetched: Option<Instant>,
}

impl NameCache {
    /// Formats an event as text, after fetching the names of members if its node is unknown.
    async fn text(&mut self, what: &str, event: &Event, client: &Client) -> String {
        let node = subject(&event.kind);
        if node.is_some_and(|id| !self.by_id.contains_key(id)) {
            self.refresh(client).await;
        }
        line(what, event, &self.by_id, self.style)
    }

    /// Fetches the names, at most once in a second: an id that is no member's is looked up at each
    /// event.
    async fn refresh(&mut self, client: &Client) {
        if self.fetched.is_some_and(|fetched| fetched.elapsed() < MIN_REFRESH_INTERVAL) {
            return;
        }
        self.fetched = Some(Instant::now());
        let members: Vec<Member> = client.get_as("/members").await.unwrap_or_default();
        self.by_id = members.into_iter().map(|member| (member.node, member.name)).collect();
    }
}

/// Returns the node that an event is about.
fn subject(event: &EventKind) -> Option<&str> {
    match event {
        EventKind::Node(snapshot) => Some(&snapshot.info.node),
        EventKind::NameConflict(conflict) => Some(&conflict.holder),
        EventKind::Rumor(rumor) => Some(&rumor.id.origin),
        EventKind::Gap(gap) => Some(&gap.origin),
        EventKind::Topic(message) => Some(&message.origin),
        EventKind::TopicGap(gap) => gap.origin.as_deref(),
        EventKind::Message(message) => Some(&message.from),
        _ => event.member().map(|member| &*member.node),
    }
}

/// Formats an event as a line of text. If whole values do not fit into a line of a terminal, they are
/// shortened, and the text is wrapped.
fn line(what: &str, event: &Event, names: &HashMap<String, String>, style: Style) -> String {
    let lead = format!("{} ", rfc3339(Duration::from_millis(event.at.at_ms)));
    let text = |style: Style, max_payload| {
        let id = |id: &str| style.id(id);
        let name = |id: &str| names.get(id).cloned();
        EventText { id: &id, name: &name, max_payload }.of(what, &event.kind)
    };
    let whole = text(Style::Pipe, usize::MAX);
    if display_width(&lead) + display_width(&whole) <= style.width() {
        return lead + &whole;
    }
    wrap(&lead, &text(style, MAX_PAYLOAD_CHARS), style.width()).join("\n")
}

/// The characters of a payload that a terminal shows.
const MAX_PAYLOAD_CHARS: usize = 200;
const MIN_REFRESH_INTERVAL: Duration = Duration::from_secs(1);

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    /// Returns the line of an event without its time. The node `node1a` has the name `alice`.
    fn text(value: &Value, style: Style) -> String {
        let event = serde_json::from_value(value.clone()).unwrap();
        let names = HashMap::from([("node1a".into(), "alice".into())]);
        let line = line(value["event"].as_str().unwrap(), &event, &names, style);
        line.strip_prefix("1970-01-01T00:00:00.000Z ").unwrap().into()
    }

    #[test]
    fn values_are_cut_only_if_they_do_not_fit() {
        let id = format!("node1{}", "q".repeat(58));
        let failed = json!({ "event": "failed", "node": id, "name": "bob", "by": "node1a" });
        let whole = format!("failed {id} \"bob\" by node1a \"alice\"");
        let width = 25 + whole.len();
        for style in [Style::Pipe, Style::Terminal(width)] {
            assert_eq!(text(&failed, style), whole);
        }
        let short = "failed node1qqqqqqqq… \"bob\" by node1a \"alice\"";
        assert_eq!(text(&failed, Style::Terminal(width - 1)), short);
        let payload = json!({ "text": "x".repeat(5000) });
        let long = json!({ "event": "message", "bytes": 5000, "payload": payload });
        assert!(text(&long, Style::Terminal(80)).ends_with("(5000 bytes)"));
        assert!(text(&long, Style::Pipe).ends_with(&format!("{}\"", "x".repeat(5000))));
    }

    #[test]
    fn event_lines_escape_control_characters() {
        let (escapes, binary) = (json!({ "text": "a\u{1b}[2J\nb" }), json!({ "base64": "/wA=" }));
        for (event, expected) in [
            (
                json!({ "event": "rumor", "origin": "node1a", "payload": escapes }),
                r#"rumor from node1a "alice": "a\u{1b}[2J\nb""#,
            ),
            (
                json!({ "event": "message", "from": "b", "question": true, "bytes": 2, "payload": binary }),
                "request from b: 2 bytes of binary data",
            ),
            (
                json!({ "event": "broadcast", "origin": "node1a", "payload": escapes }),
                r#"broadcast by this node: "a\u{1b}[2J\nb""#,
            ),
            (json!({ "event": "missed", "what": "events", "count": 7 }), "missed 7 events"),
            (json!({ "event": "of a later\nversion" }), r"of a later\nversion"),
        ] {
            assert_eq!(text(&event, Style::Pipe), expected);
        }
    }
}
