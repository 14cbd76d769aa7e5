//! The listener of the transport.

use std::{fmt, sync::Arc};

use rumormill_transport_api::{Addr, Error, Listener, Result};
use tokio::{task::coop, time::Instant};

use crate::{
    EventKind, Mem, MemConn, Network, Settings,
    accept_queue::AcceptQueue,
    mem_addr::MemAddr,
    reader::MemReader,
    wait::{Due, wait},
    writer::MemWriter,
};

/// Binds an address and returns its listener.
pub(crate) fn bind(mem: &Mem, addr: &Addr, settings: Settings) -> Result<MemListener> {
    let mut bindings = mem.network.bindings();
    let local = match MemAddr::parse(addr, &settings.host)? {
        requested if requested.is_port_zero() => bindings.ephemeral_port(&requested.host)?,
        local => local,
    };
    let local = mem.with_delivery_option(local, settings.delivery)?;
    let queue = Arc::new(AcceptQueue::new(local, settings, mem.counters.clone(), mem.instance));
    if bindings.bind(&queue) {
        Ok(MemListener { network: mem.network.clone(), queue })
    } else {
        Err(Error::InUse { addr: addr.clone() })
    }
}

/// The [`Listener`] of a [`Mem`] transport.
pub struct MemListener {
    network: Network,
    queue: Arc<AcceptQueue>,
}

impl Listener for MemListener {
    type Reader = MemReader;
    type Writer = MemWriter;

    fn addr(&self) -> &Addr {
        &self.queue.local.addr
    }

    async fn accept(&mut self) -> Result<MemConn> {
        coop::consume_budget().await;
        loop {
            let now = Instant::now();
            // Cancel-safe: there is no await after a conn has left the queue.
            match self.queue.next(now) {
                Due::Now(conn) => {
                    conn.reader.pipe().note(now, EventKind::Accepted);
                    return Ok(conn);
                }
                Due::Later(until) => wait(&self.queue.arrived, until).await,
            }
        }
    }
}

impl Drop for MemListener {
    fn drop(&mut self) {
        self.network.bindings().unbind(&self.queue);
        // Conns that were not accepted end here, while no lock is held that their ends need.
        drop(self.queue.close());
    }
}

impl fmt::Debug for MemListener {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("MemListener").field("addr", self.addr()).finish_non_exhaustive()
    }
}
