//! The window of a conn: what it has in flight, and how long its next frame may be. Pure.

mod ack_delay;
mod controller;
mod rtt;

use rumormill_transport_api::Delivery;
use tokio::time::{Duration, Instant};
use tracing::trace;

pub(crate) use self::{controller::MAX_WINDOW, rtt::AckTiming};
use self::{
    controller::{Controller, INITIAL_WINDOW, MIN_ROUND_TRIP, shows_queue, target},
    rtt::RttEstimator,
};
use crate::{ack::MAX_ACK_DELAY, frame::piece::MAX_SHORT_MESSAGE};

/// Counts the bytes in flight on a conn, and sizes its frames and their deadlines.
///
/// The buffers of a transport take seconds of data on a slow link. Nothing can pass what is in them, and
/// nothing can be taken back. So all frames but urgent ones have a window, and the rest waits in the outbox.
/// The [`RttEstimator`] measures the acks, and the [`Controller`] sizes the window by the result. Conns share no
/// state, so the trouble of one peer slows down no other.
#[derive(Debug)]
pub(crate) struct SendWindow {
    delivery: Delivery,
    rtt: RttEstimator,
    controller: Controller,
    unacked: usize,
    /// The bytes that were sent since the last frame that the peer acks at once.
    unasked: usize,
    /// When the last ack came, or the first frame after an idle time was sent.
    last_busy: Instant,
    /// Whether the last ack has shown a queue.
    has_queue: bool,
    /// The length of the longest short message that is sent whole.
    max_uncut: usize,
    /// The most bytes that were recently in flight at once, and when about as many were last acked.
    recent_flight: (usize, Instant),
}

/// What is known of a frame when it is sent. Urgent frames have the default, and count for nothing.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Flight {
    pub(crate) len: usize,
    /// The unacked bytes up to the end of the frame.
    unacked: usize,
}

impl SendWindow {
    pub(crate) fn new(delivery: Delivery, handshake_time: Duration, now: Instant) -> Self {
        Self {
            delivery,
            rtt: RttEstimator::new(handshake_time),
            controller: Controller::new(INITIAL_WINDOW),
            unacked: 0,
            unasked: 0,
            last_busy: now,
            has_queue: false,
            max_uncut: INITIAL_WINDOW + MIN_UNCUT,
            recent_flight: (0, now),
        }
    }

    /// Lets a new stream begin with the window of the one that it replaces.
    pub(crate) fn inherit(&mut self, size: usize) {
        if self.delivery == Delivery::Stream {
            self.controller = Controller::new(size);
        }
    }

    /// Accounts for the time without an ack, before more is sent.
    pub(crate) fn resume(&mut self, now: Instant) {
        let silence = now - self.last_busy;
        if self.unacked == 0 && silence > IDLE_TIMEOUT {
            self.controller.on_idle();
        }
        // A stream keeps its window, since its transport has a slow start of its own.
        if self.delivery == Delivery::Stream {
            return;
        }
        // A burst of datagrams would overflow the queue of a link that others share by now. So they forget a window
        // that was not used of late (RFC 7661). With more in flight, the frames would not have asked for the acks
        // that the smaller window needs.
        let valid = RESTART_WINDOW.max(MAX_UNUSED_FACTOR * self.recent_flight(now));
        if self.unacked < valid / 2 {
            self.controller.limit(valid);
        }
        // An overdue ack may mean that this queue, or the socket of a paused peer, is full already.
        if self.unacked > 0 && silence > target(&self.rtt) + MAX_ACK_DELAY {
            self.controller.limit(self.unacked);
        }
    }

    /// Adds a frame. `is_prompt` says whether the peer acks it at once.
    pub(crate) fn on_sent(&mut self, len: usize, is_prompt: bool, now: Instant) -> Flight {
        if self.unacked == 0 {
            self.last_busy = now;
        }
        self.unacked += len;
        self.unasked = if is_prompt { 0 } else { self.unasked + len };
        Flight { len, unacked: self.unacked }
    }

    /// Notes that a frame is no longer in flight.
    pub(crate) fn on_removed(&mut self, flight: Flight) {
        self.unacked -= flight.len;
        self.unasked = self.unasked.min(self.unacked);
    }

    /// Notes the bytes of an ack, once its frames are removed.
    pub(crate) fn on_acked(&mut self, bytes: usize, now: Instant) {
        self.last_busy = now;
        self.controller.on_acked(bytes, now);
    }

    /// Notes that a datagram is lost.
    pub(crate) fn on_lost(&mut self, sent: Instant, now: Instant) {
        self.controller.on_lost(sent, &self.rtt, now);
    }

