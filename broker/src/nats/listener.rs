//! Listens for NATS clients.

use std::sync::Arc;

use rumormill_primitives::task::Boxed;
use rumormill_registry::Error as RegistryError;
use rumormill_tcp_socket::{Connected, ListeningSocket};
use rumormill_transport_api::{Addr, AddrUse, Backoff, Error, HostPort};
use tokio::sync::watch;

use super::{
    account_files::AccountFile,
    clients::Clients,
    monitor,
    server::{Server, State},
    session::{self, Context},
    settings::{Protocol, Settings},
    stream::TlsAcceptor,
};
use crate::{ListenError, server::ListenerGuard};

struct Listener {
    socket: ListeningSocket,
    context: Context,
}

/// Checks that a broker can listen at a `nats://`, `nats+ws://` or `nats+http://` address, and reads the files that it names. Opens
/// no socket.
///
/// # Errors
/// [`Error::Address`] or [`Error::Option`].
pub fn check_addr(addr: &Addr) -> Result<(), Error> {
    HostPort::parse_for_stream(addr, AddrUse::Listen)?;
    let settings = Settings::of(addr)?;
    AccountFile::of(&settings)?;
    settings.tls.as_ref().map(TlsAcceptor::load).transpose().map(drop)
}

/// Listens at an address and serves its conns. Cancel-safe: nothing is bound unless it returns.
pub(crate) async fn listen(
    server: &Arc<Server>,
    clients: &Arc<Clients>,
    addr: &Addr,
) -> Result<Addr, ListenError> {
    if server.state.borrow().is_lame_duck {
        return Err(ListenError::Stopped);
    }
    let listener = Listener::bind(server, clients, addr).await.map_err(RegistryError::from)?;
    let bound = listener.socket.addr().clone();
    let guard = ListenerGuard::new(&server.inner, bound.clone());
    // The monitoring routes outlast the lame duck mode, and report it.
    let state =
        (listener.context.settings.protocol != Protocol::Monitor).then(|| server.state.subscribe());
    server.inner.spawn(listener.run(guard, state)).map(|_| bound).ok_or(ListenError::Stopped)
}

impl Listener {
    async fn bind(
        server: &Arc<Server>,
        clients: &Arc<Clients>,
        addr: &Addr,
    ) -> Result<Self, Error> {
        let settings = Settings::of(addr)?;
        let accounts = AccountFile::of(&settings)?;
        let tls = settings.tls.as_ref().map(TlsAcceptor::load).transpose()?;
        let socket =
            ListeningSocket::bind(settings.protocol.scheme(), addr, settings.tcp, Arc::default())
                .await?;
        let socket = socket.with_event_loops(settings.event_loops)?;
        if let Some(tls) = &tls {
            tls.report_to(&server.inner.expiry);
        }
        if let Some(accounts) = accounts {
            accounts.add_to(server);
        }
        let context = Context {
            server: server.clone(),
            clients: clients.clone(),
            settings: settings.into(),
            tls,
        };
        Ok(Self { socket, context })
    }

    /// Admits conns until `state` says that the broker is about to stop, or until it stops.
    fn run(mut self, guard: ListenerGuard, mut state: Option<watch::Receiver<State>>) -> Boxed<()> {
        Box::pin(async move {
            let _guard = guard;
            let mut backoff = Backoff::default();
            let mut stopping = self.context.server.inner.stopping.subscribe();
            loop {
                let accept = async {
                    backoff.wait().await;
                    self.socket.accept().await
                };
                let lame_duck = async {
                    state.as_mut()?.wait_for(|state| state.is_lame_duck).await.ok().map(drop)
                };
                // Cancel-safe: all three are.
                let accepted = tokio::select! {
                    biased;
                    Some(()) = lame_duck => return,
                    _ = stopping.wait_for(|is_stopping| *is_stopping) => return,
                    accepted = accept => accepted,
                };
                match accepted {
                    Ok(connected) => {
                        backoff.succeeded();
                        self.admit(connected);
                    }
                    Err(error) => {
                        self.context.server.inner.counters.failed_accepts.add(1);
                        backoff.report(&error);
                    }
                }
            }
        })
    }

    fn admit(&self, connected: Connected) {
        let inner = &self.context.server.inner;
        let context = self.context.clone();
        let protocol = context.settings.protocol;
        // Like refusals, requests are bounded by their number, and take no place of a client.
        let short_task = if protocol == Protocol::Monitor {
            inner.spawn(monitor::serve(context, connected))
        } else if let Ok(remote) = Addr::new(protocol.scheme(), &connected.peer.to_string())
            && let Some(guard) = inner.add_conn(&remote)
        {
            let runtime = connected.event_loop.as_ref().map(|it| it.runtime().clone());
            inner.spawn_on(runtime.as_ref(), session::run(context, guard, connected));
            None
        } else {
            inner.spawn(session::refuse(context, connected))
        };
        short_task.into_iter().for_each(|task| inner.rejections.push(task));
    }
}
