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
}

/// The longest yield of a runtime that is not saturated. It includes sending the copies of the batch.
const MAX_IDLE_DELAY: Duration = Duration::from_millis(2);
/// The pause grows by this multiple of a yield's excess, and by one step at most: a single slow task is no
/// overload.
const GAIN: u32 = 4;
const MAX_STEP: Duration = Duration::from_millis(20);
/// The longest pause. Beyond it, overload lengthens the queues again.
const MAX_PAUSE: Duration = Duration::from_millis(50);
/// The driver handles no messages while it yields, so it works this many times as long before the next one.
const WORK_PER_YIELD: u32 = 2;
/// The time without a batch after which the pause is forgotten.
const IDLE_TIMEOUT: Duration = Duration::from_millis(250);

impl Hold {
    /// Returns how much longer messages are held; zero if they may be sent.
    pub(super) fn time_left(&self, now: Time) -> Duration {
        self.until.since(now)
    }

    /// Notes that a batch was sent. Returns whether the driver is to yield.
    pub(super) fn on_sent(&mut self, now: Time) -> bool {
        if now.since(self.until) > IDLE_TIMEOUT {
            self.pause = Duration::ZERO;
        }
        self.until = now + self.pause;
        now >= self.next_yield
    }

    /// Notes that the yield after a batch has ended.
    pub(super) fn on_yielded(&mut self, sent: Time, now: Time) {
        let delay = now.since(sent);
        self.next_yield = now + delay.saturating_mul(WORK_PER_YIELD).min(IDLE_TIMEOUT);
        let excess = delay.saturating_sub(MAX_IDLE_DELAY);
        self.pause = if excess.is_zero() {
            self.pause * 3 / 4
        } else {
            (self.pause + excess.saturating_mul(GAIN).min(MAX_STEP)).min(MAX_PAUSE)
        };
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
        hold.on_yielded(sent, sent + delay);
        hold.time_left(sent)
    }

    #[test]
    fn the_pause_grows_in_steps_to_its_limit_and_fades_with_the_overload() {
        let mut hold = Hold::default();
        assert_eq!(send(&mut hold, MAX_IDLE_DELAY), Duration::ZERO);
        assert_eq!(send(&mut hold, Duration::from_secs(9)), MAX_STEP);
        let pauses = [(); 20].map(|()| send(&mut hold, 2 * MAX_IDLE_DELAY));
        assert_eq!(pauses[19], MAX_PAUSE);
        let pauses = [(); 20].map(|()| send(&mut hold, Duration::ZERO));
        assert!(pauses[19] < Duration::from_millis(1), "{pauses:?}");
    }

    #[test]
    fn the_driver_works_between_two_yields() {
        let mut hold = Hold::default();
        let end = Time(MAX_IDLE_DELAY);
        hold.on_yielded(Time::default(), end);
        assert!(!hold.on_sent(end + MAX_IDLE_DELAY));
        assert!(hold.on_sent(end + MAX_IDLE_DELAY * WORK_PER_YIELD));
    }
}
