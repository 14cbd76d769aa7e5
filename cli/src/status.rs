//! `rumormill status`: prints a page about a running node, or its metrics.

use std::process::ExitCode;

use rumormill_node::node::metrics_reference;
use serde_json::Value;

use crate::{
    Result,
    admin::{AdminArgs, print_json},
    columns::{Style, align, escape, wrap},
    output,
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

pub(crate) async fn run(args: Args) -> Result<ExitCode> {
    if args.reference {
        output::line(metrics_reference().trim_end())?;
        return Ok(ExitCode::SUCCESS);
    }
    let client = args.admin.client()?;
    match (args.metrics, args.admin.json) {
        (true, _) => {
            output::line(String::from_utf8_lossy(&client.get("/metrics").await?).trim_end())?
        }
        (_, true) => print_json(&client.get_json("/status").await?)?,
        (false, false) => {
            let status = client.get_json("/status").await?;
            let metrics = client.get("/metrics").await?;
            let page = Page { style: Style::of_stdout(), lines: Vec::new() };
            let lines = page.format(&status, &String::from_utf8_lossy(&metrics));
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
    /// Formats the status of a node and some of its metrics.
    fn format(mut self, status: &Value, metrics: &str) -> Vec<String> {
        let text = |key: &str| status[key].as_str().unwrap_or_default();
        for title in ["node", "name", "cluster", "version"] {
            self.push(title, text(title));
        }
        self.push("ready", if status["ready"] == true { "yes" } else { "no" });
        // Nodes of the first release report only where they listen.
        let addresses = match &status["advertised"] {
            Value::Null => texts(&status["addresses"]),
            advertised => texts(advertised),
        };
        let listen = texts(&status["listen"]);
        // A node at 0.0.0.0 advertises other addresses than it listens at.
        let listen = if listen == addresses { Vec::new() } else { listen };
        self.push_all("addresses", addresses);
        self.push_all("listens at", listen);
        let statuses = ["alive", "suspected", "failed", "left"];
        let counts = statuses.map(|it| format!("{} {it}", self.count(&status["members"][it])));
        self.push("members", &format!("{}, besides itself", counts.join(", ")));
        if 0 < status["unreachable"].as_u64().unwrap_or_default() {
            let count = self.count(&status["unreachable"]);
            self.push(
                "",
                &format!(
                    "{count} live ones cannot be reached; `rumormill members` has the reasons"
                ),
            );
        }
        self.push("refused", &format!("{} frames and handshakes", self.count(&status["rejected"])));
        self.push("lost", &format!("{} rumors", self.count(&status["rumors_lost"])));
        self.push_process(metrics);
        if let Some(reload) = status["last_reload"].as_object() {
            let result = if reload["applied"] == true { "applied" } else { "refused" };
            self.push(
                "reloaded",
                &format!("{}: {result}", reload["time"].as_str().unwrap_or_default()),
            );
        }
        self.push_join_attempts(&status["join_attempts"]);
        self.push_table(self.messages(&status["messages"]));
        self.push_table(self.transports(&status["transports"]));
        self.lines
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

    fn push_table(&mut self, rows: Vec<Vec<String>>) {
        self.lines.push(String::new());
        self.lines.extend(align(&rows, 1));
    }

    /// Adds for how long the process has run, and its memory, as far as there are metrics of it.
    fn push_process(&mut self, metrics: &str) {
        let value = |name: &str| {
            let mut values =
                metrics.lines().filter_map(|line| line.strip_prefix(name)?.strip_prefix(' '));
            values.next()?.parse::<f64>().ok()
        };
        let uptime = value("process_uptime_seconds").map(|it| format!("up {}", self.style.age(it)));
        let memory = value("process_resident_memory_bytes").map(|bytes| match self.style {
            Style::Pipe => format!("{bytes} bytes of memory"),
            Style::Terminal(_) => {
                format!("{} MB of memory", self.style.number((bytes / 1e6) as u64))
            }
        });
        let parts: Vec<_> = uptime.into_iter().chain(memory).collect();
        self.push_all("process", (!parts.is_empty()).then(|| parts.join(", ")));
    }

    /// Adds the last attempts to join, the latest first.
    fn push_join_attempts(&mut self, attempts: &Value) {
        let attempts = attempts.as_array().map(Vec::as_slice).unwrap_or_default();
        let text = |attempt: &Value| {
            let text = |key: &str| attempt[key].as_str().unwrap_or_default().to_owned();
            match attempt["reason"].as_str() {
                Some(reason) => format!("{} {} failed: {reason}", text("time"), text("address")),
                None => format!("{} {} joined {}", text("time"), text("address"), text("node")),
            }
        };
        self.push_all("join", attempts.iter().take(MAX_JOIN_ATTEMPTS).map(text));
        let hidden = attempts.len().saturating_sub(MAX_JOIN_ATTEMPTS);
        if 0 < hidden {
            self.push("", &format!("and {hidden} more; --json has all"));
        }
    }

    fn messages(&self, messages: &Value) -> Vec<Vec<String>> {
        let columns = ["sent", "carried", "uncertain", "dropped", "delivered", "overflowed"];
        let head = ["MESSAGES".into()].into_iter().chain(columns.map(str::to_uppercase)).collect();
        let rows = ["control", "gossip", "bulk"].map(|class| {
            let counts = columns.map(|column| self.count(&messages[class][column]));
            [class.into()].into_iter().chain(counts).collect()
        });
        [head].into_iter().chain(rows).collect()
    }

    fn transports(&self, transports: &Value) -> Vec<Vec<String>> {
        let (unit, size) = match self.style {
            Style::Pipe => ("BYTES", 1),
            Style::Terminal(_) => ("KB", 1000),
        };
        let head = ["TRANSPORT", "CONNS", "DIALLED", "ACCEPTED", "FAILED"].map(String::from);
        let head = head.into_iter().chain([
            format!("{unit} IN"),
            format!("{unit} OUT"),
            "P50/P99 MS".into(),
        ]);
        let rows = transports.as_object().into_iter().flatten().map(|(scheme, numbers)| {
            let counts = ["conns", "dialled", "accepted", "failed_dials"];
            let counts = counts.map(|key| self.count(&numbers[key]));
            let bytes = ["bytes_in", "bytes_out"].map(|key| {
                self.style.number(numbers[key].as_u64().unwrap_or_default().div_ceil(size))
            });
            let times = self.round_trip(&numbers["round_trip_seconds"]);
            [escape(scheme)].into_iter().chain(counts).chain(bytes).chain([times]).collect()
        });
        [head.collect()].into_iter().chain(rows).collect()
    }

    /// Formats the median and the 99th percentile of the time from a request to its reply.
    fn round_trip(&self, times: &Value) -> String {
        let [p50, p99] = ["p50", "p99"].map(|key| times[key].as_f64().map(|seconds| seconds * 1e3));
        match (self.style, p50, p99) {
            (Style::Pipe, Some(p50), Some(p99)) => format!("{p50:.3}/{p99:.3}"),
            (Style::Terminal(_), Some(p50), Some(p99)) => format!("{p50:.1}/{p99:.1}"),
            _ => "-".into(),
        }
    }

    fn count(&self, value: &Value) -> String {
        self.style.number(value.as_u64().unwrap_or_default())
    }
}

fn texts(values: &Value) -> Vec<&str> {
    values.as_array().into_iter().flatten().filter_map(Value::as_str).collect()
}

/// Attempts to join that are listed.
const MAX_JOIN_ATTEMPTS: usize = 8;

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::columns::display_width;

    fn page(status: &Value, metrics: &str, style: Style) -> Vec<String> {
        Page { style, lines: Vec::new() }.format(status, metrics)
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
        let metrics = "# HELP process_uptime_seconds x\nprocess_uptime_seconds 7300.5\nprocess_resident_memory_bytes 45000000\n";
        let lines = page(&status, metrics, Style::Terminal(80));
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
        assert!(10 < page(&Value::Null, "", Style::Terminal(80)).len());

        let lines = page(&status, metrics, Style::Pipe);
        assert!(lines.contains(&"process    up 7300.500s, 45000000 bytes of memory".into()));
        let transport = lines.last().unwrap().split_whitespace().collect::<Vec<_>>();
        let expected =
            ["quic", "999999", "9999999", "9999999", "1", "9999999999", "1", "1.250/250.000"];
        assert_eq!(transport, expected);
        let reason = format!("its ticket{} has expired\\u{{1b}}", " long".repeat(20));
        assert!(lines.iter().any(|line| line.ends_with(&reason)), "{lines:#?}");
    }
}
