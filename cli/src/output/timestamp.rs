//! Times as in RFC 3339, to the millisecond.

use std::time::{Duration, SystemTime};

use jiff::civil::datetime;

#[cfg(feature = "node")]
pub(crate) use rumormill_identity::Timestamp;

/// Returns the time since 1970; zero, if the clock is before that.
pub(crate) fn since_epoch() -> Duration {
    SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default()
}

/// Formats the time on this machine.
pub(crate) fn now() -> String {
    rfc3339(since_epoch())
}

/// Formats a time since 1970.
pub(crate) fn rfc3339(since_epoch: Duration) -> String {
    format!("{:.3}Z", datetime(1970, 1, 1, 0, 0, 0, 0).saturating_add(since_epoch.min(MAX)))
}

#[cfg(feature = "node")]
pub(crate) const SECONDS_PER_DAY: u64 = 86_400;
/// The last second that has a year of four digits.
const MAX: Duration = Duration::from_secs(253_402_300_799);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_have_milliseconds() {
        assert_eq!(rfc3339(Duration::from_millis(86_400_007)), "1970-01-02T00:00:00.007Z");
        assert_eq!(rfc3339(Duration::from_micros(999_999)), "1970-01-01T00:00:00.999Z");
        assert_eq!(rfc3339(Duration::MAX), "9999-12-31T23:59:59.000Z");
    }
}
