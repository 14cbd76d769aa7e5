//! Handshakes during which a listener accepts a request.
//!
//! A dialer that resumes a session may send a request with its first packets. It is encrypted with a
//! key that only this process and the node of that session have. But until the handshake is done, an
//! attacker may have recorded the packets and sent them again. So the conn is marked as early and
//! proves no identity, and each session can be resumed only once.

use std::{
    net::SocketAddr,
    pin::pin,
    sync::{Arc, Weak},
};

use quinn::{Connecting, Connection, ConnectionError, RecvStream, SendStream};
use rumormill_primitives::sync::Mutex;
use rumormill_transport_api::Counter;
use tokio::sync::{Notify, mpsc};

use crate::{
    QuicConn, Settings,
    admission::{Admission, HandshakeId},
    failure::GONE,
    shared_connection::SharedConnection,
    socket::addrs,
    streams::conn,
};

/// Counters of the requests that arrive before the handshake of their dialer is done.
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct EarlyCounters {
    /// Requests that were accepted at once.
    pub accepted: Counter,
    /// Requests that had to wait for the handshake, because there were too many.
    pub delayed: Counter,
}

/// Does a handshake, and accepts the request that arrives meanwhile.
pub(crate) struct EarlyAcceptor {
    pub(crate) id: HandshakeId,
    pub(crate) local: SocketAddr,
    pub(crate) settings: Settings,
    pub(crate) admission: Arc<Mutex<Admission>>,
    pub(crate) counters: Arc<EarlyCounters>,
    pub(crate) inbox: mpsc::Sender<QuicConn>,
}

/// The conn that a dialer has opened before its handshake was done.
#[derive(Default)]
pub(crate) enum FirstConn {
    #[default]
    None,
    /// The listener has it.
    Accepted { shared: Weak<SharedConnection>, idle: Arc<Notify> },
    /// It has to be accepted after the handshake.
    Delayed((SendStream, RecvStream)),
}

/// A connection that is closed if its handshake is aborted, although conns use it.
struct Pending(Option<Connection>);

impl EarlyAcceptor {
    pub(crate) async fn handshake(
        self,
        connecting: Connecting,
    ) -> Result<(Connection, FirstConn), ConnectionError> {
        let (connection, done) = match connecting.into_0rtt() {
            Ok(early) => early,
            Err(connecting) => return Ok((connecting.await?, FirstConn::None)),
        };
        let mut pending = Pending(Some(connection.clone()));
        let mut done = pin!(done);
        let first = tokio::select! {
            biased;
            _ = &mut done => FirstConn::None,
            Ok(streams) = connection.accept_bi() => {
                let first = self.accept(&connection, streams);
                done.as_mut().await;
                first
            }
        };
        match connection.close_reason() {
            // A dialer may have left after the handshake. What it has sent is still delivered.
            Some(error) if connection.stats().frame_tx.handshake_done == 0 => Err(error),
            _ => {
                pending.0 = None;
                connection.set_receive_window(self.settings.peer_window.into());
                Ok((connection, first))
            }
        }
    }

    fn accept(&self, connection: &Connection, streams: (SendStream, RecvStream)) -> FirstConn {
        let slot = self.inbox.try_reserve();
        let addrs = addrs(self.local, connection);
        let (Ok(slot), Ok((local, remote)), true) = (slot, addrs, self.is_admitted()) else {
            self.counters.delayed.add(1);
            return FirstConn::Delayed(streams);
        };
        self.counters.accepted.add(1);
        let idle = Arc::<Notify>::default();
        let shared = SharedConnection::accepted(connection.clone(), local, idle.clone());
        let shared = Arc::new(shared);
        slot.send(conn(&shared, streams, remote, None, &self.settings));
        FirstConn::Accepted { shared: Arc::downgrade(&shared), idle }
    }

    fn is_admitted(&self) -> bool {
        self.admission.lock().admit_early(self.id)
    }
}

impl Drop for Pending {
    fn drop(&mut self) {
        if let Some(connection) = &self.0 {
            connection.close(GONE, b"");
        }
    }
}
