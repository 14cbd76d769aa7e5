//! The conns that this member relays for others, and their limits.
//!
//! Members send at a base rate, and faster only while their acks say that the relay has
//! [headroom](CarriedConns::has_headroom). So they slow down before a limit drops their messages.

use std::{collections::BTreeMap, time::Duration};

use rumormill_transport_api::NodeId;
use tokio::time::Instant;

use crate::{
    Config,
    relay::{
        message::{Body, CloseReason},
        rate_limit::RateLimit,
        window::WINDOW,
    },
};

/// The bytes per second that a member relays. What exceeds them is dropped, and sent again later.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RelayRates {
    total: usize,
    /// For each direction of a conn.
    flow: usize,
}

/// The conns that this member relays for others.
///
/// One member can have one conn to each other one. It cannot use more than half of all conns, so
/// that it does not keep out the others.
#[derive(Debug)]
pub(super) struct CarriedConns {
    /// The conns by their dialer and the member that was dialled.
    conns: BTreeMap<(NodeId, NodeId), ForwardedConn>,
    rate: RateLimit,
    flow_bytes_per_second: usize,
    /// The bytes that were passed on and are not acked yet.
    in_flight: u64,
}

#[derive(Debug)]
struct ForwardedConn {
    id: u64,
    opened: Instant,
    last_used: Instant,
    /// The flow from the dialer, and the one to it.
    flows: [Flow; 2],
}

#[derive(Clone, Copy, Debug)]
struct Flow {
    /// The offset behind the last byte that was passed on.
    end: u64,
    /// The offset up to which the receiver has acked.
    received: u64,
    rate: RateLimit,
    /// Limits the messages that no window bounds, such as repeated ones.
    repeats: RateLimit,
}

/// What to do with a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    /// Pass it on.
    Forward,
    /// Drop it, because a limit is reached. Its sender sends it again later.
    Drop,
    /// Tell its sender that there is no such conn.
    Refuse,
}

impl From<&Config> for RelayRates {
    fn from(config: &Config) -> Self {
        Self {
            total: config.relay_bytes_per_second.max(MIN_BYTES_PER_SECOND),
            flow: config.relay_conn_bytes_per_second.max(MIN_BYTES_PER_SECOND),
        }
    }
}

impl CarriedConns {
    pub(super) fn new(rates: RelayRates, now: Instant) -> Self {
        let rate = RateLimit::new(rates.total, MAX_BURST, now);
        Self { conns: BTreeMap::new(), rate, flow_bytes_per_second: rates.flow, in_flight: 0 }
    }

    /// Adds a conn. It replaces an earlier one between the same members.
    pub(super) fn open(
        &mut self,
        from: NodeId,
        to: NodeId,
        id: u64,
        now: Instant,
    ) -> Result<(), CloseReason> {
        self.retain(|_, conn| now - conn.last_used < MAX_IDLE);
        if self.conns.get(&(from, to)).is_some_and(|conn| now - conn.opened < MIN_LIFETIME) {
            return Err(CloseReason::Full);
        }
        self.remove((from, to));
        let share = self.conns.keys().filter(|(dialer, other)| *dialer == from || *other == from);
        if self.conns.len() >= MAX_CONNS || share.count() >= MAX_CONNS / 2 {
            return Err(CloseReason::Full);
        }
        let rate = RateLimit::new(self.flow_bytes_per_second, MAX_BURST, now);
        let repeats = RateLimit::new(MIN_BYTES_PER_SECOND, MAX_BURST, now);
        let flows = [Flow { end: 0, received: 0, rate, repeats }; 2];
        self.conns.insert((from, to), ForwardedConn { id, opened: now, last_used: now, flows });
        Ok(())
    }

    /// Decides about a message with `len` bytes of a conn.
    pub(super) fn check(
        &mut self,
        (from, to): (NodeId, NodeId),
        id: u64,
        body: &Body,
        len: usize,
        now: Instant,
    ) -> Verdict {
        let (is_dialer, key) =
            if self.has((from, to), id) { (true, (from, to)) } else { (false, (to, from)) };
        let Some(conn) = self.conns.get_mut(&key).filter(|conn| conn.id == id) else {
            return Verdict::Refuse;
        };
        conn.last_used = now;
        let [dialer, other] = &mut conn.flows;
        let (flow, back) = if is_dialer { (dialer, other) } else { (other, dialer) };
        if let Body::Ack { received, .. } = body {
            self.in_flight -= back.ack(*received);
        }
        let Some(added) = flow.growth(body) else { return Verdict::Drop };
        let is_full = added > 0 && self.in_flight + added > MAX_IN_FLIGHT;
        if is_full || !self.rate.is_ready(now) || !flow.rate.is_ready(now) {
            return Verdict::Drop;
        }
        let is_repeat = added == 0 && !matches!(body, Body::Ack { .. });
        if is_repeat && !flow.repeats.try_take(len, now) {
            return Verdict::Drop;
        }
        self.rate.try_take(len, now);
        flow.rate.try_take(len, now);
        flow.end += added;
        self.in_flight += added;
        Verdict::Forward
    }

