//! `rumormill events`: prints events, as a running node sees them.

use std::{collections::HashMap, process::ExitCode, time::Duration};

use rumormill_node::{
    admin::{Client, ClientError},
    json::{Event, EventKind, Member, Payload},
};
use serde_json::Value;
use tokio::time::Instant;

use crate::{
    Error, Result,
    admin::{AdminArgs, print_json, typed},
    columns::{Style, display_width, escape, wrap},
    output,
    signals::Signals,
    timestamp::rfc3339,
};

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Runs until the node leaves or the command is interrupted. If the reader is too slow, a line has the number of
missed events. Times are in UTC.

Example: rumormill events --history 100
         rumormill events --json | jq 'select(.event == \"rumor\")'")]
pub(crate) struct Args {
    /// Begin with the last N events that the node remembers
    #[arg(long, value_name = "N", default_value_t = 0)]
    history: usize,
    #[command(flatten)]
    admin: AdminArgs,
}

pub(crate) async fn run(args: Args) -> Result<ExitCode> {
    let mut signals = Signals::new()?;
    tokio::select! {
        biased;
        () = signals.next() => Ok(ExitCode::SUCCESS),
        followed = follow(&args) => followed.map(|()| ExitCode::SUCCESS),
    }
}

/// Prints events until the node has left.
async fn follow(args: &Args) -> Result<()> {
    let client = args.admin.client()?;
    let path = match args.history {
        // Nodes of version 0.1 know no history.
        0 => "/events".into(),
        count => format!("/events?history={count}"),
    };
    let mut lines = client.follow(&path).await?;
    let mut names = NameCache { style: Style::of_stdout(), by_id: HashMap::new(), fetched: None };
    let mut has_ended = false;
    loop {
        let line = match lines.next_line().await {
            Err(ClientError::HungUp { .. }) => None,
            line => line?,
        };
        // A line that is no JSON ends the stream, as if the node had hung up.
        let value = line.and_then(|line| serde_json::from_slice::<Value>(&line).ok());
        let Some(value) = value else { break };
        let event: Event = typed(&client, &value)?;
        has_ended = matches!(event.kind, EventKind::End(_));
        if args.admin.json {
            print_json(&value)?
        } else {
            // The line has the name of the event even if this version does not know it.
            let what = value["event"].as_str().unwrap_or_default();
            output::line(names.text(what, &event, &client).await)?
        }
    }
    if has_ended { Ok(()) } else { Err(Error::NodeClosed { addr: client.addr().clone() }) }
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
        let name = node.and_then(|id| self.by_id.get(id)).map(String::as_str);
        line(what, event, name.unwrap_or_default(), self.style)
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
        EventKind::Message(message) => Some(&message.from),
        _ => event.member().map(|member| &*member.node),
    }
}

/// Formats an event, whose node has this name, as a line of text. If whole values do not fit into a
/// line of a terminal, they are shortened, and the text is wrapped.
fn line(what: &str, event: &Event, name: &str, style: Style) -> String {
    let time = rfc3339(Duration::from_millis(event.at.at_ms));
    let lead = format!("{time} {:<9} ", escape(what));
    let text = |style: Style| {
        let id = subject(&event.kind).map(|id| style.id(id)).unwrap_or_default();
        let node =
            if name.is_empty() { id } else { format!("{id} {}", style.text(name, NAME_WIDTH)) };
        format!("{node:<14} {}", detail(&event.kind, style)).trim_end().to_owned()
    };
    let whole = text(Style::Pipe);
    if display_width(&lead) + display_width(&whole) <= style.width() {
        return (lead + &whole).trim_end().to_owned();
    }
    wrap(&lead, &text(style), style.width()).join("\n")
}

