//! `rumormill status`: prints a page about a running node or broker, or its metrics.

use std::{collections::BTreeMap, process::ExitCode};

use rumormill_host::{
    json::{JoinAttempt, NodeInfo, Process, Refusal, RoundTrips, Source, Status, Uplink},
    node::metrics_reference,
};
use rumormill_identity::Timestamp;

use super::{
    AdminArgs,
    member_names::{enumerate, label},
    print_json,
};
use crate::{
    Result,
    output::{
        self,
        columns::{Style, align, escape, wrap},
    },
};

#[derive(Debug, clap::Args)]
#[command(after_help = "Example: rumormill status --config node.toml")]
pub(crate) struct Args {
    #[command(flatten)]
    admin: AdminArgs,
    /// Print all metrics, in the text format of Prometheus
    #[arg(long, conflicts_with = "json")]
    metrics: bool,
    /// Print the reference of all metrics, in Markdown; needs no node
    #[arg(long, conflicts_with_all = ["json", "metrics", "admin", "config", "token"])]
    reference: bool,
}

pub(super) async fn run(args: Args) -> Result<ExitCode> {
    if args.reference {
        output::line(metrics_reference().trim_end())?;
        return Ok(ExitCode::SUCCESS);
    }
    let client = args.admin.client()?;
    match (args.metrics, args.admin.json) {
        (true, _) => {
            output::line(String::from_utf8_lossy(&client.get("/metrics").await?).trim_end())?
        }
        (_, true) => {
            let process: Process = client.get_as("/process").await?;
            let path = if process.kind == "broker" { "/process" } else { "/status" };
            print_json(&client.get_json(path).await?)?
        }
        (false, false) => {
            let process: Process = client.get_as("/process").await?;
            let page = Page { style: Style::of_stdout(), lines: Vec::new() };
            let lines = if process.kind == "broker" {
                page.format_broker(&process)
            } else {
                page.format(&client.get_as("/status").await?, &process)
            };
            lines.iter().try_for_each(output::line)?;
        }
    }
    Ok(ExitCode::SUCCESS)
}

/// The lines of a page.
struct Page {
    style: Style,
    lines: Vec<String>,
}

impl Page {
    /// Formats the status of a node and its process.
    fn format(mut self, status: &Status, process: &Process) -> Vec<String> {
        self.push_node(&status.info);
        self.push_all(
            "looking",
            status.looking.iter().map(|why| format!("for its cluster: {why}")),
        );
        // Times of this form are ordered as their strings are.
        let now = Timestamp::now().to_string();
        let ends = |time: &String| {
            format!("{} {time}", if *time < now { "expired at" } else { "valid until" })
        };
        self.push_all("ticket", status.ticket_expires.iter().map(ends));
        self.push_all("cert", status.certificate_expires.iter().map(ends));
        self.push_admission(status);
        self.push_members(status);
        if status.unreachable > 0 {
            let count = status.unreachable;
            let hint = "`rumormill members` has the reasons";
            self.push(
                "",
                &format!("{} live ones cannot be reached; {hint}", self.style.number(count)),
            );
        }
        if status.classical_peers > 0 {
            let peers = self.counted(status.classical_peers, "peer");
            self.push(
                "classical",
                &format!(
                    "{peers} without the post-quantum key exchange; remove endpoint.signing there"
                ),
            );
        }
        self.push_fallbacks(status);
        for incident in &status.incidents {
            let age = self.style.age(incident.age_seconds);
            self.push(&escape(&incident.what), &format!("{age} ago: {}", incident.reason));
        }
        self.push_shards(status);
        self.push_singletons(status);
        self.push_messages(status);
        self.push_losses(status);
        self.push_refusals(status);
        self.push_process(process);
        if let Some(reload) = &status.last_reload {
            let result = if reload.applied { "applied" } else { "refused" };
            self.push("reloaded", &format!("{}: {result}", reload.at.time));
        }
        self.push_uplink(process.uplink.as_ref());
        self.push_all("discover", status.sources.iter().map(source_text));
        self.push_join_attempts(&status.join_attempts);
        self.push_transports(status);
        self.lines
    }

