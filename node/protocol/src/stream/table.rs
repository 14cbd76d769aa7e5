//! The open streams of a node, and the last messages of those that have ended.

use std::{
    collections::{BTreeMap, VecDeque},
    sync::Arc,
    task::Poll,
    time::Duration,
};

use bytes::Bytes;
use rumormill_primitives::sync::Mutex;
use rumormill_transport_api::NodeId;
use tokio::{sync::Semaphore, time::Instant};

use super::{
    driver::{Driver, Opening},
    peer::PeerStreams,
};
use crate::{
    error::ErrorKind,
    link::Link,
    wire::{Data, Message, Status},
};

/// The streams of a node, by peer and id.
///
/// The opener of a stream chooses an even id, and the acceptor has the next odd one. Messages carry
/// the id of their receiver.
pub(crate) struct StreamTable {
    growth: Arc<Semaphore>,
    state: Mutex<State>,
}

type StreamsById = BTreeMap<u64, Arc<Driver>>;

#[derive(Default)]
struct State {
    peers: BTreeMap<NodeId, (Arc<PeerStreams>, StreamsById)>,
    /// The last messages of the streams that ended last. They are repeated, since they can be lost.
    ended: VecDeque<(NodeId, u64, Message)>,
    /// The opens that were refused last. A repetition that is under way must not run a handler after all.
    refused: VecDeque<(NodeId, u64, Bytes)>,
    /// When each peer has last refused an open of this node, within [`REFUSAL_MEMORY`].
    refused_by: BTreeMap<NodeId, Instant>,
    /// How many dropped streams have failed while they lingered.
    abandoned: u64,
}

impl StreamTable {
    pub(crate) fn new() -> Self {
        Self { growth: Arc::new(Semaphore::new(MAX_NODE_GROWTH)), state: Mutex::default() }
    }

    /// Adds a stream. Returns `None` if it is known: its open was repeated.
    pub(crate) fn add(
        &self,
        peer: NodeId,
        id: u64,
        link: Link,
        opening: Opening,
    ) -> Option<Arc<Driver>> {
        let mut state = self.state.lock();
        if state.get(peer, id).is_some() || state.last_message(peer, id).is_some() {
            return None;
        }
        let new = || (Arc::new(PeerStreams::new(self.growth.clone())), BTreeMap::new());
        let (shared, streams) = state.peers.entry(peer).or_insert_with(new);
        let driver = Arc::new(Driver::new(link, id ^ 1, shared.clone(), opening));
        streams.insert(id, driver.clone());
        Some(driver)
    }

    /// Returns the reply that an open has got before, if it is repeated. It is pending while the handler decides.
    pub(crate) fn earlier_reply(&self, peer: NodeId, id: u64) -> Option<Poll<Bytes>> {
        let state = self.state.lock();
        if let Some(driver) = state.get(peer, id) {
            return Some(driver.open_reply().map_or(Poll::Pending, Poll::Ready));
        }
        let refused = state.refused.iter().find(|refused| refused.1 == id && refused.0 == peer);
        let ended = || state.last_message(peer, id).map(|_| Status::Ok.encode());
        refused.map(|(_, _, reply)| reply.clone()).or_else(ended).map(Poll::Ready)
    }

    pub(crate) fn on_refused(&self, peer: NodeId, id: u64, reply: Bytes) {
        self.state.lock().add_refused(peer, id, reply);
    }

    /// Notes that a peer has refused an open of this node.
    pub(crate) fn on_refused_by(&self, peer: NodeId) {
        let refused_by = &mut self.state.lock().refused_by;
        refused_by.retain(|_, at| at.elapsed() < REFUSAL_MEMORY);
        refused_by.insert(peer, Instant::now());
    }

    /// Whether a request of this length may follow the open of the stream that was just added for it.
    ///
    /// A large one would take the window of other streams while its open waits, and the link if it is refused.
    pub(crate) fn may_send_early(&self, peer: NodeId, len: usize) -> bool {
        let state = self.state.lock();
        let is_alone = state.peers.get(&peer).is_some_and(|(_, streams)| streams.len() == 1);
        let has_refused = |at: &Instant| at.elapsed() < REFUSAL_MEMORY;
        len <= MAX_SMALL_REQUEST
            || (is_alone && !state.refused_by.get(&peer).is_some_and(has_refused))
    }

