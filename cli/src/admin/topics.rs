//! `rumormill topics`: shows the traffic of a running broker.

use std::{collections::BTreeMap, iter::repeat, process::ExitCode, time::Duration};

use rumormill_host::{admin::Client, json::Topic};
use serde::de::DeserializeOwned;
use tokio::time::{Instant, MissedTickBehavior, interval};

use super::{
    broker_args::{BrokerArgs, explain},
    natural_order, print_json,
};
use crate::{
    Result,
    output::{
        self,
        columns::{Style, escape},
        names::align_beside,
        timestamp,
    },
    signals::Signals,
};

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Shows all topics every second until it is interrupted: subscribers, messages published and delivered per second, queued
messages, messages dropped and refused since the start, and parked jobs. A job counts as dropped if its queue discards
it after the last failed delivery. A star marks topics whose publishers have to wait. If a reload removes a queue from
the configuration, the ROUTING column shows `removed` for that queue until it is empty. If the output is a pipe,
numbers are not abbreviated, and each line has a timestamp.

Example: rumormill topics
         rumormill topics --json | jq '.[] | {topic, queued}'")]
pub(crate) struct Args {
    #[command(flatten)]
    broker: BrokerArgs,
    /// Show the topics once, with totals since the start in place of rates
    #[arg(long)]
    once: bool,
    /// Show the topics once, as JSON
    #[arg(long)]
    json: bool,
}

pub(super) async fn run(args: Args) -> Result<ExitCode> {
    let mut signals = Signals::despite_blocked_output()?;
    tokio::select! {
        biased;
        () = signals.next() => Ok(ExitCode::SUCCESS),
        shown = show(&args) => shown.map(|()| ExitCode::SUCCESS),
    }
}

async fn show(args: &Args) -> Result<()> {
    let client = args.broker.client()?;
    let style = Style::of_stdout();
    if args.json {
        return print_json(&fetch(&client).await?);
    }
    let first: Vec<Topic> = fetch(&client).await?;
    if args.once {
        return table(&first, &Rates::none(), TOTALS, style).iter().try_for_each(output::line);
    }
    let mut rates = Rates::since(&first, Instant::now());
    let mut ticks = interval(REFRESH_INTERVAL);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    ticks.tick().await;
    loop {
        ticks.tick().await;
        let topics: Vec<Topic> = fetch(&client).await?;
        let now = Instant::now();
        let lines = table(&topics, &rates.until(now), RATES, style);
        match style {
            Style::Pipe => {
                let times = ["TIME".into()].into_iter().chain(repeat(timestamp::now()));
                let mut lines = lines.iter().zip(times);
                lines.try_for_each(|(line, time)| output::line(format_args!("{line}  {time}")))?;
            }
            Style::Terminal(_) => output::line(format_args!("{CLEAR}{}", lines.join("\n")))?,
        }
        rates = Rates::since(&topics, now);
    }
}

async fn fetch<T: DeserializeOwned>(client: &Client) -> Result<T> {
    client.get_as("/topics").await.map_err(explain)
}

/// The counters of topics at one time, from which rates are calculated.
struct Rates {
    before: BTreeMap<String, [u64; 2]>,
    at: Option<Instant>,
    seconds: f64,
}

impl Rates {
    /// Shows the counters themselves.
    fn none() -> Self {
        Self { before: BTreeMap::new(), at: None, seconds: 1.0 }
    }

    fn since(topics: &[Topic], at: Instant) -> Self {
        let before = topics.iter().map(|topic| (topic.topic.clone(), counts(topic)));
        Self { before: before.collect(), at: Some(at), seconds: 1.0 }
    }

    fn until(mut self, now: Instant) -> Self {
        let elapsed = self.at.map_or(1.0, |at| now.saturating_duration_since(at).as_secs_f64());
        self.seconds = elapsed.max(0.001);
        self
    }

    fn of(&self, name: &str, now: [u64; 2]) -> [u64; 2] {
        let before = self.before.get(name).copied().unwrap_or_default();
        let rate = |now: u64, before: u64| {
            (now.saturating_sub(before) as f64 / self.seconds).round() as u64
        };
        [rate(now[0], before[0]), rate(now[1], before[1])]
    }
}