    fn push_node(&mut self, info: &NodeInfo) {
        self.push("node", &info.node);
        self.push("name", if info.name.is_empty() { "-" } else { &info.name });
        self.push("cluster", &info.cluster);
        self.push("version", &info.version);
        let any_reason = "it has not joined, is refused, or is starting, draining or degraded";
        let not_ready = format!("no, {}", info.not_ready.as_deref().unwrap_or(any_reason));
        self.push("ready", if info.ready { "yes" } else { &not_ready });
        let addresses = info.advertised.as_ref().unwrap_or(&info.addresses);
        self.push_all("addresses", addresses);
        // A node at 0.0.0.0 advertises other addresses than it listens at.
        if info.listen != *addresses {
            self.push_all("listens at", &info.listen);
        }
    }

    /// Adds the numbers of members. As in `rumormill members`, a degraded one is neither alive nor suspected.
    fn push_members(&mut self, status: &Status) {
        let of =
            |counts: &BTreeMap<String, u64>, name: &str| counts.get(name).copied().unwrap_or(0);
        let count =
            |name| (name, of(&status.members, name).saturating_sub(of(&status.degraded, name)));
        let usual = ["alive", "suspected", "failed", "left"].map(count);
        let rare = [("degraded", status.degraded.values().sum()), count("replaced")];
        let counts = usual.into_iter().chain(rare.into_iter().filter(|(_, count)| *count > 0));
        let texts: Vec<_> =
            counts.map(|(name, count)| format!("{} {name}", self.style.number(count))).collect();
        self.push("members", &format!("{} (without this node)", texts.join(", ")));
    }

    /// Adds a line for each transport that has failed, and one for the members that need a relay.
    fn push_fallbacks(&mut self, status: &Status) {
        let texts = status.fallbacks.iter().map(|(transport, members)| {
            let names = enumerate(members.iter().map(|member| label(&member.name, &member.node)));
            match &**transport {
                "relay" => format!("only a relay reaches {names}"),
                _ => format!("{transport} does not reach {names}, so another transport is used"),
            }
        });
        let hint = (!status.fallbacks.is_empty())
            .then(|| "`rumormill ping --all` tests the routes".into());
        self.push_all("routes", texts.chain(hint));
    }

    /// Adds a line for each placement of which the node holds shards.
    fn push_shards(&mut self, status: &Status) {
        let texts = status.shards.iter().map(|(placement, counts)| {
            let keys = self.counted(counts.keys, "key");
            let partitions = self.counted(counts.partitions, "partition");
            let failures = match counts.failed_saves {
                0 => String::new(),
                count => format!("; {}", self.counted(count, "failed save")),
            };
            format!("{}: {keys} in {partitions}{failures}", escape(placement))
        });
        let texts: Vec<_> = texts.collect();
        self.push_all("shards", texts);
    }

    fn push_singletons(&mut self, status: &Status) {
        let texts = status.singletons.iter().map(|(name, singleton)| {
            let place = match &singleton.owner {
                _ if singleton.running => "runs here".into(),
                Some(owner) => format!("assigned to {}", escape(owner)),
                None => "runs nowhere, since too few members are ready".into(),
            };
            let failures = match singleton.failures {
                0 => String::new(),
                count => format!("; {} here", self.counted(count, "failure")),
            };
            format!("{}: {place}{failures}", escape(name))
        });
        let texts: Vec<_> = texts.collect();
        self.push_all("singleton", texts);
    }

    /// Adds the secrets of the node, and which issuers the tickets of the members are from.
    fn push_admission(&mut self, status: &Status) {
        let permissive = "every node, since admission.permissive is set";
        self.push_all("admits", status.permissive.then_some(permissive));
        self.push_all("secrets", (!status.secrets.is_empty()).then(|| status.secrets.join(", ")));
        let issuers = status.issuers.iter().map(|(issuer, count)| {
            let issuer = if issuer == "none" { "without a ticket" } else { &escape(issuer) };
            format!("{issuer}: {}", self.counted(*count, "member"))
        });
        let issuers: Vec<_> = issuers.collect();
        self.push_all("issuers", issuers);
    }

    /// Adds a title and a text, which is wrapped at the width of a terminal.
    fn push(&mut self, title: &str, text: &str) {
        let lines = wrap(&format!("{title:<10} "), text, self.style.width());
        self.lines.extend(lines.iter().map(|line| line.trim_end().to_owned()));
    }

