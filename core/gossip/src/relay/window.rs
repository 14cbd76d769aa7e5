//! The two ends of a byte stream over messages that may get lost, be repeated or change their order.

use std::{
    collections::{BTreeMap, VecDeque},
    time::Duration,
};

use bytes::{Buf, Bytes, BytesMut};
use tokio::time::Instant;

use crate::relay::{delay_window::DelayWindow, message::Body};

/// The sending end. It keeps what is not acked, and sends it again when it is overdue.
#[derive(Debug)]
pub(super) struct SendWindow {
    unacked: VecDeque<SentBody>,
    /// The offset of the next byte.
    next: u64,
    received: u64,
    taken: u64,
    /// When the retransmit timer was last started.
    timer: Instant,
    /// The number of timeouts in a row.
    timeouts: u32,
    round_trip: Duration,
    /// Acks in a row that have acked nothing new.
    repeated_acks: u32,
    /// What was sent before this offset may have got lost together.
    recovery_end: u64,
    last_ack: Instant,
    delay_window: DelayWindow,
}

#[derive(Debug)]
struct SentBody {
    end: u64,
    body: Body,
    sent: Instant,
    /// The unacked bytes when it was sent, its own included.
    in_flight: usize,
    is_retransmit: bool,
}

/// The receiving end. It puts the bytes in order.
#[derive(Debug, Default)]
pub(super) struct ReceiveWindow {
    /// The bytes that were received and not taken yet.
    ready: BytesMut,
    /// Bytes that have arrived before earlier ones, by offset.
    early: BTreeMap<u64, Bytes>,
    received: u64,
    taken: u64,
    /// The offset at which the stream ends.
    end: Option<u64>,
    /// The bytes of which the sender knows that they were taken.
    acked: u64,
    /// When an ack has to be sent.
    ack_at: Option<Instant>,
}

impl SendWindow {
    pub(super) fn new(now: Instant) -> Self {
        Self {
            unacked: VecDeque::new(),
            next: 0,
            received: 0,
            taken: 0,
            timer: now,
            timeouts: 0,
            round_trip: INITIAL_ROUND_TRIP,
            repeated_acks: 0,
            recovery_end: 0,
            last_ack: now,
            delay_window: DelayWindow::new(),
        }
    }

    /// Returns how many bytes may be sent.
    pub(super) fn room(&self) -> usize {
        WINDOW.saturating_sub((self.next - self.taken) as usize)
    }

    /// Whether a further message would cause no queue, neither on a link nor at the receiver.
    pub(super) fn has_spare_room(&self) -> bool {
        self.in_flight() < self.delay_window.size() && self.unacked.len() < MAX_SPARE_MESSAGES
    }

    fn in_flight(&self) -> usize {
        (self.next - self.received) as usize
    }

    /// Returns the message that carries the next bytes.
    pub(super) fn send(&mut self, bytes: Bytes, now: Instant) -> Body {
        self.push(Body::Data { offset: self.next, bytes }, now)
    }

    /// Returns the message that ends the stream.
    pub(super) fn end(&mut self, now: Instant) -> Body {
        self.push(Body::End { offset: self.next }, now)
    }

    fn push(&mut self, body: Body, now: Instant) -> Body {
        if self.unacked.is_empty() {
            self.timer = now;
            self.last_ack = now;
        }
        self.next += body.len() as u64;
        let sent = SentBody {
            end: self.next,
            body: body.clone(),
            sent: now,
            in_flight: self.in_flight(),
            is_retransmit: false,
        };
        self.unacked.push_back(sent);
        body
    }

