//! Finds out whether the link of this node is full. Pure.
//!
//! Late replies start sweeps and requests for relays. That helps if members or routes have failed. If the node's
//! own link is full, all its peers are late, and these measures would keep it full for ever.

use std::{
    collections::BTreeSet,
    sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed},
};

use rumormill_transport_api::{NodeId, sync::Mutex};
use tokio::time::{Duration, Instant};
use tracing::debug;

/// Whether the link of this node is full, going by the replies of all its peers.
///
/// One or two slow peers do not count, and neither do distant ones. A pause or an outage makes all replies late,
/// but not those to messages that are sent afterwards.
#[derive(Debug, Default)]
pub(crate) struct Congestion {
    /// Whether there are [`LateReplies`]. While there are none, a quick reply takes no lock.
    has_late: AtomicBool,
    state: Mutex<State>,
}

/// The round trip to a peer without queues. It outlives the conns, since a new one may begin on a full link.
#[derive(Debug)]
pub(crate) struct BaseRoundTrip {
    micros: AtomicU64,
    /// Whether the latest reply was late. While it was not, a quick one takes no lock.
    is_late: AtomicBool,
    /// Since when all replies were late, if the latest one was.
    late_since: Mutex<Option<Instant>>,
}

/// An ack, or a reply in a handshake.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Reply {
    /// When the message was first sent.
    pub(crate) sent: Instant,
    /// For how long the peer may have delayed the reply on purpose.
    pub(crate) max_delay: Duration,
}

#[derive(Debug, Default)]
struct State {
    late: Option<LateReplies>,
    congested_until: Option<Instant>,
}

/// A time in which most replies are late. Some are quick even on a full link, if it is shared fairly among conns.
#[derive(Debug)]
struct LateReplies {
    since: Instant,
    last: Instant,
    /// By how many they outnumber the quick ones.
    surplus: u32,
    /// The peers whose replies to later messages were late, too.
    peers: BTreeSet<NodeId>,
}

impl Congestion {
    pub(crate) fn on_reply(&self, from: NodeId, base: &BaseRoundTrip, reply: Reply, now: Instant) {
        let is_late = base.is_late(reply, now);
        // The base may have been measured on a full link, so only a short round trip shows that there is room.
        let is_quick = now - reply.sent <= reply.max_delay + MAX_QUEUE_TIME;
        if is_late || (is_quick && self.has_late.load(Relaxed)) {
            let mut state = self.state.lock();
            if is_late {
                state.on_late(from, reply.sent, now);
            } else {
                state.on_quick();
            }
            self.has_late.store(state.late.is_some(), Relaxed);
        }
    }

    pub(crate) fn is_congested(&self, now: Instant) -> bool {
        self.state.lock().is_congested(now)
    }
}

impl BaseRoundTrip {
    /// Returns by how much a round trip is longer.
    pub(crate) fn excess_of(&self, round_trip: Duration) -> Duration {
        round_trip.saturating_sub(Duration::from_micros(self.micros.load(Relaxed)))
    }

    /// Measures a reply, and returns whether it is late.
    fn is_late(&self, reply: Reply, now: Instant) -> bool {
        let round_trip = now - reply.sent;
        let excess = self.excess_of(round_trip);
        if excess.is_zero() {
            self.micros.store(round_trip.as_micros() as u64, Relaxed);
        }
        let is_late = excess > reply.max_delay + MAX_QUEUE_TIME;
        if !is_late && !self.is_late.load(Relaxed) {
            return false;
        }
        let mut late_since = self.late_since.lock();
        *late_since = is_late.then(|| late_since.unwrap_or(now));
        if late_since.take_if(|since| now - *since >= MAX_LATE_TIME).is_some() {
            debug!(?round_trip, "replies have been late for so long that the path must be longer");
            self.micros.store(round_trip.as_micros() as u64, Relaxed);
        }
        self.is_late.store(late_since.is_some(), Relaxed);
        late_since.is_some()
    }
}

impl Default for BaseRoundTrip {
    fn default() -> Self {
        Self {
            micros: AtomicU64::new(u64::MAX),
            is_late: AtomicBool::new(false),
            late_since: Mutex::default(),
        }
    }
}

