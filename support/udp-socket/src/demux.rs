//! Routes datagrams to conns. The driver of a socket shares this with its listener and its conns.

use std::{
    io, mem,
    net::{IpAddr, SocketAddr},
    sync::Arc,
    task::{Context, Poll, Waker},
};

use rumormill_primitives::sync::{Mutex, MutexGuard};
use rumormill_transport_api::{Counters, Error, Result};

use rumormill_transport_api::canonical;

use crate::{
    Settings,
    batch_socket::{BatchReceiver, BatchSocket},
    conn_table::{ConnTable, DialError, Full, Id},
    inbox::{CloseReason, Inbox, InboxLimiter, Pushed},
    kernel::IcmpError,
    recv_batch::{CoalescedDatagrams, RecvBatch, Segments},
};

/// Decides whether the first datagram of a peer opens a conn at a listener.
///
/// Any host can send datagrams from any address, so a gate keeps nothing for a peer that has not
/// proven its address. It is called by the task that reads the socket, and must not block.
pub trait Gate: Send + Sync + 'static {
    /// Checks the first datagram of a peer that has no conn.
    fn check(&self, from: SocketAddr, datagram: &[u8]) -> Verdict;
}

/// What happens to a datagram of a peer that has no conn.
// Complete: a stranger gets a conn, a reply or nothing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// It opens a conn, and is its first message.
    Open,
    /// It is dropped, and counted as rejected.
    Reject,
    /// It is dropped, and these bytes are sent to the peer. They may be lost.
    Reply(Vec<u8>),
}

/// Routes the datagrams of a socket to the inboxes of its conns.
pub(crate) struct Demux {
    state: Mutex<DemuxState>,
    settings: Settings,
    limiter: Arc<InboxLimiter>,
}

struct DemuxState {
    /// The driver can use the socket only through this field, under the lock. So the socket is
    /// closed and its port is free as soon as its last user takes the receiver out. `None` also if
    /// the driver has ended.
    receiver: Option<BatchReceiver>,
    table: ConnTable<ConnKey, PeerEntry>,
    accept: AcceptState,
}

/// The remote address of a conn. A peer that sends to several addresses of this machine expects the replies from
/// each of them, so it has a conn for each. The keys of all but the first one have that local address.
pub(crate) type ConnKey = (SocketAddr, Option<IpAddr>);

/// The state of a peer.
struct PeerEntry {
    inbox: Arc<Inbox>,
    /// The local address that its first datagram was sent to, or from which it was dialled.
    local_ip: Option<IpAddr>,
}

/// What happens to datagrams of new peers.
pub(crate) enum AcceptState {
    /// They open conns, which wait to be accepted. A gate may refuse them.
    Open {
        /// The waker of the listener, if it waits.
        listener: Option<Waker>,
        gate: Option<Arc<dyn Gate>>,
    },
    /// They are rejected, because there is no listener.
    Shut,
}

/// An entry of the table, of which the caller makes a conn.
pub(crate) struct ConnEntry {
    pub(crate) key: ConnKey,
    pub(crate) id: Id,
    pub(crate) inbox: Arc<Inbox>,
    /// The local address that its first datagram was sent to, if the peer was not dialled and the
    /// system reports it.
    pub(crate) local_ip: Option<IpAddr>,
}

/// Wakers to call after the lock is released: a waker may run code that takes the lock.
#[derive(Default)]
pub(crate) struct WakeList(Vec<Waker>);

impl Demux {
    pub(crate) fn new(
        socket: Arc<BatchSocket>,
        settings: Settings,
        counters: Arc<Counters>,
        accept: AcceptState,
    ) -> Self {
        let table = ConnTable::new(settings.peers, settings.backlog);
        let limiter = Arc::new(InboxLimiter::new(settings.socket_bytes, counters));
        let state = DemuxState { receiver: Some(BatchReceiver::new(socket)), table, accept };
        Self { state: Mutex::new(state), settings, limiter }
    }

    pub(crate) fn counters(&self) -> &Counters {
        &self.limiter.counters
    }

