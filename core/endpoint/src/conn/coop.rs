//! Cooperative scheduling: how long one conn may work before other tasks run.

use tokio::{
    task::yield_now,
    time::{Duration, Instant},
};

/// The work that a task has done since it last yielded. A task whose input is always ready, like
/// that of a flooding peer, would otherwise keep its thread as long as tokio lets it: for tens of
/// milliseconds, and tokio polls the sockets only after several such turns.
#[derive(Debug, Default)]
pub(crate) struct CoopBudget {
    done: usize,
    urgent: u64,
    last_urgent: Option<Instant>,
    /// How often in a row new urgent messages were noticed soon after the last ones.
    urgent_streak: u8,
}

/// What a piece of work costs beyond its length.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum FrameCost {
    /// A signature is made or checked.
    Signature,
    /// The frame is encrypted with a session key, or plain.
    Symmetric,
}

impl CoopBudget {
    /// Notes the number of urgent messages that were sent to the peer so far. Turns and frames are
    /// shorter while those are frequent, since the next one would have to wait for them.
    pub(crate) fn observe(&mut self, urgent: u64, now: Instant) {
        if self.last_urgent.take_if(|since| now - *since >= MAX_URGENT_INTERVAL).is_some() {
            self.urgent_streak = 0;
        }
        if self.urgent != urgent {
            self.urgent = urgent;
            self.last_urgent = Some(now);
            self.urgent_streak = self.urgent_streak.saturating_add(1);
        }
    }

    /// Returns the maximum length of the next frame of a stream.
    pub(crate) fn max_frame(&self) -> usize {
        if self.expects_urgent() { MIN_FRAME_BYTES } else { MAX_FRAME_BYTES }
    }

    /// Counts a frame of `len` bytes that was sealed or opened, and yields if the turn is over.
    /// Cancel-safe.
    pub(crate) async fn consume_frame(&mut self, len: usize, cost: FrameCost) {
        let cost = match cost {
            FrameCost::Signature => SIGNATURE_COST_BYTES,
            FrameCost::Symmetric => FRAME_COST_BYTES,
        };
        self.consume(len + cost).await;
    }

    /// Counts bytes that were copied from or to the transport, and yields if the turn is over.
    /// Cancel-safe.
    pub(crate) async fn consume(&mut self, bytes: usize) {
        self.done += bytes;
        let max = if self.expects_urgent() { MIN_BYTES_PER_TURN } else { MAX_BYTES_PER_TURN };
        if max <= self.done {
            self.done = 0;
            yield_now().await;
        }
    }

    fn expects_urgent(&self) -> bool {
        self.urgent_streak >= MIN_URGENT_STREAK
    }
}

/// The bytes that are encrypted or copied before a task yields: 100 to 200 microseconds of work.
const MAX_BYTES_PER_TURN: usize = 256 << 10;
/// The same while urgent messages are sent.
const MIN_BYTES_PER_TURN: usize = 32 << 10;
/// The cost of a frame beyond its length, in bytes: to make or check a signature takes as long as
/// to copy about so many.
const SIGNATURE_COST_BYTES: usize = 128 << 10;
const FRAME_COST_BYTES: usize = 1 << 10;
/// The length of a frame of a stream. Longer ones gained little in measurements, and half of it
/// cost a seventh of the processor time.
const MAX_FRAME_BYTES: usize = 512 << 10;
/// The length of a frame while urgent messages are sent.
const MIN_FRAME_BYTES: usize = 32 << 10;
/// How long after an urgent message another one is expected. It is shorter than the interval
/// between two probes, for which a delay of a millisecond does no harm.
const MAX_URGENT_INTERVAL: Duration = Duration::from_millis(100);
/// A shorter streak may be what was sent during a pause, a probe, and the ack of the peer's probe. Short frames
/// carry long messages at a third of the speed.
const MIN_URGENT_STREAK: u8 = 4;

#[cfg(test)]
mod tests {
    use std::{
        pin::pin,
        task::{Context, Waker},
    };

    use super::*;

    /// Returns how often a task yields during a thousand such frames.
    fn turns(budget: &mut CoopBudget, len: usize, cost: FrameCost) -> usize {
        let mut work = pin!(async {
            for _ in 0..1000 {
                budget.consume_frame(len, cost).await;
            }
        });
        let mut context = Context::from_waker(Waker::noop());
        std::iter::from_fn(|| work.as_mut().poll(&mut context).is_pending().then_some(())).count()
    }

    #[test]
    fn a_task_yields_after_its_budget_of_work() {
        let mut budget = CoopBudget::default();
        assert_eq!(turns(&mut budget, MAX_FRAME_BYTES, FrameCost::Signature), 1000);
        assert_eq!(turns(&mut budget, 64, FrameCost::Signature), 500);
        let frames = MAX_BYTES_PER_TURN.div_ceil(64 + FRAME_COST_BYTES);
        assert_eq!(turns(&mut budget, 64, FrameCost::Symmetric), 1000 / frames);
    }

    #[tokio::test(start_paused = true)]
    async fn turns_and_frames_are_shorter_only_beside_frequent_urgent_messages() {
        let (start, mut budget) = (Instant::now(), CoopBudget::default());
        let mut observe = |urgent, after| {
            budget.observe(urgent, start + after);
            (budget.max_frame(), turns(&mut budget, MIN_BYTES_PER_TURN, FrameCost::Symmetric))
        };
        let (short, long) = ((MIN_FRAME_BYTES, 1000), (MAX_FRAME_BYTES, 125));
        // Probes, once a second or several after a pause.
        for (second, urgent) in [(1, 1), (2, 2), (3, 3), (4, 4), (20, 20)] {
            assert_eq!(observe(urgent, Duration::from_secs(second)), long);
        }
        let at = |step| Duration::from_secs(30) + MAX_URGENT_INTERVAL / 2 * step;
        let frequent = [1, 2, 3, 4, 5].map(|step| observe(20 + u64::from(step), at(step)));
        assert_eq!(frequent, [long, long, long, short, short]);
        assert_eq!(observe(25, at(6)), short);
        assert_eq!(observe(25, at(7)), long);
        assert_eq!(observe(26, at(8)), long);
    }
}
