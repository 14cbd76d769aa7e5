//! Decides whether the first call of a queue is still worth its turn, for a handler or for the link. Pure.
//!
//! A burst, a pause and a slow database all leave a long queue that then shrinks, and its calls are served. In an
//! overload the queue does not shrink, and each call would be served just too late. So a queue refuses calls only
//! after it has failed to shrink while they were about to miss their deadlines. It then refuses those that wait for
//! over half of their timeout, which leaves the other half to the work, or to another member.
//!
//! As in CoDel, a call is judged at its turn. A queue that stands still says nothing about the speed of its service.

use std::{ops::Range, time::Duration};

use tokio::time::Instant;
use tracing::debug;

/// Whether a queue gets more calls than it can serve.
#[derive(Debug, Default)]
pub(crate) struct Overload(Option<Episode>);

/// The first call of a queue.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Head {
    pub(crate) arrival: Instant,
    pub(crate) deadline: Instant,
    pub(crate) remaining: Remaining,
    /// The number of calls behind it.
    pub(crate) followers: usize,
}

/// The time that a call needs after its turn.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Remaining {
    /// The time behind the messages that the link has yet to carry.
    pub(crate) wait: Duration,
    /// The time that it would also need alone.
    pub(crate) work: Duration,
}

/// A time in which calls are late.
#[derive(Clone, Copy, Debug)]
struct Episode {
    /// It is over when a call that has arrived after this has its turn: the queue was emptied without a late call.
    until: Instant,
    phase: Phase,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    /// The queue has to be shorter than `len` by this time.
    Watching { len: usize, due: Instant },
    /// The queue was `len` long when it began to refuse, for a call with this timeout.
    Refusing { len: usize, since: Instant, timeout: Duration },
}

impl Overload {
    /// Returns whether a call gets its turn, instead of `Busy`.
    pub(crate) fn admits(&mut self, head: Head, now: Instant) -> bool {
        let timeout = head.deadline - head.arrival;
        let waited = now - head.arrival;
        self.0.take_if(|episode| head.arrival > episode.until);

        // Work that takes longer than the whole timeout is that of other calls, such as long polls.
        let spare = timeout.checked_sub(head.remaining.work).unwrap_or(timeout);
        let mut max_wait = spare * 4 / 5;
        if self.halves_wait_of(head) {
            max_wait = max_wait.min(timeout / 2);
        }
        if waited + head.remaining.wait <= max_wait {
            return true;
        }
        self.on_late(head, now);
        // The wait for the link is an estimate, so it refuses no call that has half of its time left.
        !self.is_refusing()
            && now <= last_turn(head.arrival..head.deadline)
            && waited + head.remaining.wait.min(waited) <= timeout
    }

    pub(crate) fn is_refusing(&self) -> bool {
        self.0.is_some_and(|episode| matches!(episode.phase, Phase::Refusing { .. }))
    }

    /// Whether a call that arrives now is judged as in a new queue.
    pub(crate) fn is_over(&self, now: Instant) -> bool {
        self.0.is_none_or(|episode| now > episode.until)
    }

    fn halves_wait_of(&self, head: Head) -> bool {
        let Some(Episode { phase: Phase::Refusing { len, since, timeout }, .. }) = self.0 else {
            return false;
        };
        // Workers that call again at once keep the queue as long as it was. Refusing them early helps nobody, and
        // those refusals alone would keep the episode in force for good.
        let helps = head.arrival <= since || head.followers <= len * 3 / 4;
        helps && head.is_as_hasty_as(timeout)
    }

