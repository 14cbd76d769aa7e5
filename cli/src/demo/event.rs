//! Events of the demo, as text and as JSON.

use std::collections::BTreeMap;

use rumormill_gossip::MemberStatus;
use serde::Serialize;
use serde_json::{Value, json};

use super::{check_result::CheckResult, messages::Status};

/// An event that the demo shows.
#[derive(Clone, Debug, PartialEq, Serialize)]
#[serde(tag = "what", rename_all = "snake_case")]
pub(super) enum DemoEvent {
    /// A step begins.
    #[serde(rename = "act")]
    Step {
        #[serde(rename = "act")]
        name: &'static str,
        about: String,
    },
    /// How many bytes a node received by each transport, in several spans of time.
    Bytes { node: &'static str, spans: Vec<ByteCounts> },
    /// A check has passed or failed.
    #[serde(rename = "claim")]
    Check(CheckResult),
    /// A remark that is no check.
    Note { text: String },
    /// The demo begins.
    Opening {
        nodes: usize,
        #[serde(rename = "transports")]
        schemes: Vec<&'static str>,
        chaos: Option<String>,
    },
    /// The live page can be opened.
    Page { url: String },
    /// A node sees all others, for the first time.
    SeesAll {
        #[serde(rename = "node")]
        by: &'static str,
        others: usize,
    },
    /// A node has started.
    Started { node: &'static str, pid: u32, addrs: Vec<String> },
    /// A node sees another one in a new status.
    #[serde(rename = "turned")]
    StatusChanged {
        by: &'static str,
        #[serde(rename = "node")]
        of: &'static str,
        #[serde(with = "Status")]
        to: MemberStatus,
    },
}

/// The bytes that were received by each transport in a span of time.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub(super) struct ByteCounts {
    pub(super) span: String,
    pub(super) bytes: BTreeMap<String, u64>,
}

impl DemoEvent {
    /// Whether it is shown above a live table, which already shows how nodes see each other.
    pub(super) fn is_shown_above_table(&self) -> bool {
        !matches!(self, Self::SeesAll { .. } | Self::Started { .. } | Self::StatusChanged { .. })
    }

    /// Formats the event as lines of text, without the time.
    pub(super) fn texts(&self) -> Vec<String> {
        match self {
            Self::Step { name, about } => vec![format!("{name:<6} {about}")],
            Self::Bytes { node, spans } => bytes(node, spans),
            Self::Check(result) => check_texts(result),
            Self::Note { text } => vec![indented(text)],
            Self::Opening { nodes, schemes, chaos } => {
                let chaos = chaos.as_ref().map_or_else(String::new, |it| format!(", with {it}"));
                vec![format!("a cluster of {nodes} processes over {}{chaos}", schemes.join(", "))]
            }
            Self::Page { url } => vec![indented("watch it in a browser:"), url.clone()],
            Self::SeesAll { by, others } => {
                vec![indented(&format!("{by} sees all {others} others"))]
            }
            Self::Started { node, pid, addrs } => {
                let schemes: Vec<_> = addrs.iter().map(|addr| scheme(addr)).collect();
                vec![indented(&format!("{node} is process {pid}, with {}", schemes.join(", ")))]
            }
            Self::StatusChanged { by, of, to } => vec![indented(&status_text(by, of, *to))],
        }
    }

    /// Formats the event as JSON. `at` is when it happened, in seconds since the demo began.
    pub(super) fn to_value(&self, at: f64) -> Value {
        let mut value = json!(self);
        value["at"] = at.into();
        value
    }
}

/// Returns the seconds since the demo began, to the millisecond.
pub(super) fn seconds(at: u64, began: u64) -> f64 {
    (at.saturating_sub(began) / 1000) as f64 / 1e3
}

fn status_text(by: &str, of: &str, to: MemberStatus) -> String {
    match to {
        MemberStatus::Alive => format!("{by} sees {of} again"),
        MemberStatus::Suspected => format!("{by} suspects {of}"),
        MemberStatus::Failed => format!("{by} reports {of} failed"),
        MemberStatus::Left => format!("{by} sees that {of} has left"),
    }
}

fn check_texts(result: &CheckResult) -> Vec<String> {
    let CheckResult { name, expected, seen, detail, passed } = result;
    let verdict = if *passed {
        format!("{OK:<6} {name}: {seen}")
    } else {
        format!("{FAILED:<6} {name}: {seen}, not {expected}")
    };
    if detail.is_empty() {
        return vec![verdict];
    }
    match format!("{verdict}; {detail}") {
        line if line.len() <= MAX_LINE_LEN => vec![line],
        _ => vec![verdict, indented(detail)],
    }
}

fn bytes(node: &str, spans: &[ByteCounts]) -> Vec<String> {
    let row = |head: &str, cells: &mut dyn Iterator<Item = String>| {
        let cells: String = cells.map(|cell| format!(" {cell:>7}")).collect();
        indented(&format!("{head:<24}{cells}"))
    };
    let schemes = spans.iter().take(1).flat_map(|span| span.bytes.keys().cloned());
    let head = row(&format!("bytes received by {node}"), &mut schemes.into_iter());
    let rows =
        spans.iter().map(|it| row(&it.span, &mut it.bytes.values().map(ToString::to_string)));
    [head].into_iter().chain(rows).collect()
}

fn scheme(addr: &str) -> &str {
    addr.split_once("://").map_or(addr, |(scheme, _)| scheme)
}

/// Indents a line, so that it stands below the text of a step.
fn indented(text: &str) -> String {
    format!("{:6} {text}", "")
}

/// Characters of a line that fit beside its time.
const MAX_LINE_LEN: usize = 72;
/// How checks are marked that have passed, and that have failed.
pub(super) const OK: &str = "ok";
pub(super) const FAILED: &str = "FAILED";