    /// Adds texts, of which the first has the title.
    fn push_all<T: AsRef<str>>(&mut self, title: &str, texts: impl IntoIterator<Item = T>) {
        for (index, text) in texts.into_iter().enumerate() {
            self.push(if index == 0 { title } else { "" }, text.as_ref());
        }
    }

    /// Adds for how long the process has run, and its memory, as far as they are known.
    fn push_process(&mut self, process: &Process) {
        let uptime = process.uptime_seconds.map(|time| format!("up {}", self.style.age(time)));
        let memory = process.resident_memory_bytes.map(|bytes| match self.style {
            Style::Pipe => format!("{bytes} bytes of memory ({})", size(bytes)),
            Style::Terminal(_) => format!("{} of memory", size(bytes)),
        });
        let parts: Vec<_> = uptime.into_iter().chain(memory).collect();
        self.push_all("process", (!parts.is_empty()).then(|| parts.join(", ")));
    }

    /// Adds the last attempts to join, the latest first.
    fn push_join_attempts(&mut self, attempts: &[JoinAttempt]) {
        let text = |JoinAttempt { address, node, reason, at, .. }: &JoinAttempt| match reason {
            Some(reason) => format!("{} {address} failed: {reason}", at.time),
            None => format!("{} {address} joined {}", at.time, node.as_deref().unwrap_or_default()),
        };
        self.push_all("join", attempts.iter().take(MAX_JOIN_ATTEMPTS).map(text));
        let hidden = attempts.len().saturating_sub(MAX_JOIN_ATTEMPTS);
        if hidden > 0 {
            self.push("", &format!("and {hidden} more; --json has all"));
        }
    }

    /// Adds the messages of the application, and those that the cluster itself needs.
    fn push_messages(&mut self, status: &Status) {
        let text = |classes: &[&str], what: &str| {
            let counts = || classes.iter().filter_map(|class| status.messages.get(*class));
            let sent = self.style.number(counts().map(|counts| counts.sent).sum());
            let received = self
                .style
                .number(counts().map(|counts| counts.delivered + counts.dispatched).sum());
            format!("{sent} sent and {received} received {what}")
        };
        let of_cluster = text(&["control", "gossip"], "for membership and rumors");
        self.push_all(
            "messages",
            [text(&["bulk"], "for messages, calls and shared state"), of_cluster],
        );
    }

    /// Adds a line for each way in which messages were lost.
    fn push_losses(&mut self, status: &Status) {
        let mut losses = Vec::new();
        for (class, thing) in
            [("bulk", "message"), ("gossip", "gossip message"), ("control", "probe")]
        {
            let Some(counts) = status.messages.get(class) else { continue };
            let reasons = self.reasons(&counts.dropped_by_reason);
            losses.extend([
                (counts.dropped, thing, format!("could not be sent{reasons}")),
                (counts.uncertain, thing, "in flight when a connection broke".into()),
                (counts.overflowed, thing, "received, but not read in time".into()),
            ]);
        }
        losses.push((status.rumors_lost, "rumor", "never arrived".into()));
        let losses = losses.iter().filter(|(count, ..)| *count > 0);
        let texts =
            losses.map(|(count, thing, how)| format!("{} {how}", self.counted(*count, thing)));
        let texts: Vec<_> = texts.collect();
        if texts.is_empty() { self.push("lost", "nothing") } else { self.push_all("lost", texts) }
    }

    /// Adds what the node has refused, and the peers that have refused it, the latest first.
    fn push_refusals(&mut self, status: &Status) {
        let reasons = self.reasons(&status.rejected_by_reason);
        let packets = format!("{} from peers{reasons}", self.counted(status.rejected, "packet"));
        let peers = status.refusals.iter().take(MAX_REFUSALS).map(|refusal| {
            let Refusal { address, by_peer, reason, age_seconds, .. } = refusal;
            let what = if *by_peer { "refused this node" } else { "was refused" };
            format!("{address} {what} {} ago: {reason}", self.style.age(*age_seconds))
        });
        let texts: Vec<_> =
            (status.rejected > 0).then_some(packets).into_iter().chain(peers).collect();
        self.push_all("refused", texts);
    }

