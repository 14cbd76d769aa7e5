//! Conns in datagram mode: each message is independent, and there is no end.

use std::sync::Arc;

use bytes::Bytes;
use rumormill_transport_api::{Batch, Conn, Counters, Info};
use tokio::{task::coop, time::Instant};

use crate::{
    EventKind, MemConn,
    accept_queue::{AcceptQueue, AdmitError},
    bindings::DatagramConn,
    inbox::Inbox,
    link_model::DatagramTransit,
    network::AddrGuard,
    pipe::Pipe,
    reader::{MemReader, OnDrop},
    shared_link::SharedLink,
    writer::{MemWriter, WriterKind},
};

/// Creates one end of a conn.
pub(crate) fn conn(info: Info, inbox: &Inbox, writer: DatagramWriter) -> MemConn {
    let on_drop = OnDrop::Datagram(writer.guard.clone());
    let writer = MemWriter::new(WriterKind::Datagram(writer), info.caps.max_message);
    Conn { info, reader: MemReader::new(inbox.pipe().clone(), on_drop), writer }
}

/// The sending half of a datagram conn. It never holds messages.
pub(crate) struct DatagramWriter {
    pub(crate) guard: Arc<AddrGuard>,
    pub(crate) conn: u64,
    /// The link to the peer.
    pub(crate) out: Arc<SharedLink>,
    /// The link from the peer.
    pub(crate) back: Arc<SharedLink>,
    pub(crate) counters: Arc<Counters>,
}

/// Why a datagram finds no inbox.
enum Undeliverable {
    /// Too many conns wait at the listener, whose counters these are.
    BacklogFull(Arc<Counters>),
    /// The address is not in use.
    NoReceiver,
}

impl DatagramWriter {
    pub(crate) async fn send(&mut self, batch: &mut Batch) {
        self.send_all(batch, Instant::now());
        batch.clear();
        // Otherwise a loop that only sends would keep readers from running.
        coop::consume_budget().await;
    }

    pub(crate) fn close(&mut self) {
        self.note(Instant::now(), EventKind::Closed);
    }

    fn send_all(&self, batch: &Batch, now: Instant) {
        let transits = self.transmit_all(batch, now);
        let Some(first) = transits.iter().flat_map(|(transit, _)| transit.arrivals()).min() else {
            return;
        };
        let inbox = self.inbox(first);
        for (transit, message) in transits {
            match &inbox {
                Ok(inbox) => transit
                    .arrivals()
                    .for_each(|arrival| inbox.deliver(message.clone(), arrival, now)),
                Err(reason) => self.count(reason, message.len(), now),
            }
        }
    }

    /// Sends all messages over the link. Returns those that are not lost.
    fn transmit_all(&self, batch: &Batch, now: Instant) -> Vec<(DatagramTransit, Bytes)> {
        let mut shaper = self.out.shaper(now);
        let mut link = self.out.lock();
        let mut transmit = |len| {
            let Some((shaper, ports)) = &mut shaper else {
                return link.model.send_datagram(now, len);
            };
            let up = shaper.queue_datagram(ports.up, len)?;
            let transit = link.model.send_datagram(now, len)?;
            let down = shaper.queue_datagram(ports.down, len)?;
            Some(transit.after(up.max(down)))
        };
        let messages = batch.iter().filter_map(|message| {
            let len = message.len();
            self.note(now, EventKind::Sent { len });
            let transit = transmit(len);
            self.note_transit(transit, len, now);
            Some((transit?, message.to_bytes()))
        });
        messages.collect()
    }

    fn note_transit(&self, transit: Option<DatagramTransit>, len: usize, now: Instant) {
        let Some(transit) = transit else { return self.note(now, EventKind::Lost { len }) };
        if !transit.delay.is_zero() {
            self.note(now, EventKind::Delayed { by: transit.delay });
        }
        if transit.copy.is_some() {
            self.note(now, EventKind::Duplicated { len });
        }
    }

    /// Returns the peer's inbox for datagrams of which the first arrives at `first`. At a listener
    /// this may open a new conn.
    fn inbox(&self, first: Instant) -> Result<Inbox, Undeliverable> {
        let AddrGuard { network, local, remote } = &*self.guard;
        let mut bindings = network.bindings();
        let socket = bindings.socket(remote.key()).ok_or(Undeliverable::NoReceiver)?;
        if let Some(conn) = socket.conns.get_mut(local.key()) {
            conn.hasten(socket.queue.as_deref(), first);
            return Ok(conn.inbox.clone());
        }
        let queue = socket.queue.clone().ok_or(Undeliverable::NoReceiver)?;
        let pipe = Pipe::new(self.conn, self.out.clone(), queue.settings.window);
        let inbox = Inbox::new(pipe, &queue.settings, queue.counters.clone());
        match queue.admit((first, self.conn), || self.peer_conn(&queue, &inbox)) {
            Ok(()) => (),
            Err(AdmitError::Full) => {
                return Err(Undeliverable::BacklogFull(queue.counters.clone()));
            }
            Err(AdmitError::Closed) => return Err(Undeliverable::NoReceiver),
        }
        let conn = DatagramConn { inbox: inbox.clone(), key: Some((first, self.conn)) };
        socket.conns.insert(local.key().into(), conn);
        Ok(inbox)
    }

    /// Creates the peer's end of this conn.
    fn peer_conn(&self, queue: &AcceptQueue, inbox: &Inbox) -> MemConn {
        let AddrGuard { network, local, .. } = &*self.guard;
        let guard = AddrGuard {
            network: network.clone(),
            local: queue.local.clone(),
            remote: local.clone(),
        };
        let info = Info::new(queue.local.addr.clone(), local.addr.clone(), queue.settings.caps());
        let writer = Self {
            guard: Arc::new(guard),
            conn: self.conn,
            out: self.back.clone(),
            back: self.out.clone(),
            counters: queue.counters.clone(),
        };
        conn(info, inbox, writer)
    }

    fn count(&self, reason: &Undeliverable, len: usize, now: Instant) {
        let (counter, kind) = match reason {
            Undeliverable::BacklogFull(counters) => {
                (&counters.messages_rejected, EventKind::Rejected { len })
            }
            Undeliverable::NoReceiver => {
                (&self.counters.messages_unsent, EventKind::Unsent { len })
            }
        };
        counter.add(1);
        self.note(now, kind);
    }

    fn note(&self, now: Instant, kind: EventKind) {
        self.out.note(self.conn, now, kind);
    }
}
