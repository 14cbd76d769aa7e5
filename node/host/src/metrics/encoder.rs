//! The text format of Prometheus, version 0.0.4.

use std::{
    fmt::{Debug, Display},
    time::Duration,
};

use rumormill_primitives::Histogram;

/// Makes a table of [`Family`]. A row has the help text as its doc, the type, the name, the names of the labels
/// if there are any, and an expression that implements [`Samples`].
macro_rules! families {
    (|$source:ident| $(
        $(#[doc = $help:literal])+
        $kind:ident $name:literal $([$($label:literal),+])? => $samples:expr;
    )+) => {
        &[$($crate::metrics::Family {
            name: $name,
            kind: $crate::metrics::MetricType::$kind,
            labels: &[$($($label),+)?],
            help: concat!($($help),+).trim_ascii_start(),
            fill: |$source, series| {
                // Not every row reads it.
                let _ = $source;
                $crate::metrics::Samples::write(&$samples, &[], series);
            },
        }),+]
    };
}
pub(crate) use families;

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

/// The samples of a family: a number or a histogram, an `Option` of samples, or a list of samples that each have
/// a value of the next label.
pub(crate) trait Samples {
    /// Writes the samples. `labels` has the values of the labels that are known so far.
    fn write(&self, labels: &[&str], series: &mut Series<'_>);
}

/// A histogram with buckets of its own.
pub(crate) struct Buckets<'a> {
    pub(crate) times: &'a Histogram,
    /// The bound of each bucket in seconds, as text, and in nanoseconds.
    pub(crate) bounds: &'static [(&'static str, u64)],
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

/// Returns the rows of these families in the reference.
pub(crate) fn reference_rows<T>(families: &[Family<T>]) -> String {
    let rows = families.iter().map(|family| {
        let Family { name, kind, labels, help, .. } = family;
        let labels: Vec<_> = labels.iter().map(|label| format!("`{label}`")).collect();
        format!("| `{name}` | {} | {} | {help} |\n", kind.name(), labels.join(", "))
    });
    rows.collect()
}

/// Labels samples with the names of variants.
pub(crate) fn by_variant<V: Debug, S>(
    samples: impl IntoIterator<Item = (V, S)>,
) -> Vec<(String, S)> {
    samples.into_iter().map(|(variant, samples)| (snake(&variant), samples)).collect()
}

/// Returns the name of a variant as the value of a label: `TooLarge` becomes `too_large`.
pub(crate) fn snake(variant: &impl Debug) -> String {
    let mut text = String::new();
    for letter in format!("{variant:?}").chars() {
        if letter.is_ascii_uppercase() && !text.is_empty() {
            text.push('_');
        }
        text.push(letter.to_ascii_lowercase());
    }
    text
}

macro_rules! numbers_are_samples {
    ($($number:ty),+) => {$(
        impl Samples for $number {
            fn write(&self, labels: &[&str], series: &mut Series<'_>) {
                series.put("", labels, None, self);
            }
        }
    )+};
}
numbers_are_samples!(u64, usize, f64);

impl Samples for bool {
    fn write(&self, labels: &[&str], series: &mut Series<'_>) {
        u64::from(*self).write(labels, series);
    }
}

impl Samples for Histogram {
    fn write(&self, labels: &[&str], series: &mut Series<'_>) {
        Buckets { times: self, bounds: DEFAULT_BUCKETS }.write(labels, series);
    }
}

impl Samples for Buckets<'_> {
    fn write(&self, labels: &[&str], series: &mut Series<'_>) {
        let Self { times, bounds } = *self;
        let mut count = 0;
        for (bound, nanos) in bounds {
            count = count_at_most(times, Duration::from_nanos(*nanos), count);
            series.put("_bucket", labels, Some(bound), count);
        }
        series.put("_bucket", labels, Some("+Inf"), times.count());
        series.put("_sum", labels, None, times.total().as_secs_f64());
        series.put("_count", labels, None, times.count());
    }
}

impl<S: Samples> Samples for &S {
    fn write(&self, labels: &[&str], series: &mut Series<'_>) {
        S::write(self, labels, series);
    }
}

impl<S: Samples> Samples for Option<S> {
    fn write(&self, labels: &[&str], series: &mut Series<'_>) {
        if let Some(samples) = self {
            samples.write(labels, series);
        }
    }
}