    pub(crate) fn get(&self, peer: NodeId, id: u64) -> Option<Arc<Driver>> {
        self.state.lock().get(peer, id).cloned()
    }

    /// Removes a stream, and sends its last message.
    pub(crate) fn remove(&self, peer: NodeId, id: u64) {
        let mut state = self.state.lock();
        let Some((_, streams)) = state.peers.get_mut(&peer) else { return };
        let Some(driver) = streams.remove(&id) else { return };
        if streams.is_empty() {
            state.peers.remove(&peer);
        }
        if let Some(reply) = driver.refusal() {
            return state.add_refused(peer, id, reply);
        }
        if state.ended.len() == MAX_ENDED {
            state.ended.pop_front();
        }
        state.ended.push_back((peer, id, driver.last_message()));
        drop(state);
        // An opener that still waits for the handler learns of the end as any other does.
        driver.reply_to_open(Status::Ok.encode());
        driver.send_last();
    }

    /// Returns the reply to a piece of a stream that is not open.
    pub(crate) fn reply_for_ended(&self, peer: NodeId, id: u64, data: &Data) -> Option<Message> {
        let last = self.state.lock().last_message(peer, id).cloned();
        // Early data may have overtaken its open, or belong to one that was refused. Only an open stream probes.
        let is_probe = data.bytes.is_empty() && !data.is_end;
        last.or_else(|| is_probe.then_some(Message::Reset { stream: id ^ 1, received: 0 }))
    }

    /// Returns the streams that were dropped, and still send.
    pub(crate) fn lingering(&self) -> Vec<Arc<Driver>> {
        let state = self.state.lock();
        let all = state.peers.values().flat_map(|(_, streams)| streams.values());
        all.filter(|driver| driver.is_lingering()).cloned().collect()
    }

    pub(crate) fn count_abandoned(&self) {
        self.state.lock().abandoned += 1;
    }

    pub(crate) fn abandoned(&self) -> u64 {
        self.state.lock().abandoned
    }

    /// Fails all streams, and queues their resets now: the endpoint may close before their tasks run again.
    pub(crate) fn fail_all(&self, kind: ErrorKind) {
        let state = self.state.lock();
        let all = state.peers.iter().flat_map(|(peer, (_, streams))| {
            streams.values().map(|driver| (*peer, driver.clone()))
        });
        let all: Vec<_> = all.collect();
        drop(state);
        all.iter().for_each(|(_, driver)| driver.fail(kind));
        all.iter().for_each(|(peer, driver)| self.remove(*peer, driver.id()));
    }
}

impl State {
    fn add_refused(&mut self, peer: NodeId, id: u64, reply: Bytes) {
        if self.refused.len() == MAX_REFUSED {
            self.refused.pop_front();
        }
        self.refused.push_back((peer, id, reply));
    }

    fn get(&self, peer: NodeId, id: u64) -> Option<&Arc<Driver>> {
        self.peers.get(&peer)?.1.get(&id)
    }

    fn last_message(&self, peer: NodeId, id: u64) -> Option<&Message> {
        let ended = self.ended.iter().rev().find(|ended| ended.1 == id && ended.0 == peer);
        ended.map(|(_, _, message)| message)
    }
}

/// The bytes by which the windows of all streams grow. Beyond it, they keep their size.
const MAX_NODE_GROWTH: usize = 256 << 20;
/// The peer of an older one gets a reset if it has missed the last ack.
const MAX_ENDED: usize = 1024;
/// The repetition of an older one is judged again.
const MAX_REFUSED: usize = 1024;
/// A request of this length costs little more than its open.
const MAX_SMALL_REQUEST: usize = 2 << 10;
/// How long a peer that has refused an open is expected to refuse further ones.
const REFUSAL_MEMORY: Duration = Duration::from_secs(60);