impl State {
    fn on_late(&mut self, from: NodeId, sent: Instant, now: Instant) {
        // A node with only distant peers gets no quick replies that would end it.
        self.late.take_if(|late| now - late.last > MAX_LATE_INTERVAL);
        let new = LateReplies { since: now, last: now, surplus: 0, peers: BTreeSet::new() };
        let late = self.late.get_or_insert(new);
        late.last = now;
        late.surplus = (late.surplus + 1).min(MAX_SURPLUS);
        if sent >= late.since && late.peers.len() < MIN_LATE_PEERS {
            late.peers.insert(from);
        }
        if late.peers.len() < MIN_LATE_PEERS {
            return;
        }
        // One peer that stays slow must not keep this state up.
        late.peers.clear();
        if !self.is_congested(now) {
            debug!("the replies of most peers are late, so the link of this node is full");
        }
        self.congested_until = Some(now + CONGESTED_TIME);
    }

    fn on_quick(&mut self) {
        self.late.take_if(|late| {
            late.surplus -= 1;
            late.surplus == 0
        });
    }

    fn is_congested(&self, now: Instant) -> bool {
        self.congested_until.is_some_and(|until| now < until)
    }
}

/// A reply is late if it has queued for longer. The window of one conn causes at most half of that.
const MAX_QUEUE_TIME: Duration = Duration::from_millis(400);
/// After this time, the round trip of late replies becomes the base.
const MAX_LATE_TIME: Duration = Duration::from_secs(30);
/// Late replies that are further apart have no common cause.
const MAX_LATE_INTERVAL: Duration = Duration::from_secs(10);
const MIN_LATE_PEERS: usize = 3;
/// So many quick replies in a row always show that the link has room.
const MAX_SURPLUS: u32 = 8;
/// How long the link counts as full. A node that is cut off in this time notices that later.
const CONGESTED_TIME: Duration = Duration::from_secs(3);

#[cfg(test)]
mod tests {
    use super::*;

    /// Whether the link counts as full after these replies, each with its peer and the milliseconds at which its
    /// message was sent and it arrived. The base round trip is 100 ms, but 600 ms to the peers from 5 on.
    fn is_congested(replies: &[(u8, u64, u64)], at: u64) -> bool {
        let start = Instant::now();
        let time = |millis| start + Duration::from_millis(millis);
        let congestion = Congestion::default();
        let bases: [BaseRoundTrip; 8] = Default::default();
        let first = (0..8).map(|peer| (peer, 0, if peer < 5 { 100 } else { 600 }));
        for (peer, sent, arrived) in first.chain(replies.iter().copied()) {
            let reply = Reply { sent: time(sent), max_delay: Duration::ZERO };
            congestion.on_reply(
                NodeId([peer; 32]),
                &bases[usize::from(peer)],
                reply,
                time(arrived),
            );
        }
        congestion.is_congested(time(at))
    }

    const LATE: [(u8, u64, u64); 4] =
        [(1, 0, 1000), (1, 1000, 1600), (2, 1100, 1700), (3, 1200, 1800)];

    #[test]
    fn late_replies_of_several_peers_show_a_full_link_for_a_while() {
        assert!(is_congested(&LATE, 4000));
        assert!(!is_congested(&LATE, 5000));
        let with_quick = [LATE[0], LATE[1], (4, 1500, 1650), LATE[2], LATE[3]];
        assert!(is_congested(&with_quick, 2000));
    }

    #[test]
    fn long_paths_are_no_full_link() {
        assert!(!is_congested(&LATE.map(|(peer, sent, at)| (peer + 4, sent, at)), 2000));
        let until = |seconds: u64| {
            let each = |at| (1..=3).map(move |peer| (peer, at * 1000, at * 1000 + 700));
            (1..seconds).flat_map(each).collect::<Vec<_>>()
        };
        assert!(is_congested(&until(20), 20_000));
        assert!(!is_congested(&until(40), 40_000), "the paths have become longer");
    }

    #[test]
    fn rare_late_replies_of_distant_peers_are_no_full_link() {
        let late = |(peer, sent): (u8, u64)| (peer, sent, sent + 1500);
        let rare = [(5, 1000), (5, 20_000), (6, 40_000), (7, 60_000)];
        assert!(!is_congested(&rare.map(late), 62_000));
        let frequent = [(5, 1000), (5, 3000), (6, 4000), (7, 5000)];
        assert!(is_congested(&frequent.map(late), 7000));
    }

    #[test]
    fn slow_peers_and_outages_are_no_full_link() {
        assert!(!is_congested(&LATE.map(|(peer, sent, at)| (peer % 2, sent, at)), 2000));
        assert!(!is_congested(&LATE.map(|(peer, _, at)| (peer, 0, at)), 2000));
        let quick = (4, 1500, 1650);
        assert!(!is_congested(&[LATE[0], LATE[1], quick, quick, LATE[2], LATE[3]], 2000));
        let one_stays_slow = [&LATE[..], &[(1, 3000, 4000)]].concat();
        assert!(!is_congested(&one_stays_slow, 5000));
    }
}