    fn counted(&self, count: u64, thing: &str) -> String {
        format!("{} {thing}{}", self.style.number(count), if count == 1 { "" } else { "s" })
    }

    /// Formats counts by reason, as in ` (unreachable: 3, too large: 1)`; empty if there are none.
    fn reasons(&self, counts: &BTreeMap<String, u64>) -> String {
        let texts = counts.iter().map(|(reason, count)| {
            format!("{}: {}", reason.replace('_', " "), self.style.number(*count))
        });
        let text = texts.collect::<Vec<_>>().join(", ");
        if text.is_empty() { text } else { format!(" ({text})") }
    }

    /// Adds a table of the transports that were used, if there are any.
    fn push_transports(&mut self, status: &Status) {
        let rows = self.transports(status);
        if rows.len() > 1 {
            self.lines.push(String::new());
            self.lines.extend(align(&rows, 1));
        }
    }

    fn transports(&self, status: &Status) -> Vec<Vec<String>> {
        let is_exact = matches!(self.style, Style::Pipe);
        let [read, written] = if is_exact { ["BYTES IN", "BYTES OUT"] } else { ["IN", "OUT"] };
        let head = ["TRANSPORT", "CONNECTIONS", "FAILED DIALS", read, written, "RTT P50/P99 MS"];
        let used = status.transports.iter().filter(|(_, numbers)| {
            [numbers.conns, numbers.dialled, numbers.accepted, numbers.failed_dials] != [0; 4]
        });
        let rows = used.map(|(scheme, numbers)| {
            let counts = [numbers.conns, numbers.failed_dials];
            let counts = counts.map(|count| self.style.number(count));
            let bytes = [numbers.bytes_in, numbers.bytes_out];
            let bytes = bytes.map(|bytes| if is_exact { bytes.to_string() } else { size(bytes) });
            let times = self.round_trip(numbers.round_trip_seconds.as_ref());
            [escape(scheme)].into_iter().chain(counts).chain(bytes).chain([times]).collect()
        });
        [head.map(String::from).into()].into_iter().chain(rows).collect()
    }

    /// Formats the median and the 99th percentile of the time from a request to its reply.
    fn round_trip(&self, times: Option<&RoundTrips>) -> String {
        let Some(times) = times else { return "-".into() };
        let p50 = times.p50 * 1e3;
        let p99 = times.p99 * 1e3;
        match self.style {
            Style::Pipe => format!("{p50:.3}/{p99:.3}"),
            Style::Terminal(_) => format!("{p50:.1}/{p99:.1}"),
        }
    }

    /// Formats the process of a broker that is no node.
    fn format_broker(mut self, process: &Process) -> Vec<String> {
        self.push("broker", "`rumormill topics` shows its topics");
        self.push("version", &process.version);
        self.push("ready", if process.ready { "yes" } else { "no, it is stopping" });
        self.push_uplink(process.uplink.as_ref());
        self.push_process(process);
        self.lines
    }

    fn push_uplink(&mut self, uplink: Option<&Uplink>) {
        let Some(uplink) = uplink else { return };
        let state = match (&uplink.hub, &uplink.problem) {
            (Some(hub), _) => format!("attached to {hub}"),
            (None, Some(problem)) => format!("not attached: {problem}"),
            (None, None) => "not attached yet".into(),
        };
        let [sent, received] = [uplink.sent, uplink.received].map(|count| self.style.number(count));
        let dropped = uplink.dropped.iter().filter(|(_, count)| **count > 0);
        let dropped = dropped.map(|(reason, count)| {
            format!(", {} dropped ({})", self.style.number(*count), reason.replace('_', " "))
        });
        let counts =
            format!("{sent} messages sent, {received} received{}", dropped.collect::<String>());
        self.push_all("uplink", [state, counts]);
    }
}

/// Formats bytes with two or three digits, as in `9.5 kB` and `45 MB`.
fn size(bytes: u64) -> String {
    if bytes < 1000 {
        return format!("{bytes} B");
    }
    let mut number = bytes as f64 / 1e3;
    let mut unit = "kB";
    for larger in ["MB", "GB", "TB", "PB", "EB"] {
        if number >= 999.5 {
            number /= 1e3;
            unit = larger;
        }
    }
    let decimals = usize::from(number < 9.95);
    format!("{number:.decimals$} {unit}")
}