    /// Handles an ack. Returns a message to send again, if one is known to be lost.
    pub(super) fn on_ack(&mut self, received: u64, taken: u64, now: Instant) -> Option<Body> {
        if self.next < received || received < taken {
            return None;
        }
        self.last_ack = now;
        let is_new = self.received < received;
        let has_room = self.taken < taken;
        self.received = self.received.max(received);
        self.taken = self.taken.max(taken);
        while let Some(first) = self.unacked.front()
            && first.end <= received
        {
            if !first.is_retransmit {
                self.round_trip = now - first.sent;
                self.delay_window.on_ack(first.body.len(), first.in_flight, self.round_trip);
            }
            self.unacked.pop_front();
        }
        if is_new {
            self.timer = now;
            self.timeouts = 0;
            self.repeated_acks = 0;
            return if received < self.recovery_end { self.resend_first(now) } else { None };
        }
        self.repeated_acks += u32::from(!has_room);
        let is_lost = self.repeated_acks == MAX_REPEATED_ACKS && self.recovery_end <= received;
        if is_lost { self.recover(now) } else { None }
    }

    /// Returns when [`on_timeout`](Self::on_timeout) has to be called.
    pub(super) fn timeout_at(&self) -> Option<Instant> {
        let timeout = (3 * self.round_trip).clamp(MIN_TIMEOUT, MAX_TIMEOUT);
        let timeout = (timeout * (1 << self.timeouts.min(4))).min(MAX_TIMEOUT);
        let is_waiting = !self.unacked.is_empty() || self.room() == 0;
        is_waiting.then(|| self.timer + timeout)
    }

    /// Returns what to send because no ack has come: the first unacked message, or an empty one,
    /// which asks whether there is room again.
    pub(super) fn on_timeout(&mut self, now: Instant) -> Body {
        self.timeouts += 1;
        let probe = Body::Data { offset: self.next, bytes: Bytes::new() };
        self.timer = now;
        self.recover(now).unwrap_or(probe)
    }

    /// Whether the other end has been silent for so long that it must be gone.
    pub(super) fn is_silent(&self, now: Instant) -> bool {
        self.timeout_at().is_some() && SILENCE_TIMEOUT < now - self.last_ack
    }

    /// Whether the other end has taken everything.
    pub(super) fn is_settled(&self) -> bool {
        self.taken == self.next
    }

    fn recover(&mut self, now: Instant) -> Option<Body> {
        self.recovery_end = self.next;
        self.resend_first(now)
    }

    fn resend_first(&mut self, now: Instant) -> Option<Body> {
        let first = self.unacked.front_mut()?;
        first.is_retransmit = true;
        self.timer = now;
        Some(first.body.clone())
    }
}

impl ReceiveWindow {
    /// Takes a message of the stream. Bytes beyond the window are dropped.
    pub(super) fn receive(&mut self, offset: u64, bytes: &Bytes, now: Instant) {
        self.ack_at.get_or_insert(now + MAX_ACK_DELAY);
        let end = offset.saturating_add(bytes.len() as u64);
        if self.taken + (WINDOW as u64) < end || self.end.is_some_and(|last| last < end) {
            return;
        }
        if offset == self.received {
            self.append(bytes);
            while let Some(next) = self.early.first_entry()
                && *next.key() <= self.received
            {
                let (offset, bytes) = next.remove_entry();
                if offset == self.received {
                    self.append(&bytes);
                }
            }
        } else if self.received < offset && self.early.len() < MAX_EARLY {
            // Copied, because it may keep a whole batch of messages alive.
            self.early.insert(offset, Bytes::copy_from_slice(bytes));
        }
        if !self.early.is_empty() || bytes.is_empty() {
            self.ack_at = Some(now);
        }
    }

    fn append(&mut self, bytes: &Bytes) {
        self.ready.extend_from_slice(bytes);
        self.received += bytes.len() as u64;
    }

    /// Notes where the stream ends.
    pub(super) fn receive_end(&mut self, offset: u64, now: Instant) {
        self.ack_at = Some(now);
        if self.received <= offset {
            self.end.get_or_insert(offset);
        }
    }

    /// The bytes that can be taken.
    pub(super) fn ready(&self) -> &[u8] {
        &self.ready
    }

