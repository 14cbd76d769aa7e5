//! Histograms of durations in the buckets of Prometheus.

use std::time::Duration;

use rumormill_transport_api::Histogram;

use super::Series;

impl Series<'_> {
    /// Writes a histogram with the default buckets.
    pub(crate) fn put_histogram(&mut self, labels: &[&str], times: &Histogram) {
        self.put_histogram_in(labels, times, DEFAULT_BUCKETS);
    }

    /// Writes a histogram with these buckets: the bound of each in seconds, as text, and in
    /// nanoseconds.
    pub(crate) fn put_histogram_in(
        &mut self,
        labels: &[&str],
        times: &Histogram,
        buckets: &[(&str, u64)],
    ) {
        let mut count = 0;
        for (bound, nanos) in buckets {
            count = count_at_most(times, Duration::from_nanos(*nanos), count);
            self.put_sample("_bucket", labels, Some(bound), count);
        }
        self.put_sample("_bucket", labels, Some("+Inf"), times.count());
        self.put_sample("_sum", labels, None, times.total().as_secs_f64());
        self.put_sample("_count", labels, None, times.count());
    }
}

/// Counts the durations of at most `limit`, of which there are at least `known`. Misses those that
/// are less than 1/32 below the limit, since the histogram does not tell them from longer ones.
fn count_at_most(times: &Histogram, limit: Duration, known: u64) -> u64 {
    let (mut low, mut high) = (known, times.count());
    while low < high {
        let middle = high - (high - low) / 2;
        if at_rank(times, middle) <= limit { low = middle } else { high = middle - 1 }
    }
    low
}

/// Returns the `rank`th shortest duration, counted from 1.
fn at_rank(times: &Histogram, rank: u64) -> Duration {
    // The middle between two ranks, so that rounding does not select a neighbour.
    times.quantile((rank as f64 - 0.5) / times.count() as f64)
}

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