fn source_text(Source { source, asked, found, skipped, problem, .. }: &Source) -> String {
    let skipped = if *skipped > 0 { format!(", {skipped} not dialled") } else { String::new() };
    let problem = problem.as_ref().map(|problem| format!("; {problem}")).unwrap_or_default();
    match asked {
        Some(at) => format!("{} {source}: {found} found{skipped}{problem}", at.time),
        None => format!("{source}: not asked yet{problem}"),
    }
}

/// Attempts to join that are listed.
const MAX_JOIN_ATTEMPTS: usize = 8;
/// Refused peers that are listed.
const MAX_REFUSALS: usize = 4;

#[cfg(test)]
mod tests {
    use serde_json::{Value, from_value, json};

    use super::*;
    use crate::output::columns::display_width;

    fn page(status: &Value, process: &Value, style: Style) -> Vec<String> {
        let (status, process) = (from_value(status.clone()), from_value(process.clone()));
        Page { style, lines: Vec::new() }.format(&status.unwrap(), &process.unwrap())
    }

    #[test]
    fn sizes_have_units() {
        let sizes = [0, 999, 1000, 9_949, 9_950, 999_499, 999_500, u64::MAX].map(size);
        assert_eq!(
            sizes,
            ["0 B", "999 B", "1.0 kB", "9.9 kB", "10 kB", "999 kB", "1.0 MB", "18 EB"]
        );
    }

    #[test]
    fn degraded_members_incidents_and_the_reason_for_not_being_ready_are_shown() {
        let status = json!({ "not_ready": "it is draining", "members": { "alive": 3, "suspected": 1 },
            "degraded": { "suspected": 1 },
            "incidents": [{ "what": "stalled", "reason": "for 7 s", "age_seconds": 5 }] });
        let lines = page(&status, &json!({}), Style::Terminal(100));
        for expected in [
            "ready      no, it is draining",
            "members    3 alive, 0 suspected, 0 failed, 0 left, 1 degraded (without this node)",
            "stalled    5s ago: for 7 s",
        ] {
            assert!(lines.contains(&expected.into()), "{lines:#?}");
        }
    }

    #[test]
    fn each_placement_of_shards_has_a_line() {
        let status = json!({ "shards": { "carts": { "keys": 1, "partitions": 64 },
            "rooms": { "keys": 7, "partitions": 2, "failed_saves": 3 } } });
        let lines = page(&status, &json!({}), Style::Pipe).join("\n");
        let expected = "shards     carts: 1 key in 64 partitions\n           \
            rooms: 7 keys in 2 partitions; 3 failed saves";
        assert!(lines.contains(expected), "{lines}");
    }

    #[test]
    fn each_singleton_has_a_line() {
        let status = json!({ "singletons": { "a": { "running": true, "owner": "n1" },
            "b": { "owner": "n2", "failures": 2 }, "c": {} } });
        let lines = page(&status, &json!({}), Style::Pipe).join("\n");
        let expected = "singleton  a: runs here\n           b: assigned to n2; 2 failures here\n           \
            c: runs nowhere, since too few members are ready";
        assert!(lines.contains(expected), "{lines}");
    }

    #[test]
    fn losses_are_explained_and_what_has_not_happened_is_left_out() {
        let idle = json!({ "ready": true, "transports": { "quic": {}, "tcp": {} } });
        let lines = page(&idle, &json!({}), Style::Pipe);
        assert_eq!(lines.last().unwrap(), "lost       nothing", "{lines:#?}");
        let dropped = json!({ "dropped": 2, "dropped_by_reason": { "too_large": 2 } });
        let refusal = json!({ "address": "tcp://a:1", "reason": "it has no ticket" });
        let attempt = json!({ "address": "tcp://b:1", "time": "T",
            "reason": "no peer answers: Connection refused" });
        let status = json!({ "messages": { "bulk": dropped, "control": dropped }, "rumors_lost": 1,
            "refusals": [refusal], "join_attempts": [attempt] });
        let lines = page(&status, &json!({}), Style::Terminal(80));
        let expected = [
            "lost       2 messages could not be sent (too large: 2)",
            "           2 probes could not be sent (too large: 2)",
            "           1 rumor never arrived",
            "refused    tcp://a:1 was refused 0s ago: it has no ticket",
            "join       T tcp://b:1 failed: no peer answers: Connection refused",
        ];
        assert_eq!(lines[lines.len() - 5..], expected);
    }