    /// Notes that so many of the [`ready`](Self::ready) bytes were taken.
    pub(super) fn take(&mut self, count: usize, now: Instant) {
        self.ready.advance(count);
        self.taken += count as u64;
        if self.ready.is_empty() {
            // An idle conn holds no buffer.
            self.ready = BytesMut::new();
        }
        if self.ready.is_empty() || self.acked + (WINDOW as u64 / 4) <= self.taken {
            self.ack_at = Some(now);
        }
    }

    /// Whether the stream has ended and everything was taken.
    pub(super) fn is_finished(&self) -> bool {
        self.end == Some(self.taken)
    }

    /// Returns when an ack has to be sent.
    pub(super) fn ack_at(&self) -> Option<Instant> {
        self.ack_at
    }

    /// Returns the ack to send.
    pub(super) fn ack(&mut self) -> Body {
        self.ack_at = None;
        self.acked = self.taken;
        // The end counts as one byte.
        let end = |at| u64::from(self.end == Some(at));
        let received = self.received;
        let taken = self.taken;
        Body::Ack {
            received: received + end(received),
            taken: taken + end(taken),
            has_headroom: false,
        }
    }
}

/// The bytes of one direction that may be on their way or wait to be taken, at most.
pub(super) const WINDOW: usize = 256 << 10;
/// The number of messages that are kept although earlier ones are missing; further ones have to be
/// sent again.
const MAX_EARLY: usize = 256;
/// The unacked messages up to which a sender may exceed the base rate. With as many acks, they fit the
/// queue of messages that have arrived at the other end.
const MAX_SPARE_MESSAGES: usize = 24;
/// The number of acks without news after which a message counts as lost.
const MAX_REPEATED_ACKS: u32 = 3;
/// The longest time between the arrival of bytes and their ack.
const MAX_ACK_DELAY: Duration = Duration::from_millis(25);
const INITIAL_ROUND_TRIP: Duration = Duration::from_millis(100);
const MIN_TIMEOUT: Duration = Duration::from_millis(200);
const MAX_TIMEOUT: Duration = Duration::from_secs(1);
/// After this time without an ack, the other end is gone. The endpoint gives up its conn before.
const SILENCE_TIMEOUT: Duration = Duration::from_secs(15);

#[cfg(test)]
mod tests {
    use rand::{RngExt, SeedableRng, rngs::StdRng};

    use super::*;

    /// Passes a message on to the receiver.
    fn deliver(receiver: &mut ReceiveWindow, body: &Body, now: Instant) {
        match body {
            Body::Data { offset, bytes } => receiver.receive(*offset, bytes, now),
            Body::End { offset } => receiver.receive_end(*offset, now),
            other => panic!("{other:?} has no place in a stream"),
        }
    }

    fn acked(sender: &mut SendWindow, ack: &Body, now: Instant) -> Option<Body> {
        let Body::Ack { received, taken, .. } = *ack else { panic!("{ack:?} is no ack") };
        sender.on_ack(received, taken, now)
    }

