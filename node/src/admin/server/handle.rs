//! The place of the admin server in a node or a broker, from start to stop.

use std::{net::SocketAddr, path::PathBuf};

use rumormill_transport_api::sync::{Mutex, MutexGuard};
use tokio::sync::watch;

use super::{AdminServer, Hooks};

/// Holds the admin server of a node or a broker; empty before the start and after the stop.
#[derive(Debug, Default)]
pub(crate) struct AdminHandle(Mutex<Option<AdminServer>>);

impl AdminHandle {
    pub(crate) fn set(&self, server: AdminServer) {
        *self.lock() = Some(server);
    }

    pub(crate) fn hooks(&self) -> Option<Hooks> {
        self.lock().as_ref().map(AdminServer::hooks)
    }

    pub(crate) fn socket(&self) -> Option<PathBuf> {
        self.lock().as_ref()?.socket().map(Into::into)
    }

    pub(crate) fn tcp(&self) -> Option<SocketAddr> {
        self.lock().as_ref()?.tcp()
    }

    /// Stops the server, and sets `has_stopped` once its open requests have their response: among
    /// them may be the one that asked for the stop.
    pub(crate) fn stop(&self, has_stopped: watch::Sender<bool>) {
        let Some(mut server) = self.lock().take() else {
            has_stopped.send_replace(true);
            return;
        };
        server.stop();
        tokio::spawn(async move {
            server.stopped().await;
            has_stopped.send_replace(true);
        });
    }

    fn lock(&self) -> MutexGuard<'_, Option<AdminServer>> {
        self.0.lock()
    }
}