fn table(topics: &[Topic], rates: &Rates, heads: [&str; 2], style: Style) -> Vec<String> {
    let head =
        ["TOPIC", "ROUTING", "SUBS", heads[0], heads[1], "QUEUED", "DROPPED", "REFUSED", "PARKED"];
    let has_parked_jobs = topics.iter().any(|topic| topic.parked_jobs.messages > 0);
    let mut topics: Vec<_> = topics.iter().collect();
    topics.sort_by(|one, other| natural_order::compare(&one.topic, &other.topic));
    let rows = topics.into_iter().map(|topic| {
        let name = &topic.topic;
        let [published, delivered] = rates.of(name, counts(topic));
        let numbers = [
            topic.subscribers,
            published,
            delivered,
            topic.queued.messages,
            topic.dropped.total().saturating_add(topic.given_up),
            topic.refused.values().copied().fold(0, u64::saturating_add),
            topic.parked_jobs.messages,
        ];
        let routing = if topic.removed { "removed" } else { &topic.routing };
        let routing = escape(routing) + if topic.blocked { "*" } else { "" };
        let numbers = numbers.map(|number| style.number(number));
        [escape(name), routing].into_iter().chain(numbers).collect()
    });
    let mut rows = Vec::from_iter([head.map(String::from).to_vec()].into_iter().chain(rows));
    // With the last column, a long name does not fit into 80 columns.
    if !has_parked_jobs {
        rows.iter_mut().for_each(|row| row.truncate(head.len() - 1));
    }
    align_beside(rows, 2, MIN_NAME_WIDTH, style)
}

/// Returns the published and the delivered messages.
fn counts(topic: &Topic) -> [u64; 2] {
    [topic.published.messages, topic.delivered.messages]
}

const TOTALS: [&str; 2] = ["PUBLISHED", "DELIVERED"];
const RATES: [&str; 2] = ["PUB/S", "DELIV/S"];
/// Columns of a name on a narrow terminal.
const MIN_NAME_WIDTH: usize = 12;
const REFRESH_INTERVAL: Duration = Duration::from_secs(1);
/// Clears the terminal, and moves the cursor to its top.
const CLEAR: &str = "\u{1b}[2J\u{1b}[H";

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::output::columns::display_width;

    fn topics(messages: u64) -> Vec<Topic> {
        let traffic = |messages: u64| json!({ "messages": messages });
        let topics = json!([{
            "topic": "x".repeat(128), "routing": "fanout", "subscribers": 10_000, "blocked": true,
            "published": traffic(messages), "delivered": traffic(9 * messages),
            "queued": traffic(113_456), "dropped": { "oldest": 3, "newest": 2 }, "given_up": 2,
            "refused": { "full": u64::MAX, "large": 1 }, "parked_jobs": traffic(4),
        }, { "topic": "b\u{1b}" }]);
        serde_json::from_value(topics).unwrap()
    }

    #[test]
    fn a_terminal_gets_what_fits_and_missing_numbers_are_zero() {
        let start = Instant::now();
        let rates = || Rates::since(&topics(100), start).until(start + Duration::from_secs(2));
        for width in [100, 200] {
            let lines = table(&topics(1_100), &rates(), RATES, Style::Terminal(width));
            assert!(lines.iter().all(|line| display_width(line) <= width), "{lines:#?}");
            assert!(
                lines[2].contains("x  fanout*  10,000    500    4,500  113,456 "),
                "{lines:#?}"
            );
            assert!(lines[1].starts_with("b\\u{1b} ") && lines[1].ends_with(" 0"), "{lines:#?}");
            assert_eq!(lines.len(), 3);
        }
    }

    #[test]
    fn a_pipe_gets_whole_names_and_plain_numbers() {
        let lines = table(&topics(135_000), &Rates::none(), TOTALS, Style::Pipe);
        let cells: Vec<_> = lines[2].split_whitespace().collect();
        let (name, refused) = ("x".repeat(128), u64::MAX.to_string());
        let expected =
            [&name, "fanout*", "10000", "135000", "1215000", "113456", "7", &refused, "4"];
        assert_eq!(cells, expected);
    }
}
