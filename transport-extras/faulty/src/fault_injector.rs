//! Draws the faults of the messages of one half.

use std::{ops::ControlFlow, sync::Arc, time::Duration};

use rand::{RngExt, SeedableRng, rngs::StdRng};

use super::{Half, Shared};

/// Draws and applies the faults of one half of a conn.
#[derive(Debug)]
pub(super) struct FaultInjector {
    pub(super) shared: Arc<Shared>,
    rng: StdRng,
    /// The number of messages so far.
    message_count: u64,
}

enum Fault {
    Cut,
    Drop,
    Duplicate,
    Hold,
    Pass,
}

impl FaultInjector {
    pub(super) fn new(shared: Arc<Shared>, conn: u64, half: Half) -> Self {
        let mut seed = [0; 32];
        let which = match half {
            Half::Reader => 0_u64,
            Half::Writer => 1,
        };
        for (slot, word) in seed.as_chunks_mut().0.iter_mut().zip([shared.faults.seed, conn, which])
        {
            *slot = word.to_le_bytes();
        }
        Self { shared, rng: StdRng::from_seed(seed), message_count: 0 }
    }

    /// Draws the fault of `message`, and calls `pass` with each message that goes on because of it,
    /// in order. Breaks if the conn is cut.
    ///
    /// `held` is the message that waits until the next one overtakes it.
    pub(super) fn apply<M: Clone>(
        &mut self,
        message: M,
        held: &mut Option<M>,
        mut pass: impl FnMut(M),
    ) -> ControlFlow<()> {
        match self.next_fault() {
            Fault::Cut => return ControlFlow::Break(()),
            Fault::Drop => {
                self.shared.counts.dropped.add_one();
                return ControlFlow::Continue(());
            }
            Fault::Hold if held.is_none() => {
                *held = Some(message);
                return ControlFlow::Continue(());
            }
            Fault::Duplicate => {
                self.shared.counts.duplicated.add_one();
                pass(message.clone());
            }
            Fault::Hold | Fault::Pass => (),
        }
        pass(message);
        if let Some(overtaken) = held.take() {
            self.shared.counts.reordered.add_one();
            pass(overtaken);
        }
        ControlFlow::Continue(())
    }

    fn next_fault(&mut self) -> Fault {
        let faults = self.shared.faults;
        let spent = faults.cut_after.is_some_and(|most| most <= self.message_count);
        self.message_count += 1;
        if spent || self.happens(faults.cut) {
            Fault::Cut
        } else if self.happens(faults.drop) {
            Fault::Drop
        } else if self.happens(faults.duplicate) {
            Fault::Duplicate
        } else if self.happens(faults.reorder) {
            Fault::Hold
        } else {
            Fault::Pass
        }
    }

    fn happens(&mut self, probability: f64) -> bool {
        self.rng.random::<f64>() < probability
    }

    /// Returns the delay of the next message. It must be called once for each message, before
    /// `apply`, so that the random numbers depend only on the number of the message.
    pub(super) fn next_delay(&mut self) -> Duration {
        self.base_delay() + self.shared.faults.jitter.min(MAX_DELAY).mul_f64(self.rng.random())
    }

    /// Returns the delay without jitter.
    pub(super) fn base_delay(&self) -> Duration {
        self.shared.faults.delay.min(MAX_DELAY)
    }
}

/// The maximum delay and jitter. It keeps sums of times in range.
const MAX_DELAY: Duration = Duration::from_secs(24 * 60 * 60);

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::Faults;

    /// Returns the numbers of the messages that pass, of the first hundred.
    fn passed(faults: Faults, conn: u64, half: Half) -> Vec<u32> {
        let shared = Arc::new(Shared { faults, ..Shared::default() });
        let (mut injector, mut held, mut passed) =
            (FaultInjector::new(shared, conn, half), None, Vec::new());
        let _ = (0..100).try_for_each(|message| {
            injector.apply(message, &mut held, |message| passed.push(message))
        });
        passed
    }

    #[test]
    fn seeds_conns_and_halves_have_independent_faults() {
        let faults = Faults { drop: 0.5, ..Faults::default() };
        let other = Faults { seed: 1, ..faults };
        let results = [
            passed(faults, 0, Half::Reader),
            passed(faults, 0, Half::Writer),
            passed(faults, 1, Half::Reader),
            passed(faults, 1, Half::Writer),
            passed(other, 0, Half::Reader),
        ];
        assert_eq!(BTreeSet::from(results).len(), 5);
        assert_eq!(passed(faults, 0, Half::Reader), passed(faults, 0, Half::Reader));
    }

    #[test]
    fn cuts_come_by_chance() {
        let faults = Faults { cut: 0.1, ..Faults::default() };
        let passed: usize = (0..1000).map(|conn| passed(faults, conn, Half::Writer).len()).sum();
        assert!((8500..9500).contains(&passed), "{passed} instead of 9000");
    }

    #[test]
    fn cut_after_none_cuts_at_the_first() {
        let faults = Faults { cut_after: Some(0), ..Faults::default() };
        assert_eq!(passed(faults, 0, Half::Reader), []);
    }

    #[test]
    fn shares_out_of_range_mean_never_and_always() {
        let none = Faults { drop: -1.0, duplicate: f64::NAN, ..Faults::default() };
        assert_eq!(passed(none, 0, Half::Reader).len(), 100);
        let twice = Faults { duplicate: f64::INFINITY, ..Faults::default() };
        assert_eq!(passed(twice, 0, Half::Reader).len(), 200);
    }
}
