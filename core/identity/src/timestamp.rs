//! Times of day in errors and logs, where the clocks of two machines may differ.

use std::{
    fmt,
    time::{Duration, SystemTime},
};

use jiff::civil::datetime;

/// A time of day in seconds since 1970, shown as `2026-11-21T23:08:00Z` (RFC 3339).
// Complete: it is one number.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Timestamp(pub u64);

/// The time of day on two machines, shown as their difference and both times.
// Complete: it compares two clocks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ClockDifference {
    /// The time at the peer.
    pub peer: Timestamp,
    /// The time on this machine.
    pub here: Timestamp,
}

impl Timestamp {
    /// Returns the time of day on this machine; zero if its clock is before 1970.
    pub fn now() -> Self {
        Self(SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_secs())
    }
}

impl ClockDifference {
    /// Whether the clocks agree, but for the time that a message may take.
    #[must_use]
    pub fn is_small(self) -> bool {
        self.peer.0.abs_diff(self.here.0) < MIN_DIFFERENCE.as_secs()
    }
}

impl fmt::Display for Timestamp {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let since_epoch = Duration::from_secs(self.0.min(MAX_SECONDS));
        // jiff's own `Timestamp` ends a day before the year 10000.
        write!(f, "{:.0}Z", datetime(1970, 1, 1, 0, 0, 0, 0).saturating_add(since_epoch))
    }
}

impl fmt::Display for ClockDifference {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { peer, here } = self;
        if self.is_small() {
            return write!(f, "the peer's clock agrees with this machine's ({here})");
        }
        let (seconds, side) =
            if here < peer { (peer.0 - here.0, "ahead of") } else { (here.0 - peer.0, "behind") };
        let (number, unit) = match seconds {
            0..120 => (seconds, "s"),
            120..7200 => (seconds / 60, "min"),
            7200..172_800 => (seconds / 3600, "h"),
            _ => (seconds / SECONDS_PER_DAY, "days"),
        };
        write!(
            f,
            "the peer's clock is {number} {unit} {side} this machine's ({peer} there, {here} here)"
        )
    }
}

const SECONDS_PER_DAY: u64 = 86_400;
/// The last second that has a year of four digits. Later times are shown as this one.
const MAX_SECONDS: u64 = 253_402_300_799;
/// Clocks that differ by less count as equal.
const MIN_DIFFERENCE: Duration = Duration::from_secs(10);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn timestamps_are_shown_in_rfc_3339() {
        for (second, shown) in [
            (0, "1970-01-01T00:00:00Z"),
            (951_782_400, "2000-02-29T00:00:00Z"),
            (1_798_761_599, "2026-12-31T23:59:59Z"),
            (4_107_542_400, "2100-03-01T00:00:00Z"),
            (u64::MAX, "9999-12-31T23:59:59Z"),
        ] {
            assert_eq!(Timestamp(second).to_string(), shown);
        }
    }

    #[test]
    fn two_clocks_are_shown_with_their_difference() {
        let here = 1_798_761_599;
        let shown = |peer: u64| {
            let text = ClockDifference { peer: Timestamp(peer), here: Timestamp(here) }.to_string();
            text.split(" (").next().unwrap_or_default().to_owned()
        };
        assert_eq!(shown(here + 25 * 3600), "the peer's clock is 25 h ahead of this machine's");
        assert_eq!(shown(here - 30 * 86_400), "the peer's clock is 30 days behind this machine's");
        assert_eq!(shown(here + 90), "the peer's clock is 90 s ahead of this machine's");
        assert_eq!(shown(here - 600), "the peer's clock is 10 min behind this machine's");
        assert_eq!(shown(here + 2), "the peer's clock agrees with this machine's");
        assert!(shown(u64::MAX).ends_with("days ahead of this machine's"));
    }
}