/// Formats what an event has beyond its name and its node.
fn detail(event: &EventKind, style: Style) -> String {
    let text = |text: &str| style.text(text, PAYLOAD_WIDTH);
    let payload = |payload: &Payload| match (&payload.text, &payload.base64) {
        (Some(payload), _) => text(payload),
        (None, Some(base64)) => format!("base64 {}", text(base64)),
        (None, None) => String::new(),
    };
    match event {
        EventKind::Suspected(member) | EventKind::Failed(member) => {
            format!("by {}", style.id(member.by.as_deref().unwrap_or_default()))
        }
        EventKind::Rumor(rumor) => format!("{}: {}", rumor.id.number, payload(&rumor.payload)),
        EventKind::Gap(gap) => format!("rumors {} to {} are lost", gap.from, gap.to),
        EventKind::Message(message) if message.is_request => {
            format!("question: {}", payload(&message.payload))
        }
        EventKind::Message(message) => payload(&message.payload),
        EventKind::Missed(missed) => format!("{} {} were missed", missed.count, text(&missed.what)),
        EventKind::NameConflict(conflict) => {
            format!("and {} are both '{}'", style.id(&conflict.rival), text(&conflict.name))
        }
        EventKind::IdentityConflict(_) => {
            "another process has started with the key of this node".into()
        }
        EventKind::Node(snapshot) => format!("of cluster '{}'", text(&snapshot.info.cluster)),
        EventKind::End(end) => text(&end.reason),
        _ => String::new(),
    }
}

/// Columns of a name on a terminal, and of a payload or another text of a peer.
const NAME_WIDTH: usize = 20;
const PAYLOAD_WIDTH: usize = 200;
const MIN_REFRESH_INTERVAL: Duration = Duration::from_secs(1);

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    const TERMINAL: Style = Style::Terminal(80);

    fn line(value: &Value, name: &str, style: Style) -> String {
        let event = serde_json::from_value(value.clone()).unwrap();
        super::line(value["event"].as_str().unwrap(), &event, name, style)
    }

    fn detail(value: &Value, style: Style) -> String {
        super::detail(&serde_json::from_value(value.clone()).unwrap(), style)
    }

    #[test]
    fn values_are_cut_only_if_they_do_not_fit() {
        let (id, name) = (format!("node1{}", "q".repeat(58)), "a-name-of-more-than-20-letters");
        let failed = json!({ "at_ms": 0, "event": "failed", "node": id, "by": id });
        let start = "1970-01-01T00:00:00.000Z failed    ";
        let whole = format!("{start}{id} {name} by {id}");
        assert_eq!(whole.len(), 196);
        for style in [Style::Pipe, Style::Terminal(200), Style::Terminal(196)] {
            assert_eq!(line(&failed, name, style), whole);
        }
        let short = format!("{start}node1qqqqqqqq… a-name-of-more-than… by node1qqqqqqqq…");
        assert_eq!(line(&failed, name, Style::Terminal(195)), short);
        assert_eq!(
            line(&json!({ "event": "missed", "count": 7, "what": "events" }), "", TERMINAL),
            format!("1970-01-01T00:00:00.000Z missed    {:14} 7 events were missed", "")
        );
    }

    #[test]
    fn event_lines_escape_control_characters() {
        let rumor =
            json!({ "event": "rumor", "number": 3, "payload": { "text": "a\u{1b}[2J\nb" } });
        assert_eq!(detail(&rumor, TERMINAL), "3: a\\u{1b}[2J\\nb");
        let bytes =
            json!({ "event": "message", "question": true, "payload": { "base64": "/wA=" } });
        assert_eq!(detail(&bytes, TERMINAL), "question: base64 /wA=");
        let missed = json!({ "event": "missed", "what": "events", "count": 7 });
        assert_eq!(detail(&missed, TERMINAL), "7 events were missed");
        assert_eq!(detail(&json!({ "event": "of a later version" }), TERMINAL), "");
        let long =
            json!({ "event": "message", "payload": { "text": "x".repeat(5000) + "\u{1b}" } });
        assert_eq!(detail(&long, TERMINAL).chars().count(), PAYLOAD_WIDTH);
        assert_eq!(detail(&long, Style::Pipe), "x".repeat(5000) + "\\u{1b}");
    }
}