impl<L: AsRef<str>, S: Samples> Samples for [(L, S)] {
    fn write(&self, labels: &[&str], series: &mut Series<'_>) {
        for (label, samples) in self {
            samples.write(&[labels, &[label.as_ref()]].concat(), series);
        }
    }
}

impl<L: AsRef<str>, S: Samples, const N: usize> Samples for [(L, S); N] {
    fn write(&self, labels: &[&str], series: &mut Series<'_>) {
        self.as_slice().write(labels, series);
    }
}

impl<L: AsRef<str>, S: Samples> Samples for Vec<(L, S)> {
    fn write(&self, labels: &[&str], series: &mut Series<'_>) {
        self.as_slice().write(labels, series);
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
    /// Writes a sample with these values of the family's labels. Histograms add a suffix to the name, and the
    /// label `le` with a bound.
    fn put(&mut self, suffix: &str, labels: &[&str], bound: Option<&str>, value: impl Display) {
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

/// Counts the durations of at most `limit`, of which there are at least `known`. Misses those that
/// are less than 1/32 below the limit, since the histogram does not tell them from longer ones.
fn count_at_most(times: &Histogram, limit: Duration, known: u64) -> u64 {
    let mut low = known;
    let mut high = times.count();
    while low < high {
        let middle = high - (high - low) / 2;
        if at_rank(times, middle) <= limit { low = middle } else { high = middle - 1 }
    }
    low
}

/// Returns the `rank`th shortest duration, counted from 1.
fn at_rank(times: &Histogram, rank: u64) -> Duration {
    // The middle between two ranks, so that rounding does not select the next one.
    times.quantile((rank as f64 - 0.5) / times.count() as f64)
}

/// The usual size of a page in bytes.
const PAGE_CAPACITY: usize = 32 << 10;

/// The bounds in seconds, as text, and in nanoseconds.
const DEFAULT_BUCKETS: &[(&str, u64)] = &[
    ("0.0001", 100_000),
    ("0.00025", 250_000),
    ("0.0005", 500_000),
    ("0.001", 1_000_000),
    ("0.0025", 2_500_000),
    ("0.005", 5_000_000),
    ("0.01", 10_000_000),
    ("0.025", 25_000_000),
    ("0.05", 50_000_000),
    ("0.1", 100_000_000),
    ("0.25", 250_000_000),
    ("0.5", 500_000_000),
    ("1", 1_000_000_000),
    ("2.5", 2_500_000_000),
    ("5", 5_000_000_000),
    ("10", 10_000_000_000),
];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rows_become_series_with_their_labels_in_order() {
        const TABLE: &[Family<u64>] = families! { |count|
            /// A help text
            /// of two lines.
            Counter "a_total" ["outer", "inner"] => [("x\"", [("in", *count), ("out", 2)])];
            /// No sample.
            Gauge "b" => None::<u64>;
            /// A flag.
            Gauge "c" => *count > 0;
        };
        let expected = r#"# HELP a_total A help text of two lines.
# TYPE a_total counter
a_total{outer="x\"",inner="in"} 7
a_total{outer="x\"",inner="out"} 2
# HELP b No sample.
# TYPE b gauge
# HELP c A flag.
# TYPE c gauge
c 1
"#;
        assert_eq!(page(TABLE, &7), expected);
    }

    #[test]
    fn bucket_counts_match_the_histogram() {
        let mut times = Histogram::default();
        for micros in 1..=5000 {
            times.record(Duration::from_micros(micros));
        }
        for limit in [0, 1, 99, 1000, 2500, 4999, 5000, 9000] {
            let found = count_at_most(&times, Duration::from_micros(limit), 0);
            let exact = limit.min(5000);
            assert!(found <= exact && exact <= found + exact / 31 + 1, "{limit}: {found}");
        }
        assert_eq!(count_at_most(&Histogram::default(), Duration::from_secs(1), 0), 0);
    }

    #[test]
    fn bucket_bounds_match_their_text_and_rise() {
        for (text, nanos) in DEFAULT_BUCKETS {
            assert_eq!(text.parse(), Ok(Duration::from_nanos(*nanos).as_secs_f64()));
        }
        assert!(DEFAULT_BUCKETS.is_sorted_by(|a, b| a.1 < b.1));
    }
}
