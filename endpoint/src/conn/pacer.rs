//! The measured speed of a stream, and how much may be sent over it at once.

use tokio::time::{Duration, Instant};

use crate::frame::piece::MAX_SHORT_MESSAGE;

/// Measures a stream by its acks, and sizes frames and deadlines by the result.
///
/// The buffers of a transport take seconds of data on a slow link, and a short message cannot pass what
/// is in them. So pieces have a window, which keeps the queue before the link at about
/// [`TARGET_DELAY`], as LEDBAT (RFC 6817) does.
#[derive(Debug)]
pub(crate) struct Pacer {
    /// The bytes per second that the stream carries at least; 0 until that is measured.
    rate: f64,
    /// The bytes of pieces that may be unacked.
    window: usize,
    /// The round trip without a queue.
    base: Duration,
    unacked: usize,
    unacked_pieces: usize,
    last_piece: Instant,
}

/// What is known of a frame when it is sent.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Flight {
    pub(crate) len: usize,
    /// The unacked bytes up to the end of the frame.
    unacked: usize,
    is_piece: bool,
}

impl Pacer {
    pub(crate) fn new(now: Instant) -> Self {
        let window = INITIAL_WINDOW;
        let base = Duration::MAX;
        Self { rate: 0.0, window, base, unacked: 0, unacked_pieces: 0, last_piece: now }
    }

    pub(crate) fn on_sent(&mut self, len: usize, is_piece: bool, now: Instant) -> Flight {
        self.unacked += len;
        if is_piece {
            self.window = self.window_at(now);
            self.unacked_pieces += len;
            self.last_piece = now;
        }
        Flight { len, unacked: self.unacked, is_piece }
    }

    /// Notes that a frame was acked or given up.
    pub(crate) fn on_removed(&mut self, flight: Flight) {
        self.unacked -= flight.len;
        self.unacked_pieces -= if flight.is_piece { flight.len } else { 0 };
    }

    /// Notes how long the latest frame of an ack has taken.
    pub(crate) fn on_sample(&mut self, flight: Flight, round_trip: Duration) {
        self.base = self.base.min(round_trip);
        let rate = flight.unacked as f64 / round_trip.max(MIN_ROUND_TRIP).as_secs_f64();
        if flight.is_piece {
            self.rate = rate;
            self.resize_window(flight.unacked, round_trip);
        } else if flight.unacked >= MIN_SAMPLE_BYTES {
            // The peer delays the acks of other frames, so only a late one shows a slower link.
            self.rate = if round_trip > MAX_PROMPT_ACK { rate } else { self.rate.max(rate) };
        }
    }

    fn resize_window(&mut self, unacked: usize, round_trip: Duration) {
        let target = self.base + TARGET_DELAY;
        let carried = self.bytes_in(target);
        if round_trip <= target {
            self.window = self.window.max(carried.min(2 * unacked)).min(MAX_WINDOW);
            return;
        }
        self.window = self.window.min(carried).max(MIN_WINDOW);
        // So little cannot have caused the delay. Other traffic has, and must not starve this stream.
        if unacked <= MIN_WINDOW + MIN_WINDOW / 2 {
            self.base = round_trip;
        }
    }

    /// Returns the length of the next piece; 0 if it has to wait for an ack.
    pub(crate) fn piece_len(&self, now: Instant) -> usize {
        let window = self.window_at(now);
        if self.unacked_pieces < window { window / PIECES_PER_WINDOW } else { 0 }
    }

    /// Returns the length of the longest message that is not worth cutting into pieces.
    pub(crate) fn max_whole(&self) -> usize {
        self.bytes_in(MAX_WHOLE_TIME).clamp(MAX_SHORT_MESSAGE, MAX_WHOLE)
    }

    /// Returns the length up to which messages are gathered in one frame.
    pub(crate) fn max_frame(&self) -> usize {
        self.bytes_in(MAX_FRAME_TIME).max(MIN_FRAME)
    }

    /// Returns how long a frame may be under way. No progress within a frame can be seen, since the
    /// peer acks only whole ones.
    pub(crate) fn transfer_time(&self, len: usize) -> Duration {
        let rate = (self.rate / 4.0).max(MIN_BYTES_PER_SECOND);
        Duration::from_secs_f64(len as f64 / rate).min(MAX_TRANSFER_TIME)
    }

