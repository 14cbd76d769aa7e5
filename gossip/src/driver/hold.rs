//! Holds topic messages back while the runtime is saturated, so that more of them share a batch. Pure.
//!
//! A batch costs a packet for each member, whatever its length. Without a hold, overload would make the
//! queues of the runtime longer, and leave the batches short. The driver yields after a batch, and the
//! time until it runs again shows how long those queues are. A timer would show its own resolution, too.

use std::time::Duration;

use crate::Time;

/// The pause between two batches of this node.
#[derive(Debug, Default)]
pub(super) struct Hold {
    pause: Duration,
    until: Time,
    next_yield: Time,
    /// How many yields in a row have shown no overload.
    quick_yields: u32,
}

/// The longest yield of a runtime that is not saturated. It includes sending the copies of the batch.
const MAX_IDLE_DELAY: Duration = Duration::from_millis(3);
/// The pause grows by this multiple of a yield's excess, and by half of its limit at most.
const GAIN: u32 = 16;
/// The gain unless the yield before was slow, too: a single slow task is no overload.
const FIRST_GAIN: u32 = 3;
/// The limit of the pause grows with the members, since a long one saves few packets among few. Beyond it,
/// overload lengthens the queues again.
const LIMIT_PER_MEMBER: Duration = Duration::from_micros(2500);
const MIN_LIMIT: Duration = Duration::from_millis(25);
const MAX_PAUSE: Duration = Duration::from_millis(70);
/// The quick yields in a row that end a pause. The first ones shorten it least, since the pause may be their cause.
const FADE_STEPS: u32 = 12;
/// The driver handles no messages while it yields, so it works this many times as long before the next one.
const WORK_PER_YIELD: u32 = 2;
/// The time without a batch after which the pause is forgotten.
const IDLE_TIMEOUT: Duration = Duration::from_millis(250);

impl Hold {
    /// Returns how much longer messages are held; zero if they may be sent.
    pub(super) fn time_left(&self, now: Time) -> Duration {
        self.until.since(now)
    }

    /// Whether the runtime is saturated, so that there is a pause between batches.
    pub(super) fn has_pause(&self, now: Time) -> bool {
        !self.pause.is_zero() && now.since(self.until) <= IDLE_TIMEOUT
    }

    /// Notes that a batch was sent. Returns whether the driver is to yield.
    pub(super) fn on_sent(&mut self, now: Time) -> bool {
        if !self.has_pause(now) {
            self.pause = Duration::ZERO;
        }
        self.until = now + self.pause;
        now >= self.next_yield
    }

    /// Notes that the yield after a batch has ended. `members` counts the other live members.
    pub(super) fn on_yielded(&mut self, sent: Time, now: Time, members: usize) {
        let delay = now.since(sent);
        self.next_yield = now + delay.saturating_mul(WORK_PER_YIELD).min(IDLE_TIMEOUT);
        let excess = delay.saturating_sub(MAX_IDLE_DELAY);
        if excess.is_zero() {
            self.quick_yields = (self.quick_yields + 1).min(FADE_STEPS);
            self.pause = self.pause * (FADE_STEPS - self.quick_yields) / FADE_STEPS;
        } else {
            let members = members.try_into().unwrap_or(u32::MAX);
            let max = LIMIT_PER_MEMBER.saturating_mul(members).clamp(MIN_LIMIT, MAX_PAUSE);
            let is_first = self.pause.is_zero() || self.quick_yields > 0;
            let gain = if is_first { FIRST_GAIN } else { GAIN };
            self.quick_yields = 0;
            self.pause = (self.pause + excess.saturating_mul(gain).min(max / 2)).min(max);
        }
        self.until = sent + self.pause;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Sends a batch as soon as that is allowed. Returns the pause after it.
    fn send(hold: &mut Hold, delay: Duration) -> Duration {
        let sent = hold.until;
        hold.on_sent(sent);
        hold.on_yielded(sent, sent + delay, 31);
        hold.time_left(sent)
    }

    #[test]
    fn the_pause_grows_in_steps_to_its_limit_and_fades_with_the_overload() {
        let mut hold = Hold::default();
        assert_eq!(send(&mut hold, MAX_IDLE_DELAY), Duration::ZERO);
        assert_eq!(send(&mut hold, Duration::from_secs(9)), MAX_PAUSE / 2);
        let pauses = [(); 20].map(|()| send(&mut hold, 2 * MAX_IDLE_DELAY));
        assert_eq!(pauses[19], MAX_PAUSE);
        let pauses = [(); 20].map(|()| send(&mut hold, Duration::ZERO));
        assert!(pauses[0] > MAX_PAUSE * 7 / 8, "{pauses:?}");
        assert!(pauses[8] < Duration::from_millis(1), "{pauses:?}");
        assert_eq!(pauses[19], Duration::ZERO);
    }

    #[test]
    fn only_a_recent_slow_yield_counts_as_a_pause() {
        let mut hold = Hold::default();
        send(&mut hold, MAX_IDLE_DELAY);
        assert!(!hold.has_pause(hold.until));
        send(&mut hold, 2 * MAX_IDLE_DELAY);
        assert!(hold.has_pause(hold.until + IDLE_TIMEOUT));
        assert!(!hold.has_pause(hold.until + 2 * IDLE_TIMEOUT));
    }

    #[test]
    fn only_the_second_slow_yield_in_a_row_causes_a_long_pause() {
        let mut hold = Hold::default();
        let slow = Duration::from_millis(6);
        assert_eq!(send(&mut hold, slow), Duration::from_millis(9));
        assert!(send(&mut hold, slow) > MAX_PAUSE / 2);
    }

    #[test]
    fn the_pause_is_shorter_with_few_members() {
        for (members, millis) in [(0, 25), (8, 25), (20, 50), (1000, 70)] {
            let mut hold = Hold::default();
            for _ in 0..5 {
                hold.on_yielded(Time::default(), Time(Duration::from_secs(1)), members);
            }
            assert_eq!(hold.time_left(Time::default()), Duration::from_millis(millis));
        }
    }

    #[test]
    fn the_driver_works_between_two_yields() {
        let mut hold = Hold::default();
        let end = Time(MAX_IDLE_DELAY);
        hold.on_yielded(Time::default(), end, 31);
        assert!(!hold.on_sent(end + MAX_IDLE_DELAY));
        assert!(hold.on_sent(end + MAX_IDLE_DELAY * WORK_PER_YIELD));
    }
}
