//! Tells heavy packet loss from occasional loss and from a busy peer, by the silences of a stream. Pure.

use std::time::Duration;

use tokio::time::Instant;

/// The times in which a stream has missed an ack, in a leaky bucket that time and delivered bytes drain.
#[derive(Debug, Default)]
pub(crate) struct Silences {
    level: Duration,
    /// The silences since the bucket was empty.
    count: u32,
    /// The prompt answers on other conns meanwhile, less the late ones. The first in each silence does not count:
    /// a busy peer may serve one conn before another, but does not serve it twice.
    answers: i32,
    has_first_answer: bool,
    /// Up to which time and how many delivered bytes the level is current.
    updated: Option<Instant>,
    delivered: u64,
}

impl Silences {
    /// Notes the beginning of a silence, with all bytes that the stream has delivered so far.
    pub(crate) fn on_begun(&mut self, began: Instant, delivered: u64) {
        debug_assert!(delivered >= self.delivered);
        let by_time = self.advance(began) / TIME_PER_SILENCE;
        let by_bytes = (delivered - self.delivered) as f64 / BYTES_PER_SILENT_SECOND;
        self.level = self.level.saturating_sub(by_time + Duration::from_secs_f64(by_bytes));
        if self.level.is_zero() {
            self.count = 0;
            self.answers = 0;
        }
        self.count = self.count.saturating_add(1);
        self.has_first_answer = false;
        self.delivered = delivered;
    }

    /// Whether the peer should be probed during this silence.
    pub(crate) fn are_suspicious(&self) -> bool {
        // Probes would only add to a full link, so few are sent while their answers are late.
        let is_link_full = self.answers < -MAX_LATE_ANSWERS / 2;
        self.count > 1 && (!is_link_full || self.count.is_multiple_of(SILENCES_PER_RECHECK))
    }

    /// Notes that the silence goes on, and how late the peer has answered on another conn, if it has. Returns
    /// whether the stream loses many packets.
    pub(crate) fn on_silent(&mut self, now: Instant, answer_delay: Option<Duration>) -> bool {
        self.level = CAPACITY.min(self.advance(now) + self.level);
        match answer_delay {
            // A full link loses the packets of any flow, and a busy peer is late on any conn.
            Some(delay) if delay > MAX_ANSWER_DELAY => {
                self.answers = (self.answers - 1).max(-MAX_LATE_ANSWERS)
            }
            Some(_) if self.has_first_answer => self.answers = self.answers.saturating_add(1),
            Some(_) => self.has_first_answer = true,
            None => (),
        }
        self.level == CAPACITY && self.count >= MIN_SILENCES && self.answers >= MIN_ANSWERS
    }

    fn advance(&mut self, to: Instant) -> Duration {
        self.updated.replace(to).map_or(Duration::ZERO, |from| to - from)
    }
}

/// About four retransmission timeouts of TCP.
const CAPACITY: Duration = Duration::from_millis(750);
/// A silence is forgotten after so many times its duration.
const TIME_PER_SILENCE: u32 = 10;
/// At this rate, about 500 packets make up for a retransmission timeout. With a loss of 1 %, those are far rarer.
const BYTES_PER_SILENT_SECOND: f64 = 4e6;
/// Fewer silences may be outages, after which the flow is as good as before.
const MIN_SILENCES: u32 = 3;
const SILENCES_PER_RECHECK: u32 = 8;
const MIN_ANSWERS: i32 = 2;
/// A later answer has waited in a queue. So many of them are remembered.
const MAX_ANSWER_DELAY: Duration = Duration::from_millis(10);
const MAX_LATE_ANSWERS: i32 = 16;

#[cfg(test)]
mod tests {
    use super::*;

    const MS: Duration = Duration::from_millis(1);

    /// Returns which of 100 silences of 200 ms shows heavy loss, with this time and these bytes between them.
    fn verdict(pause: Duration, bytes: u64, answers: [Option<Duration>; 4]) -> Option<u64> {
        let mut silences = Silences::default();
        let mut now = Instant::now();
        (1..=100).find(|number| {
            now += pause;
            silences.on_begun(now, number * bytes);
            let is_probing = silences.are_suspicious();
            answers.into_iter().any(|answer| {
                now += 50 * MS;
                silences.on_silent(now, answer.filter(|_| is_probing))
            })
        })
    }

    #[test]
    fn only_frequent_silences_beside_prompt_answers_are_heavy_loss() {
        let prompt = [Some(MS); 4];
        assert_eq!(verdict(100 * MS, 50_000, prompt), Some(5));
        assert_eq!(verdict(2000 * MS, 50_000, prompt), None, "they are rare in time");
        assert_eq!(verdict(100 * MS, 800_000, prompt), None, "they are rare among the packets");
        assert_eq!(verdict(100 * MS, 50_000, [None; 4]), None, "the peer pauses");
        assert_eq!(verdict(100 * MS, 50_000, [None, None, None, Some(MS)]), None, "it is busy");
        let late = Some(20 * MS);
        let mixed = [late, Some(MS), Some(MS), late];
        assert_eq!(verdict(100 * MS, 50_000, mixed), None, "the link is full");
    }
}
