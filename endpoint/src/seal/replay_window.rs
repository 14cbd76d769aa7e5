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
    /// A bit for each counter of the window, at its value modulo [`WIDTH`].
    seen: [u64; WORDS],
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
const WORDS: usize = (WIDTH / 64) as usize;

impl ReplayWindow {
    /// Checks whether `counter` may be accepted.
    ///
    /// # Errors
    /// [`ReplayError`]; nothing has changed.
    pub(crate) fn check(&self, counter: u64) -> Result<(), ReplayError> {
        if self.highest < counter {
            return Ok(());
        }
        if counter == 0 || WIDTH <= self.highest - counter {
            return Err(ReplayError::Old);
        }
        let (word, bit) = place(counter);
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
        if self.highest < counter {
            self.forget_up_to(counter);
            self.highest = counter;
        }
        let (word, bit) = place(counter);
        self.seen[word] |= bit;
        Ok(())
    }

    /// Clears the bits of the counters above `highest`, up to `counter`.
    fn forget_up_to(&mut self, counter: u64) {
        if WIDTH <= counter - self.highest {
            self.seen = [0; WORDS];
            return;
        }
        for skipped in self.highest + 1..=counter {
            let (word, bit) = place(skipped);
            self.seen[word] &= !bit;
        }
    }
}

fn place(counter: u64) -> (usize, u64) {
    ((counter / 64) as usize % WORDS, 1 << (counter % 64))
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
