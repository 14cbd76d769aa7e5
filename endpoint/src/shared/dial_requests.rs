//! Asks the connector for conns. Nothing here waits or dials.

use std::sync::Arc;

use rumormill_transport_api::sync::Mutex;
use tokio::{sync::mpsc, time::Instant};

use crate::{
    clock::Moment,
    frame::Lane,
    peer::{Peer, conns::ConnRole, session::Session},
    tasks::Tasks,
};

/// The sending side of the connector's queue.
pub(crate) struct DialRequests {
    sender: mpsc::WeakSender<DialRequest>,
    /// Keeps the connector running until the close.
    open: Mutex<Option<mpsc::Sender<DialRequest>>>,
    tasks: Arc<Tasks>,
}

/// A request to dial a peer, which the connector handles.
pub(crate) struct DialRequest {
    pub(crate) peer: Arc<Peer>,
    pub(crate) role: ConnRole,
    pub(crate) reason: DialReason,
}

/// Why a peer is dialled.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum DialReason {
    /// Messages wait, and no conn carries them.
    NoConn,
    /// There may be a better route than that of the current conn.
    BetterRoute,
    /// The session key has to be renewed soon.
    NewKey,
    /// The peer has dialled this node, and some of its addresses were never dialled.
    UntriedRoutes,
    /// The current conns may be dead, or lead to an earlier session of the peer.
    Doubt,
    /// The ack of the current conn has been overdue since this time.
    Overdue(Instant),
    /// The peer is watched, and this node has dialled no stream to it.
    Watch,
    /// Datagrams have replaced a stream, but cannot carry a transfer.
    Transfer,
}

impl DialRequests {
    pub(crate) fn new(sender: mpsc::Sender<DialRequest>, tasks: Arc<Tasks>) -> Self {
        Self { sender: sender.downgrade(), open: Mutex::new(Some(sender)), tasks }
    }

    /// Lets the connector end once nothing [keeps it](Self::keep_connector).
    pub(crate) fn close(&self) {
        self.open.lock().take();
    }

    /// Returns a guard that keeps the connector running during a close.
    pub(crate) fn keep_connector(&self) -> impl Sized + use<> {
        self.sender.upgrade()
    }

    /// Requests a conn that replaces the one of `role`, so that its handshake agrees on a new session
    /// key. All other conns to the peer use that key, too.
    pub(crate) fn renew_key(
        &self,
        peer: &Arc<Peer>,
        session: &Session,
        role: ConnRole,
        now: Moment,
    ) {
        if session.keys.begin_renewal(now.monotonic) {
            self.request_dial(peer, role, DialReason::NewKey);
        }
    }

    /// Requests a conn for `lane`, unless there is one or it is being dialled.
    pub(crate) fn dial_for(&self, peer: &Arc<Peer>, lane: Lane) {
        if let Some(role) = peer.begin_dialling(lane) {
            self.request_dial(peer, role, DialReason::NoConn);
        }
    }

    /// Requests a conn for every lane that has something to send.
    pub(crate) fn dial_for_all(&self, peer: &Arc<Peer>) {
        for lane in Lane::ALL {
            if peer.has_work(lane) {
                self.dial_for(peer, lane);
            }
        }
    }

    /// Requests a better route for `role`, if there may be one.
    pub(crate) fn restore_if_worse(&self, peer: &Arc<Peer>, role: ConnRole) {
        let is_worse = !peer.better_routes(role).is_empty();
        if is_worse && peer.with_conns(|conns| conns.begin_restoring(role)) {
            self.request_dial(peer, role, DialReason::BetterRoute);
        }
    }

    /// Requests a dial of the addresses that were never dialled, if there are any.
    pub(crate) fn try_untried_routes(&self, peer: &Arc<Peer>, role: ConnRole) {
        let has_untried = peer.with_routes(|routes| !routes.untried(role.delivery()).is_empty());
        if has_untried && peer.with_conns(|conns| conns.begin_restoring(role)) {
            self.request_dial(peer, role, DialReason::UntriedRoutes);
        }
    }

    /// Queues a dial for the connector. A closed endpoint dials only for the last messages of `send_to`.
    pub(crate) fn request_dial(&self, peer: &Arc<Peer>, role: ConnRole, reason: DialReason) {
        if self.tasks.is_closed() && !(reason == DialReason::NoConn && peer.has_unsent_addressed())
        {
            return;
        }
        let request = DialRequest { peer: peer.clone(), role, reason };
        if self.sender.upgrade().is_some_and(|sender| sender.try_send(request).is_err()) {
            // Only requests for removed peers can have filled the queue. The next message asks again.
            peer.miss_dial();
            if reason == DialReason::Watch {
                peer.end_watch_dial();
            }
            peer.with_conns(|conns| match reason {
                DialReason::NoConn | DialReason::Transfer => conns.end_dialling(role),
                DialReason::BetterRoute | DialReason::UntriedRoutes => conns.end_restoring(role),
                DialReason::NewKey
                | DialReason::Doubt
                | DialReason::Overdue(_)
                | DialReason::Watch => (),
            });
        }
    }
}
