//! The task that keeps a broker attached to one of its hubs.

use std::{
    collections::HashSet,
    mem,
    pin::pin,
    sync::{Arc, atomic::Ordering::Relaxed},
    time::Duration,
};

use rand::seq::SliceRandom;
use rumormill_endpoint::{Jitter, Retry};
use rumormill_primitives::task::Boxed;
use rumormill_transport_api::with_causes;
use tokio::{
    sync::oneshot,
    time::{Instant, sleep_until, timeout},
};

use super::{
    Uplink,
    error::HubError,
    handshake::{self, Accepted},
    hub_info::HubInfo,
    read_loop::ReadLoop,
    refusals::Refusals,
    settings::Hub,
    write_loop::WriteLoop,
};
use crate::{
    TopicName,
    nats::{Server, reserved::INBOX_PREFIX, server::HubTraits},
    server::{ConnGuard, LINGER_TIMEOUT},
};

struct Driver {
    server: Arc<Server>,
    uplink: Arc<Uplink>,
    /// The name of the broker at the hub.
    name: String,
    /// The other servers that the last hub has named.
    siblings: Vec<Hub>,
    /// What was logged since the last conn that has lasted.
    logged: HashSet<String>,
    /// The last permissions that were logged.
    permissions: String,
    refusals: Refusals,
    /// Rounds over all hubs since the last conn that has lasted.
    failed_rounds: u32,
    /// Dropped when the first round has a result.
    first_round: Option<oneshot::Sender<()>>,
}

/// Attaches the broker, and again whenever its conn is lost, until the broker stops.
pub(super) fn run(
    server: Arc<Server>,
    uplink: Arc<Uplink>,
    tried: oneshot::Sender<()>,
) -> Boxed<()> {
    Box::pin(async move {
        let mut driver = Driver {
            name: uplink.settings.name.clone().unwrap_or_else(|| unique_name("rumormill", &server)),
            server,
            uplink,
            siblings: Vec::new(),
            logged: HashSet::new(),
            permissions: String::new(),
            refusals: Refusals::default(),
            failed_rounds: 0,
            first_round: Some(tried),
        };
        let mut stopping = driver.server.inner.stopping.subscribe();
        loop {
            let (hub, accepted) = tokio::select! {
                biased;
                _ = stopping.wait_for(|is_stopping| *is_stopping) => return,
                connected = Box::pin(driver.connect()) => connected,
            };
            let began = Instant::now();
            let ended = driver.serve(&hub, accepted).await;
            driver.server.is_attached.store(false, Relaxed);
            driver.uplink.status.lock().hub = None;
            let Err(error) = ended else { return };
            if began.elapsed() >= MIN_STABLE_TIME {
                driver.logged.clear();
                driver.failed_rounds = 0;
            }
            driver.failed_rounds = driver.failed_rounds.saturating_add(1);
            driver.fail(&hub, &error, "the uplink is lost; local traffic goes on");
            driver.server.inner.report_gap(|name| driver.uplink.imports(&driver.server, name));
        }
    })
}

impl Driver {
    /// Tries all hubs in a random order, until one accepts the broker.
    async fn connect(&mut self) -> (Hub, Accepted) {
        loop {
            let wait = RETRY.wait(self.failed_rounds, &mut rand::rng());
            sleep_until(Instant::now() + wait).await;
            let mut hubs = self.uplink.settings.hubs.clone();
            hubs.extend(self.siblings.iter().cloned());
            hubs.shuffle(&mut rand::rng());
            for hub in hubs {
                match handshake::connect(&self.server, &self.uplink.settings, &hub, &self.name)
                    .await
                {
                    Ok(accepted) => return (hub, accepted),
                    Err(error) => {
                        self.fail(&hub, &error.in_login(), "the broker cannot attach to the hub")
                    }
                }
            }
            self.failed_rounds = self.failed_rounds.saturating_add(1);
            self.first_round = None;
        }
    }

    /// Runs both loops of a conn. Returns `Ok` if the broker has closed it, because it stops.
    async fn serve(&mut self, hub: &Hub, accepted: Accepted) -> Result<(), HubError> {
        let Accepted { mut input, writer, mut info, demand } = accepted;
        self.refusals.apply(&mut info);
        let server = self.server.clone();
        let uplink = self.uplink.clone();
        let inner = &server.inner;
        let conn = inner.conns.insert(hub.addr.clone(), usize::MAX, Instant::now());
        let guard = ConnGuard { inner: inner.clone(), conn: conn.ok_or(HubError::Memory)? };
        guard.conn.set_identity(uplink.identity.clone());
        if inner.is_stopping() {
            return Ok(());
        }
        uplink.outbox.open(&guard.conn, &info);
        let earlier = mem::replace(&mut *uplink.demand.write(), demand);
        drop(earlier);
        uplink.report_peers(&server);
        self.take_over(&info);
        let write_loop = WriteLoop::new(&server, &uplink, &guard.conn, &info, writer);
        let mut read_loop = ReadLoop::new(&server, &uplink, &guard.conn, info);
        let reading = read_loop.run(&mut input, || self.on_attached(hub));
        let ended = run_loops(reading, write_loop.run()).await;
        let ended = ended.map_err(|error| read_loop.explain(error));
        let longest = uplink.outbox.close();
        if let Err(error) = &ended {
            self.refusals.learn(error, longest);
        }
        let urls = read_loop.into_info().urls.unwrap_or_default();
        self.siblings = urls.iter().filter_map(|url| hub.sibling(url)).collect();
        self.siblings.retain(|it| !uplink.settings.hubs.iter().any(|hub| hub.addr == it.addr));
        if ended.is_ok() {
            drop(timeout(LINGER_TIMEOUT, input.discard_rest()).await);
        }
        ended
    }