    /// Whether half of each limit is left for a conn, whichever of the members has dialled it. The other half
    /// takes what is on its way when the members slow down.
    pub(super) fn has_headroom(&self, from: NodeId, to: NodeId, id: u64, now: Instant) -> bool {
        let mut conns = [(from, to), (to, from)].into_iter().filter_map(|key| self.conns.get(&key));
        let Some(conn) = conns.find(|conn| conn.id == id) else { return false };
        // The acks for one flow count for the other one, so both need room.
        conn.flows.iter().all(|flow| flow.rate.has_headroom(now))
            && self.rate.has_headroom(now)
            && self.in_flight <= MAX_IN_FLIGHT / 2
    }

    /// Removes a conn, whichever of the members has dialled it.
    pub(super) fn close(&mut self, from: NodeId, to: NodeId, id: u64) {
        for key in [(from, to), (to, from)] {
            if self.has(key, id) {
                self.remove(key);
            }
        }
    }

    /// Removes the conns of members that are not live any more.
    pub(super) fn retain_members(&mut self, is_live: impl Fn(NodeId) -> bool) {
        self.retain(|(dialer, other), _| is_live(*dialer) && is_live(*other));
    }

    /// Returns the number of conns.
    pub(super) fn len(&self) -> usize {
        self.conns.len()
    }

    fn has(&self, key: (NodeId, NodeId), id: u64) -> bool {
        self.conns.get(&key).is_some_and(|conn| conn.id == id)
    }

    fn remove(&mut self, key: (NodeId, NodeId)) {
        let in_flight = self.conns.remove(&key).map_or(0, |conn| conn.in_flight());
        self.in_flight -= in_flight;
    }

    fn retain(&mut self, is_kept: impl Fn(&(NodeId, NodeId), &ForwardedConn) -> bool) {
        self.conns.retain(|key, conn| is_kept(key, conn));
        self.in_flight = self.conns.values().map(ForwardedConn::in_flight).sum();
    }
}

impl ForwardedConn {
    fn in_flight(&self) -> u64 {
        self.flows.iter().map(|flow| flow.end - flow.received).sum()
    }
}

impl Flow {
    /// Returns how many bytes of a message were not passed on before; `None` if it exceeds the
    /// window.
    fn growth(&self, body: &Body) -> Option<u64> {
        let (Body::Data { offset, .. } | Body::End { offset }) = body else { return Some(0) };
        let end = offset.checked_add(body.len() as u64)?;
        // The end of a stream has an offset of its own.
        let is_allowed = end <= self.received + WINDOW as u64 + 1;
        is_allowed.then(|| end.saturating_sub(self.end))
    }

    /// Handles an ack, and returns how many bytes are no longer in flight.
    fn ack(&mut self, received: u64) -> u64 {
        let before = self.received;
        self.received = received.clamp(before, self.end);
        self.received - before
    }
}

