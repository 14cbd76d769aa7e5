//! Tells from late timers that this node is short of processor time.
//!
//! Late acks would not do: they may have waited for a dial or a relay, and then a node should not hold back.

use std::time::Duration;

use crate::time::Time;

/// When timers were late.
#[derive(Debug, Default)]
pub(crate) struct Starvation {
    last: Option<Time>,
    /// How many there were in a row.
    count: u32,
}

/// A node that runs so long between two late timers only pauses now and then.
const MAX_TIME_BETWEEN: Duration = Duration::from_secs(2);
/// After so long without a late timer, starvation ends.
const LATE_TIMEOUT: Duration = Duration::from_secs(10);
/// Fewer are the pauses of an ordinary day, which are over once they are noticed.
const MIN_LATE_TIMERS: u32 = 3;

impl Starvation {
    pub(crate) fn on_late_timer(&mut self, late: Duration, now: Time) {
        let is_next = self.last.is_some_and(|last| now.since(last) < MAX_TIME_BETWEEN + late);
        self.count = if is_next || self.lasts(now) { self.count.saturating_add(1) } else { 1 };
        self.last = Some(now);
    }

    pub(crate) fn lasts(&self, now: Time) -> bool {
        self.count >= MIN_LATE_TIMERS
            && self.last.is_some_and(|last| now.since(last) < LATE_TIMEOUT)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn it_begins_with_the_third_late_timer_in_a_row_and_ends_by_itself() {
        let at = |seconds| Time(Duration::from_secs(seconds));
        let mut starvation = Starvation::default();
        let lasts = [0, 8, 16, 20, 22, 24, 27].map(|second| {
            starvation.on_late_timer(Duration::from_secs(1), at(second));
            starvation.lasts(at(second))
        });
        assert_eq!(lasts, [false, false, false, false, false, true, true]);
        assert!(starvation.lasts(at(36)) && !starvation.lasts(at(37)));
    }
}