    /// Lets clients know what the hub can do, and logs what it does not permit.
    fn take_over(&mut self, info: &HubInfo) {
        let HubInfo { version, max_payload, has_jetstream, api_level, import, export, .. } =
            info.clone();
        self.uplink.status.lock().hub_version = Some(version.clone());
        self.server.set_hub(HubTraits { version, max_payload, has_jetstream, api_level });
        let permissions = format!("subscribe to {import}, and publish to {export}");
        if !(import.is_open() && export.is_open()) && permissions != self.permissions {
            tracing::warn!(
                "the hub lets this broker {permissions}; for other subjects to cross, change the \
                 permissions of its user there"
            );
        }
        self.permissions = permissions;
    }

    /// Called when the hub has the broker's subscriptions, before its first message.
    fn on_attached(&mut self, hub: &Hub) {
        if self.first_round.take().is_none() {
            // Requests in flight were published after the loss, so they have missed no reply.
            let uplink = &self.uplink;
            let server = &self.server;
            let is_affected = |it: &TopicName| {
                !it.as_str().starts_with(INBOX_PREFIX) && uplink.imports(server, it)
            };
            server.inner.report_gap(is_affected);
        }
        self.server.is_attached.store(true, Relaxed);
        let mut status = self.uplink.status.lock();
        status.hub = Some(hub.addr.clone());
        status.problem = None;
        status.attachments += 1;
        drop(status);
        tracing::info!(hub = %hub.addr, "the broker is attached to the hub");
    }

    fn fail(&mut self, hub: &Hub, error: &HubError, what: &str) {
        if let (HubError::DuplicateName, Some(name)) = (error, &self.uplink.settings.name) {
            // With the same name, the two brokers would evict each other for ever.
            self.name = unique_name(name, &self.server);
        }
        let reason = with_causes(error);
        let problem = format!("{}: {reason}", hub.addr);
        if self.logged.len() < MAX_LOGGED && self.logged.insert(problem.clone()) {
            tracing::warn!(hub = %hub.addr, reason, "{what}");
        }
        let mut status = self.uplink.status.lock();
        status.problem = Some(problem);
        status.failures += 1;
    }
}

/// Returns a name that no other broker has.
fn unique_name(prefix: &str, server: &Server) -> String {
    format!("{prefix}-{}", server.id)
}

/// Runs both loops of a conn until one has ended.
async fn run_loops(
    reading: impl Future<Output = HubError>,
    writing: impl Future<Output = Result<(), HubError>>,
) -> Result<(), HubError> {
    let mut reading = pin!(reading);
    let written = tokio::select! {
        biased;
        error = &mut reading => return Err(error),
        written = writing => written,
    };
    if matches!(written, Err(HubError::Closed | HubError::Io(_))) {
        // The reason may be among what is not read yet.
        drop(timeout(LINGER_TIMEOUT, reading).await);
    }
    written
}

impl Uplink {
    /// Returns whether messages of a name or a pattern can come from the hub.
    fn imports(&self, server: &Server, name: &TopicName) -> bool {
        !self.settings.import.narrow(name).is_empty()
            && server.inner.is_open_to(name, &self.identity)
    }

    /// Reports the brokers that share all subjects with this one.
    pub(super) fn report_peers(&self, server: &Server) {
        if self.settings.shares_all() {
            let demand = self.demand.read();
            server.peers.send_if_modified(|peers| {
                let has_changed = *peers != demand.peers;
                peers.clone_from(&demand.peers);
                has_changed
            });
        }
    }
}

const RETRY: Retry = Retry {
    attempts: u32::MAX,
    base: Duration::from_millis(50),
    cap: Duration::from_secs(2),
    jitter: Jitter::Half,
};
/// After a conn that has lasted so long, the back-off begins again, and so does the log of problems.
const MIN_STABLE_TIME: Duration = Duration::from_secs(5);
/// Further problems are not logged until a conn has lasted.
const MAX_LOGGED: usize = 256;
