//! What a member does for clients: it sends them its list of members, and forgets those that have gone.
//!
//! The list is encoded once for all clients, and only while there are any. Each has the list that it has got
//! last, so nothing is queued for a slow one: it gets the difference to the present.

use std::{
    collections::{BTreeMap, VecDeque},
    io,
    mem::DropGuard,
    sync::{Arc, Weak},
    time::Duration,
};

use bytes::Bytes;
use rumormill_endpoint::{Endpoint, Event, Features};
use rumormill_gossip::{Gossip, MemberInfo};
use rumormill_primitives::sync::Mutex;
use rumormill_protocol::{Protocol, Protocols, Stream};
use rumormill_state::{ClusterState, MemberState, Mirror, View};
use rumormill_transport_api::NodeId;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt, ReadHalf, WriteHalf},
    sync::{Notify, broadcast::error::RecvError},
    time::{Instant, sleep_until, timeout},
};

use super::{
    followers::Followers,
    wire::{Entry, Frame, PROTOCOL},
};
use crate::join::ClusterSearch;

/// What the task of a member shares with the handlers of its clients.
pub(crate) struct Directory {
    endpoint: Arc<Endpoint>,
    search: Arc<ClusterSearch>,
    followers: Arc<Followers>,
    state: Mutex<State>,
    /// Wakes the task when it has a first reader.
    wanted: Notify,
    /// Wakes the handlers, in an order that a seed repeats.
    changed: Notify,
    /// Wakes the handlers when a peer has lost its last conn, or the task has ended.
    disconnected: Notify,
}

#[derive(Default)]
struct State {
    /// `None` until it is current.
    frames: Option<Arc<Frames>>,
    readers: usize,
    has_ended: bool,
}

/// The frame of each member. One that has not changed keeps its allocation.
type Frames = BTreeMap<NodeId, Bytes>;

/// Counts a handler until it is dropped.
struct Reader<'a>(&'a Directory);

impl Directory {
    /// Serves the protocol, and returns the places for followers and the task.
    ///
    /// A quarter of `max_conns` clients get changes. Further ones get the list once, and so find other members.
    pub(crate) fn start(
        (endpoint, gossip, protocols): (&Arc<Endpoint>, &Arc<Gossip>, &Protocols),
        state: &ClusterState,
        search: Arc<ClusterSearch>,
        max_conns: usize,
    ) -> (Arc<Followers>, impl Future<Output = ()> + use<>) {
        let followers = Arc::new(Followers::new(max_conns));
        let directory = Arc::new(Self {
            endpoint: endpoint.clone(),
            search,
            followers: followers.clone(),
            state: Mutex::default(),
            wanted: Notify::new(),
            changed: Notify::new(),
            disconnected: Notify::new(),
        });
        // Weak, so that the protocols do not keep the endpoint running.
        let weak = Arc::downgrade(&directory);
        let handler = async |weak: Weak<Self>, stream| {
            if let Some(directory) = weak.upgrade() {
                directory.serve(stream).await;
            }
        };
        let protocol = Protocol::streams(PROTOCOL, weak, handler).concurrency(max_conns);
        // An error means that the node has left.
        protocols.serve(protocol.reserved()).unwrap_or_default();
        // The handlers end when the task does, since their list would be stale.
        let directory = DropGuard::new(directory, |directory| directory.end());
        let gossip = gossip.clone();
        let state = state.clone();
        let running = async move {
            tokio::join!(biased; directory.publish(&gossip, &state), directory.forget_gone_clients());
        };
        (followers, running)
    }

    /// Keeps the frames current while they have readers.
    async fn publish(&self, gossip: &Gossip, state: &ClusterState) {
        self.wanted.notified().await;
        self.search.ended().await;
        // A member that has just crashed sends no tags, and the clients must not wait for its failure.
        timeout(SYNC_TIMEOUT, state.internals().tags_synced()).await.unwrap_or_default();
        loop {
            while self.state.lock().clear_if_unread() {
                self.wanted.notified().await;
            }
            let (view, mut changes) = state.watch_members();
            let old = self.state.lock().frames.clone().unwrap_or_default();
            let new = self.encode(&view, gossip.members(), &old);
            let pause = MIN_PUBLISH_INTERVAL.max(PAUSE_PER_MEMBER * new.len() as u32);
            if new != *old {
                self.state.lock().frames = Some(Arc::new(new));
                self.changed.notify_waiters();
            }
            sleep_until(Instant::now() + pause).await;
            // The readiness of a degraded member may arrive before its record says who has set that.
            let degraded =
                state.wait_for(|new| Mirror::degraded_in(new) != Mirror::degraded_in(&view));
            let has_left = tokio::select! {
                biased;
                // A renewed ticket and a forgotten member are no change of the view.
                change = timeout(REFRESH_INTERVAL, changes.next()) => matches!(change, Ok(None)),
                view = degraded => view.is_none(),
            };
            if has_left {
                return self.end();
            }
        }
    }

