//! Tracks when the certificates in use expire, and how many of peers were refused, for metrics and warnings.

use std::sync::{Arc, Weak};

use rumormill_primitives::sync::Mutex;
use rumormill_transport_api::{Context, Counter};

use crate::Timestamp;

/// The dates of a certificate.
// Complete: X.509 has these two dates.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Validity {
    /// The first second at which it is valid.
    pub start: Timestamp,
    /// The last second at which it is valid.
    pub end: Timestamp,
}

/// The holder of a certificate that has to be renewed.
pub trait Expiring: Send + Sync {
    /// Returns the dates of the certificate for the next handshake, and warns if its renewal is overdue.
    fn check_expiry(&self) -> Option<Validity>;

    /// Returns how many certificates of peers it has refused, unless it counts them in its monitor.
    fn refusals(&self) -> u64 {
        0
    }
}

/// The certificates that a node or a broker uses. Each counts until its holder is dropped. Clones share them.
#[derive(Clone, Debug, Default)]
pub struct ExpiryMonitor(Arc<Holders>);

/// Decides when to warn of a certificate that is overdue: daily, or more often if its lifetime is short.
#[derive(Clone, Debug, Default)]
pub struct ExpiryWarning {
    /// The certificate and the time of the last warning.
    last: Option<(Validity, Timestamp)>,
}

#[derive(Debug, Default)]
struct Holders {
    all: Mutex<Vec<Weak<dyn Expiring>>>,
    refusals: Counter,
}

impl Validity {
    /// The seconds from its start to its end.
    pub fn lifetime(self) -> u64 {
        self.end.0.saturating_sub(self.start.0)
    }

    /// Returns why peers refuse the certificate at this time, with the remedy.
    #[cfg(feature = "tls")]
    pub(crate) fn problem(self, now: Timestamp) -> Option<String> {
        let Self { start, end } = self;
        if now < start {
            return Some(format!(
                "is valid from {start} on, and this machine's clock says {now}; set the clock, or wait"
            ));
        }
        (now > end).then(|| format!("has expired at {end}; renew it"))
    }

    /// Whether the certificate should have been replaced by now: in its last 14 days, or in the last quarter of
    /// a shorter lifetime. The rule in `deploy/alerts.yml` says the same.
    fn is_overdue(self, now: Timestamp) -> bool {
        self.end.0.saturating_sub(now.0) < (self.lifetime() / 4).min(14 * DAY)
    }
}

impl ExpiryMonitor {
    /// Returns the monitor in the extensions of a transport, or else a new one.
    pub fn of(context: &Context) -> Self {
        context.extensions.get().cloned().unwrap_or_default()
    }

    /// Adds a certificate, and checks it for the first time.
    pub fn add(&self, holder: &Arc<impl Expiring + 'static>) {
        holder.check_expiry();
        let holder = Arc::downgrade(holder);
        let mut holders = self.0.all.lock();
        holders.retain(|known| known.strong_count() > 0);
        holders.push(holder);
    }

    /// Adds the present and future certificates of another monitor.
    pub fn include(&self, other: &Self) {
        self.add(&other.0);
    }

    /// Checks all certificates, and returns the dates of the one that ends first. Those that are overdue
    /// take precedence, so that a short-lived certificate does not hide them from the alert.
    pub fn check(&self) -> Option<Validity> {
        self.0.check_expiry()
    }

    /// Counts a certificate of a peer that was refused.
    pub fn count_refusal(&self) {
        self.0.refusals.add(1);
    }

    /// Returns that count, with those of the included monitors.
    pub fn refusals(&self) -> u64 {
        self.0.refusals()
    }
}

impl Expiring for Holders {
    fn check_expiry(&self) -> Option<Validity> {
        // A check may log, so the lock is released first.
        let holders = self.all.lock().clone();
        let now = Timestamp::now();
        let all = holders.iter().filter_map(|holder| holder.upgrade()?.check_expiry());
        all.min_by_key(|dates| (!dates.is_overdue(now), dates.end))
    }

    fn refusals(&self) -> u64 {
        let included: Vec<_> = self.all.lock().iter().filter_map(Weak::upgrade).collect();
        self.refusals.get() + included.iter().map(|holder| holder.refusals()).sum::<u64>()
    }
}

impl ExpiryWarning {
    /// Returns whether to warn now, and notes the time if so.
    pub fn take_due(&mut self, dates: Validity, now: Timestamp) -> bool {
        let pause = (dates.lifetime() / 16).clamp(60, DAY);
        let has_warned =
            self.last.is_some_and(|(of, at)| of == dates && now.0.abs_diff(at.0) < pause);
        let is_due = dates.is_overdue(now) && !has_warned;
        if is_due {
            self.last = Some((dates, now));
        }
        is_due
    }
}

const DAY: u64 = 24 * 3600;

#[cfg(test)]
mod tests {
    use super::*;

    impl Expiring for Validity {
        fn check_expiry(&self) -> Option<Validity> {
            Some(*self)
        }
    }

    fn days(lifetime: u64, left: u64) -> Validity {
        let end = Timestamp::now().0 + left * DAY;
        Validity { start: Timestamp(end - lifetime * DAY), end: Timestamp(end) }
    }

    #[test]
    fn a_short_certificate_is_overdue_only_in_its_last_quarter() {
        for (lifetime, left, expected) in
            [(8, 3, false), (8, 1, true), (90, 15, false), (90, 13, true)]
        {
            assert_eq!(days(lifetime, left).is_overdue(Timestamp::now()), expected);
        }
    }

    #[test]
    fn an_overdue_certificate_is_reported_until_it_is_dropped() {
        let [short, overdue, long] = [days(2, 1), days(90, 13), days(90, 80)].map(Arc::new);
        let monitor = ExpiryMonitor::default();
        for holder in [&long, &overdue, &short] {
            monitor.add(holder);
        }
        assert_eq!(monitor.check(), Some(*overdue));
        drop(overdue);
        assert_eq!(monitor.check(), Some(*short));
    }

    #[test]
    fn the_warning_is_repeated_daily() {
        let dates = days(90, 15);
        let now = Timestamp::now().0;
        let mut warning = ExpiryWarning::default();
        let due =
            [0, 48, 49, 72].map(|hours| warning.take_due(dates, Timestamp(now + hours * 3600)));
        assert_eq!(due, [false, true, false, true]);
    }
}
