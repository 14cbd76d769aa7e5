//! Decides whether the first call of a queue is still worth its turn, for a handler or for the link. Pure.
//!
//! A burst, a pause and a slow database all leave a long queue that then shrinks, and its calls are served. In an
//! overload the queue does not shrink, and each call would be served just too late. So a queue refuses calls only
//! after it has failed to shrink while they were about to miss their deadlines. It then refuses those that wait for
//! over half of their timeout, which leaves the other half to the work, or to another member. A lower limit would
//! recover sooner, but its own refusals would keep it in force for workers whose calls always wait that long.
//!
//! As in CoDel, a call is judged at its turn. A queue that stands still says nothing about the speed of its service.

use std::time::Duration;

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
    Watching {
        len: usize,
        due: Instant,
    },
    Refusing,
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
        if self.is_refusing() {
            max_wait = max_wait.min(timeout / 2);
        }
        if waited + head.remaining.wait <= max_wait {
            return true;
        }
        self.on_late(head, now);
        // With the last tenth, the caller would probably get `Timeout`, after which it cannot repeat the call.
        !self.is_refusing() && waited <= timeout * 9 / 10
    }

    pub(crate) fn is_refusing(&self) -> bool {
        self.0.is_some_and(|episode| episode.phase == Phase::Refusing)
    }

    /// Whether a call that arrives now is judged as in a new queue.
    pub(crate) fn is_over(&self, now: Instant) -> bool {
        self.0.is_none_or(|episode| now > episode.until)
    }

    fn on_late(&mut self, head: Head, now: Instant) {
        let timeout = head.deadline - head.arrival;
        let interval = timeout / 10;
        let phase = match self.0.map(|episode| episode.phase) {
            Some(Phase::Watching { len, due }) if now >= due && head.followers >= len => {
                debug!(
                    ?head,
                    "a queue is too long for its calls and does not shrink, so it refuses some"
                );
                Phase::Refusing
            }
            Some(phase @ Phase::Watching { due, .. }) if now < due => phase,
            Some(Phase::Refusing) => Phase::Refusing,
            // The remaining time is an estimate, which a pause distorts. So the queue must really stand for a while.
            Some(Phase::Watching { .. }) | None => {
                let due = now.max(head.arrival + timeout / 2) + interval;
                Phase::Watching { len: head.followers, due }
            }
        };
        // What the link has yet to carry is part of the queue, too.
        let until = now + interval + head.remaining.wait.min(timeout / 2);
        self.0 = Some(Episode { until, phase });
    }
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
    fn an_overload_is_forgotten_with_its_queue() {
        let overload = |tick| if tick < 2000 { 10 } else { 0 };
        let with_burst = |tick| if tick == 2700 { 890 } else { overload(tick) };
        assert_eq!(run(0, with_burst).0, run(0, overload).0);
    }
}
