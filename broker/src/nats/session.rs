//! Runs the conn of a NATS client from its `INFO` to its end.
//!
//! Malformed input gets the reply of nats-server, even if that is none. Clients compare the texts
//! of errors, and most do not connect again after an unknown one.

use std::{net::SocketAddr, pin::pin, sync::Arc, time::Duration};

use data_encoding::BASE64URL_NOPAD;
use rumormill_tcp_socket::Connected;
use rumormill_transport_api::{PeerIdentity, with_causes};
use tokio::{
    io::AsyncWriteExt,
    net::TcpStream,
    sync::watch,
    time::{Instant, timeout, timeout_at},
};

use super::{
    account_files::AccountFiles,
    client_error::ClientError,
    clients::Clients,
    conn::NatsConn,
    credentials::Credentials,
    handshake,
    info::Info,
    input::Input,
    read_loop::ReadLoop,
    server::{Server, State},
    settings::{Protocol, Settings},
    stream::{Stream, TlsAcceptor, WriteHalf},
    write_loop::WriteLoop,
};
use crate::{
    CutReason,
    server::{CloseReason, ConnGuard, Deferred, LINGER_TIMEOUT, Standing, Trust},
};

/// What a conn has from its listener.
#[derive(Clone)]
pub(super) struct Context {
    pub(super) server: Arc<Server>,
    pub(super) clients: Arc<Clients>,
    pub(super) settings: Arc<Settings>,
    pub(super) tls: Option<TlsAcceptor>,
}

struct Session {
    context: Context,
    /// The lame duck mode lasts until this is dropped.
    state: watch::Receiver<State>,
    accounts: watch::Receiver<AccountFiles>,
    guard: ConnGuard,
    info: Info,
}

/// A client that was admitted.
struct Admitted {
    input: Input,
    writer: WriteHalf,
    login: Box<Login>,
}

/// What a client has shown, and what this has proven.
struct Login {
    shown: Credentials,
    proven: Vec<PeerIdentity>,
    trust: Trust,
}

/// Runs a conn to its end, and counts how it ended.
pub(super) async fn run(context: Context, guard: ConnGuard, connected: Connected) {
    let Connected { stream, local, peer, event_loop: _event_loop, .. } = connected;
    let conn = guard.conn.clone();
    let mut state = context.server.state.subscribe();
    let info = Info { conn: conn.id, local, peer };
    let accounts = context.server.accounts.subscribe();
    let mut session = Session { context, state: state.clone(), accounts, guard, info };
    let admitted = tokio::select! {
        biased;
        // Another conn has taken the place of this one.
        () = conn.outbox.woken() => Ok(None),
        _ = state.wait_for(|state| state.is_lame_duck) => Ok(None),
        // Boxed, so that the conn does not keep the memory of its handshake.
        admitted = Box::pin(session.admit(stream)) => admitted,
    };
    let ended = match admitted {
        Ok(Some(admitted)) => session.serve(admitted).await,
        Ok(None) if session.guard.inner.conns.get(conn.id).is_none() => {
            Ok(CloseReason::Cut(CutReason::Handshake))
        }
        // A health check closes its conn without reading the `INFO`, which resets it.
        Ok(None) | Err(ClientError::Io(_)) => Ok(CloseReason::Closed),
        Err(error) => Err(error),
    };
    session.guard.count_end(ended.unwrap_or_else(|error| CloseReason::Cut(error.cut_reason())));
}

/// Tells a client that the broker has too many conns.
pub(super) async fn refuse(context: Context, connected: Connected) {
    let Connected { stream, local, peer, event_loop: _event_loop, .. } = connected;
    let info = Info { conn: crate::ConnId::BROKER, local, peer };
    let info =
        info.encode(&context.server, &context.settings, &context.server.state.borrow(), None);
    let open = handshake::open(stream, local, &info, &context.settings, context.tls.as_ref());
    if let Ok(Ok(Some(stream))) = timeout(LINGER_TIMEOUT, open).await {
        let line = "-ERR 'maximum connections exceeded'\r\n";
        close_with(line, Input::new(stream.reader), stream.writer).await;
    }
}

