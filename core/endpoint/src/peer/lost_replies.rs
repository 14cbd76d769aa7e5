//! The replies that the endpoint has given up, while their callers may still wait.
//!
//! A caller cannot tell a lost reply from a slow handler, so the next conn to it brings the news: a short
//! reply again, and the id of any other. A second copy does no harm, since a request ends only once. The table
//! belongs to the endpoint, because a peer that was removed may return in the same session.
//!
//! Only an endpoint with named protocols does this. Any other sends just what its program has queued.

use std::{
    collections::BTreeMap,
    sync::atomic::{AtomicBool, Ordering::SeqCst},
};

use bytes::Bytes;
use rumormill_primitives::sync::Mutex;
use rumormill_transport_api::NodeId;
use tokio::time::Instant;

use super::Peer;
use crate::{
    frame::{Kind, Payload, REPLY_DROPPED},
    limits::queue::OVERHEAD,
};

/// The lost replies to all peers.
#[derive(Debug, Default)]
pub(crate) struct LostReplies {
    is_enabled: AtomicBool,
    peers: Mutex<BTreeMap<NodeId, Lost>>,
}

#[derive(Debug)]
struct Lost {
    /// The replies that are sent again, by the ids of their requests, and what they count for in bytes.
    kept: Vec<(u64, Bytes)>,
    cost: usize,
    /// The ids of the other requests.
    dropped: Vec<u64>,
    last_loss: Instant,
}

impl LostReplies {
    pub(crate) fn enable(&self) {
        self.is_enabled.store(true, SeqCst);
    }

    /// Notes that the request `id` of a node has no reply. `reply` is sent again if there is room for it.
    pub(crate) fn add(&self, node: NodeId, id: u64, reply: Option<&[u8]>, now: Instant) {
        if !self.is_enabled.load(SeqCst) {
            return;
        }
        let mut peers = self.peers.lock();
        if peers.len() >= MAX_PEERS
            && !peers.contains_key(&node)
            && let Some((&oldest, _)) = peers.iter().min_by_key(|(_, lost)| lost.last_loss)
        {
            tracing::debug!(node = %oldest, "forgot the lost replies to a peer that has not returned");
            peers.remove(&oldest);
        }
        let empty = Lost { kept: Vec::new(), cost: 0, dropped: Vec::new(), last_loss: now };
        let lost = peers.entry(node).or_insert(empty);
        lost.last_loss = now;
        match reply {
            Some(reply) if lost.may_keep(reply) => {
                lost.cost += reply.len() + OVERHEAD;
                // A slice would keep its whole frame.
                lost.kept.push((id, Bytes::copy_from_slice(reply)));
            }
            _ if lost.dropped.len() < MAX_DROPPED => lost.dropped.push(id),
            _ => tracing::debug!(%node, id, "a caller is not notified: too many replies are lost"),
        }
    }

    /// Removes the id of a request, with its reply if that was kept.
    pub(crate) fn pop(&self, node: NodeId) -> Option<(u64, Option<Bytes>)> {
        let mut peers = self.peers.lock();
        let lost = peers.get_mut(&node)?;
        if let Some((id, reply)) = lost.kept.pop() {
            lost.cost -= reply.len() + OVERHEAD;
            return Some((id, Some(reply)));
        }
        let id = lost.dropped.pop();
        if id.is_none() {
            peers.remove(&node);
        }
        id.map(|id| (id, None))
    }
}

impl Lost {
    fn may_keep(&self, reply: &[u8]) -> bool {
        // A refusal is hardly longer than the report of its loss, after which the call could not be repeated.
        if reply.len() <= MAX_REFUSAL {
            return self.kept.len() < MAX_DROPPED;
        }
        reply.len() <= MAX_KEPT_REPLY && self.cost < MAX_KEPT_BYTES
    }
}

impl Peer {
    /// Notes a payload that was given up, if it is a reply or reports a lost one.
    pub(super) fn on_reply_lost(&self, payload: &Payload) {
        match (payload.kind, payload.bytes.first_chunk()) {
            (Kind::Reply(REPLY_DROPPED), Some(id)) => {
                self.lose_reply(u64::from_be_bytes(*id), None)
            }
            (Kind::Reply(id), _) if id < REPLY_DROPPED => self.lose_reply(id, Some(&payload.bytes)),
            _ => (),
        }
    }

    /// Notes a payload that the peer does not accept. Another copy would fare no better.
    pub(super) fn on_reply_too_long(&self, payload: &Payload) {
        if let Kind::Reply(id @ ..REPLY_DROPPED) = payload.kind {
            self.lose_reply(id, None);
        }
    }

    /// Notes that the peer's request `id` has no reply, which its next write loop reports.
    pub(crate) fn lose_reply(&self, id: u64, reply: Option<&[u8]>) {
        self.keep_lost_reply(id, reply);
        self.with_conns(|conns| conns.wake_all());
    }

    /// Whether replies may have been lost since the last call.
    pub(crate) fn take_has_lost_replies(&self) -> bool {
        self.has_lost_replies.load(SeqCst) && self.has_lost_replies.swap(false, SeqCst)
    }

    /// Like [`lose_reply`](Self::lose_reply), but wakes no conn.
    pub(crate) fn keep_lost_reply(&self, id: u64, reply: Option<&[u8]>) {
        self.lost_replies.add(self.node(), id, reply, Instant::now());
        self.has_lost_replies.store(true, SeqCst);
    }
}

/// The length of a reply that has only a status and a few words.
const MAX_REFUSAL: usize = 16;
/// The longest reply that is sent again. It fits a packet, so its length is not why it was lost.
const MAX_KEPT_REPLY: usize = 1024;
/// The replies that are kept for one peer. Their callers may have gone, so they take only a first window.
const MAX_KEPT_BYTES: usize = 32 << 10;
/// The ids that are kept for one peer. The callers of further requests wait for their deadline.
const MAX_DROPPED: usize = 8192;
/// Beyond it, the peer whose last loss is the oldest is forgotten.
const MAX_PEERS: usize = 1024;

#[cfg(test)]
mod tests {
    use std::{iter::from_fn, time::Duration};

    use super::*;

    #[tokio::test]
    async fn the_table_is_bounded_and_the_oldest_peer_gives_way() {
        let table = LostReplies::default();
        table.enable();
        let start = Instant::now();
        let node = |number: usize| NodeId(std::array::from_fn(|at| (number >> (at % 2 * 8)) as u8));
        for number in 0..=MAX_PEERS {
            table.add(node(number), 0, None, start + Duration::from_secs(number as u64));
        }
        assert_eq!([table.pop(node(0)), table.pop(node(1))], [None, Some((0, None))]);

        (0..20_000).for_each(|id| table.add(node(1), id, Some(&[7; 1024 - OVERHEAD]), start));
        let (kept, dropped): (Vec<_>, Vec<_>) =
            from_fn(|| table.pop(node(1))).partition(|(_, reply)| reply.is_some());
        assert_eq!((kept.len(), dropped.len()), (MAX_KEPT_BYTES / 1024, MAX_DROPPED));
        assert_eq!(table.peers.lock().len(), MAX_PEERS - 1);
    }
}
