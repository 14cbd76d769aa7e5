//! The measured speed of a conn, and how much may be sent over it at once. Pure.

mod ack_delay;
mod base_delay;
mod capacity;
mod restart;

use std::sync::Arc;

use tokio::time::{Duration, Instant};
use tracing::{debug, trace};

pub(crate) use self::restart::RestartWindow;
use self::{ack_delay::AckDelay, base_delay::BaseDelay, capacity::Capacity};
use crate::{ack::MAX_ACK_DELAY, frame::piece::MAX_SHORT_MESSAGE};

/// Measures a conn by its acks, and sizes its window, its frames and their deadlines by the result.
///
/// The buffers of a transport take seconds of data on a slow link. Nothing can pass what is in them, and
/// nothing can be taken back. So all frames but urgent ones have a window: what the conn carries in its
/// round trip and a short queue. The rest waits in the outbox. Over datagrams, a loss also halves the
/// window, as in RFC 9002.
#[derive(Debug)]
pub(crate) struct Pacer {
    /// The bytes per second that the conn has carried with a long flight; 0 until that is measured.
    rate: f64,
    /// The length of the longest short message that is sent whole.
    max_uncut: usize,
    /// The most bytes that were recently in flight at once, and when about as many were last acked.
    recent_flight: (usize, Instant),
    /// The highest bytes per second of this period and of the last one, and when this one has begun.
    peaks: [f64; 2],
    period: Instant,
    /// The bytes that may be unacked, going by the delay.
    window: usize,
    /// The same going by losses, and when it was last halved; `None` if they are no limit.
    loss_window: Option<(usize, Instant)>,
    base: BaseDelay,
    ack_delay: AckDelay,
    /// The latest round trip of a frame with the queue before it.
    latest: Duration,
    capacity: Capacity,
    restart: Arc<RestartWindow>,
    /// The number of its last [overflow](RestartWindow::on_overflow).
    last_overflow: u64,
    unacked: usize,
    /// The bytes that were sent since the last frame that the peer acks at once.
    unasked: usize,
    last_busy: Instant,
}

/// What is known of a frame when it is sent. Urgent frames have the default, and count for nothing.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Flight {
    pub(crate) len: usize,
    /// The unacked bytes up to the end of the frame.
    unacked: usize,
}

impl Pacer {
    pub(crate) fn new(now: Instant) -> Self {
        Self {
            rate: 0.0,
            max_uncut: INITIAL_WINDOW + MIN_UNCUT,
            recent_flight: (0, now),
            peaks: [0.0; 2],
            period: now,
            window: INITIAL_WINDOW,
            loss_window: None,
            base: BaseDelay::default(),
            ack_delay: AckDelay::default(),
            latest: Duration::ZERO,
            capacity: Capacity::new(now),
            restart: Arc::default(),
            last_overflow: 0,
            unacked: 0,
            unasked: 0,
            last_busy: now,
        }
    }

    /// Notes how long the handshake has taken. The first acks may come through a queue of seconds already.
    pub(crate) fn on_handshake(&mut self, time: Duration, now: Instant) {
        self.base.on_sample(time, now);
    }

    /// Lets the conn learn from the other conns of its node, and them from it.
    pub(crate) fn share(&mut self, restart: Arc<RestartWindow>, now: Instant) {
        // Later on, the frames that it takes over from another conn would keep the window from shrinking.
        self.window = self.window.min(restart.get(now));
        self.restart = restart;
    }

