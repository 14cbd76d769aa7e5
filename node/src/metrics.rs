//! The metrics of a node, as a page for Prometheus, and the reference of that page.

mod admission;
mod broadcast;
mod families;
mod histogram;
mod last_reload;
mod process;
mod protocols;
mod state;

use std::fmt::Display;

use rumormill_endpoint::{Endpoint, Snapshot, pool};
use rumormill_gossip::{Counters, Gossip, MemberInfo, MemberStatus};
use rumormill_transport_api::NodeId;

pub(crate) use self::admission::AdmissionMetrics;
#[cfg(any(feature = "admin", feature = "broker"))]
pub(crate) use self::families::snake;
#[cfg(feature = "admin")]
pub(crate) use self::process::Process;
use self::{
    broadcast::BROADCAST,
    families::FAMILIES,
    process::{PROCESS, process_page},
    protocols::PROTOCOLS,
};
pub use self::{last_reload::LastReload, process::count_dropped_lines};

/// The metrics of a node at one moment.
#[derive(Clone, Debug, PartialEq, Eq)]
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
    /// The number of other members with each status.
    pub members: [(MemberStatus, usize); 4],
}

/// A metric: all series with the same name.
#[derive(Debug)]
pub(crate) struct Family<T> {
    pub(crate) name: &'static str,
    pub(crate) kind: MetricType,
    /// The names of the labels of each series.
    pub(crate) labels: &'static [&'static str],
    pub(crate) help: &'static str,
    pub(crate) fill: fn(&T, &mut Series<'_>),
}

/// The type of a metric, as Prometheus has it.
#[derive(Clone, Copy, Debug)]
pub(crate) enum MetricType {
    /// A number that only grows.
    Counter,
    /// A number that grows and shrinks.
    Gauge,
    /// A distribution of durations.
    Histogram,
}

/// Writes the series of one family to a page.
#[derive(Debug)]
pub(crate) struct Series<'a> {
    name: &'static str,
    labels: &'static [&'static str],
    text: &'a mut String,
}

/// Returns the reference of all metrics in Markdown, which is docs/reference/metrics.md.
pub fn metrics_reference() -> String {
    let of_node = rows(FAMILIES)
        + &rows(BROADCAST)
        + &rows(PROTOCOLS)
        + &rows(state::STATE)
        + &rows(admission::ADMISSION);
    let page = format!("{HEAD}{of_node}{PROCESS_HEAD}{}{TAIL}", rows(PROCESS));
    #[cfg(feature = "broker")]
    let page = page
        + BROKER_HEAD
        + &rows(crate::broker::metrics::BROKER)
        + &rows(crate::broker::metrics::DISCARDED);
    #[cfg(feature = "nats")]
    let page = page + &rows(crate::broker::metrics::uplink::UPLINK);
    page
}

fn rows<T>(families: &[Family<T>]) -> String {
    let rows = families.iter().map(|family| {
        let Family { name, kind, labels, help, .. } = family;
        let labels: Vec<_> = labels.iter().map(|label| format!("`{label}`")).collect();
        format!("| `{name}` | {} | {} | {help} |\n", kind.name(), labels.join(", "))
    });
    rows.collect()
}

/// Returns the page of these families, with the numbers of `source`.
pub(crate) fn page<T>(families: &[Family<T>], source: &T) -> String {
    let mut text = String::with_capacity(PAGE_CAPACITY);
    for Family { name, kind, labels, help, fill } in families {
        text.push_str(&format!("# HELP {name} {help}\n# TYPE {name} {}\n", kind.name()));
        fill(source, &mut Series { name, labels, text: &mut text });
    }
    text
}

/// Returns the start of a broker's page: its version, and the metrics of the process.
#[cfg(feature = "broker")]
pub(crate) fn build_page() -> String {
    const BUILD: &[Family<()>] = &[Family {
        name: families::BUILD_INFO,
        kind: MetricType::Gauge,
        labels: &["version"],
        help: "Always 1; the label is the version of the broker.",
        fill: |(), series| families::build_info(series),
    }];
    page(BUILD, &()) + &process_page()
}

pub(crate) fn protocols_page(stats: &rumormill_protocol::Stats) -> String {
    page(PROTOCOLS, stats)
}

pub(crate) fn broadcast_page(gossip: &Gossip) -> String {
    page(BROADCAST, &gossip.broadcast_counters())
}

pub(crate) fn state_page(stats: &rumormill_state::Stats) -> String {
    page(state::STATE, stats)
}

