//! The table of peers: which are added, which give way, and what is kept of removed ones.

use std::{
    collections::BTreeMap,
    sync::{Arc, atomic::Ordering::SeqCst},
};

use rumormill_transport_api::{Addr, NodeId};
use tokio::time::Instant;

use crate::{
    endpoint::{
        error::{Error, RequestFailure},
        inner::EndpointInner,
    },
    frame::Lane,
    peer::{Peer, session::Session},
    stats::Dropped,
};

type Peers = BTreeMap<NodeId, Arc<Peer>>;

/// Which side wants a peer to be added.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Interest {
    /// This node has asked for the peer.
    Wanted,
    /// This node has dialled an address, and the peer has answered there.
    Found,
    /// The peer has connected by itself.
    Inbound,
}

/// A peer that may be removed to make room. The lowest is removed first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Dispensable {
    /// A member that has failed or left at this time, and has no conn.
    Gone(Instant),
    /// A peer that has only connected by itself, and has no conn.
    IdleInbound,
    /// A member that has failed or left at this time. Its conn may be dead, or it may be returning.
    GoneWithConn(Instant),
}

impl EndpointInner {
    pub(crate) fn peer(&self, node: NodeId) -> Option<Arc<Peer>> {
        self.peers.read().get(&node).cloned()
    }

    pub(crate) fn peers(&self) -> Vec<Arc<Peer>> {
        self.peers.read().values().cloned().collect()
    }

    pub(crate) fn peer_count(&self) -> usize {
        self.peers.read().len()
    }

    /// Returns the peer, and marks it as wanted by this node. Adds it if it is not known.
    pub(crate) fn peer_or_new(
        &self,
        node: NodeId,
        routes: impl FnOnce() -> Vec<Addr>,
    ) -> Result<Arc<Peer>, Error> {
        self.find_or_add(node, Interest::Wanted, routes)
    }

    /// Returns the peer that has answered at `addr`, and adds it if it is not known. It is not marked as
    /// wanted, so it gives way once it is idle: each restart at that address may bring a new key.
    pub(crate) fn found_peer(&self, node: NodeId, addr: &Addr) -> Result<Arc<Peer>, Error> {
        self.find_or_add(node, Interest::Found, || self.reached_at(addr))
    }

    /// Returns the peer, which has connected by itself and is authenticated, and adds it if there is
    /// room. Such peers get at most half of the table, so that they cannot keep out the peers that
    /// this node wants.
    pub(crate) fn inbound_peer(&self, node: NodeId) -> Result<Arc<Peer>, Error> {
        self.peer(node).map_or_else(|| self.find_or_add(node, Interest::Inbound, Vec::new), Ok)
    }

    /// Removes a peer, closes its conns and drops its messages. Returns whether it was known.
    pub(crate) fn remove_peer(&self, node: NodeId) -> bool {
        let mut peers = self.peers.write();
        let removed = self.take_peer(&mut peers, node);
        drop(peers);
        removed.iter().for_each(|removed| self.drop_work(removed));
        removed.is_some()
    }

    /// Ends the requests to a peer that is removed, and drops its messages.
    fn drop_work(&self, peer: &Peer) {
        peer.requests.end_all(RequestFailure::PeerRemoved);
        self.pool.evict(peer.node);
        for lane in Lane::ALL {
            peer.drop_waiting(lane, Dropped::Forgotten);
        }
    }

    fn find_or_add(
        &self,
        node: NodeId,
        interest: Interest,
        routes: impl FnOnce() -> Vec<Addr>,
    ) -> Result<Arc<Peer>, Error> {
        let mut peers = self.peers.write();
        let mut removed = None;
        let peer = match peers.get(&node) {
            Some(known) => known.clone(),
            None => {
                removed = self.make_room(&mut peers, interest)?;
                let limits = self.config.outbox;
                let counters = self.counters.clone();
                let lost_replies = self.shared.lost_replies.clone();
                let peer =
                    Arc::new(Peer::new(node, limits, counters, lost_replies, self.revive(node)));
                peer.set_routes(self.routes(routes()));
                peers.insert(node, peer.clone());
                tracing::debug!(%node, "a new peer");
                peer
            }
        };
        if interest == Interest::Wanted {
            peer.mark_wanted();
        }
        drop(peers);
        removed.iter().for_each(|removed| self.drop_work(removed));
        Ok(peer)
    }

    /// Takes a peer out of the table if that is necessary to add another one.
    fn make_room(&self, peers: &mut Peers, interest: Interest) -> Result<Option<Arc<Peer>>, Error> {
        let limit = self.config.max_peers;
        let share = self.config.max_peers.div_ceil(2);
        let has_its_share = interest == Interest::Inbound
            && share <= peers.len()
            && share <= peers.values().filter(|peer| peer.is_inbound_only()).count();
        if peers.len() < limit && !has_its_share {
            return Ok(None);
        }
        let candidates = peers.values().filter(|peer| !has_its_share || peer.is_inbound_only());
        let ranked = candidates.filter_map(|peer| Some((Dispensable::of(peer)?, peer.node)));
        let (_, node) = ranked.min().ok_or(Error::TooManyPeers { limit })?;
        Ok(self.take_peer(peers, node))
    }

    /// Takes a peer out of the table, and closes its conns.
    fn take_peer(&self, peers: &mut Peers, node: NodeId) -> Option<Arc<Peer>> {
        let peer = peers.remove(&node)?;
        tracing::debug!(%node, "removed the peer");
        let (current, former) = peer.forget();
        for session in current.iter().chain(&former) {
            // Conns that are being aborted may still seal some frames.
            let next = session.sealer.highest_counter().saturating_add(COUNTER_MARGIN);
            self.counter_floor.fetch_max(next, SeqCst);
        }
        current.into_iter().for_each(|session| self.retire(session));
        Some(peer)
    }

    /// Returns the counter above which the frames of a new session are numbered. The peer may be
    /// one whose session this node has forgotten. It would refuse lower counters as replays.
    pub(crate) fn counter_floor(&self) -> u64 {
        self.counter_floor.load(SeqCst)
    }

    /// Keeps the replay windows of a removed peer, so that its old frames are still refused if it
    /// comes back in the same session. The next handshake agrees on a new key.
    fn retire(&self, session: Arc<Session>) {
        session.keys.clear();
        let mut retired = self.retired.lock();
        if self.config.max_peers.min(MAX_RETIRED) <= retired.len() {
            retired.pop_front();
        }
        retired.push_back((session.theirs.node, session));
    }

    fn revive(&self, node: NodeId) -> Option<Arc<Session>> {
        let mut retired = self.retired.lock();
        let index = retired.iter().position(|(retired, _)| *retired == node)?;
        retired.remove(index).map(|(_, session)| session)
    }
}

impl Dispensable {
    fn of(peer: &Peer) -> Option<Self> {
        match peer.gone_since() {
            Some(since) if peer.is_connected() => Some(Self::GoneWithConn(since)),
            Some(since) => Some(Self::Gone(since)),
            None => peer.is_idle_inbound().then_some(Self::IdleInbound),
        }
    }
}

/// The number of removed peers whose replay windows are kept, unless `max_peers` is lower. The
/// oldest gives way.
const MAX_RETIRED: usize = 4096;
/// The counters that are skipped after the last one of a removed peer.
const COUNTER_MARGIN: u64 = 1024;
