//! Listeners, and how their conns are admitted.

use std::{sync::Arc, time::Duration};

use rumormill_primitives::task::Boxed;
use rumormill_registry::Error as RegistryError;
use rumormill_transport_api::{
    Addr, AnyConn, AnyListener, AnyReader, AnyWriter, Backoff, Conn as Halves, Delivery, Error,
    Listener, Reader, Result as TransportResult, Transport, accept_next,
};
use tokio::time::{Instant, sleep_until, timeout};

use super::{conn_guard::ConnGuard, inner::BrokerInner, limit_log::Limit, session};
use crate::{ListenError, ServeError, wire::RefusedWhy};

impl BrokerInner {
    /// Listens at an address and serves its conns. Cancel-safe: nothing is bound unless it returns.
    pub(crate) async fn listen(self: &Arc<Self>, addr: &Addr) -> Result<Addr, ListenError> {
        let transport = self.registry.transport(addr.scheme())?;
        if transport.caps().delivery == Delivery::Datagram {
            return Err(ListenError::Datagram { addr: addr.clone() });
        }
        if self.is_stopping() {
            return Err(ListenError::Stopped);
        }
        let listener = transport.listen(addr).await.map_err(RegistryError::from)?;
        let bound = listener.addr().clone();
        let guard = ListenerGuard::new(self, bound.clone());
        self.spawn(accept_all(guard, listener)).map(|_| bound).ok_or(ListenError::Stopped)
    }

    /// Serves a conn, unless there are too many.
    pub(crate) fn admit(self: &Arc<Self>, conn: AnyConn) -> Result<(), ServeError> {
        let Halves { info, reader, writer } = conn;
        if info.caps.delivery == Delivery::Datagram {
            return Err(ServeError::Datagram);
        }
        if self.is_stopping() {
            return Err(ServeError::Stopped);
        }
        let Some(guard) = self.add_conn(&info.remote) else {
            self.reject(reader, writer, self.limits().max_conns);
            return Err(ServeError::TooManyConns);
        };
        let runtime = reader.runtime().cloned();
        let session = session::run(guard, info, reader, writer);
        self.spawn_on(runtime.as_ref(), session).map(drop).ok_or(ServeError::Stopped)
    }

    /// Adds a conn to the table, unless there are too many. Counts either.
    pub(crate) fn add_conn(self: &Arc<Self>, remote: &Addr) -> Option<ConnGuard> {
        let max_conns = self.limits().max_conns;
        let now = Instant::now();
        let insert = || self.conns.insert(remote.clone(), max_conns, now);
        let inserted = insert().or_else(|| {
            self.conns.remove_stalled(now)?.outbox.wake();
            insert()
        });
        let counter =
            if inserted.is_some() { &self.counters.accepted } else { &self.counters.refused };
        counter.add(1);
        if inserted.is_none() {
            self.limit_log.log(Limit::Conns, max_conns, || remote.to_string().into());
        }
        Some(ConnGuard { inner: self.clone(), conn: inserted? })
    }

    /// Refuses a conn in the background.
    fn reject(&self, reader: AnyReader, writer: AnyWriter, max_conns: usize) {
        let task = self.spawn(async move {
            let text = format!("at most {max_conns}");
            let refusal = session::refuse(RefusedWhy::TooManyConns, &text, reader, writer);
            drop(timeout(session::LINGER_TIMEOUT, refusal).await);
        });
        task.into_iter().for_each(|task| self.rejections.push(task));
    }
}

/// A bound address. Dropping this removes it from the broker's addresses.
pub(crate) struct ListenerGuard {
    inner: Arc<BrokerInner>,
    id: u64,
}

impl ListenerGuard {
    pub(crate) fn new(inner: &Arc<BrokerInner>, bound: Addr) -> Self {
        let id = inner.next_id();
        inner.addresses().insert(id, bound);
        Self { inner: inner.clone(), id }
    }
}

impl Drop for ListenerGuard {
    fn drop(&mut self) {
        self.inner.addresses().remove(&self.id);
    }
}

/// A listener that counts its failures.
struct CountingListener {
    inner: AnyListener,
    broker: Arc<BrokerInner>,
}

impl Listener for CountingListener {
    type Reader = AnyReader;
    type Writer = AnyWriter;

    fn addr(&self) -> &Addr {
        self.inner.addr()
    }

    // Cancel-safe: nothing awaits after the inner `accept`.
    async fn accept(&mut self) -> TransportResult<AnyConn> {
        let accepted = self.inner.accept().await;
        if !matches!(accepted, Ok(_) | Err(Error::Finished)) {
            self.broker.counters.failed_accepts.add(1);
        }
        accepted
    }
}

/// Admits the conns of a listener until the broker stops.
fn accept_all(guard: ListenerGuard, listener: AnyListener) -> Boxed<()> {
    Box::pin(async move {
        let inner = &guard.inner;
        let mut backoff = Backoff::default();
        let mut listener = CountingListener { inner: listener, broker: inner.clone() };
        let mut stopping = inner.stopping.subscribe();
        let mut next_addr_check = Instant::now() + ADDR_CHECK_INTERVAL;
        loop {
            let accepted = tokio::select! {
                biased;
                _ = stopping.wait_for(|is_stopping| *is_stopping) => break,
                accepted = accept_next(&mut listener, &mut backoff) => accepted,
                () = sleep_until(next_addr_check) => {
                    next_addr_check = Instant::now() + ADDR_CHECK_INTERVAL;
                    inner.addresses().insert(guard.id, listener.addr().clone());
                    continue;
                }
            };
            let Ok(conn) = accepted else { break };
            // `admit` has refused or closed the conn.
            if let Err(error) = inner.admit(conn) {
                tracing::debug!(addr = %listener.addr(), %error, "a conn is not served");
            }
        }
    })
}

/// How often the address of a listener is read again. That of `wt` has the hashes of its certificates, which
/// change.
const ADDR_CHECK_INTERVAL: Duration = Duration::from_secs(60);
