//! The task of an accepted connection, which accepts its conns and closes it when it is no longer
//! used.

use std::{
    future::pending,
    sync::{Arc, Weak},
};

use quinn::{Connection, RecvStream, SendStream};
use rumormill_transport_api::{Addr, PeerIdentity};
use tokio::{
    sync::{Notify, mpsc},
    time::{Instant, sleep_until},
};

use crate::{
    QuicConn, Settings,
    admission::ConnectionPermit,
    early_conn::FirstConn,
    failure::{GONE, UNWANTED},
    initial_conns::raise_limit,
    shared_connection::SharedConnection,
    streams::conn,
};

/// The state of the task. It ends with the connection. The connection is closed after it had no
/// conn for [`Settings::idle`], even if its peer keeps it alive.
pub(crate) struct ConnectionDriver {
    connection: Connection,
    /// The queue of the listener, until that is dropped.
    inbox: Option<mpsc::Sender<QuicConn>>,
    local: Addr,
    remote: Addr,
    proof: PeerIdentity,
    settings: Settings,
    /// The value that the halves of its conns share, as long as there are any.
    shared: Weak<SharedConnection>,
    /// Notified when the last conn is dropped.
    idle: Arc<Notify>,
    _permit: ConnectionPermit,
}

impl ConnectionDriver {
    pub(crate) fn new(
        connection: Connection,
        inbox: mpsc::Sender<QuicConn>,
        local: Addr,
        remote: Addr,
        proof: PeerIdentity,
        settings: Settings,
        permit: ConnectionPermit,
    ) -> Self {
        Self {
            connection,
            inbox: Some(inbox),
            local,
            remote,
            proof,
            settings,
            shared: Weak::new(),
            idle: Arc::default(),
            _permit: permit,
        }
    }

    pub(crate) async fn run(self, first: FirstConn) {
        let connection = self.connection.clone();
        let conns = self.settings.conns;
        // The limit is raised even while the queue of the listener is full.
        tokio::select! {
            biased;
            () = self.accept_conns(first) => (),
            () = raise_limit(&connection, conns) => (),
        }
    }

    async fn accept_conns(mut self, first: FirstConn) {
        match first {
            FirstConn::None => (),
            FirstConn::Accepted { shared, idle } => (self.shared, self.idle) = (shared, idle),
            FirstConn::Delayed(streams) => self.accept_conn(streams).await,
        }
        let mut idle_deadline = Instant::now() + self.settings.idle;
        loop {
            let has_conns = self.shared.strong_count() > 0;
            if !has_conns && self.inbox.is_none() {
                return self.connection.close(GONE, b"");
            }
            tokio::select! {
                biased;
                () = closed(self.inbox.as_ref()) => self.inbox = None,
                () = self.idle.notified() => idle_deadline = Instant::now() + self.settings.idle,
                () = sleep_until(idle_deadline), if !has_conns => {
                    return self.connection.close(GONE, b"");
                }
                // Conns that arrived before the connection ended are accepted first.
                streams = self.connection.accept_bi() => match streams {
                    Ok(streams) => self.accept_conn(streams).await,
                    Err(_) => return,
                },
            }
        }
    }

    /// Adds a conn to the queue of the listener. While that is full, it waits, and with it the
    /// further conns of the peer.
    async fn accept_conn(&mut self, streams: (SendStream, RecvStream)) {
        let slot = match &self.inbox {
            Some(inbox) => inbox.reserve().await.ok(),
            None => None,
        };
        let Some(slot) = slot else { return refuse(streams) };
        let shared = self.shared.upgrade().unwrap_or_else(|| {
            let local = self.local.clone();
            let idle = self.idle.clone();
            Arc::new(SharedConnection::accepted(self.connection.clone(), local, idle))
        });
        self.shared = Arc::downgrade(&shared);
        slot.send(conn(
            &shared,
            streams,
            self.remote.clone(),
            Some(self.proof.clone()),
            &self.settings,
        ));
    }
}

async fn closed(inbox: Option<&mpsc::Sender<QuicConn>>) {
    match inbox {
        Some(inbox) => inbox.closed().await,
        None => pending().await,
    }
}

fn refuse((mut send, mut recv): (SendStream, RecvStream)) {
    // These calls fail only if the peer has already left.
    let _ = send.reset(UNWANTED);
    let _ = recv.stop(UNWANTED);
}
