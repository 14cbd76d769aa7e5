//! Resolves the host names in the addresses to join, each in a task of its own.

use std::{collections::BTreeSet, future::pending, io, pin::Pin, sync::Arc, time::Duration};

use rumormill_registry::Registry;
use rumormill_transport_api::{Addr, HostPort};
use tokio::{task::JoinSet, time::timeout};

use super::{reason::Reason, status::JoinStatus};

/// Finds the addresses that a host name stands for.
pub(super) trait Resolver: Send + Sync {
    /// Returns the look-up of the name in `addr`; `None` if `addr` is dialled as it is.
    fn look_up(&self, addr: &Addr) -> Option<Lookup>;
}

/// The addresses of a name, once they are known. Each remembers the name, for transports that verify it.
pub(super) type Lookup = Pin<Box<dyn Future<Output = io::Result<Vec<Addr>>> + Send>>;

impl Resolver for Registry {
    fn look_up(&self, addr: &Addr) -> Option<Lookup> {
        let name = self.describe_addr(addr).ok()?.name_to_look_up()?.clone();
        // The name of a network interface is resolved by the transport.
        if matches!(&name, HostPort::Name { host, .. } if host.contains('%')) {
            return None;
        }
        let addr = addr.clone();
        Some(Box::pin(async move {
            let sockets = name.resolve_all().await?.into_iter();
            Ok(sockets.filter_map(|socket| addr.resolved_to(socket).ok()).collect())
        }))
    }
}

/// The look-ups that are under way, at most one for each address. Dropping it ends them.
pub(super) struct Lookups {
    resolver: Arc<dyn Resolver>,
    status: Arc<JoinStatus>,
    /// After how long a look-up is reported as slow.
    slow_after: Duration,
    running: BTreeSet<Addr>,
    tasks: JoinSet<(Addr, Result<Vec<Addr>, String>)>,
}

/// How long a look-up may take. A resolver waits 5 s for a name server that is down, and does so again
/// for each search domain.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(60);

impl Lookups {
    pub(super) fn new(
        resolver: Arc<dyn Resolver>,
        status: Arc<JoinStatus>,
        slow_after: Duration,
    ) -> Self {
        Self { resolver, status, slow_after, running: BTreeSet::new(), tasks: JoinSet::new() }
    }

    /// Starts to look up the name in `addr`, unless that is under way. Returns whether it has a name.
    pub(super) fn start(&mut self, addr: &Addr) -> bool {
        let Some(mut lookup) = self.resolver.look_up(addr) else { return false };
        if !self.running.insert(addr.clone()) {
            return true;
        }
        let addr = addr.clone();
        let status = self.status.clone();
        let slow_after = self.slow_after;
        self.tasks.spawn(async move {
            let mut found = timeout(slow_after, &mut lookup).await;
            if found.is_err() {
                let problem = format!(
                    "the name is not resolved after {slow_after:?}; still waiting for a name server"
                );
                status.failed(&addr, Reason::Lookup(problem.into()));
                found = timeout(LOOKUP_TIMEOUT, lookup).await;
            }
            let found = match found {
                Ok(found) => found.map_err(|error| format!("the name cannot be resolved: {error}")),
                Err(_) => Err("the name was not resolved in time".into()),
            };
            match &found {
                Ok(_) => status.resolved(&addr),
                Err(problem) => status.failed(&addr, Reason::Lookup(problem.as_str().into())),
            }
            (addr, found)
        });
        true
    }

    pub(super) fn is_idle(&self) -> bool {
        self.tasks.is_empty()
    }

    /// Waits for the end of a look-up, and returns its address with what was found. A failure is
    /// reported already. Cancel-safe.
    pub(super) async fn next(&mut self) -> (Addr, Option<Vec<Addr>>) {
        match self.tasks.join_next().await {
            Some(Ok((addr, found))) => {
                self.running.remove(&addr);
                (addr, found.ok())
            }
            // An error is the end of the runtime.
            Some(Err(_)) | None => pending().await,
        }
    }

    /// Ends all look-ups.
    pub(super) fn clear(&mut self) {
        (self.running, self.tasks) = Default::default();
    }
}