    /// Notes that no datagram is missing any more.
    pub(crate) fn on_repaired(&mut self, now: Instant) {
        self.controller.on_repaired(now);
    }

    /// Notes how long the latest frame of an ack has taken.
    pub(crate) fn on_sample(
        &mut self,
        flight: Flight,
        round_trip: Duration,
        timing: AckTiming,
        arrival: Option<u32>,
        now: Instant,
    ) {
        // Read first, since this sample may be the shortest so far, however long its bytes have taken.
        let min = self.rtt.min();
        let sample = self.rtt.update(round_trip, timing, arrival, now);
        let Some(sample) = sample.filter(|_| flight.len > 0) else { return };
        let recent = self.recent_flight(now);
        if flight.unacked >= recent / 2 {
            self.recent_flight = (recent.max(flight.unacked), now);
        }
        if flight.unacked >= MIN_SAMPLE_BYTES.min(self.size() / 2) {
            // A long path is no slow link, so only the time beyond the shortest round trip counts.
            let sending = sample.adjusted.saturating_sub(min).max(MIN_ROUND_TRIP);
            let uncut = (flight.unacked as f64 * MAX_WHOLE_TIME.div_duration_f64(sending)) as usize;
            let least = if sample.is_exact { MIN_UNCUT } else { self.max_uncut };
            self.max_uncut = uncut.clamp(least, MAX_SHORT_MESSAGE);
        }
        self.has_queue = shows_queue(sample, &self.rtt);
        self.controller.on_sample(flight, sample, &mut self.rtt, now);
        trace!(?sample, unacked = flight.unacked, window = self.size(), "a frame is acked");
    }

    /// The bytes that may be unacked. The last frame may exceed them.
    pub(crate) fn size(&self) -> usize {
        self.controller.window()
    }

    pub(crate) fn rtt(&self) -> &RttEstimator {
        &self.rtt
    }

    pub(crate) fn unacked(&self) -> usize {
        self.unacked
    }

    pub(crate) fn is_full(&self) -> bool {
        self.unacked >= self.size()
    }

    pub(crate) fn has_losses(&self) -> bool {
        self.controller.has_losses()
    }

    /// Whether a frame of this length has to ask for its ack, so that the window does not run empty. Below
    /// half of it, the acks that go with other frames suffice.
    pub(crate) fn needs_ack(&self, len: usize) -> bool {
        let window = self.size();
        let unacked = self.unacked + len;
        unacked >= window
            || (unacked >= window / 2 && self.unasked + len >= window / FRAMES_PER_WINDOW)
    }

    /// Whether the peer acks all frames in flight at once.
    pub(crate) fn has_asked(&self) -> bool {
        self.unasked == 0
    }

    pub(crate) fn has_queue(&self) -> bool {
        self.has_queue
    }

    /// Returns the bytes per second that the conn carries at most. A conn that has had little to send has not
    /// shown its speed, so this is at least what its window stands for.
    pub(crate) fn capacity(&self) -> f64 {
        self.controller.rate().max(self.size() as f64 / target(&self.rtt).as_secs_f64())
    }

    /// Returns how long another frame would wait behind those in flight.
    pub(crate) fn queue_delay(&self) -> Duration {
        let time_at = |rate: f64| Duration::from_secs_f64(self.unacked as f64 / rate.max(1.0));
        // A window that is not used up overstates the capacity. The measured speed may understate it, so that
        // counts only as far as the last ack bears it out.
        let measured = time_at(self.controller.rate()).min(self.rtt.latest());
        time_at(self.capacity()).max(measured).saturating_sub(self.rtt.base())
    }

    /// Returns the length of the longest message that is not worth cutting into pieces. Nothing can pass a whole
    /// message, and it shows no progress.
    pub(crate) fn max_whole(&self, now: Instant) -> usize {
        let quick = if self.max_uncut < MAX_SHORT_MESSAGE {
            self.max_uncut
        } else {
            self.bytes_in(MAX_WHOLE_TIME).clamp(MAX_SHORT_MESSAGE, MAX_WHOLE)
        };
        // Other conns may share the link by now, so the speed counts only as far as it was just seen.
        let proven = quick.min(2 * self.recent_flight(now)).max(self.max_frame()).max(MIN_UNCUT);
        match self.delivery {
            // A longer datagram may exceed the queue of the link.
            Delivery::Datagram => proven,
            // Pieces that all fit the window leave at once, so nothing could pass them either.
            Delivery::Stream => {
                proven.max(self.size().saturating_sub(self.unacked).min(MAX_SHORT_MESSAGE))
            }
        }
    }

