//! A sliding window of received counters, which detects replays.

/// The window of the [`WIDTH`] highest counters that were accepted (RFC 4303, section 3.4.3 and
/// appendix A).
///
/// Counters begin at 1. Checking and advancing are separate, since only a verified frame may
/// advance the window.
#[derive(Clone, Debug, Default)]
pub(crate) struct ReplayWindow {
    /// The highest accepted counter, or 0 if there is none.
    highest: u64,
    /// A bit for each counter of the window, at its value modulo the width. It is empty until the first one.
    seen: Box<[u64]>,
}

/// Why a counter is refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ReplayError {
    /// The counter is below the window, so it may have been accepted before.
    Old,
    /// The counter was accepted before.
    Seen,
}

/// The number of counters in a window.
pub(crate) const WIDTH: u64 = 1024;
/// The same once it is [widened](ReplayWindow::widen).
pub(crate) const MAX_WIDTH: u64 = 8192;

impl ReplayWindow {
    /// Checks whether `counter` may be accepted.
    ///
    /// # Errors
    /// [`ReplayError`]; nothing has changed.
    pub(crate) fn check(&self, counter: u64) -> Result<(), ReplayError> {
        if self.highest < counter {
            return Ok(());
        }
        if counter == 0 || self.width() <= self.highest - counter {
            return Err(ReplayError::Old);
        }
        let (word, bit) = self.place(counter);
        match self.seen[word] & bit {
            0 => Ok(()),
            _ => Err(ReplayError::Seen),
        }
    }

    /// Accepts `counter`.
    ///
    /// # Errors
    /// As for [`check`](Self::check), which is repeated.
    pub(crate) fn advance(&mut self, counter: u64) -> Result<(), ReplayError> {
        self.check(counter)?;
        if self.seen.is_empty() {
            self.seen = Box::new([0; WIDTH as usize / 64]);
        }
        if self.highest < counter {
            self.forget_up_to(counter);
            self.highest = counter;
        }
        let (word, bit) = self.place(counter);
        self.seen[word] |= bit;
        Ok(())
    }

    /// Grows to [`MAX_WIDTH`]. Counters that were too old count as accepted.
    pub(crate) fn widen(&mut self) {
        if self.width() == MAX_WIDTH {
            return;
        }
        let mut wide =
            Self { highest: self.highest, seen: Box::new([u64::MAX; MAX_WIDTH as usize / 64]) };
        for counter in self.highest.saturating_sub(WIDTH)..self.highest {
            if self.check(counter).is_ok() {
                let (word, bit) = wide.place(counter);
                wide.seen[word] &= !bit;
            }
        }
        *self = wide;
    }

    /// Clears the bits of the counters above `highest`, up to `counter`.
    fn forget_up_to(&mut self, counter: u64) {
        if self.width() <= counter - self.highest {
            self.seen.fill(0);
            return;
        }
        for skipped in self.highest + 1..=counter {
            let (word, bit) = self.place(skipped);
            self.seen[word] &= !bit;
        }
    }

    fn width(&self) -> u64 {
        self.seen.len() as u64 * 64
    }

    fn place(&self, counter: u64) -> (usize, u64) {
        debug_assert!(self.seen.len().is_power_of_two());
        ((counter / 64) as usize & (self.seen.len() - 1), 1 << (counter % 64))
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    /// A simple implementation to compare with.
    #[derive(Default)]
    struct Model(BTreeSet<u64>);

    impl Model {
        fn check(&self, counter: u64) -> Result<(), ReplayError> {
            let highest = self.0.last().copied().unwrap_or(0);
            match counter {
                0 => Err(ReplayError::Old),
                _ if counter <= highest && WIDTH <= highest - counter => Err(ReplayError::Old),
                _ if self.0.contains(&counter) => Err(ReplayError::Seen),
                _ => Ok(()),
            }
        }
    }

    fn compare(counters: impl IntoIterator<Item = u64>) {
        let (mut window, mut model) = (ReplayWindow::default(), Model::default());
        for counter in counters {
            let expected = model.check(counter);
            assert_eq!(window.check(counter), expected, "{counter}");
            assert_eq!(window.advance(counter), expected, "{counter}");
            if expected.is_ok() {
                model.0.insert(counter);
            }
        }
    }

    #[test]
    fn a_widened_window_accepts_late_counters_and_none_twice() {
        let mut window = ReplayWindow::default();
        (1..3000).filter(|counter| *counter != 2500).for_each(|it| window.advance(it).unwrap());
        window.widen();
        window.advance(9000).unwrap();
        let accepted: Vec<_> = (0..=3000).filter(|it| window.advance(*it).is_ok()).collect();
        assert_eq!(accepted, [2500, 3000]);
    }

    #[test]
    fn the_window_agrees_with_a_set_of_seen_counters() {
        compare(0..3 * WIDTH);
        compare((0..3 * WIDTH).rev());
        compare((0..3 * WIDTH).flat_map(|n| [n, n]));
        compare([1, 5, 3, 3, WIDTH, WIDTH + 5, 5, 6, 2 * WIDTH, WIDTH, WIDTH + 1, 3 * WIDTH - 1]);
        compare([u64::MAX, u64::MAX - WIDTH, u64::MAX - WIDTH + 1, u64::MAX, 0, 1]);
        let mut state = 1_u64;
        compare((0..20_000).map(|n| {
            // Knuth's linear congruential generator (MMIX).
            state = state
                .wrapping_mul(6_364_136_223_846_793_005)
                .wrapping_add(1_442_695_040_888_963_407);
            let spread = if n % 100 == 0 { 4 * WIDTH } else { WIDTH + 100 };
            n / 2 + (state >> 33) % spread
        }));
    }

    #[test]
    fn checking_changes_nothing() {
        let window = ReplayWindow::default();
        assert_eq!((window.check(7), window.check(7)), (Ok(()), Ok(())));
    }
}
