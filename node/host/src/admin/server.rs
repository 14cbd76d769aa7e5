//! The admin server of a node or a broker, as these hold it: where it listens, and how it stops.

mod hooks;

#[cfg(windows)]
mod named_pipe;
#[cfg(unix)]
mod socket_file;

use std::{
    io,
    net::SocketAddr,
    path::{Path, PathBuf},
};

use rumormill_primitives::{
    sync::{Mutex, MutexGuard},
    task::boxed,
};
use rumormill_transport_api::bind_error;
use socket2::SockRef;
use tokio::{
    net::TcpListener,
    sync::watch,
    time::{Duration, timeout},
};

use crate::config;

pub use hooks::{Hooks, Reload};
pub(crate) use hooks::{MirroredBroadcast, MirroredMessage, OpenCall, ReloadRecord};
#[cfg(windows)]
use named_pipe::{
    SocketListener, SocketPath, keep_inherited, listen as listen_at_socket, listen_for_group,
};
#[cfg(unix)]
pub use socket_file::inherit;
#[cfg(unix)]
use socket_file::{
    SocketListener, SocketPath, keep_inherited, listen as listen_at_socket, listen_for_group,
};

/// Why the admin server does not start. Nothing is left open, and no file is left behind.
#[derive(thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// Another process listens at the socket.
    #[error("{} is the socket of a running process; end that, or choose another path", .path.display())]
    InUse {
        /// The path of the socket.
        path: Box<Path>,
    },
    /// The system reported an error.
    #[error("{doing} failed")]
    Io {
        /// The operation that failed.
        doing: Box<str>,
        /// The cause.
        source: io::Error,
    },
    /// The admin API is to listen at TCP, and no token protects it.
    #[error("administration by TCP needs a token; name its file by admin.token")]
    NoToken,
    /// A path cannot be used.
    #[error("{} {problem}", .path.display())]
    Path {
        /// The path.
        path: Box<Path>,
        /// The reason, and how to correct it.
        problem: Box<str>,
    },
}

rumormill_primitives::readable_debug!(Error);

/// Holds the admin server of a node or a broker; empty before the start and after the stop.
#[derive(Debug, Default)]
pub(crate) struct AdminHandle(Mutex<Option<AdminServer>>);

/// The admin server of a node or a broker. Dropping it stops it: the socket file is removed at
/// once, no further conn is accepted, and open requests have a second to get their response.
#[derive(Debug)]
pub(crate) struct AdminServer {
    socket: Option<SocketPath>,
    service_socket: Option<SocketPath>,
    tcp: Option<SocketAddr>,
    hooks: Hooks,
    shutdown: watch::Sender<bool>,
}

/// The listeners of an admin server, from which its conns are accepted.
#[derive(Debug)]
pub(crate) struct AdminListeners {
    pub(crate) socket: Option<SocketListener>,
    pub(crate) service_socket: Option<SocketListener>,
    pub(crate) tcp: Option<TcpListener>,
    /// Whether a service manager has opened the socket.
    is_inherited: bool,
}

impl Error {
    fn io(doing: impl Into<Box<str>>, source: io::Error) -> Self {
        Self::Io { doing: doing.into(), source }
    }
}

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
        tokio::spawn(boxed(async move {
            server.stopped().await;
            has_stopped.send_replace(true);
        }));
    }

    fn lock(&self) -> MutexGuard<'_, Option<AdminServer>> {
        self.0.lock()
    }
}

impl AdminServer {
    /// Listens at the configured addresses. Must be called inside a tokio runtime.
    ///
    /// # Errors
    /// [`Error`]; nothing is left behind.
    ///
    /// # Cancel safety
    /// Dropping the future leaves nothing behind.
    pub(crate) async fn listen(config: &config::Admin) -> Result<(Self, AdminListeners), Error> {
        let (addr, tcp) = match config.tcp {
            Some(addr) => listen(addr).await.map(|(addr, tcp)| (Some(addr), Some(tcp)))?,
            None => (None, None),
        };
        let (socket, listener) = match config.socket.as_deref() {
            Some(path) => {
                listen_at_socket(path).map(|(socket, listener)| (socket, Some(listener)))?
            }
            None => (None, None),
        };
        let is_inherited = socket.is_none();
        let mut listeners =
            AdminListeners { socket: listener, service_socket: None, tcp, is_inherited };
        let for_services = config.service_socket.as_deref().map(listen_for_group).transpose()?;
        let service_socket;
        (service_socket, listeners.service_socket) = for_services.unzip();
        let shutdown = watch::Sender::new(false);
        Ok((Self { socket, service_socket, tcp: addr, hooks: Hooks::new(), shutdown }, listeners))
    }

    /// Connects the program to the admin API.
    pub(crate) fn hooks(&self) -> Hooks {
        self.hooks.clone()
    }

    /// The path of the socket, if the server has made one.
    pub(crate) fn socket(&self) -> Option<&Path> {
        self.socket.as_ref().map(SocketPath::path)
    }

    /// The TCP address, as bound, if there is one.
    pub(crate) fn tcp(&self) -> Option<SocketAddr> {
        self.tcp
    }

    /// Becomes true when the server stops. The tasks of the server hold this until they have ended.
    pub(crate) fn shutdown(&self) -> watch::Receiver<bool> {
        self.shutdown.subscribe()
    }

    /// Stops the server, as dropping it does. The socket file is removed when this returns.
    pub(crate) fn stop(&mut self) {
        drop(self.socket.take());
        drop(self.service_socket.take());
        self.shutdown.send_replace(true);
    }

    /// Waits until the requests that were open at the stop have their response, for a second at
    /// most. Cancel-safe.
    pub(crate) async fn stopped(&self) {
        timeout(SHUTDOWN_TIMEOUT, self.shutdown.closed()).await.unwrap_or_default();
    }
}

impl Drop for AdminListeners {
    /// If the node or broker has not started, a socket that was handed over to the process is kept for the next one.
    fn drop(&mut self) {
        if let Some(socket) = self.socket.take().filter(|_| self.is_inherited) {
            keep_inherited(socket);
        }
    }
}

impl Drop for AdminServer {
    fn drop(&mut self) {
        self.stop();
    }
}

async fn listen(addr: SocketAddr) -> Result<(SocketAddr, TcpListener), Error> {
    let failure = |source| Error::io(format!("listening at {addr}"), source);
    let listener = TcpListener::bind(addr).await.map_err(|it| failure(bind_error(addr, it)))?;
    // The default holds 128 conns. A further one of a burst would try again only after a second.
    SockRef::from(&listener).listen(BACKLOG).map_err(failure)?;
    Ok((listener.local_addr().map_err(failure)?, listener))
}

/// The conns that wait to be accepted, if the system allows so many.
const BACKLOG: i32 = 4096;
/// How long open requests may take once the server stops.
pub(crate) const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(1);