    /// Returns the length of a piece, and that up to which messages are gathered in one frame.
    pub(crate) fn max_frame(&self) -> usize {
        let window = self.size();
        // A long datagram is lost with any of its fragments.
        let quick = if self.has_losses() { 0 } else { self.bytes_in(MAX_FRAME_TIME) };
        quick.clamp(window / FRAMES_PER_WINDOW, window / 2).max(MIN_FRAME)
    }

    /// Returns how long a frame may be under way, since the peer acks only whole ones.
    pub(crate) fn transfer_time(&self, len: usize) -> Duration {
        let rate = (self.controller.rate() / 4.0).max(MIN_BYTES_PER_SECOND);
        // A conn that shares its link with many others is slower than any speed that could be assumed.
        let least = self.rtt.conservative();
        Duration::from_secs_f64(len as f64 / rate).max(least).min(MAX_TRANSFER_TIME)
    }

    fn recent_flight(&self, now: Instant) -> usize {
        let (bytes, acked) = self.recent_flight;
        if now - acked <= IDLE_TIMEOUT + self.rtt.base() { bytes } else { 0 }
    }

    fn bytes_in(&self, time: Duration) -> usize {
        (self.controller.rate() * time.as_secs_f64()) as usize
    }
}

/// What timers, the milliseconds in acks and busy threads add to a measured time.
pub(crate) const GRANULARITY: Duration = Duration::from_millis(2);

/// The window of datagrams after an idle time, and by how much it may exceed what was recently in flight.
const RESTART_WINDOW: usize = 32 << 10;
const MAX_UNUSED_FACTOR: usize = 4;
/// How long the last flight describes the path.
const IDLE_TIMEOUT: Duration = Duration::from_secs(1);
const FRAMES_PER_WINDOW: usize = 8;

/// Shorter messages are never cut.
const MIN_UNCUT: usize = 4 << 10;
/// Fewer bytes show the latency of a link, and not its speed.
const MIN_SAMPLE_BYTES: usize = 16 << 10;
/// The time and the length up to which a message is sent whole, which saves its receiver a copy.
const MAX_WHOLE_TIME: Duration = Duration::from_millis(50);
const MAX_WHOLE: usize = 2 << 20;
/// How long a frame of several messages may occupy the link.
const MAX_FRAME_TIME: Duration = Duration::from_millis(15);

/// The length up to which messages are gathered on the slowest link. With their heads, they fit a packet.
const MIN_FRAME: usize = 1 << 10;

/// The speed that is assumed until a higher one is measured: 128 kbit/s.
const MIN_BYTES_PER_SECOND: f64 = (16 << 10) as f64;
/// By default, a receiver closes a conn as idle if a frame takes longer.
const MAX_TRANSFER_TIME: Duration = Duration::from_secs(90);

#[cfg(test)]
mod tests {
    use std::collections::VecDeque;

    use super::*;

    fn ack(window: &mut SendWindow, flight: Flight, sent: Instant, now: Instant) {
        window.on_sample(flight, now - sent, AckTiming::Prompt, None, now);
        window.on_removed(flight);
        window.on_acked(flight.len, now);
    }

    /// Sends pieces for a minute over a link whose round trip grows by `added` after the first one.
    /// Returns the share of the link that they use, and their longest wait before it in the second half.
    fn run(bytes_per_second: f64, round_trip: Duration, added: Duration) -> (f64, Duration) {
        let start = Instant::now();
        let mut window = SendWindow::new(Delivery::Stream, round_trip, start);
        let (mut now, mut free_at) = (start, start);
        let (mut flights, mut carried, mut longest) = (VecDeque::new(), 0, Duration::ZERO);
        while now - start < Duration::from_secs(60) {
            while !window.is_full() {
                let len = window.max_frame();
                if now - start > Duration::from_secs(30) {
                    longest = longest.max(free_at - now);
                }
                let delay = if free_at == start { round_trip } else { round_trip + added };
                free_at = free_at.max(now) + Duration::from_secs_f64(len as f64 / bytes_per_second);
                flights.push_back((window.on_sent(len, true, now), now, free_at + delay));
            }
            let (flight, sent, acked) = flights.pop_front().expect("the window is full");
            now = acked;
            ack(&mut window, flight, sent, now);
            carried += flight.len;
        }
        (carried as f64 / bytes_per_second / 60.0, longest)
    }