    /// Forgets a window that was not used of late, as in RFC 7661: other conns may share the link by now.
    pub(crate) fn resume(&mut self, now: Instant) {
        let valid = self.restart.get(now).max(MAX_UNUSED_FACTOR * self.recent_flight(now));
        // With more in flight, the frames would not have asked for the acks that the smaller window needs.
        if self.window > valid && self.unacked < valid / 2 {
            self.window = valid;
            self.peaks = [0.0; 2];
        }
        // If many conns begin at once on a slow link, each would fill its window before the first ack shows that.
        if self.unacked > 0 && now - self.last_busy > self.base.target() + MAX_ACK_DELAY {
            self.window = self.window.min(self.unacked.max(MIN_WINDOW));
        }
        if self.unacked == 0 && now - self.last_busy > MAX_PAUSE {
            self.window = self.window();
            self.loss_window = None;
            self.capacity = Capacity::new(now);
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

    /// Notes the bytes of an ack, and whether the conn could not send more before it.
    pub(crate) fn on_acked(&mut self, bytes: usize, was_blocked: bool, now: Instant) {
        let blocked = if was_blocked { now - self.last_busy } else { Duration::ZERO };
        self.last_busy = now;
        self.capacity.on_acked(bytes, blocked, self.base.get(), now);
        if let Some((window, _)) = &mut self.loss_window {
            *window += PACKET.saturating_mul(bytes.min(*window)).div_ceil(*window);
        }
        self.loss_window.take_if(|(window, _)| *window >= 2 * self.window);
    }

    /// Halves the window for a lost datagram, once for all that were in flight together.
    pub(crate) fn on_lost(&mut self, sent: Instant, now: Instant) {
        if self.loss_window.is_none_or(|(_, halved)| sent >= halved) {
            let window = (self.window() / 2).max(MIN_LOSS_WINDOW);
            debug!(window, "a datagram is lost, and the window is halved");
            self.loss_window = Some((window, now));
            // Many conns with a few datagrams each fill the queue of a slow link, and probes get lost in it.
            // One conn alone cannot, and has met a longer path with random loss.
            if window == MIN_LOSS_WINDOW
                && self.base.has_lasting_delay(now)
                && self.restart.on_overflow(&mut self.last_overflow, now)
                && self.base.try_lower(self.latest, now)
            {
                debug!("short windows overflow a queue, so the conn yields to any delay");
                self.window = MIN_WINDOW;
            }
        }
    }

    /// Notes that the conn ends for lack of acks. If its burst has overflowed a queue, so would that of the next one.
    pub(crate) fn on_silent(&self, now: Instant) {
        self.restart.on_queue(self.unacked.min(INITIAL_WINDOW), now);
    }

    /// Notes how long the latest frame of an ack has taken.
    pub(crate) fn on_sample(
        &mut self,
        flight: Flight,
        round_trip: Duration,
        is_prompt: bool,
        arrival: Option<u32>,
        now: Instant,
    ) {
        // A long path is no slow link, so this leaves out the shortest of the earlier round trips.
        let queued = self.base.beyond_shortest(round_trip);
        let ack_delay =
            arrival.map_or(Duration::ZERO, |arrival| self.ack_delay.measure(arrival, queued, now));
        let sending = (queued - ack_delay).max(MIN_ROUND_TRIP);
        if is_prompt {
            self.ack_delay.add(ack_delay, now);
        }
        // The round trip as it would be without a queue on the way back.
        let own = round_trip - ack_delay.min(self.ack_delay.smoothed());
        self.base.on_sample(round_trip - ack_delay, now);
        // The peer delays most acks, so only a very late one shows a slower link.
        let is_late = round_trip > self.base.get() + MAX_PROMPT_ACK;
        if flight.len == 0 {
            if is_late {
                self.latest = round_trip;
            } else if self.unacked == 0 {
                self.latest = self.latest.min(round_trip);
            }
            return;
        }
        let recent = self.recent_flight(now);
        if flight.unacked >= recent / 2 {
            self.recent_flight = (recent.max(flight.unacked), now);
        }
        let is_exact = is_prompt || is_late;
        self.latest = if is_exact { round_trip } else { self.latest.min(round_trip) };
        let rate = flight.unacked as f64 / round_trip.max(MIN_ROUND_TRIP).as_secs_f64();
        if flight.unacked >= MIN_SAMPLE_BYTES.min(self.window / 2) {
            self.rate = if is_exact { rate } else { self.rate.max(rate) };

            let uncut = (flight.unacked as f64 * MAX_WHOLE_TIME.div_duration_f64(sending)) as usize;
            let least = if is_exact { MIN_UNCUT } else { self.max_uncut };
            self.max_uncut = uncut.clamp(least, MAX_SHORT_MESSAGE);
        }
        if is_exact {
            // The last frame exceeds the window, which can keep a few frames from ever becoming fewer.
            let is_least = flight.unacked < flight.len + 2 * PACKET;
            self.base.judge(flight.unacked, is_least, round_trip - ack_delay, now);
            self.expire_peaks(now);
        }
        self.peaks[0] = self.peaks[0].max(rate);

        let target = self.base.target();
        if is_exact && own > target {
            self.restart.on_queue(flight.unacked, now);
        } else {
            self.restart.on_carried(flight.unacked, queued - ack_delay, now);
        }
        let doubled = self.window.max(2 * flight.unacked + MIN_WINDOW);
        let carried = self.bytes_at_peak(target + self.ack_delay.smoothed()).min(doubled);
        let window = if self.base.shows_no_queue(round_trip) {
            doubled
        } else if is_exact && own > 2 * target {
            // The peak is from before other conns came.
            carried.min(self.window).min((rate * target.as_secs_f64()) as usize)
        } else if is_exact && own > target && self.base.has_standing_queue(now) {
            // This aims below the target, so that all conns on the link see it met.
            let aim = (target + self.ack_delay.smoothed()) * 4 / 5;
            carried.min(self.window).min((rate * aim.as_secs_f64()) as usize)
        } else if is_exact && own > target {
            carried
        } else {
            self.window.max(carried)
        };
        self.window = window.clamp(MIN_WINDOW, MAX_WINDOW);
        trace!(
            ?round_trip,
            ?target,
            unacked = flight.unacked,
            window = self.window,
            "a frame is acked"
        );
    }

    /// The bytes that may be unacked. The last frame may exceed them.
    pub(crate) fn window(&self) -> usize {
        self.loss_window.map_or(self.window, |(window, _)| window.min(self.window))
    }

    pub(crate) fn unacked(&self) -> usize {
        self.unacked
    }

    pub(crate) fn is_full(&self) -> bool {
        self.unacked >= self.window()
    }

    pub(crate) fn has_losses(&self) -> bool {
        self.loss_window.is_some()
    }

    /// Whether a frame of this length has to ask for its ack, so that the window does not run empty. Below
    /// half of it, the acks that go with other frames suffice.
    pub(crate) fn needs_ack(&self, len: usize) -> bool {
        let window = self.window();
        let unacked = self.unacked + len;
        unacked >= window
            || (unacked >= window / 2 && self.unasked + len >= window / FRAMES_PER_WINDOW)
    }

    /// Whether the peer acks all frames in flight at once.
    pub(crate) fn has_asked(&self) -> bool {
        self.unasked == 0
    }

    /// Returns how long an ack takes at present, if the peer does not delay it.
    pub(crate) fn round_trip(&self) -> Duration {
        self.latest.max(self.base.get())
    }

    /// Returns the round trip without a queue of this conn.
    pub(crate) fn base_delay(&self) -> Duration {
        self.base.get()
    }

    /// Returns the bytes per second that the conn carries at most, if it is offered more.
    pub(crate) fn capacity(&self) -> Option<f64> {
        self.capacity.get()
    }

    /// Returns how long the bytes in flight take, if the conn is saturated.
    pub(crate) fn flight_time(&self) -> Duration {
        let Some(capacity) = self.capacity() else { return Duration::ZERO };
        let time = Duration::from_secs_f64(self.unacked as f64 / capacity.max(1.0));
        // A window of a frame or two has limited the capacity, and one longer frame takes no more round trips.
        if self.window() <= 2 * MIN_WINDOW { time.min(self.round_trip()) } else { time }
    }

    /// Returns the length of the longest message that is not worth cutting into pieces.
    pub(crate) fn max_whole(&self, now: Instant) -> usize {
        let quick = if self.max_uncut < MAX_SHORT_MESSAGE {
            self.max_uncut
        } else {
            ((self.rate * MAX_WHOLE_TIME.as_secs_f64()) as usize)
                .clamp(MAX_SHORT_MESSAGE, MAX_WHOLE)
        };
        // Other conns may share the link by now. Nothing can pass a whole message, it shows no progress, and as a
        // datagram it may exceed the queue of the link. So the speed counts only as far as it was just seen.
        quick.min(2 * self.recent_flight(now)).max(self.max_frame()).max(MIN_UNCUT)
    }

    /// The same for a stream. Pieces that all fit the window leave at once, so nothing could pass them. They would
    /// only cost packets and acks, and a peer that is short of processor time would look ever slower for that.
    pub(crate) fn max_whole_on_stream(&self, now: Instant) -> usize {
        let room = self.window().saturating_sub(self.unacked).min(MAX_SHORT_MESSAGE);
        // If many conns begin at once on a slow link, only the acks of pieces come in time.
        let proven = (2 * self.recent_flight(now)).max(MAX_UNPROVEN_WHOLE);
        self.max_whole(now).max(room.min(proven))
    }

    /// Returns the length of a piece, and that up to which messages are gathered in one frame.
    pub(crate) fn max_frame(&self) -> usize {
        let window = self.window();
        // A long datagram is lost with any of its fragments.
        let quick = if self.has_losses() { 0 } else { self.bytes_at_peak(MAX_FRAME_TIME) };
        quick.clamp(window / FRAMES_PER_WINDOW, window / 2).max(MIN_FRAME)
    }

    /// Returns how long a frame may be under way, since the peer acks only whole ones.
    pub(crate) fn transfer_time(&self, len: usize) -> Duration {
        let rate = (self.rate / 4.0).max(MIN_BYTES_PER_SECOND);
        // A conn that shares its link with many others is slower than any speed that could be assumed.
        // The shortest round trip shows that for a new one: it is the time of its handshake.
        let least = (2 * self.latest).max(self.base.shortest());
        Duration::from_secs_f64(len as f64 / rate).max(least).min(MAX_TRANSFER_TIME)
    }

    /// A peak lasts a few round trips, so that the window outlives a retransmission of the transport.
    fn expire_peaks(&mut self, now: Instant) {
        let period = self.base.target() * ROUND_TRIPS_PER_PERIOD;
        let passed = now - self.period;
        if passed >= period {
            self.peaks = [0.0, if passed < 2 * period { self.peaks[0] } else { 0.0 }];
            self.period = now;
        }
    }

    fn recent_flight(&self, now: Instant) -> usize {
        let (bytes, acked) = self.recent_flight;
        if now - acked <= MAX_PAUSE + self.base.get() { bytes } else { 0 }
    }

    fn bytes_at_peak(&self, time: Duration) -> usize {
        (self.peaks[0].max(self.peaks[1]) * time.as_secs_f64()) as usize
    }
}

/// About that of TCP (RFC 6928).
const INITIAL_WINDOW: usize = 16 << 10;
/// By how much a window may exceed what was recently in flight.
const MAX_UNUSED_FACTOR: usize = 4;
/// One frame, since many conns may share a slow link.
const MIN_WINDOW: usize = MIN_FRAME;
const MIN_LOSS_WINDOW: usize = 2 * PACKET;
/// Shorter messages are never cut.
const MIN_UNCUT: usize = 4 << 10;
/// The longest message that a stream sends whole without a comparable flight before it.
const MAX_UNPROVEN_WHOLE: usize = INITIAL_WINDOW / 2;
const MAX_WINDOW: usize = 32 << 20;
const FRAMES_PER_WINDOW: usize = 8;
const ROUND_TRIPS_PER_PERIOD: u32 = 3;

/// The bytes by which a window grows in each round trip after a loss.
const PACKET: usize = 1200;

/// The longest time without a frame in flight after which the window still holds.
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
const MAX_FRAME_TIME: Duration = Duration::from_millis(15);

/// The length up to which messages are gathered on the slowest link. With their heads, they fit a packet.
const MIN_FRAME: usize = 1 << 10;

/// The speed that is assumed until a higher one is measured: 128 kbit/s.
pub(crate) const MIN_BYTES_PER_SECOND: f64 = (16 << 10) as f64;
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
            while !pacer.is_full() {
                let len = pacer.max_frame();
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
            pacer.on_sample(flight, acked - sent, true, None, now);
            carried += flight.len;
        }
        (carried as f64 / bytes_per_second / 60.0, longest)
    }