/// Returns whether both ends of a conn are on the loopback.
pub(super) fn is_on_loopback(local: SocketAddr, peer: SocketAddr) -> bool {
    [local, peer].iter().all(|end| end.ip().to_canonical().is_loopback())
}

impl Session {
    /// Performs the handshake. Returns `None` if the client has left.
    async fn admit(&mut self, stream: TcpStream) -> Result<Option<Admitted>, ClientError> {
        let nonce = BASE64URL_NOPAD.encode(&rand::random::<[u8; 16]>());
        let Context { server, settings, tls, .. } = &self.context;
        let info =
            self.info.encode(server, settings, &self.state.borrow_and_update(), Some(&nonce));
        let accounts = self.accounts.borrow_and_update().clone();
        let deadline = Instant::now() + self.guard.inner.limits().handshake;
        let open = handshake::open(stream, self.info.local, &info, settings, tls.as_ref());
        let opened = timeout_at(deadline, open).await;
        let opened = opened.unwrap_or(Err(ClientError::AuthenticationTimeout));
        let Some(stream) = opened.inspect_err(|error| self.log(error))? else { return Ok(None) };
        let Stream { reader, writer, proof, certificate, is_readable } = stream;
        let mut input = Input::new(reader);
        // Without accounts, a person may take long to type the first operation.
        let (deadline, late) = if accounts.is_empty() {
            (deadline + MAX_SILENT_PINGS * self.ping_interval(), ClientError::Stale)
        } else {
            (deadline, ClientError::AuthenticationTimeout)
        };
        let standing = if !accounts.is_empty() || !certificate.is_empty() {
            Standing::Authenticated
        } else if settings.protocol == Protocol::Tcp
            && is_on_loopback(self.info.local, self.info.peer)
        {
            Standing::Local
        } else {
            Standing::Remote
        };
        let log_in = async {
            let Some(shown) = handshake::credentials(&mut input, &nonce).await? else {
                return Ok(None);
            };
            let shown = Credentials { certificate, ..shown };
            let proven = accounts.check(settings.auth.as_deref(), &shown).await?;
            Ok(Some((shown, proven)))
        };
        match timeout_at(deadline, log_in).await.unwrap_or(Err(late)) {
            Ok(Some((shown, proven))) => {
                if is_readable && !accounts.is_empty() && shown.has_secret() {
                    self.warn_of_plain_login();
                }
                let proofs = proven.iter().cloned().chain(proof).collect();
                let trust = Trust::new(&self.guard.inner, &self.guard.conn, proofs, standing);
                let login = Box::new(Login { shown, proven, trust });
                let is_in_table = self.guard.inner.conns.get(self.guard.conn.id).is_some();
                Ok(is_in_table.then_some(Admitted { input, writer, login }))
            }
            Ok(None) => Ok(None),
            Err(error) => {
                self.log(&error);
                close_with(error.reply().unwrap_or_default(), input, writer).await;
                Err(error)
            }
        }
    }

    /// Runs both loops, and closes the conn.
    async fn serve(&mut self, admitted: Admitted) -> Result<CloseReason, ClientError> {
        let Admitted { mut input, writer, mut login } = admitted;
        let Context { server, settings, clients, .. } = self.context.clone();
        let conn =
            Arc::new(NatsConn::new(&server, &self.guard.conn, settings.protocol, self.info.peer));
        let listed = clients.insert(&conn);
        let mut writing = pin!(WriteLoop::new(&conn, writer).run());
        let (ended, is_writing) = tokio::select! {
            ended = &mut writing => (ended, false),
            ended = self.read(&conn, &mut input, &mut login) => (ended, true),
        };
        self.guard.remove_from_topics();
        drop(listed);
        if matches!(ended, Err(ClientError::SlowConsumer)) {
            clients.count_slow_consumer();
        }
        if let Err(error) = &ended {
            self.log(error);
            error.reply().into_iter().for_each(|line| conn.outbox.push_line(line));
        }
        let while_closing = &server.inner.counters.while_closing;
        if matches!(ended, Err(ClientError::Io(_) | ClientError::SlowConsumer)) {
            // Nothing after malformed input can be counted.
            let _ = input.count_arrived(while_closing);
        } else {
            Deferred::new(&self.guard.inner).close(&self.guard.conn, CloseReason::Closed);
            let write_rest = async {
                if is_writing {
                    drop(writing.await)
                }
            };
            let finish = async { tokio::join!(input.count_rest(while_closing), write_rest) };
            drop(timeout(LINGER_TIMEOUT, finish).await);
        }
        ended
    }

