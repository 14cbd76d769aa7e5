//! Pages of metrics over time, as Prometheus would have scraped them, and the alerts that they raise.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    process::Command,
    sync::LazyLock,
    time::Duration,
};

use serde_json::json;

pub(super) const RULES: &str = include_str!("../../../deploy/alerts.yml");
pub(super) const SCRAPE_INTERVAL: Duration = Duration::from_secs(30);
static WORDS_OF_RULES: LazyLock<BTreeSet<&str>> =
    LazyLock::new(|| RULES.split(|it: char| !it.is_alphanumeric() && it != '_').collect());

/// The samples of the series that the rules read.
pub(super) struct Recording {
    /// The time of the first scrape in seconds since 1970, which is 0 for promtool.
    pub(super) start: u64,
    /// The values of each series at each scrape.
    scrapes: Vec<BTreeMap<String, f64>>,
}

impl Recording {
    pub(super) fn starting_at(start: u64) -> Self {
        Self { start, scrapes: Vec::new() }
    }

    /// Adds a scrape of all targets. One without a page does not answer.
    pub(super) fn scrape<'a>(
        &mut self,
        targets: impl IntoIterator<Item = (&'a str, Option<String>)>,
    ) {
        let mut samples = BTreeMap::new();
        for (instance, page) in targets {
            let target = format!("job=\"rumormill\",instance=\"{instance}\"");
            samples.insert(format!("up{{{target}}}"), f64::from(page.is_some()));
            let lines = page.iter().flat_map(|page| page.lines());
            for line in lines.filter(|line| !line.starts_with('#')) {
                let (series, value) = line.rsplit_once(' ').unwrap();
                let (name, labels) = series.split_once('{').unwrap_or((series, "}"));
                let shift = if name.ends_with("_timestamp_seconds") { self.start } else { 0 };
                if WORDS_OF_RULES.contains(name) {
                    let value = value.parse::<f64>().unwrap() - shift as f64;
                    samples.insert(format!("{name}{{{target},{labels}"), value);
                }
            }
        }
        self.scrapes.push(samples);
    }

    /// Repeats the last scrape, for processes in real time in which nothing more happens.
    pub(super) fn hold(&mut self, minutes: u64) {
        let last = self.scrapes.last().unwrap().clone();
        let count = minutes * 60 / SCRAPE_INTERVAL.as_secs();
        self.scrapes.extend((0..count).map(|_| last.clone()));
    }

    /// Checks that exactly these alerts have fired, each at one of these instances.
    #[track_caller]
    pub(super) fn assert_alerts(&self, expected: &[(&str, &str)]) {
        let seconds = SCRAPE_INTERVAL.as_secs();
        let end = format!("{}s", seconds * (self.scrapes.len() as u64 - 1));
        let firing = format!("last_over_time(ALERTS{{alertstate=\"firing\"}}[{end}])");
        let sample = |(alert, instance): &(&str, &str)| {
            let labels = format!("{{alertname=\"{alert}\",instance=\"{instance}\"}}");
            json!({ "labels": labels, "value": 1 })
        };
        let check = json!({
            "expr": format!("group by (alertname, instance) ({firing})"),
            "eval_time": end,
            "exp_samples": Vec::from_iter(expected.iter().map(sample)),
        });
        let series = self.series().into_iter();
        let series = series.map(|(series, values)| json!({ "series": series, "values": values }));
        let test = json!({
            "interval": format!("{seconds}s"),
            "input_series": Vec::from_iter(series),
            "promql_expr_test": [check],
        });
        let file = json!({
            "rule_files": ["alerts.yml"],
            "evaluation_interval": format!("{seconds}s"),
            "tests": [test],
        });
        let folder = tempfile::tempdir().unwrap();
        fs::write(folder.path().join("alerts.yml"), RULES).unwrap();
        fs::write(folder.path().join("test.yml"), file.to_string()).unwrap();
        let mut promtool = Command::new("promtool");
        match promtool.args(["test", "rules", "test.yml"]).current_dir(&folder).output() {
            Ok(output) => {
                let text = [output.stdout, output.stderr].concat();
                assert!(output.status.success(), "{}", String::from_utf8_lossy(&text));
            }
            Err(error) => rumormill_testkit::skip(format!("promtool cannot be run: {error}")),
        }
    }

    /// Returns the values of each series in the notation of promtool.
    fn series(&self) -> BTreeMap<&str, String> {
        let mut all: BTreeMap<&str, String> = BTreeMap::new();
        all.extend(self.scrapes.iter().flatten().map(|(series, _)| (&**series, String::new())));
        for (series, text) in &mut all {
            let values = self.scrapes.iter().map(|samples| samples.get(*series));
            let values = values.map(|value| value.map_or_else(|| "stale".into(), f64::to_string));
            *text = Vec::from_iter(values).join(" ");
        }
        all
    }
}
