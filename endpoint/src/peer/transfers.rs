//! The [transfers](crate::Endpoint::transfer) that are under way to a peer, and what interrupts them.

use std::sync::{
    Arc, Weak,
    atomic::{AtomicBool, Ordering::SeqCst},
};

use rumormill_transport_api::sync::Mutex;
use tokio::sync::oneshot;

use crate::{conn::link::Link, endpoint::error::TransferError};

/// The transfers to one peer. Each belongs to a pending call of the program.
#[derive(Debug, Default)]
pub(crate) struct Transfers {
    /// Saves the lock while there is none.
    is_active: AtomicBool,
    state: Mutex<State>,
}

/// Ends a transfer when it is dropped.
pub(crate) struct TransferGuard<'a> {
    transfers: &'a Transfers,
    pub(crate) failure: oneshot::Receiver<TransferError>,
}

#[derive(Debug, Default)]
struct State {
    pending: Vec<Transfer>,
    /// The conn that may have unacked frames of them.
    conn: Weak<Link>,
}

#[derive(Debug)]
struct Transfer {
    /// The session of the peer that gets the first message.
    session: Option<u64>,
    failure: oneshot::Sender<TransferError>,
}

impl Transfers {
    pub(crate) fn begin(&self) -> TransferGuard<'_> {
        let (sender, failure) = oneshot::channel();
        let mut state = self.state.lock();
        state.pending.push(Transfer { session: None, failure: sender });
        self.is_active.store(true, SeqCst);
        TransferGuard { transfers: self, failure }
    }

    pub(crate) fn is_active(&self) -> bool {
        self.is_active.load(SeqCst)
    }

    /// Fails all transfers.
    pub(crate) fn fail(&self, error: impl Fn() -> TransferError) {
        if self.is_active() {
            for transfer in self.state.lock().pending.drain(..) {
                transfer.failure.send(error()).ok();
            }
        }
    }

    /// Whether a conn to this session may send bulk messages now. They must not overtake those of another conn,
    /// so that one is drained first.
    pub(crate) fn claim(&self, link: &Arc<Link>, session: u64) -> bool {
        let mut state = self.state.lock();
        let has_restarted =
            |transfer: &mut Transfer| *transfer.session.get_or_insert(session) != session;
        for transfer in state.pending.extract_if(.., has_restarted) {
            transfer.failure.send(TransferError::PeerRestarted).ok();
        }
        if let Some(former) = state.conn.upgrade().filter(|former| !Arc::ptr_eq(former, link)) {
            former.mark_replaced();
            return false;
        }
        if !state.pending.is_empty() {
            state.conn = Arc::downgrade(link);
        }
        true
    }

    /// Returns the conn that may have unacked frames of transfers.
    pub(crate) fn conn(&self) -> Option<Arc<Link>> {
        self.state.lock().conn.upgrade()
    }

    /// Notes that a conn has handed its unacked frames over.
    pub(crate) fn release(&self, link: &Link) {
        let mut state = self.state.lock();
        if std::ptr::eq(state.conn.as_ptr(), link) {
            state.conn = Weak::new();
        }
    }
}

impl Drop for TransferGuard<'_> {
    fn drop(&mut self) {
        self.failure.close();
        let mut state = self.transfers.state.lock();
        state.pending.retain(|transfer| !transfer.failure.is_closed());
        if state.pending.is_empty() {
            *state = State::default();
            self.transfers.is_active.store(false, SeqCst);
        }
    }
}