    fn on_late(&mut self, head: Head, now: Instant) {
        let timeout = head.deadline - head.arrival;
        let interval = timeout / 10;
        // The remaining time is an estimate, which a pause distorts. So the queue must really stand for a while.
        let own_due = now.max(head.arrival + timeout / 2) + interval;
        let refusing = Phase::Refusing { len: head.followers, since: now, timeout };
        let phase = match self.0.map(|episode| episode.phase) {
            Some(Phase::Watching { len, due }) if now >= due && head.followers >= len => {
                debug!(
                    ?head,
                    "a queue is too long for its calls and does not shrink, so it refuses some"
                );
                refusing
            }
            Some(Phase::Watching { len, due }) if now < due => {
                Phase::Watching { len, due: due.min(own_due) }
            }
            Some(Phase::Watching { .. }) | None => {
                Phase::Watching { len: head.followers, due: own_due }
            }
            Some(phase @ Phase::Refusing { timeout, .. }) if head.is_as_hasty_as(timeout) => phase,
            Some(Phase::Refusing { .. }) => refusing,
        };
        // What the link has yet to carry is part of the queue, too, and it shows only after a round trip.
        let until = now + interval + (head.remaining.wait + head.remaining.work).min(timeout / 2);
        self.0 = Some(Episode { until, phase });
    }
}

impl Remaining {
    pub(crate) fn total(self) -> Duration {
        self.wait + self.work
    }
}

impl Head {
    /// A queue that is too long for a short timeout may be only a burst for a much longer one.
    fn is_as_hasty_as(self, timeout: Duration) -> bool {
        (self.deadline - self.arrival) / 2 <= timeout
    }
}

/// Returns the time after which a call with this arrival and deadline is refused in any case. With the last tenth of
/// its time, the caller would probably get `Timeout`, after which it cannot repeat the call.
pub(crate) fn last_turn(call: Range<Instant>) -> Instant {
    call.end - (call.end - call.start) / 10
}

#[cfg(test)]
mod tests {
    use std::collections::VecDeque;

    use super::*;

    const TICK: Duration = Duration::from_millis(10);
    const TIMEOUT: Duration = Duration::from_secs(10);

    /// Serves a call in each tick from `first_turn` on, for a minute. Returns the number of refusals, and how long
    /// the last call has waited.
    fn run(first_turn: u32, arrivals: impl Fn(u32) -> u32) -> (u32, Duration) {
        let start = Instant::now();
        let mut overload = Overload::default();
        let mut queue = VecDeque::new();
        let mut refused = 0;
        let mut last_wait = Duration::ZERO;
        for tick in 0..6000 {
            let now = start + TICK * tick;
            queue.extend((0..arrivals(tick)).map(|_| now));
            while tick >= first_turn
                && let Some(arrival) = queue.pop_front()
            {
                let deadline = arrival + TIMEOUT;
                let head = Head {
                    arrival,
                    deadline,
                    remaining: Remaining::default(),
                    followers: queue.len(),
                };
                if overload.admits(head, now) {
                    last_wait = now - arrival;
                    break;
                }
                assert!(now - arrival > TIMEOUT / 2);
                refused += 1;
            }
        }
        (refused, last_wait)
    }

    #[test]
    fn a_queue_that_shrinks_refuses_nothing() {
        assert_eq!(run(0, |tick| if tick == 0 { 890 } else { tick % 2 }).0, 0, "a burst");
        assert_eq!(run(890, |tick| tick % 2).0, 0, "a stall");
    }

    #[test]
    fn an_overload_keeps_the_queue_short() {
        for load in [2, 10] {
            assert!(run(0, |_| load).1 <= TIMEOUT / 2);
        }
    }

    #[test]
    fn each_call_is_judged_by_its_own_timeout() {
        let start = Instant::now();
        let mut overload = Overload::default();
        let mut admits = |arrival: u32, timeout: u32, now: u32| {
            let arrival = start + TICK * arrival;
            let deadline = arrival + TICK * timeout;
            let head = Head { arrival, deadline, remaining: Remaining::default(), followers: 9 };
            overload.admits(head, start + TICK * now)
        };
        assert!(admits(0, 1000, 810));
        assert!(admits(730, 100, 815));
        assert!(!admits(740, 100, 825), "hasty calls are watched for a tenth of their own timeout");
        assert!(admits(200, 1000, 830), "a patient call is not refused for them");
    }

    #[test]
    fn an_overload_is_forgotten_with_its_queue() {
        let overload = |tick| if tick < 2000 { 10 } else { 0 };
        let with_burst = |tick| if tick == 2700 { 890 } else { overload(tick) };
        assert_eq!(run(0, with_burst).0, run(0, overload).0);
    }
}