    /// Returns the frames of the members in the view, and of those others that have failed or left.
    fn encode(&self, view: &View, others: Vec<MemberInfo>, old: &Frames) -> Frames {
        let gone = others.into_iter().filter(|info| !info.standing.is_live());
        let live = view.iter().map(|member| (member.info().clone(), Mirror::summary_of(member)));
        let mut frames = Frames::new();
        for (info, summary) in gone.map(|info| (info, None)).chain(live) {
            let node = info.node;
            let frame = self.frame(info, summary, view);
            frames.insert(
                node,
                old.get(&node).filter(|old| **old == frame).cloned().unwrap_or(frame),
            );
        }
        frames
    }

    fn frame(&self, info: MemberInfo, summary: Option<MemberState>, view: &View) -> Bytes {
        let endpoint = &self.endpoint;
        let (features, (session, ticket)) = if info.node == endpoint.node() {
            (Features::SUPPORTED, (endpoint.internals().session(), endpoint.ticket()))
        } else {
            // A member that the endpoint has dropped for room is worth an attempt.
            let features =
                endpoint.internals().peer_features(info.node).unwrap_or(Features::SUPPORTED);
            (features, endpoint.internals().member_session(info.node).unwrap_or_default())
        };
        let features = if Mirror::degraded_in(view).contains(&info.node) {
            features.union(Features::IS_DEGRADED)
        } else {
            features.difference(Features::IS_DEGRADED)
        };
        Frame::Member(Entry { info, session, features, ticket, summary }.into()).encode()
    }

    /// Removes the clients that have not come back, which ends their calls and streams.
    async fn forget_gone_clients(&self) {
        let endpoint = &self.endpoint;
        let mut events = endpoint.events();
        let mut gone = VecDeque::<(Instant, NodeId)>::new();
        loop {
            let due = gone.front().map(|(due, _)| *due);
            tokio::select! {
                biased;
                () = sleep_until(due.unwrap_or_else(Instant::now)), if due.is_some() => {
                    let node = gone.pop_front().map(|(_, node)| node);
                    if let Some(node) = node.filter(|node| self.is_gone_client(*node)) {
                        endpoint.remove_peer(node);
                    }
                }
                event = events.recv() => match event {
                    Ok(Event::Disconnected(node)) => {
                        self.disconnected.notify_waiters();
                        // The endpoint itself drops further ones when it needs room.
                        if self.is_client(node) && gone.len() < MAX_GONE {
                            gone.push_back((Instant::now() + CLIENT_TIMEOUT, node));
                        }
                    }
                    Ok(_) => (),
                    Err(RecvError::Lagged(_)) => self.disconnected.notify_waiters(),
                    Err(RecvError::Closed) => return,
                },
            }
        }
    }

    /// Whether a peer has stated that it is a client, and no member is known to have its key.
    fn is_client(&self, node: NodeId) -> bool {
        let features = self.endpoint.internals().peer_features(node).unwrap_or_default();
        features.contains(Features::IS_CLIENT) && !self.endpoint.internals().has_addrs(node)
    }

    /// Whether a peer is a client that has had no conn for long.
    fn is_gone_client(&self, node: NodeId) -> bool {
        let endpoint = &self.endpoint;
        let heard = endpoint.peer_status(node).and_then(|status| status.last_heard);
        self.is_client(node)
            && endpoint.internals().live_session(node).is_none()
            && heard.is_none_or(|silence| silence >= CLIENT_TIMEOUT)
    }