    /// Runs the read loop until the client has closed the conn, or has to be cut.
    async fn read(
        &mut self,
        conn: &Arc<NatsConn>,
        input: &mut Input,
        login: &mut Login,
    ) -> Result<CloseReason, ClientError> {
        let mut read_loop = ReadLoop::new(conn, self.ping_interval());
        tokio::select! {
            // The options of the `CONNECT` are known before the first change.
            biased;
            () = conn.outbox.overflowed() => Err(ClientError::SlowConsumer),
            ended = read_loop.run(input) => ended.map(|()| CloseReason::Closed),
            error = self.follow_changes(conn, login) => Err(error),
        }
    }

    /// Sends an `INFO` whenever it has changed, until the credentials are not valid any more.
    async fn follow_changes(&mut self, conn: &NatsConn, login: &mut Login) -> ClientError {
        let Self { context, state, accounts, info, .. } = self;
        loop {
            tokio::select! {
                Ok(()) = state.changed() => if conn.options().updates {
                    let state = state.borrow_and_update();
                    conn.outbox.push_line(info.encode(&context.server, &context.settings, &state, None));
                },
                Ok(()) = accounts.changed() => {
                    let accounts = accounts.borrow_and_update().clone();
                    let checked = Box::pin(accounts.check(context.settings.auth.as_deref(), &login.shown)).await;
                    if !checked.is_ok_and(|identities| identities == login.proven) {
                        return ClientError::Authorization;
                    }
                }
                () = login.trust.lost() => return ClientError::Trust,
            }
        }
    }

    fn ping_interval(&self) -> Duration {
        self.context.settings.ping_interval
    }

    fn warn_of_plain_login(&self) {
        self.context.server.plain_client_login.call_once(|| {
            tracing::warn!(
                conn = %self.guard.conn.label(),
                "a NATS client has sent its password or token without TLS, so the network can read it; \
                 give the listener the options cert and key"
            );
        });
    }

    fn log(&self, error: &ClientError) {
        let conn = &self.guard.conn;
        let reason = with_causes(error);
        let what = match error.cut_reason() {
            CutReason::Broken => {
                return tracing::debug!(conn = %conn.label(), reason, "a conn ends");
            }
            // A health check may keep its conn open, and send nothing.
            _ if matches!(error, ClientError::AuthenticationTimeout) => {
                "a NATS client has not logged in"
            }
            CutReason::Handshake | CutReason::Unproven => "a NATS client is refused",
            CutReason::Idle | CutReason::Lagging => "a slow NATS client is cut",
            _ => "a NATS client that breaks the protocol is cut",
        };
        self.context.server.warn_of_end(conn, what, &reason);
    }
}

/// Sends a last line, and waits a short time until the client has closed the conn, too.
async fn close_with(line: &str, input: Input, mut writer: WriteHalf) {
    let close = async {
        if writer.write_all(line.as_bytes()).await.is_ok() && writer.shutdown().await.is_ok() {
            input.discard_rest().await;
        }
    };
    drop(timeout(LINGER_TIMEOUT, close).await);
}

/// For so many intervals of `PING`s, a client that needs no credentials may send nothing.
const MAX_SILENT_PINGS: u32 = 3;