/// The maximum number of conns that a member relays. At this limit, it refuses further ones.
pub(super) const MAX_CONNS: usize = 1024;
/// The bytes per second that each relay of each version allows one direction of a conn.
pub(super) const MIN_BYTES_PER_SECOND: usize = 8 << 20;
/// How much of the bytes of a second may come at once.
const MAX_BURST: Duration = Duration::from_millis(250);
/// The bytes that were passed on and are not acked yet, of all conns together, at most. They wait
/// in the queues for the members, which must keep room for the messages of this member itself. Each
/// direction of a conn has at most [`WINDOW`] of them.
const MAX_IN_FLIGHT: u64 = 16 << 20;
/// How long a conn lasts before another one may replace it, so that a flood of requests for conns does
/// not reach the other member.
const MIN_LIFETIME: Duration = Duration::from_millis(100);
/// A conn that was unused for this long is removed.
const MAX_IDLE: Duration = Duration::from_secs(600);

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;

    const A: NodeId = NodeId([1; 32]);
    const B: NodeId = NodeId([2; 32]);

    fn data(offset: u64, len: usize) -> Body {
        Body::Data { offset, bytes: vec![0; len].into() }
    }

    fn check(
        carried: &mut CarriedConns,
        path: (NodeId, NodeId),
        body: &Body,
        now: Instant,
    ) -> Verdict {
        carried.check(path, 7, body, body.len(), now)
    }

    #[tokio::test(start_paused = true)]
    async fn only_messages_of_open_conns_pass() {
        let now = Instant::now();
        let mut carried = CarriedConns::new((&Config::lan()).into(), now);
        assert_eq!(check(&mut carried, (A, B), &data(0, 1), now), Verdict::Refuse);
        carried.open(A, B, 7, now).unwrap();
        assert_eq!(check(&mut carried, (A, B), &data(0, 1), now), Verdict::Forward);
        assert_eq!(check(&mut carried, (B, A), &Body::Accept, now), Verdict::Forward);
        let other = carried.check((A, B), 8, &data(0, 1), 1, now);
        assert_eq!(other, Verdict::Refuse, "another conn");
        carried.close(B, A, 8);
        assert_eq!(carried.len(), 1);
        carried.close(B, A, 7);
        assert_eq!((carried.len(), carried.in_flight), (0, 0));
        carried.open(A, B, 7, now).unwrap();
        carried.retain_members(|node| node == A);
        assert_eq!(carried.len(), 0, "B has failed");
    }

    #[tokio::test(start_paused = true)]
    async fn unacked_bytes_are_bounded() {
        let now = Instant::now();
        let mut carried = CarriedConns::new((&Config::lan()).into(), now);
        carried.open(A, B, 7, now).unwrap();
        let half = WINDOW / 2;
        for (offset, verdict) in
            [(0, Verdict::Forward), (half, Verdict::Forward), (2 * half + 2, Verdict::Drop)]
        {
            assert_eq!(check(&mut carried, (A, B), &data(offset as u64, half), now), verdict);
        }
        assert_eq!(carried.in_flight, WINDOW as u64);
        assert_eq!(check(&mut carried, (A, B), &data(0, half), now), Verdict::Forward, "again");
        assert_eq!(carried.in_flight, WINDOW as u64);
        // An ack of bytes that were never sent makes no room for more.
        let ack = Body::Ack { received: u64::MAX, taken: u64::MAX, has_headroom: false };
        assert_eq!(check(&mut carried, (B, A), &ack, now), Verdict::Forward);
        assert_eq!(carried.in_flight, 0);
        assert_eq!(check(&mut carried, (A, B), &data(u64::MAX, 1), now), Verdict::Drop);
    }

    #[tokio::test(start_paused = true)]
    async fn a_flood_is_cut_to_the_rate_of_its_flow() {
        let (start, mut passed) = (Instant::now(), 0);
        let mut carried = CarriedConns::new((&Config::lan()).into(), start);
        carried.open(A, B, 7, start).unwrap();
        for millis in 0..2000 {
            let now = start + Duration::from_millis(millis);
            for _ in 0..10 {
                let verdict = check(&mut carried, (A, B), &data(0, 10_000), now);
                passed += if verdict == Verdict::Forward { 10_000 } else { 0 };
            }
        }
        let allowed = MIN_BYTES_PER_SECOND * 9 / 4;
        assert!((allowed * 9 / 10..=allowed + 10_000).contains(&passed), "{passed} of {allowed}");
    }

    #[tokio::test(start_paused = true)]
    async fn one_member_cannot_use_all_conns() {
        let now = Instant::now();
        let mut carried = CarriedConns::new((&Config::lan()).into(), now);
        let node = |number: usize| {
            let mut id = [9; 32];
            id[..8].copy_from_slice(&number.to_be_bytes());
            NodeId(id)
        };
        let opened = (0..MAX_CONNS).filter(|at| carried.open(A, node(*at), 1, now).is_ok());
        assert_eq!(opened.count(), MAX_CONNS / 2);
        assert_eq!(carried.open(A, node(0), 2, now), Err(CloseReason::Full), "too soon");
        let now = now + MIN_LIFETIME;
        assert_eq!(carried.open(A, node(0), 2, now), Ok(()), "it replaces the former one");
        let opened = (0..MAX_CONNS).filter(|at| carried.open(node(*at), B, 1, now).is_ok());
        assert_eq!(opened.count(), MAX_CONNS / 2);
        assert_eq!(carried.open(node(1), node(2), 1, now), Err(CloseReason::Full));
        let later = now + MAX_IDLE;
        assert_eq!(carried.open(node(1), node(2), 1, later), Ok(()));
        assert_eq!(carried.len(), 1, "the others were unused for too long");
        let close = Body::Unknown(Bytes::new());
        assert_eq!(carried.check((A, B), 1, &close, 0, later), Verdict::Refuse);
    }
}
