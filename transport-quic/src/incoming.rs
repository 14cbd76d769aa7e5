//! Does the handshakes with the dialers of a listener, within limits.

use std::{collections::HashMap, future::Future, net::SocketAddr, sync::Arc, time::Duration};

use quinn::{Connection, ConnectionError, Endpoint, Incoming};
use rumormill_identity::tls::{CertificateWatch, Tls};
use rumormill_primitives::sync::{Mutex, MutexGuard};
use rumormill_transport_api::{Counters, PeerIdentity, Result};
use tokio::{
    sync::mpsc,
    task::{AbortHandle, JoinError, JoinSet, yield_now},
    time::{Instant, timeout},
};

use crate::{
    QuicConn, Settings,
    admission::{
        AddressValidation, Admission, AdmissionLimits, ConnectionPermit, Decision, HandshakeId,
        Source,
    },
    config::ServerConfigs,
    connection_driver::ConnectionDriver,
    early_conn::{EarlyAcceptor, EarlyCounters, FirstConn},
    failure::{FULL, UNPROVEN},
    full_mtu_hosts::FullMtuHosts,
    initial_conns::initial_conns,
    settings::MAX_EARLY_BYTES,
    shared_connection::{peer_certificates, refuse},
    socket::{Socket, addr, addrs},
};

/// The task of a listener that does the handshakes. The listener aborts it when it is dropped.
pub(crate) struct IncomingHandshakes {
    endpoint: Endpoint,
    local: SocketAddr,
    settings: Settings,
    early: EarlyLimit,
    server: ServerConfigs,
    full_mtu_hosts: Arc<FullMtuHosts>,
    tls: Tls,
    counters: Arc<Counters>,
    inbox: mpsc::Sender<QuicConn>,
    admission: Arc<Mutex<Admission>>,
    handshakes: JoinSet<HandshakeResult>,
    pending: HashMap<HandshakeId, (AbortHandle, CertificateWatch)>,
}

/// The limit of requests that a listener accepts before the handshakes of their dialers are done.
pub(crate) struct EarlyLimit {
    /// 0: it accepts none.
    pub(crate) bytes: usize,
    pub(crate) counters: Arc<EarlyCounters>,
}

/// The result of a handshake.
struct HandshakeResult {
    id: HandshakeId,
    from: SocketAddr,
    outcome: Outcome,
}

type Outcome = std::result::Result<(Connection, FirstConn), ConnectionError>;

impl IncomingHandshakes {
    pub(crate) fn new(
        socket: &Socket,
        settings: Settings,
        early: EarlyLimit,
        server: ServerConfigs,
        tls: Tls,
        counters: Arc<Counters>,
        inbox: mpsc::Sender<QuicConn>,
    ) -> Self {
        let limits = AdmissionLimits::new(&settings, early.bytes);
        let admission = Arc::new(Mutex::new(Admission::new(limits)));
        Self {
            endpoint: socket.endpoint().clone(),
            local: socket.local(),
            settings,
            early,
            server,
            full_mtu_hosts: Arc::default(),
            tls,
            counters,
            inbox,
            admission,
            handshakes: JoinSet::new(),
            pending: HashMap::new(),
        }
    }

    /// Handles dialers until the endpoint fails, which happens when its runtime ends.
    pub(crate) async fn run(mut self) {
        loop {
            tokio::select! {
                biased;
                Some(result) = self.handshakes.join_next() => self.on_handshake_done(result),
                incoming = self.endpoint.accept() => match incoming {
                    Some(incoming) => self.receive(incoming),
                    None => return,
                },
            }
            // Yields, so that a flood of first packets does not starve the connections.
            yield_now().await;
        }
    }

    fn receive(&mut self, incoming: Incoming) {
        let source = Source::of(incoming.remote_address().ip());
        let address = if incoming.remote_address_validated() {
            AddressValidation::Validated
        } else {
            AddressValidation::Unvalidated
        };
        let decision = lock(&self.admission).decide(source, address, Instant::now());
        match decision {
            Decision::Admit { id, replaced } => {
                if let Some((replaced, _)) = replaced.and_then(|id| self.pending.remove(&id)) {
                    self.counters.conns_evicted.add(1);
                    replaced.abort();
                }
                self.start_handshake(id, incoming);
            }
            Decision::Ignore => {
                self.counters.conns_refused.add(1);
                incoming.ignore();
            }
            Decision::Retry => {
                // This fails only if the address is already validated.
                let _ = incoming.retry();
            }
            Decision::Refuse => {
                self.counters.conns_refused.add(1);
                incoming.refuse();
            }
        }
    }