    /// Sends pieces for a minute over conns that share a link, and begin `stagger` after each other. Returns
    /// the share of the link that they use, and the longest wait before it in the second half.
    fn share(conns: u32, bytes_per_second: f64, stagger: Duration) -> (f64, Duration) {
        let round_trip = Duration::from_millis(60);
        let start = Instant::now();
        let mut windows: Vec<_> =
            (0..conns).map(|_| SendWindow::new(Delivery::Stream, round_trip, start)).collect();
        let (mut now, mut free_at) = (start, start);
        let (mut flights, mut carried, mut longest) = (VecDeque::new(), 0, Duration::ZERO);
        while now - start < Duration::from_secs(60) {
            for (index, window) in windows.iter_mut().enumerate() {
                while now >= start + stagger * index as u32 && !window.is_full() {
                    let len = window.max_frame();
                    if now - start > Duration::from_secs(30) {
                        longest = longest.max(free_at - now);
                    }
                    let time = Duration::from_secs_f64(len as f64 / bytes_per_second);
                    free_at = free_at.max(now) + time;
                    let flight = window.on_sent(len, true, now);
                    flights.push_back((index, flight, now, free_at + round_trip));
                }
            }
            let (index, flight, sent, acked) = flights.pop_front().expect("a window is full");
            now = acked;
            ack(&mut windows[index], flight, sent, now);
            carried += flight.len;
        }
        (carried as f64 / bytes_per_second / 60.0, longest)
    }

    #[tokio::test(start_paused = true)]
    async fn conns_that_share_a_link_keep_its_queue_short() {
        for bytes_per_second in [125e3, 1e6, 12e6] {
            for (conns, stagger) in [(2, 0), (3, 2500), (6, 0), (6, 1300), (20, 0), (20, 500)] {
                let (used, wait) = share(conns, bytes_per_second, Duration::from_millis(stagger));
                let frames = f64::from(conns) * MIN_FRAME as f64 / bytes_per_second;
                let case = format!("{conns} conns, {bytes_per_second} B/s: {used} {wait:?}");
                let max = if conns == 2 { 1.0 } else { 3.0 + 2.0 * frames };
                assert!(used > 0.95 && wait.as_secs_f64() < max, "{case}");
            }
        }
    }

    #[test]
    fn only_datagrams_forget_their_window_when_idle() {
        let sizes = [Delivery::Stream, Delivery::Datagram].map(|delivery| {
            let now = Instant::now();
            let mut window = SendWindow::new(delivery, Duration::ZERO, now);
            let flight = window.on_sent(1 << 20, true, now);
            ack(&mut window, flight, now, now);
            window.resume(now + 60 * IDLE_TIMEOUT);
            window.size()
        });
        assert_eq!(sizes, [(2 << 20) + MIN_FRAME, RESTART_WINDOW]);
    }

    #[test]
    fn a_stream_to_a_busy_peer_cuts_only_what_exceeds_its_window() {
        let start = Instant::now();
        let mut window = SendWindow::new(Delivery::Stream, Duration::from_millis(1), start);
        let now = start + Duration::from_millis(90);
        let flight = window.on_sent(9000, true, start);
        ack(&mut window, flight, start, now);
        assert_eq!(window.max_whole(now), INITIAL_WINDOW);
        window.on_sent(9000, true, now);
        assert_eq!(window.max_whole(now), INITIAL_WINDOW - 9000);
    }

    #[tokio::test(start_paused = true)]
    async fn no_datagram_is_added_to_a_flight_whose_ack_is_overdue() {
        let start = Instant::now();
        let mut window = SendWindow::new(Delivery::Datagram, Duration::from_millis(10), start);
        for now in (0..30).map(|step| start + Duration::from_millis(50) * step) {
            window.resume(now);
            if !window.is_full() {
                window.on_sent(500, false, now);
            }
        }
        assert_eq!(window.unacked(), 4000, "the frames of the first 360 ms");
    }

    #[tokio::test(start_paused = true)]
    async fn pieces_fill_a_link_and_keep_its_queue_short() {
        for bytes_per_second in [32e3, 125e3, 1e6, 12e6] {
            for millis in [0, 40, 600] {
                let (used, wait) =
                    run(bytes_per_second, Duration::from_millis(millis), Duration::ZERO);
                let case = format!("{bytes_per_second} B/s, {millis} ms: {used} {wait:?}");
                assert!(used > 0.85 && wait < Duration::from_millis(350), "{case}");
            }
        }
    }

    #[tokio::test(start_paused = true)]
    async fn the_delay_of_other_traffic_does_not_starve_pieces() {
        for added in [105, 110, 150, 400, 1000] {
            let (used, _) = run(1e6, Duration::from_millis(10), Duration::from_millis(added));
            assert!(used > 0.6, "{added} ms: {used}");
        }
    }
}