    /// Waits for datagrams or ICMP errors, and handles them. The caller must call `wakes`
    /// afterwards. Returns how many there were, or `None` if the socket is no longer in use.
    pub(crate) fn poll_route(
        &self,
        cx: &mut Context<'_>,
        batch: &mut RecvBatch,
        wakes: &mut WakeList,
    ) -> Poll<Option<io::Result<usize>>> {
        let mut state = self.state();
        let Some(receiver) = &mut state.receiver else { return Poll::Ready(None) };
        let has_icmp_errors = receiver.poll_icmp_errors(cx).is_ready();
        let received = receiver.poll_recv(cx, batch);
        let errors = receiver.take_icmp_errors(batch);
        let count = match received {
            Poll::Ready(Ok(())) => Ok(batch
                .datagrams()
                .map(|datagrams| self.route(&mut state, &datagrams, wakes))
                .sum::<usize>()),
            Poll::Ready(Err(error)) => Err(error),
            Poll::Pending if errors.is_empty() && !has_icmp_errors => return Poll::Pending,
            Poll::Pending => Ok(0),
        };
        self.handle_icmp_errors(&mut state, &errors, wakes);
        Poll::Ready(Some(count.map(|count| count + errors.len())))
    }

    /// Waits for a conn to accept.
    pub(crate) fn poll_accept(&self, cx: &Context<'_>) -> Poll<Result<ConnEntry>> {
        let mut state = self.state();
        if let Some((key, id, peer)) = state.table.accept() {
            let PeerEntry { inbox, local_ip } = peer;
            return Poll::Ready(Ok(ConnEntry {
                key,
                id,
                inbox: inbox.clone(),
                local_ip: *local_ip,
            }));
        }
        if state.receiver.is_none() {
            return Poll::Ready(Err(Error::Finished));
        }
        let before = match &mut state.accept {
            AcceptState::Open { listener, .. } => listener.replace(cx.waker().clone()),
            AcceptState::Shut => None,
        };
        drop(state);
        drop(before);
        Poll::Pending
    }

    /// Adds a conn for a peer that is dialled.
    pub(crate) fn dial(
        &self,
        remote: SocketAddr,
        source: IpAddr,
        limits: Settings,
    ) -> Result<ConnEntry> {
        let inbox = Arc::new(Inbox::new(limits, self.limiter.clone()));
        let mut wakes = WakeList::default();
        let mut state = self.state();
        match &mut state.receiver {
            // An ICMP error about an earlier conn with this peer must not end the new one.
            Some(receiver) => {
                let (errors, driver) = receiver.take_icmp_errors_for(remote);
                wakes.extend(driver);
                self.handle_icmp_errors(&mut state, &errors, &mut wakes);
            }
            None => drop(inbox.cut(CloseReason::Lost)),
        }
        let local_ip = Some(source).filter(|ip| !ip.is_unspecified());
        let key = Some((remote, local_ip))
            .filter(|key| state.table.get(*key).is_some())
            .unwrap_or((remote, None));
        let dialled = state.table.insert_dialled(key, PeerEntry { inbox: inbox.clone(), local_ip });
        drop(state);
        if let Ok((_, Some(evicted))) = &dialled {
            self.evict(&evicted.inbox, &mut wakes);
        }
        wakes.wake();
        let (id, _) = dialled.map_err(|error| busy(remote, error))?;
        Ok(ConnEntry { key, id, inbox, local_ip: None })
    }

    /// Removes a conn whose halves are dropped.
    pub(crate) fn remove_conn(&self, key: ConnKey, id: Id) {
        let removed = self.state().table.remove(key, id);
        drop(removed);
    }

    /// Stops accepting, and drops conns that have not been accepted.
    pub(crate) fn stop_accepting(&self) {
        let mut state = self.state();
        let accept = mem::replace(&mut state.accept, AcceptState::Shut);
        let unaccepted = state.table.remove_unaccepted();
        drop(state);
        drop((accept, unaccepted));
    }

    /// Whether new peers are accepted.
    pub(crate) fn is_listening(&self) -> bool {
        let state = self.state();
        state.receiver.is_some() && matches!(state.accept, AcceptState::Open { .. })
    }

    /// Whether datagrams are read.
    pub(crate) fn is_driven(&self) -> bool {
        self.state().receiver.is_some()
    }

    /// Takes the receiver from the driver, so that the socket is closed with its last user.
    pub(crate) fn close(&self) {
        let receiver = self.state().receiver.take();
        drop(receiver);
    }

    /// Ends all conns and the listener, because no datagrams will arrive any more.
    pub(crate) fn close_all(&self) {
        let mut state = self.state();
        let receiver = state.receiver.take();
        let conns = state.table.clear();
        let listener = match &mut state.accept {
            AcceptState::Open { listener, .. } => listener.take(),
            AcceptState::Shut => None,
        };
        drop((state, receiver));
        let readers = conns.iter().filter_map(|peer| peer.inbox.cut(CloseReason::Lost));
        readers.chain(listener).for_each(Waker::wake);
    }