impl Metrics {
    pub(crate) fn of(endpoint: &Endpoint, gossip: &Gossip) -> Self {
        Self {
            node: endpoint.node(),
            endpoint: endpoint.snapshot(),
            gossip: gossip.counters(),
            unsent: gossip.unsent(),
            pool: endpoint.pool().snapshot(),
            members: gossip.read_members(count_by_status),
        }
    }

    /// Returns all metrics in the text format of Prometheus, version 0.0.4.
    pub fn prometheus(&self) -> String {
        page(FAMILIES, self) + &process_page()
    }
}

impl MetricType {
    fn name(self) -> &'static str {
        match self {
            Self::Counter => "counter",
            Self::Gauge => "gauge",
            Self::Histogram => "histogram",
        }
    }
}

impl Series<'_> {
    /// Writes a sample with these values of the family's labels.
    pub(crate) fn put(&mut self, labels: &[&str], value: impl Display) {
        self.put_sample("", labels, None, value);
    }

    /// Writes a sample whose name has a suffix, and with the label `le` if `bound` is set, as
    /// histograms need it.
    fn put_sample(
        &mut self,
        suffix: &str,
        labels: &[&str],
        bound: Option<&str>,
        value: impl Display,
    ) {
        let named = self.labels.iter().copied().zip(labels.iter().copied());
        let pairs = named.chain(bound.map(|bound| ("le", bound)));
        let pairs: Vec<_> =
            pairs.map(|(name, value)| format!("{name}=\"{}\"", escape_label(value))).collect();
        self.text.push_str(self.name);
        self.text.push_str(suffix);
        if !pairs.is_empty() {
            self.text.push_str(&format!("{{{}}}", pairs.join(",")));
        }
        self.text.push_str(&format!(" {value}\n"));
    }
}

/// Escapes the value of a label, as the text format of Prometheus needs it.
fn escape_label(value: &str) -> String {
    value.replace('\\', r"\\").replace('"', r#"\""#).replace('\n', r"\n")
}

fn count_by_status(members: &[MemberInfo]) -> [(MemberStatus, usize); 4] {
    [MemberStatus::Alive, MemberStatus::Suspected, MemberStatus::Failed, MemberStatus::Left]
        .map(|status| (status, members.iter().filter(|member| member.standing == status).count()))
}

/// The usual size of a page in bytes.
const PAGE_CAPACITY: usize = 32 << 10;

const HEAD: &str = r#"# Metrics of a node

What `GET /metrics` of a node's administration answers, in the text format of Prometheus, and `rumormill
status --metrics` prints; in a program of one's own, `Node::prometheus()`. `rumormill status
--reference` prints this page.

All begin at zero when the node starts. No label holds the name or id of a peer, so the number of series does not
depend on how many there are: `class` is control, gossip or bulk; `scheme` is that of a transport of this build;
`direction` is in or out; `standing` is alive, suspected, failed or left; and each `reason` is one of a few,
which the docs of the crates explain.

| metric | type | labels | meaning |
|---|---|---|---|
"#;
const PROCESS_HEAD: &str = r#"
The process has metrics by the names that Prometheus' client libraries use. If the system does not tell a value,
there is no sample of it: only Linux tells all.

| metric | type | labels | meaning |
|---|---|---|---|
"#;
const TAIL: &str = r#"
The administration adds what it counts of itself:

| metric | type | labels | meaning |
|---|---|---|---|
| `rumormill_ready` | gauge | | 1 if the node listens, and has joined if it was told to; else 0. |
| `rumormill_admin_requests_total` | counter | `answer` | Requests that were answered, by the first digit of their status: 2xx, 4xx, 5xx. |
| `rumormill_admin_conns` | gauge | | Conns that are open to the administration. |
| `rumormill_admin_turned_away_total` | counter | | Conns that were cut off because they took too long, or others needed their place. |
| `rumormill_admin_streams` | gauge | | Streams of events that are open. |
| `rumormill_admin_missed_total` | counter | | Events that readers of streams were too slow to take. |
"#;

#[cfg(feature = "broker")]
const BROKER_HEAD: &str = r#"
A broker, and a node that hosts one, have these, too. `topic` is the name of a topic of the configuration, and there
are no series of others. The page of a broker that is no node has them behind `rumormill_build_info` and what is told
of the process.

| metric | type | labels | meaning |
|---|---|---|---|
"#;

#[cfg(test)]
mod tests;