    /// Sends `total` bytes through a network that loses a part of the messages and delays others.
    /// Returns how long it took.
    fn transfer(total: usize, loss: f64, seed: u64) -> Duration {
        let (start, mut rng) = (Instant::now(), StdRng::seed_from_u64(seed));
        let content: Vec<u8> = (0..total).map(|at| (at / 7) as u8).collect();
        let (mut sender, mut receiver) = (SendWindow::new(start), ReceiveWindow::default());
        let (mut now, mut sent, mut arrived) = (start, 0, Vec::new());
        let (mut forth, mut back) = (Vec::new(), Vec::new());
        while !sender.is_settled() || sent <= total {
            let mut out = Vec::new();
            while sent < total && 0 < sender.room() {
                let end = total.min(sent + sender.room().min(10_000));
                out.push(sender.send(Bytes::copy_from_slice(&content[sent..end]), now));
                sent = end;
            }
            if sent == total {
                out.push(sender.end(now));
                sent += 1;
            }
            out.extend(sender.timeout_at().filter(|at| *at <= now).map(|_| sender.on_timeout(now)));
            assert!(!sender.is_silent(now), "after {:?}", now - start);
            for (_, ack) in back.extract_if(.., |(at, _)| *at <= now) {
                out.extend(acked(&mut sender, &ack, now));
            }
            let later = |rng: &mut StdRng| now + Duration::from_millis(rng.random_range(5..9));
            out.retain(|_| !rng.random_bool(loss));
            forth.extend(out.into_iter().map(|body| (later(&mut rng), body)));
            for (_, body) in forth.extract_if(.., |(at, _)| *at <= now) {
                deliver(&mut receiver, &body, now);
            }
            let count = receiver.ready().len().min(rng.random_range(0..200_000));
            arrived.extend_from_slice(&receiver.ready()[..count]);
            if 0 < count {
                receiver.take(count, now);
            }
            if receiver.ack_at().is_some_and(|at| at <= now) {
                let ack = receiver.ack();
                back.extend((!rng.random_bool(loss)).then(|| (later(&mut rng), ack)));
            }
            now += Duration::from_millis(1);
        }
        assert!(arrived == content && receiver.is_finished());
        now - start
    }

    #[tokio::test(start_paused = true)]
    async fn a_stream_arrives_whole_whatever_gets_lost() {
        for (seed, total) in [0, 1, 9_999, WINDOW, 3_000_000].into_iter().enumerate() {
            for loss in [0.0, 0.05, 0.3] {
                transfer(total, loss, seed as u64);
            }
        }
        let (perfect, lossy) = (transfer(5_000_000, 0.0, 7), transfer(5_000_000, 0.01, 7));
        assert!(perfect < Duration::from_millis(600), "{perfect:?}");
        assert!(lossy < Duration::from_secs(3), "{lossy:?}");
    }

    #[tokio::test(start_paused = true)]
    async fn a_receiver_that_takes_nothing_stops_the_sender() {
        let now = Instant::now();
        let (mut sender, mut receiver) = (SendWindow::new(now), ReceiveWindow::default());
        while 0 < sender.room() {
            let len = sender.room().min(1000);
            deliver(&mut receiver, &sender.send(vec![0; len].into(), now), now);
        }
        assert!(acked(&mut sender, &receiver.ack(), now).is_none());
        assert_eq!((sender.room(), receiver.ready().len()), (0, WINDOW));
        let beyond = Body::Data { offset: WINDOW as u64, bytes: "x".into() };
        deliver(&mut receiver, &beyond, now);
        assert_eq!(receiver.ready().len(), WINDOW, "beyond the window");
        receiver.take(WINDOW, now);
        // That ack gets lost, and the sender asks.
        receiver.ack();
        let later = sender.timeout_at().expect("it waits for room");
        deliver(&mut receiver, &sender.on_timeout(later), later);
        assert!(acked(&mut sender, &receiver.ack(), later).is_none());
        assert_eq!(sender.room(), WINDOW);
        assert_eq!(sender.timeout_at(), None);
    }

    #[tokio::test(start_paused = true)]
    async fn invalid_offsets_change_nothing() {
        let now = Instant::now();
        let (mut sender, mut receiver) = (SendWindow::new(now), ReceiveWindow::default());
        sender.send("abc".into(), now);
        for (received, taken) in [(4, 0), (u64::MAX, u64::MAX), (1, 2)] {
            assert_eq!(sender.on_ack(received, taken, now), None);
        }
        assert_eq!(sender.room(), WINDOW - 3);
        receiver.receive(u64::MAX, &"abc".into(), now);
        receiver.receive(0, &"abc".into(), now);
        receiver.receive(1, &"xyz".into(), now);
        receiver.receive_end(1, now);
        assert_eq!((receiver.ready(), receiver.is_finished()), (&b"abc"[..], false));
        receiver.receive_end(3, now);
        receiver.receive(3, &"more".into(), now);
        assert_eq!(receiver.ack(), Body::Ack { received: 4, taken: 0, has_headroom: false });
    }
}
