//! The probes that a [trial](super::trial) sends over datagrams, and what their echoes show. Pure.

use std::{ops::Add, time::Duration};

use tokio::time::Instant;

/// The probes of one trial. Their bytes are within those that a listener takes in a handshake.
#[derive(Debug)]
pub(crate) struct Probes {
    count: u16,
    has_large: bool,
    /// When each probe was sent, until it is back.
    sent: Vec<Option<Instant>>,
    /// The number of the probes up to the last one that is back.
    settled: usize,
    round_trip: Option<Duration>,
    slowest: Duration,
}

/// How many small probes were lost.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Loss {
    lost: usize,
    probes: usize,
}

impl Probes {
    /// Returns enough probes to tell 10 % loss from none, and among them a few large ones.
    pub(crate) fn first() -> Self {
        Self {
            count: 128,
            has_large: true,
            sent: Vec::new(),
            settled: 0,
            round_trip: None,
            slowest: Duration::ZERO,
        }
    }

    /// Returns many small probes, which make a [`Loss`] more exact.
    pub(crate) fn further() -> Self {
        Self { count: 640, has_large: false, ..Self::first() }
    }

    /// Returns no probes, for a trial that only shows which node answers.
    pub(crate) fn none() -> Self {
        Self { count: 0, ..Self::first() }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.count == 0
    }

    /// Returns the number of the probe that is sent now, and whether it is large; `None` after the last one.
    pub(super) fn next(&mut self, now: Instant) -> Option<(u16, bool)> {
        let number = u16::try_from(self.sent.len()).ok().filter(|number| *number < self.count)?;
        self.sent.push(Some(now));
        Some((number, self.is_large(number.into())))
    }

    pub(super) fn on_echo(&mut self, number: u16, now: Instant) {
        let number = usize::from(number);
        // Otherwise it is a duplicate.
        if let Some(sent) = self.sent.get_mut(number).and_then(Option::take) {
            self.settled = self.settled.max(number + 1);
            self.slowest = self.slowest.max(now - sent);
            self.round_trip = Some((now - sent).min(self.round_trip.unwrap_or(Duration::MAX)));
        }
    }

    pub(super) fn is_at_end_of_burst(&self) -> bool {
        self.sent.len().is_multiple_of(MAX_BURST)
    }

    /// Returns how many probes were sent after the last one that is back.
    pub(super) fn in_flight(&self) -> usize {
        self.sent.len() - self.settled
    }

    pub(super) fn has_echo_of_last_burst(&self) -> bool {
        self.in_flight() < MAX_BURST
    }

    pub(super) fn has_all_echoes(&self) -> bool {
        self.sent.iter().all(Option::is_none)
    }

    pub(super) fn has_large_echo(&self) -> bool {
        self.sent.iter().enumerate().any(|(number, sent)| self.is_large(number) && sent.is_none())
    }

    /// Returns the shortest time from a probe to its echo.
    pub(super) fn round_trip(&self) -> Option<Duration> {
        self.round_trip
    }

    /// Returns the longest time from a probe to its echo.
    pub(super) fn slowest(&self) -> Duration {
        self.slowest
    }

    /// Counts a probe as lost only if a later one is back, since the listener may have paused or ended the trial.
    /// If none is back, all are lost.
    pub(super) fn loss(&self) -> Loss {
        let counted = if self.settled == 0 { &self.sent[..] } else { &self.sent[..self.settled] };
        let small = counted.iter().enumerate().filter(|(number, _)| !self.is_large(*number));
        let lost = small.clone().filter(|(_, sent)| sent.is_some()).count();
        Loss { lost, probes: small.count() }
    }

    fn is_large(&self, number: usize) -> bool {
        self.has_large && number % 32 == 16
    }
}

impl Loss {
    pub(crate) fn share(self) -> f64 {
        self.lost as f64 / self.probes.max(1) as f64
    }

    /// Whether the loss may be on either side of the 2 % from which it is a fault. Of a path with 1 %, every
    /// eighth first trial loses 2 %, but only one in 20,000 samples with all further trials does.
    pub(crate) fn needs_more_probes(self) -> bool {
        let is_clear = self.lost >= MIN_CLEAR_LOSSES && self.share() >= MIN_CLEAR_SHARE;
        self.lost > 0 && !is_clear
    }
}

impl Add for Loss {
    type Output = Self;

    fn add(self, other: Self) -> Self {
        Self { lost: self.lost + other.lost, probes: self.probes + other.probes }
    }
}

/// The trials that send [`Probes::further`].
pub(crate) const FURTHER_TRIALS: usize = 3;
const MAX_BURST: usize = 8;
const MIN_CLEAR_LOSSES: usize = 8;
const MIN_CLEAR_SHARE: f64 = 0.06;

#[cfg(test)]
mod tests {
    use super::*;

    /// Sends the probes of a first trial, of which these come back.
    fn with_echoes(numbers: impl IntoIterator<Item = u16>) -> Probes {
        let now = Instant::now();
        let mut probes = Probes::first();
        while probes.next(now).is_some() {}
        numbers.into_iter().for_each(|number| probes.on_echo(number, now));
        probes
    }

    #[test]
    fn probes_behind_the_last_echo_are_not_lost() {
        assert_eq!(with_echoes(0..128).loss(), Loss { lost: 0, probes: 124 });
        assert_eq!(with_echoes(0..10).loss(), Loss { lost: 0, probes: 10 });
        assert_eq!(with_echoes([9, 0, 9, 5000]).loss(), Loss { lost: 8, probes: 10 });
        assert_eq!(with_echoes([]).loss(), Loss { lost: 124, probes: 124 });
    }

    #[test]
    fn large_probes_do_not_count_towards_the_loss() {
        let probes = with_echoes((0..128).filter(|number| number % 32 != 16));
        assert_eq!(probes.loss(), Loss { lost: 0, probes: 124 });
        assert!(!probes.has_large_echo() && with_echoes([48]).has_large_echo());
    }
}