    /// Sends pieces for a minute over conns that share a link, and begin `stagger` after each other. Returns
    /// the share of the link that they use, and the longest wait before it in the second half.
    fn share(conns: u32, bytes_per_second: f64, stagger: Duration) -> (f64, Duration) {
        let round_trip = Duration::from_millis(60);
        let start = Instant::now();
        let mut pacers: Vec<_> = (0..conns).map(|_| Pacer::new(start)).collect();
        pacers.iter_mut().for_each(|pacer| pacer.on_handshake(round_trip, start));
        let (mut now, mut free_at) = (start, start);
        let (mut flights, mut carried, mut longest) = (VecDeque::new(), 0, Duration::ZERO);
        while now - start < Duration::from_secs(60) {
            for (index, pacer) in pacers.iter_mut().enumerate() {
                while now >= start + stagger * index as u32 && !pacer.is_full() {
                    let len = pacer.max_frame();
                    if now - start > Duration::from_secs(30) {
                        longest = longest.max(free_at - now);
                    }
                    let time = Duration::from_secs_f64(len as f64 / bytes_per_second);
                    free_at = free_at.max(now) + time;
                    let flight = pacer.on_sent(len, true, now);
                    flights.push_back((index, flight, now, free_at + round_trip));
                }
            }
            let (index, flight, sent, acked) = flights.pop_front().expect("a window is full");
            now = acked;
            pacers[index].on_removed(flight);
            pacers[index].on_sample(flight, acked - sent, true, None, now);
            carried += flight.len;
        }
        (carried as f64 / bytes_per_second / 60.0, longest)
    }

