//! The table of peers: which are added, which give way, and what is kept of removed ones.

use std::{
    collections::BTreeMap,
    sync::{Arc, atomic::Ordering::SeqCst},
};

use rand::RngExt;
use rumormill_transport_api::{Addr, Delivery, NodeId};
use tokio::time::Instant;

use crate::{
    error::{Error, RequestError},
    frame::Lane,
    peer::{Peer, id::PeerId, session::Session, unsent::GiveUp},
    shared::inner::EndpointInner,
};

type Peers = BTreeMap<PeerId, Arc<Peer>>;

/// Which side wants a peer to be added.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Interest {
    /// This node has asked for the peer.
    Wanted,
    /// This node has dialled an address, and the peer has answered there.
    Found,
    /// The same for the address of a channel, whose place the peer takes.
    Successor,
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
    /// Returns the peer that stands for a node: its main peer, unless it is known only by `send_to`.
    pub(crate) fn peer(&self, node: NodeId) -> Option<Arc<Peer>> {
        self.best_peer(node, |peer| {
            (!peer.is_inbound_only(), peer.is_connected(), peer.rank(Delivery::Stream))
        })
    }

    /// Returns a peer of a node that is connected, if it has any.
    pub(crate) fn live_peer(&self, node: NodeId) -> Option<Arc<Peer>> {
        self.best_peer(node, |peer| (peer.is_connected(), peer.rank(Delivery::Stream)))
    }

    /// Returns the peer that takes the messages for a node's id.
    pub(crate) fn carrier(&self, node: NodeId, preferred: Delivery) -> Option<Arc<Peer>> {
        self.best_peer(node, |peer| peer.rank(preferred))
    }

    fn best_peer<R: Ord>(&self, node: NodeId, rank: impl Fn(&Peer) -> R) -> Option<Arc<Peer>> {
        let peers = self.peers.read();
        // A single peer needs no rank, and so no lock.
        let key = |peer: &Peer| (peer.is_member(), rank(peer));
        of_node(&peers, node).max_by(|one, other| key(one).cmp(&key(other))).cloned()
    }

    pub(crate) fn main_peer(&self, node: NodeId) -> Option<Arc<Peer>> {
        self.peers.read().get(&PeerId::Main(node)).cloned()
    }

    /// Returns the main peer of a node, and its channels.
    pub(crate) fn peers_of(&self, node: NodeId) -> Vec<Arc<Peer>> {
        of_node(&self.peers.read(), node).cloned().collect()
    }

    /// Returns [one peer](Self::peer) for each node.
    pub(crate) fn peers(&self) -> Vec<Arc<Peer>> {
        let all = self.all_peers();
        let choose = |peers: &[Arc<Peer>]| match peers {
            [only] if only.id.is_main() => Some(only.clone()),
            _ => self.peer(peers[0].id.node()?),
        };
        all.chunk_by(|one, next| one.id.node() == next.id.node()).filter_map(choose).collect()
    }

    /// Returns all main peers and channels.
    pub(crate) fn all_peers(&self) -> Vec<Arc<Peer>> {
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
        self.find_or_add(PeerId::Main(node), Interest::Wanted, routes)
    }

    /// Adds a channel for an address at which no node is known yet.
    pub(crate) fn new_channel(&self, addr: &Addr) -> Result<Arc<Peer>, Error> {
        let channel = self.rng().random();
        let peer = self.find_or_add(PeerId::Unanswered(channel), Interest::Found, Vec::new)?;
        peer.set_address(Some(addr.clone()), self.routes(vec![addr.clone()]));
        Ok(peer)
    }

    /// Returns the peer that has answered at `addr`, and adds it if it is not known. It is not marked as
    /// wanted, so it gives way once it is idle: each restart at that address may bring a new key.
    pub(crate) fn found_peer(
        &self,
        id: PeerId,
        addr: &Addr,
        dialled_for: Option<&Arc<Peer>>,
    ) -> Result<Arc<Peer>, Error> {
        let former = dialled_for.filter(|peer| !peer.id.is_main());
        let interest = if former.is_some() { Interest::Successor } else { Interest::Found };
        let peer = self.find_or_add(id, interest, Vec::new)?;
        match former.filter(|_| !id.is_main()) {
            Some(former) => peer.set_address(former.address(), self.routes(former.routes())),
            None => self
                .routes(self.reached_at(addr))
                .into_iter()
                .for_each(|route| peer.add_found_route(route)),
        }
        Ok(peer)
    }

    /// Returns the peer, which has connected by itself and is authenticated, and adds it if there is
    /// room. Such peers get at most half of the table, so that they cannot keep out the peers that
    /// this node wants.
    pub(crate) fn inbound_peer(&self, id: PeerId) -> Result<Arc<Peer>, Error> {
        self.find_or_add(id, Interest::Inbound, Vec::new)
    }

    /// Removes a peer, closes its conns and drops its messages. Returns whether it was known.
    pub(crate) fn remove_peer(&self, node: NodeId) -> bool {
        let mut peers = self.peers.write();
        let removed: Vec<_> = of_node(&peers, node).cloned().collect();
        for peer in &removed {
            self.take_peer(&mut peers, peer.id);
        }
        drop(peers);
        removed.iter().for_each(|removed| self.drop_work(removed));
        !removed.is_empty()
    }

    /// Like [`remove_peer`](Self::remove_peer), for one channel of a node.
    pub(crate) fn remove_channel(&self, peer: &Peer) {
        self.take_peer(&mut self.peers.write(), peer.id);
        self.drop_work(peer);
    }

    /// Ends the requests to a peer that is removed, and drops its messages.
    fn drop_work(&self, peer: &Peer) {
        let is_shared = |other: &Arc<Peer>| Arc::ptr_eq(&other.requests, &peer.requests);
        if let Some(node) = peer.id.node()
            && !of_node(&self.peers.read(), node).any(is_shared)
        {
            peer.requests.end_all(RequestError::PeerRemoved);
            self.pool.evict(node);
        }
        for lane in Lane::ALL {
            peer.drop_waiting(lane, GiveUp::PeerRemoved);
        }
    }

    fn find_or_add(
        &self,
        id: PeerId,
        interest: Interest,
        routes: impl FnOnce() -> Vec<Addr>,
    ) -> Result<Arc<Peer>, Error> {
        let mut peers = self.peers.write();
        let mut removed = None;
        let peer = match peers.get(&id) {
            Some(known) => known.clone(),
            None => {
                removed = self.make_room(&mut peers, id, interest)?;
                let limits = self.config.outbox;
                let counters = self.counters.clone();
                let lost_replies = self.shared.lost_replies.clone();
                let session = id.node().and_then(|_| self.revive(id));
                let mut peer = Peer::new(id, limits, counters, lost_replies, session);
                if let Some(other) = id.node().and_then(|node| of_node(&peers, node).next()) {
                    peer.requests = other.requests.clone();
                    // A change of the admission rules judges a node by any one of its peers.
                    other.ticket().into_iter().for_each(|ticket| peer.set_ticket(ticket));
                }
                let peer = Arc::new(peer);
                peer.set_routes(self.routes(routes()));
                peers.insert(id, peer.clone());
                tracing::debug!(?id, "a new peer");
                peer
            }
        };
        peer.mark_used();
        if interest == Interest::Wanted {
            peer.mark_wanted();
        }
        drop(peers);
        removed.iter().for_each(|removed| self.drop_work(removed));
        Ok(peer)
    }

    /// Takes a peer out of the table if that is necessary to add another one.
    fn make_room(
        &self,
        peers: &mut Peers,
        id: PeerId,
        interest: Interest,
    ) -> Result<Option<Arc<Peer>>, Error> {
        if let PeerId::Channel(node, _) = id
            && of_node(peers, node).count() >= MAX_CHANNELS
        {
            let idle = of_node(peers, node).find(|peer| peer.is_idle_inbound());
            if let Some(idle) = idle.map(|peer| peer.id) {
                return Ok(self.take_peer(peers, idle));
            } else if interest == Interest::Inbound {
                return Err(Error::TooManyPeers { limit: MAX_CHANNELS });
            }
        }
        if interest == Interest::Successor {
            return Ok(None);
        }
        let limit = self.config.max_peers;
        let share = self.config.max_peers.div_ceil(2);
        let has_its_share = interest == Interest::Inbound
            && share <= peers.len()
            && share <= peers.values().filter(|peer| peer.is_inbound_only()).count();
        if peers.len() < limit && !has_its_share {
            return Ok(None);
        }
        // A member is worth a search to the end. Addresses may come in floods.
        let max_searched = if id.is_main() { usize::MAX } else { MAX_SEARCHED };
        let search = |part: &mut dyn Iterator<Item = (&PeerId, &Arc<Peer>)>| {
            part.take(max_searched)
                .filter(|(_, peer)| !has_its_share || peer.is_inbound_only())
                .filter_map(|(id, peer)| Some((Dispensable::of(peer)?, *id)))
                .take(MAX_COMPARED)
                .min()
        };
        // From a fixed start, the search would soon meet only the nodes that never give way.
        let start = PeerId::Main(NodeId(self.rng().random()));
        let first = PeerId::Main(NodeId([0; 32]));
        let of_nodes = search(&mut peers.range(start..).chain(peers.range(first..start)));
        let unanswered = search(&mut peers.range(..first));
        let (_, id) =
            of_nodes.into_iter().chain(unanswered).min().ok_or(Error::TooManyPeers { limit })?;
        Ok(self.take_peer(peers, id))
    }

    /// Takes a peer out of the table, and closes its conns.
    fn take_peer(&self, peers: &mut Peers, id: PeerId) -> Option<Arc<Peer>> {
        let peer = peers.remove(&id)?;
        tracing::debug!(?id, "removed the peer");
        let (current, former) = peer.forget();
        for session in current.iter().chain(&former) {
            // Conns that are being aborted may still seal some frames.
            let next = session.sealer.highest_counter().saturating_add(COUNTER_MARGIN);
            self.counter_floor.fetch_max(next, SeqCst);
        }
        current.into_iter().for_each(|session| self.retire(id, session));
        Some(peer)
    }

    /// Returns the counter above which the frames of a new session are numbered. The peer may be
    /// one whose session this node has forgotten. It would refuse lower counters as replays.
    pub(crate) fn counter_floor(&self) -> u64 {
        self.counter_floor.load(SeqCst)
    }

    /// Keeps the replay windows of a removed peer, so that its old frames are still refused if it
    /// comes back in the same session. The next handshake agrees on a new key.
    fn retire(&self, id: PeerId, session: Arc<Session>) {
        session.keys.clear();
        let mut retired = self.retired.lock();
        if self.config.max_peers.min(MAX_RETIRED) <= retired.len() {
            retired.pop_front();
        }
        retired.push_back((id, session));
    }

    fn revive(&self, id: PeerId) -> Option<Arc<Session>> {
        let mut retired = self.retired.lock();
        let index = retired.iter().position(|(retired, _)| *retired == id)?;
        retired.remove(index).map(|(_, session)| session)
    }
}