    fn start_handshake(&mut self, id: HandshakeId, incoming: Incoming) {
        let from = incoming.remote_address();
        let search = self.full_mtu_hosts.search(from.ip());
        let conns = initial_conns(incoming.orig_dst_cid(), &self.settings);
        let config = self.server.accepted(&self.first_settings(), conns, search);
        let watch = self.tls.watch();
        match incoming.accept_with(config) {
            Ok(connecting) => {
                let handshake_timeout = self.settings.handshake;
                let task = match self.early_acceptor(id) {
                    None => self.handshakes.spawn(handshake(id, from, handshake_timeout, async {
                        Ok((connecting.await?, FirstConn::None))
                    })),
                    Some(acceptor) => {
                        let connecting = acceptor.handshake(connecting);
                        self.handshakes.spawn(handshake(id, from, handshake_timeout, connecting))
                    }
                };
                self.pending.insert(id, (task, watch));
            }
            Err(error) => self.failed(id, from, &error),
        }
    }

    /// Returns the settings of a connection until its handshake is done.
    fn first_settings(&self) -> Settings {
        match self.early.bytes {
            0 => self.settings,
            _ => Settings { peer_window: MAX_EARLY_BYTES, ..self.settings },
        }
    }

    fn early_acceptor(&self, id: HandshakeId) -> Option<EarlyAcceptor> {
        (self.early.bytes > 0).then(|| EarlyAcceptor {
            id,
            local: self.local,
            settings: self.settings,
            admission: self.admission.clone(),
            counters: self.early.counters.clone(),
            inbox: self.inbox.clone(),
        })
    }

    fn on_handshake_done(&mut self, result: std::result::Result<HandshakeResult, JoinError>) {
        // A handshake that was replaced has already been removed.
        let Ok(HandshakeResult { id, from, outcome }) = result else { return };
        // It may have been replaced just as it ended. Its permit is gone then, so it is refused.
        let watch = self.pending.remove(&id).map_or_else(|| self.tls.watch(), |(_, watch)| watch);
        match outcome {
            Ok((connection, first)) => self.connected(id, connection, first, watch),
            Err(error) => self.failed(id, from, &error),
        }
    }

    fn connected(
        &mut self,
        id: HandshakeId,
        connection: Connection,
        first: FirstConn,
        watch: CertificateWatch,
    ) {
        let Some(source) = lock(&self.admission).connected(id) else {
            self.counters.conns_refused.add(1);
            return connection.close(FULL, b"");
        };
        let permit = ConnectionPermit::new(self.admission.clone(), source);
        let chain = peer_certificates(&connection);
        match self.tls.dialer_identity(&chain) {
            Ok(proof) => match self.connection_driver(connection.clone(), proof, permit) {
                Ok(driver) => {
                    let hosts = self.full_mtu_hosts.clone();
                    let maximum = self.settings.mtu;
                    let watch = watch.accepted(&chain, refuse(connection.clone()));
                    tokio::spawn(async move {
                        driver.run(first).await;
                        drop(watch);
                        hosts.learn(&connection, maximum);
                    });
                }
                Err(error) => tracing::error!(%error, "a connection has no address"),
            },
            Err(_) => {
                self.counters.conns_vanished.add(1);
                connection.close(UNPROVEN, b"");
            }
        }
    }

    fn connection_driver(
        &self,
        connection: Connection,
        proof: PeerIdentity,
        permit: ConnectionPermit,
    ) -> Result<ConnectionDriver> {
        let (local, remote) = addrs(self.local, &connection)?;
        let inbox = self.inbox.clone();
        Ok(ConnectionDriver::new(connection, inbox, local, remote, proof, self.settings, permit))
    }

    fn failed(&self, id: HandshakeId, from: SocketAddr, error: &ConnectionError) {
        lock(&self.admission).failed(id);
        self.counters.conns_vanished.add(1);
        if let Ok(from) = addr(from) {
            self.tls.log_refusal(&from, &crate::failure::of_dial(&from, error));
        }
        let error = crate::failure::of_connection(error);
        tracing::debug!(%error, "a handshake failed");
    }
}

async fn handshake(
    id: HandshakeId,
    from: SocketAddr,
    handshake_timeout: Duration,
    connecting: impl Future<Output = Outcome>,
) -> HandshakeResult {
    let outcome =
        timeout(handshake_timeout, connecting).await.unwrap_or(Err(ConnectionError::TimedOut));
    HandshakeResult { id, from, outcome }
}

fn lock(admission: &Mutex<Admission>) -> MutexGuard<'_, Admission> {
    admission.lock()
}