    /// Serves one client until it goes or falls silent, or the task ends.
    async fn serve(&self, stream: Stream) {
        let client = stream.peer();
        let _reader = Reader::new(self);
        let (reader, writer) = tokio::io::split(stream);
        let pinged = Notify::new();
        tokio::select! {
            biased;
            () = self.disconnected_from(client) => (),
            () = read_pings(reader, &pinged) => (),
            _ = self.write_list(writer, &pinged) => (),
        }
    }

    async fn disconnected_from(&self, client: NodeId) {
        loop {
            let disconnected = self.disconnected.notified();
            if self.state.lock().has_ended
                || self.endpoint.internals().live_session(client).is_none()
            {
                return;
            }
            disconnected.await;
        }
    }

    async fn write_list(&self, mut writer: WriteHalf<Stream>, pinged: &Notify) -> io::Result<()> {
        let permit = self.followers.admit();
        let mut sent = Arc::<Frames>::default();
        let opened = Instant::now();
        let last = loop {
            let changed = self.changed.notified();
            let frames = self.state.lock().frames.clone();
            if let Some(frames) = frames.filter(|frames| !Arc::ptr_eq(frames, &sent)) {
                write_difference(&mut writer, &sent, &frames).await?;
                sent = frames;
                if permit.is_none() {
                    break Frame::Full;
                }
            }
            tokio::select! {
                biased;
                () = pinged.notified() => {
                    // A client that starts together with its cluster waits for it, as the members do.
                    let is_late = !self.search.has_cluster() && opened.elapsed() >= LOOKING_TIMEOUT;
                    if is_late || !self.search.status.has_joined() {
                        break Frame::NotJoined;
                    }
                    writer.write_all(&Frame::Pong.encode()).await?;
                }
                () = changed => (),
            }
        };
        writer.write_all(&last.encode()).await?;
        writer.shutdown().await
    }

    fn end(&self) {
        self.state.lock().has_ended = true;
        self.disconnected.notify_waiters();
    }
}

impl State {
    /// Drops the frames if no handler reads them, and returns whether that is so.
    fn clear_if_unread(&mut self) -> bool {
        self.frames.take_if(|_| self.readers == 0);
        self.readers == 0
    }
}

impl<'a> Reader<'a> {
    fn new(directory: &'a Directory) -> Self {
        directory.state.lock().readers += 1;
        directory.wanted.notify_one();
        Self(directory)
    }
}

impl Drop for Reader<'_> {
    fn drop(&mut self) {
        self.0.state.lock().readers -= 1;
    }
}

/// Returns when the stream ends, or its client has been silent for too long.
async fn read_pings(mut reader: ReadHalf<Stream>, pinged: &Notify) {
    while let Ok(Ok(1..)) = timeout(CLIENT_TIMEOUT, reader.read(&mut [0; 64])).await {
        pinged.notify_one();
    }
}

async fn write_difference(
    writer: &mut WriteHalf<Stream>,
    old: &Frames,
    new: &Frames,
) -> io::Result<()> {
    for node in old.keys().filter(|node| !new.contains_key(node)) {
        writer.write_all(&Frame::Removed(*node).encode()).await?;
    }
    for (node, frame) in new {
        // `old` keeps its allocations, so no other frame can have the address of one of them.
        if old.get(node).is_none_or(|old| old.as_ptr() != frame.as_ptr()) {
            writer.write_all(frame).await?;
        }
    }
    writer.write_all(&Frame::Commit.encode()).await
}

/// How long a client may send no ping, or have no conn, before a member forgets it.
const CLIENT_TIMEOUT: Duration = Duration::from_secs(15);
/// How long the first client of a member waits for the tags of the others. Later ones arrive as changes.
const SYNC_TIMEOUT: Duration = Duration::from_secs(3);
/// How long a client waits for a member that is looking for its cluster. It would give up by itself after 10 s.
const LOOKING_TIMEOUT: Duration = Duration::from_secs(8);
/// The changes within this time are sent together. It grows with the cluster, as the cost of a list does.
const MIN_PUBLISH_INTERVAL: Duration = Duration::from_millis(20);
const PAUSE_PER_MEMBER: Duration = Duration::from_micros(100);
const REFRESH_INTERVAL: Duration = Duration::from_secs(5);
/// The clients without a conn that wait for their removal.
const MAX_GONE: usize = 16_384;
