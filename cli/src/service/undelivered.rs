//! The messages that a broker could not deliver before it stopped, as text and as JSON.

use rumormill_broker::{StopReport, Undelivered, UndeliveredState};
use rumormill_host::json;
use serde_json::{Value, json};

use crate::output::{self, columns::escape, quantity::counted};

/// Prints each range of messages that were not delivered, or perhaps not.
pub(crate) fn print(report: &StopReport) {
    report.left.iter().map(line).for_each(output::note);
    if report.aborted > 0 {
        output::note(format_args!(
            "conns that were closed before they had ended: {}",
            report.aborted
        ));
    }
}

fn line(Undelivered { conn, left, .. }: &Undelivered) -> String {
    let topic = escape(left.topic.as_str());
    let messages = counted(left.messages, "message");
    let range = match (left.from, left.to) {
        (0, 0) => "not numbered yet".into(),
        (from, to) => format!("numbers {from} to {to}"),
    };
    let of = conn.as_deref().unwrap_or("a subscriber that has gone");
    let became = match left.state {
        UndeliveredState::Dropped => format!("dropped, since {of} lagged"),
        UndeliveredState::Held => "not received by a subscriber".into(),
        UndeliveredState::Parked => format!("not accepted from {of}, since the queue is full"),
        UndeliveredState::Queued => format!("not sent to {of}"),
        UndeliveredState::Unconfirmed => format!("sent to {of}, which has not confirmed them"),
    };
    format!("left in {topic}: {messages}, {range}, {became}")
}

/// Returns the report as the admin API has it, as an event.
pub(crate) fn value(report: &StopReport) -> Value {
    let mut event = json!(json::StopReport::from(report));
    event["event"] = "stopped".into();
    event
}