    /// After a pause the link may be another one.
    fn window_at(&self, now: Instant) -> usize {
        let is_stale = self.unacked_pieces == 0 && now - self.last_piece > MAX_PAUSE;
        if is_stale { self.window.min(INITIAL_WINDOW) } else { self.window }
    }

    fn bytes_in(&self, time: Duration) -> usize {
        (self.rate * time.as_secs_f64()) as usize
    }
}

/// How long pieces may make other frames wait.
const TARGET_DELAY: Duration = Duration::from_millis(150);
const INITIAL_WINDOW: usize = 32 << 10;
const MIN_WINDOW: usize = 8 << 10;
const MAX_WINDOW: usize = 16 << 20;
const PIECES_PER_WINDOW: usize = 4;
/// The longest time without a piece after which the window still holds.
const MAX_PAUSE: Duration = Duration::from_secs(1);
/// Shorter round trips count as this long: a slow link may let a burst pass at full speed.
const MIN_ROUND_TRIP: Duration = Duration::from_millis(5);
/// Fewer bytes show the latency of a link, and not its speed.
const MIN_SAMPLE_BYTES: usize = 16 << 10;
/// Twice the time for which a peer delays an ack.
const MAX_PROMPT_ACK: Duration = Duration::from_millis(500);
/// The time and the length up to which a message is sent whole, which saves its receiver a copy.
const MAX_WHOLE_TIME: Duration = Duration::from_millis(50);
const MAX_WHOLE: usize = 2 << 20;
/// How long a frame of several messages may occupy the link.
const MAX_FRAME_TIME: Duration = Duration::from_millis(250);
/// The length up to which messages are gathered on a slow or unmeasured link. It takes 2 s at
/// [`MIN_BYTES_PER_SECOND`], which is less than the default timeout of a dial that has to wait behind it.
const MIN_FRAME: usize = 32 << 10;
/// The speed that is assumed until a higher one is measured: 128 kbit/s.
const MIN_BYTES_PER_SECOND: f64 = (16 << 10) as f64;
/// By default, a receiver closes a conn as idle if a frame takes longer.
const MAX_TRANSFER_TIME: Duration = Duration::from_secs(90);

#[cfg(test)]
mod tests {
    use std::collections::VecDeque;

    use super::*;

    /// Sends pieces for a minute over a link whose round trip grows by `added` after the first one.
    /// Returns the share of the link that they use, and their longest wait before it in the second half.
    fn run(bytes_per_second: f64, round_trip: Duration, added: Duration) -> (f64, Duration) {
        let start = Instant::now();
        let (mut pacer, mut now, mut free_at) = (Pacer::new(start), start, start);
        let (mut flights, mut carried, mut longest) = (VecDeque::new(), 0, Duration::ZERO);
        while now - start < Duration::from_secs(60) {
            while let len @ 1.. = pacer.piece_len(now) {
                if now - start > Duration::from_secs(30) {
                    longest = longest.max(free_at - now);
                }
                let delay = if free_at == start { round_trip } else { round_trip + added };
                free_at = free_at.max(now) + Duration::from_secs_f64(len as f64 / bytes_per_second);
                flights.push_back((pacer.on_sent(len, true, now), now, free_at + delay));
            }
            let (flight, sent, acked) = flights.pop_front().expect("the window is full");
            now = acked;
            pacer.on_removed(flight);
            pacer.on_sample(flight, acked - sent);
            carried += flight.len;
        }
        (carried as f64 / bytes_per_second / 60.0, longest)
    }

    #[tokio::test(start_paused = true)]
    async fn pieces_fill_a_link_and_keep_its_queue_short() {
        for bytes_per_second in [32e3, 125e3, 1e6, 12e6] {
            for millis in [0, 40, 600] {
                let (used, wait) =
                    run(bytes_per_second, Duration::from_millis(millis), Duration::ZERO);
                let case = format!("{bytes_per_second} B/s, {millis} ms: {used} {wait:?}");
                assert!(used > 0.85 && wait < Duration::from_millis(600), "{case}");
            }
        }
    }

    #[tokio::test(start_paused = true)]
    async fn the_delay_of_other_traffic_does_not_starve_pieces() {
        let (used, _) = run(1e6, Duration::from_millis(10), Duration::from_millis(400));
        assert!(used > 0.6, "{used}");
    }
}