    /// Routes datagrams of one peer. Returns how many messages they are.
    fn route(
        &self,
        state: &mut DemuxState,
        datagrams: &CoalescedDatagrams<'_>,
        wakes: &mut WakeList,
    ) -> usize {
        let key = state.key_of(canonical(datagrams.from), datagrams.local_ip);
        let mut count = 0;
        for messages in datagrams.segments() {
            count += messages.count();
            match state.table.touch(key).map(|peer| peer.inbox.push(messages)) {
                Some(Pushed::Queued(reader)) => wakes.extend(reader),
                Some(Pushed::Dropped) => (),
                None => self.add_incoming(state, key, datagrams.local_ip, messages, wakes),
            }
        }
        count
    }

    fn add_incoming(
        &self,
        state: &mut DemuxState,
        key: ConnKey,
        local_ip: Option<IpAddr>,
        messages: Segments<'_>,
        wakes: &mut WakeList,
    ) {
        let counters = self.counters();
        let (from, _) = key;
        // Port 0 cannot be replied to.
        let (AcceptState::Open { listener, gate }, 1..) = (&mut state.accept, from.port()) else {
            counters.messages_rejected.add(messages.count() as u64);
            return;
        };
        match gate.as_ref().map_or(Verdict::Open, |gate| gate.check(from, messages.first(1))) {
            Verdict::Open => (),
            Verdict::Reject => {
                counters.messages_rejected.add(messages.count() as u64);
                return;
            }
            Verdict::Reply(contents) => {
                let receiver = state.receiver.as_ref();
                receiver.inspect(|receiver| receiver.reply(from, local_ip, &contents));
                return;
            }
        }
        let inbox = Arc::new(Inbox::new(self.settings, self.limiter.clone()));
        let Pushed::Queued(_) = inbox.push(messages) else { return };
        match state.table.insert_incoming(key, PeerEntry { inbox, local_ip }) {
            Ok(evicted) => {
                wakes.extend(listener.take());
                evicted.iter().for_each(|peer| self.evict(&peer.inbox, wakes));
            }
            // The inbox counts its messages when it is dropped here.
            Err(Full) => counters.conns_refused.add(1),
        }
    }

    fn evict(&self, inbox: &Inbox, wakes: &mut WakeList) {
        self.counters().conns_evicted.add(1);
        wakes.extend(inbox.cut(CloseReason::Lost));
    }

    /// Counts datagrams that were not delivered, and ends the conns with closed ports.
    fn handle_icmp_errors(
        &self,
        state: &mut DemuxState,
        errors: &[IcmpError],
        wakes: &mut WakeList,
    ) {
        for error in errors {
            self.counters().messages_unsent.add(1);
            tracing::debug!(answer = ?error, "the network did not deliver a datagram");
            if error.is_refusal
                && let Some(peer) = state.table.remove_peer((canonical(error.to), None))
            {
                wakes.extend(peer.inbox.cut(CloseReason::Refused));
            }
        }
    }

    fn state(&self) -> MutexGuard<'_, DemuxState> {
        self.state.lock()
    }
}

impl DemuxState {
    /// Returns the key of the conn for datagrams between these addresses, which may not exist yet.
    fn key_of(&self, from: SocketAddr, to: Option<IpAddr>) -> ConnKey {
        let first = self.table.get((from, None)).and_then(|peer| peer.local_ip);
        let may_open = first.is_some() && matches!(self.accept, AcceptState::Open { .. });
        let is_further = first != to && (may_open || self.table.get((from, to)).is_some());
        (from, to.filter(|_| is_further))
    }
}

impl WakeList {
    fn extend(&mut self, waker: Option<Waker>) {
        self.0.extend(waker);
    }

    /// Calls all wakers, and removes them.
    pub(crate) fn wake(&mut self) {
        self.0.drain(..).for_each(Waker::wake);
    }
}

fn busy(remote: SocketAddr, error: DialError) -> Error {
    let what = match error {
        DialError::Full => format!("the table of dialled conns, which has no room for {remote},"),
        DialError::Known => format!("the socket, which has a conn with {remote} already,"),
    };
    Error::Busy { what: what.into() }
}
