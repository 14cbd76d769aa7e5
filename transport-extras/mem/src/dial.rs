//! Dials of streams and datagram conns.

use std::{io, sync::Arc};

use rumormill_transport_api::{Error, Info, Result, Target};
use tokio::{task::coop, time::Instant};

use crate::{
    EventKind, Mem, MemConn, Settings,
    accept_queue::AdmitError,
    inbox::Inbox,
    mem_addr::MemAddr,
    network::AddrGuard,
    pipe::Pipe,
    shared_link::SharedLink,
    writer::{
        datagram::{self, DatagramWriter},
        stream,
    },
};

/// Opens a datagram conn. The peer learns of it from the first message.
pub(crate) fn datagram(mem: &Mem, target: &Target, settings: &Settings) -> Result<MemConn> {
    let remote = MemAddr::parse_to_dial(&target.addr, &settings.host)?;
    let remote = mem.with_delivery_option(remote, settings.delivery)?;
    let local = match &target.from {
        Some(from) => mem.network.bindings().datagram_listener_addr(from, mem.instance)?,
        None => mem.network.bindings().ephemeral_port(&settings.host)?,
    };
    let dial = Dial::new(mem, target, settings, local, remote);
    dial.open_datagram()
}

/// Opens a stream, which takes a round trip.
pub(crate) async fn stream(mem: &Mem, target: &Target, settings: &Settings) -> Result<MemConn> {
    target.refuse_from()?;
    let remote = MemAddr::parse_to_dial(&target.addr, &settings.host)?;
    let local = mem.network.bindings().ephemeral_port(&settings.host)?;
    let dial = Dial::new(mem, target, settings, local, remote);
    // Otherwise a loop that only dials would keep listeners from accepting.
    coop::consume_budget().await;
    dial.out.transit().await;
    // Cancel-safe: if the future is dropped from here on, the local end of the conn is dropped too.
    let result = dial.open_stream();
    dial.back.transit().await;
    result
}

/// A dial in progress.
struct Dial<'a> {
    mem: &'a Mem,
    target: &'a Target,
    settings: &'a Settings,
    local: MemAddr,
    remote: MemAddr,
    conn: u64,
    out: Arc<SharedLink>,
    back: Arc<SharedLink>,
}

impl<'a> Dial<'a> {
    fn new(
        mem: &'a Mem,
        target: &'a Target,
        settings: &'a Settings,
        local: MemAddr,
        remote: MemAddr,
    ) -> Self {
        let now = Instant::now();
        let conn = mem.network.next_conn(now);
        let out = mem.network.shared_link(&local.host, &remote.host);
        let back = mem.network.shared_link(&remote.host, &local.host);
        out.note(conn, now, EventKind::Dialed);
        Self { mem, target, settings, local, remote, conn, out, back }
    }

    /// Binds the local end of a datagram conn.
    fn open_datagram(self) -> Result<MemConn> {
        let pipe = Pipe::new(self.conn, self.back.clone(), self.settings.window);
        let inbox = Inbox::new(pipe, self.settings, self.mem.counters.clone());
        let network = self.mem.network.clone();
        if !network.bindings().add_conn(&self.local, &self.remote, inbox.clone()) {
            return Err(busy(format!("the conn from {} to {}", self.local.addr, self.remote.addr)));
        }
        let caps = self.settings.caps();
        let info = Info::new(self.local.addr.clone(), self.remote.addr.clone(), caps);
        let writer = DatagramWriter {
            guard: Arc::new(AddrGuard { network, local: self.local, remote: self.remote }),
            conn: self.conn,
            out: self.out,
            back: self.back,
            counters: self.mem.counters.clone(),
        };
        Ok(datagram::conn(info, &inbox, writer))
    }

    /// Opens a stream at the listener, once the request has arrived there.
    fn open_stream(&self) -> Result<MemConn> {
        let queue = self.mem.network.bindings().listener(self.remote.key());
        let Some(queue) = queue else { return Err(self.refused(AdmitError::Closed)) };
        let max_message = self.settings.max_message.min(queue.settings.max_message);
        let caps = Settings::CAPS.with_max_message(max_message);
        let outgoing = Pipe::new(self.conn, self.out.clone(), queue.settings.window);
        let incoming = Pipe::new(self.conn, self.back.clone(), self.settings.window);
        let local = &self.local.addr;
        let remote = &queue.local.addr;
        let info = Info::new(remote.clone(), local.clone(), caps);
        let admitted =
            queue.admit((Instant::now(), self.conn), || stream::conn(info, &outgoing, &incoming));
        admitted.map_err(|reason| self.refused(reason))?;
        Ok(stream::conn(Info::new(local.clone(), remote.clone(), caps), &incoming, &outgoing))
    }

    fn refused(&self, reason: AdmitError) -> Error {
        self.out.note(self.conn, Instant::now(), EventKind::Refused);
        match reason {
            AdmitError::Closed => {
                let source = io::Error::new(io::ErrorKind::ConnectionRefused, NO_LISTENER);
                Error::no_listener(&self.target.addr, source)
            }
            AdmitError::Full => busy(format!("the listener at {}", self.remote.addr)),
        }
    }
}

const NO_LISTENER: &str = "this process has no listener there, and mem reaches no other process";

fn busy(what: String) -> Error {
    Error::Busy { what: what.into() }
}
