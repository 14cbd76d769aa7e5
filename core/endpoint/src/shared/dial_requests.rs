//! Asks the dialers of peers for conns, and passes their new jobs to the connector. Nothing here waits or dials.

use std::sync::Arc;

use rumormill_primitives::sync::Mutex;
use tokio::sync::mpsc;

use crate::{
    frame::Lane,
    peer::{
        Peer,
        conns::ConnRole,
        dialer::{DialReason, JobId},
    },
    tasks::Tasks,
};

/// The sending side of the connector's queue.
pub(crate) struct DialRequests {
    /// The jobs that have no task yet. A peer has only a few, and those of removed peers give way.
    new_jobs: Mutex<Vec<(Arc<Peer>, JobId)>>,
    /// Wakes the connector.
    sender: mpsc::WeakSender<()>,
    /// Keeps the connector running until the close.
    open: Mutex<Option<mpsc::Sender<()>>>,
    tasks: Arc<Tasks>,
}

impl DialRequests {
    pub(crate) fn new(sender: mpsc::Sender<()>, tasks: Arc<Tasks>) -> Self {
        let open = Mutex::new(Some(sender.clone()));
        Self { new_jobs: Mutex::default(), sender: sender.downgrade(), open, tasks }
    }

    /// Lets the connector end once nothing [keeps it](Self::keep_connector).
    pub(crate) fn close(&self) {
        self.open.lock().take();
    }

    /// Returns a guard that keeps the connector running during a close.
    pub(crate) fn keep_connector(&self) -> impl Sized + use<> {
        self.sender.upgrade()
    }

    pub(crate) fn take_new_jobs(&self) -> Vec<(Arc<Peer>, JobId)> {
        std::mem::take(&mut self.new_jobs.lock())
    }

    /// Requests a conn for `lane`, unless there is one or it is being dialled.
    pub(crate) fn dial_for(&self, peer: &Arc<Peer>, lane: Lane) {
        if let Some(role) = peer.role_to_dial(lane) {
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
        if !peer.better_routes(role).is_empty() {
            self.request_dial(peer, role, DialReason::BetterRoute);
        }
    }

    /// Requests a dial of the addresses that were never dialled, if there are any.
    pub(crate) fn try_untried_routes(&self, peer: &Arc<Peer>, role: ConnRole) {
        if peer.with_routes(|routes| !routes.untried(role.delivery()).is_empty()) {
            self.request_dial(peer, role, DialReason::UntriedRoutes);
        }
    }

    /// Requests a job of the peer's dialer. A closed endpoint dials only for the last messages of `send_to`.
    pub(crate) fn request_dial(&self, peer: &Arc<Peer>, role: ConnRole, reason: DialReason) {
        if self.tasks.is_closed() && !(reason == DialReason::NoConn && peer.has_unsent_addressed())
        {
            return;
        }
        let Some(sender) = self.sender.upgrade() else { return };
        let Some(job) = peer.request_job(role, reason) else { return };
        let new_jobs = &mut *self.new_jobs.lock();
        if new_jobs.len() == new_jobs.capacity() {
            new_jobs.retain(|(peer, _)| !peer.is_forgotten());
            // Otherwise a queue that is full of living peers would be searched for each further job.
            new_jobs.reserve(new_jobs.len());
        }
        new_jobs.push((peer.clone(), job));
        // An error means that the connector is woken already.
        sender.try_send(()).ok();
    }
}