    #[test]
    fn the_page_fits_a_terminal_and_missing_numbers_are_zero() {
        let numbers = json!({ "conns": 999_999, "dialled": 9_999_999, "accepted": 9_999_999, "failed_dials": 1,
            "bytes_in": 9_999_999_999_u64, "bytes_out": 1,
            "round_trip_seconds": { "p50": 0.001_25, "p99": 0.25 } });
        let class = json!({ "sent": 99_999_999, "delivered": 1 });
        let status = json!({
            "node": "node1qyqszqgpqyqszqgpqyqszqgpqyqszqgpqyqszqgpqyqszqgpqyqsnp67e9",
            "name": "\u{1b}[2J".repeat(40),
            "cluster": "docs",
            "addresses": ["tcp://10.0.0.7:1", "udp://10.0.0.7:1"],
            "listen": ["tcp://0.0.0.0:1", format!("unix:///{}", "x".repeat(100))],
            "join_attempts": [
                { "address": "tcp://10.0.0.8:1", "time": "2026-12-18T07:00:00.123Z", "node": null,
                    "reason": format!("its ticket{} has expired\u{1b}", " long".repeat(20)) },
                { "address": "tcp://10.0.0.9:1", "time": "2026-12-18T07:00:00.123Z",
                    "node": "node1qyq", "reason": null },
            ],
            "last_reload": { "applied": false, "time": "2026-12-18T07:00:00.123Z" },
            "ready": true,
            "members": { "alive": 1000 },
            "unreachable": 3,
            "messages": { "gossip": class },
            "transports": { "quic": numbers },
        });
        let process = json!({ "uptime_seconds": 7300.5, "resident_memory_bytes": 45_000_000 });
        let lines = page(&status, &process, Style::Terminal(80));
        let long: Vec<_> = lines.iter().filter(|line| 80 < display_width(line)).collect();
        assert!(long.iter().all(|line| !line[11..].contains(' ')), "{long:#?}");
        assert!(
            lines.concat().contains("1,000 alive, 0 suspected")
                && !lines.concat().contains('\u{1b}')
        );
        assert!(lines.concat().contains("1.2/250.0"), "{lines:#?}");
        let unreachable =
            "           3 live ones cannot be reached; `rumormill members` has the reasons";
        assert!(lines.contains(&unreachable.into()), "{lines:#?}");
        assert!(lines.contains(&"listens at tcp://0.0.0.0:1".into()), "{lines:#?}");
        assert!(lines.contains(&"reloaded   2026-12-18T07:00:00.123Z: refused".into()));
        assert!(lines.contains(&"process    up 2h, 45 MB of memory".into()), "{lines:#?}");
        let attempt = "join       2026-12-18T07:00:00.123Z tcp://10.0.0.8:1 failed: its ticket";
        assert!(lines.iter().any(|line| line.starts_with(attempt)), "{lines:#?}");
        let joined = "           2026-12-18T07:00:00.123Z tcp://10.0.0.9:1 joined node1qyq";
        assert!(lines.contains(&joined.into()), "{lines:#?}");

        assert!(lines.iter().any(|line| line.contains("10 GB")), "{lines:#?}");

        let lines = page(&status, &process, Style::Pipe);
        assert!(
            lines.contains(&"process    up 7300.500s, 45000000 bytes of memory (45 MB)".into())
        );
        let transport = lines.last().unwrap().split_whitespace().collect::<Vec<_>>();
        let expected = ["quic", "999999", "1", "9999999999", "1", "1.250/250.000"];
        assert_eq!(transport, expected);
        let reason = format!("its ticket{} has expired\\u{{1b}}", " long".repeat(20));
        assert!(lines.iter().any(|line| line.ends_with(&reason)), "{lines:#?}");
    }
}