impl Dispensable {
    fn of(peer: &Peer) -> Option<Self> {
        match peer.gone_since() {
            Some(_) if peer.has_undelivered() => None,
            Some(since) if peer.is_connected() => Some(Self::GoneWithConn(since)),
            Some(since) => Some(Self::Gone(since)),
            None => peer.is_idle_inbound().then_some(Self::IdleInbound),
        }
    }
}

fn of_node(peers: &Peers, node: NodeId) -> impl Iterator<Item = &Arc<Peer>> {
    // Each call comes here twice, and a range with an end would search the tree twice.
    peers
        .range(PeerId::Main(node)..)
        .take_while(move |(id, _)| id.node() == Some(node))
        .map(|(_, peer)| peer)
}

/// The channels that one node may open. A further one displaces an idle one, or is refused.
const MAX_CHANNELS: usize = 64;
/// How many peers a full table looks at to make room for a channel, which is refused if none of them is idle.
const MAX_SEARCHED: usize = 1024;
/// The search ends once it has found so many peers that may give way.
const MAX_COMPARED: usize = 32;
/// The number of removed peers whose replay windows are kept, unless `max_peers` is lower. The
/// oldest gives way.
const MAX_RETIRED: usize = 4096;
/// The counters that are skipped after the last one of a removed peer.
const COUNTER_MARGIN: u64 = 1024;