    #[tokio::test(start_paused = true)]
    async fn conns_that_share_a_link_keep_its_queue_short() {
        for bytes_per_second in [16e3, 40e3, 125e3, 1e6] {
            for (conns, stagger) in [(2, 0), (3, 2500), (6, 0), (6, 1300), (20, 0), (20, 500)] {
                let (used, wait) = share(conns, bytes_per_second, Duration::from_millis(stagger));
                let frames = f64::from(conns) * MIN_FRAME as f64 / bytes_per_second;
                let case = format!("{conns} conns, {bytes_per_second} B/s: {used} {wait:?}");
                let max = if conns == 2 { 1.0 } else { 3.0 + 2.0 * frames };
                assert!(used > 0.95 && wait.as_secs_f64() < max, "{case}");
            }
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_conn_begins_gently_while_another_one_finds_the_link_slow() {
        let start = Instant::now();
        let restart = Arc::new(RestartWindow::default());
        let first_window = |now| {
            let mut pacer = Pacer::new(now);
            pacer.share(restart.clone(), now);
            pacer.window()
        };
        let send = |len, millis| {
            let mut pacer = Pacer::new(start);
            pacer.share(restart.clone(), start);
            pacer.on_handshake(Duration::from_millis(10), start);
            let flight = pacer.on_sent(len, true, start);
            let round_trip = Duration::from_millis(millis);
            pacer.on_sample(flight, round_trip, true, None, start + round_trip);
        };
        assert_eq!(first_window(start), INITIAL_WINDOW);
        send(4000, 260);
        assert_eq!(first_window(start), 2 << 10);
        // So the slow link is that of a member.
        send(20_000, 12);
        assert_eq!(first_window(start), INITIAL_WINDOW);
        send(4000, 260);
        assert_eq!(first_window(start), INITIAL_WINDOW);
    }

    #[tokio::test(start_paused = true)]
    async fn a_stream_to_a_busy_peer_cuts_only_what_exceeds_its_window_or_its_recent_flights() {
        let start = Instant::now();
        let mut pacer = Pacer::new(start);
        pacer.on_handshake(Duration::from_millis(1), start);
        assert_eq!(pacer.max_whole_on_stream(start), MAX_UNPROVEN_WHOLE);

        let round_trip = Duration::from_millis(90);
        let now = start + round_trip;
        let flight = pacer.on_sent(9000, true, start);
        pacer.on_removed(flight);
        pacer.on_sample(flight, round_trip, true, None, now);
        assert!(pacer.max_whole(now) < 9000);
        assert_eq!(pacer.max_whole_on_stream(now), INITIAL_WINDOW);
        assert_eq!(pacer.max_whole_on_stream(now + 2 * MAX_PAUSE), MAX_UNPROVEN_WHOLE);

        pacer.on_sent(9000, true, now);
        assert_eq!(pacer.max_whole_on_stream(now), INITIAL_WINDOW - 9000);
    }

    #[tokio::test(start_paused = true)]
    async fn nothing_is_added_to_a_flight_whose_ack_is_overdue() {
        let start = Instant::now();
        let mut pacer = Pacer::new(start);
        pacer.on_handshake(Duration::from_millis(10), start);
        for now in (0..30).map(|step| start + Duration::from_millis(50) * step) {
            pacer.resume(now);
            if !pacer.is_full() {
                pacer.on_sent(500, false, now);
            }
        }
        assert_eq!(pacer.unacked(), 4000, "the frames of the first 360 ms");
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
