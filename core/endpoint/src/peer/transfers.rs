//! The [transfers](crate::Endpoint::transfer) that are under way to a peer, and what interrupts them.

use std::sync::atomic::{AtomicBool, Ordering::SeqCst};

use rumormill_primitives::sync::Mutex;
use tokio::sync::oneshot;

use crate::error::TransferError;

/// The transfers to one peer. Each belongs to a pending call of the program.
#[derive(Debug, Default)]
pub(crate) struct Transfers {
    /// Saves the lock while there is none.
    is_active: AtomicBool,
    pending: Mutex<Vec<Transfer>>,
}

/// Ends a transfer when it is dropped.
pub(crate) struct TransferGuard<'a> {
    transfers: &'a Transfers,
    pub(crate) failure: oneshot::Receiver<TransferError>,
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
        let mut pending = self.pending.lock();
        pending.push(Transfer { session: None, failure: sender });
        self.is_active.store(true, SeqCst);
        TransferGuard { transfers: self, failure }
    }

    pub(crate) fn is_active(&self) -> bool {
        self.is_active.load(SeqCst)
    }

    /// Fails all transfers.
    pub(crate) fn fail(&self, error: impl Fn() -> TransferError) {
        if self.is_active() {
            for transfer in self.pending.lock().drain(..) {
                transfer.failure.send(error()).ok();
            }
        }
    }

    /// Notes that bulk messages leave for this session. Transfers that began with another one fail.
    pub(crate) fn bind_to(&self, session: u64) {
        let has_restarted =
            |transfer: &mut Transfer| *transfer.session.get_or_insert(session) != session;
        for transfer in self.pending.lock().extract_if(.., has_restarted) {
            transfer.failure.send(TransferError::PeerRestarted).ok();
        }
    }
}

impl Drop for TransferGuard<'_> {
    fn drop(&mut self) {
        self.failure.close();
        let mut pending = self.transfers.pending.lock();
        pending.retain(|transfer| !transfer.failure.is_closed());
        if pending.is_empty() {
            self.transfers.is_active.store(false, SeqCst);
        }
    }
}
