//! Keeps the admission of a running node current: its rules, the revocations that it knows, and its
//! own ticket.

mod issuer;
mod overview;
mod removal;
mod renewal;
mod spread;
mod task;

use std::{path::PathBuf, sync::Arc};

use bytes::Bytes;
use rumormill_endpoint::{Admission, Denied, Endpoint, Ticket, Tickets, seal::Cluster};
use rumormill_transport_api::{NodeId, sync::Mutex, with_causes};
use tokio::{
    sync::{Notify, watch},
    task::spawn_blocking,
};
use tracing::warn;

use crate::{
    config::{Issuing, Loaded},
    tickets::{
        Ledger, StateDir, is_ticket_text, read_file, replace_file,
        revocation_set::{self, MAX_LISTS, NotAdded, RevocationSet},
    },
};

pub use issuer::InviteError;
pub use removal::RemoveError;

/// The admission of a running node.
pub(crate) struct Admitter {
    endpoint: Arc<Endpoint>,
    cluster: Cluster,
    policy: watch::Sender<Arc<Policy>>,
    /// Locked while the endpoint gets new rules, so that it gets them in order.
    revoked: Mutex<RevocationSet>,
    /// Wakes the task that applies, saves and spreads revocations.
    revoked_changed: Notify,
    revocations_file: Option<PathBuf>,
    /// Held while files are written, and from reading the ledger to writing it.
    disk: Mutex<()>,
    /// The lifetime of this node's ticket in seconds, once an issuer has shown it.
    learned_lifetime: Mutex<Option<u64>>,
}

/// What the configuration says of admission.
struct Policy {
    rules: Admission,
    issuing: Issuing,
    ledger: Option<Ledger>,
    ticket_file: Option<PathBuf>,
    name: Box<str>,
    /// The seconds for which new tickets are valid.
    lifetime: u64,
}

impl Admitter {
    /// Applies the revocations of earlier runs to an endpoint that does not listen yet.
    pub(crate) fn new(endpoint: Arc<Endpoint>, loaded: &Loaded) -> Arc<Self> {
        let state_dir = loaded.to_settings().state_dir.map(StateDir::new);
        let admitter = Self {
            cluster: Cluster::named(endpoint.cluster()),
            endpoint,
            policy: watch::Sender::new(Policy::of(loaded)),
            revoked: Mutex::default(),
            revoked_changed: Notify::new(),
            revocations_file: state_dir.map(|dir| dir.revocations_file()),
            disk: Mutex::default(),
            learned_lifetime: Mutex::default(),
        };
        // By the endpoint's clock, which may be simulated.
        if let Some(ticket) = admitter.self_issued_ticket() {
            admitter.endpoint.set_ticket(ticket);
        }
        let saved = admitter.revocations_file.as_deref().map(read_file).transpose();
        let saved = saved.inspect_err(|error| warn!("{}", with_causes(error)));
        admitter.merge(revocation_set::decode(&saved.ok().flatten().flatten().unwrap_or_default()));
        admitter.merge(loaded.issuing.revocations.iter().map(|list| &list[..]));
        Arc::new(admitter)
    }

    /// Applies another configuration. Returns whether the node has another ticket now.
    pub(crate) fn reload(&self, loaded: &Loaded) -> bool {
        self.policy.send_replace(Policy::of(loaded));
        let current = self.endpoint.ticket();
        let configured = &loaded.files.ticket;
        let ticket = match self.self_issued_ticket() {
            Some(new) if !is_renewal(&new, &current) => new,
            None if !is_renewal(&current, configured) => configured.clone(),
            _ => current.clone(),
        };
        let is_changed = ticket != current;
        self.endpoint.set_ticket(ticket);
        self.apply(&self.revoked.lock());
        self.merge(loaded.issuing.revocations.iter().map(|list| &list[..]));
        is_changed
    }

    /// Returns why all members refuse this node's ticket, if it has expired or is revoked.
    pub(crate) fn own_denial(&self) -> Option<Denied> {
        let own = self.endpoint.still_admits(self.endpoint.node(), &self.endpoint.ticket());
        own.err().filter(|why| matches!(why, Denied::Expired | Denied::Revoked))
    }

    /// The ticket of this node, if the cluster has tickets.
    pub(crate) fn own_ticket(&self) -> Option<Ticket> {
        self.policy().tickets()?;
        Ticket::unverified(&self.endpoint.ticket()).ok().map(|(ticket, _)| ticket)
    }

    /// The lifetime of that ticket in seconds: as its issuer has shown it, or else the configured one.
    pub(crate) fn own_lifetime(&self) -> Option<u64> {
        self.own_ticket()?;
        let learned = *self.learned_lifetime.lock();
        Some(learned.unwrap_or_else(|| self.policy().lifetime))
    }

    pub(crate) fn revoked_count(&self) -> usize {
        self.revoked.lock().count()
    }

    /// Adds signed lists, and refuses their tickets from now on. A forged one ends them: an honest
    /// sender has verified what it passes on. Returns false if one had no room.
    fn merge<'a>(&self, lists: impl Iterator<Item = &'a [u8]>) -> bool {
        let policy = self.policy();
        let now = self.now();
        let mut revoked = self.revoked.lock();
        let Some(tickets) = policy.tickets() else { return true };
        let results = lists.map(|list| revoked.add(list, &self.cluster, tickets, now));
        let results: Vec<_> = results.take_while(|it| *it != Err(NotAdded::Forged)).collect();
        if results.contains(&Ok(())) {
            self.apply(&revoked);
            self.revoked_changed.notify_one();
        }
        let is_full = results.contains(&Err(NotAdded::Full));
        if is_full {
            warn!(
                "dropped a revocation, since {MAX_LISTS} lists or 1 MiB are known; replace the issuer or the secret"
            );
        }
        !is_full
    }

    /// Drops the revocations that are of no use any more.
    fn prune(&self) {
        let policy = self.policy();
        let mut revoked = self.revoked.lock();
        if policy.tickets().is_some_and(|tickets| revoked.prune(tickets, self.now())) {
            self.apply(&revoked);
        }
    }

    fn apply(&self, revoked: &RevocationSet) {
        self.endpoint.set_admission(match &self.policy().rules {
            Admission::Tickets(it) => Admission::Tickets(revoked.applied_to((**it).clone()).into()),
            rules => rules.clone(),
        });
    }

    async fn save_revocations(self: &Arc<Self>) {
        let Some(file) = self.revocations_file.clone() else { return };
        let saved = self.on_disk(move |this| {
            let bytes = revocation_set::encode(this.revoked.lock().lists(), usize::MAX);
            replace_file(&file, &bytes)
        });
        if let Some(Err(error)) = saved.await {
            warn!(
                "{}; after a restart, this node has to learn revocations again",
                with_causes(&error)
            );
        }
    }

    /// Runs a function that reads or writes files. Returns `None` if the runtime ends first.
    async fn on_disk<T: Send + 'static>(
        self: &Arc<Self>,
        work: impl FnOnce(&Self) -> T + Send + 'static,
    ) -> Option<T> {
        let this = self.clone();
        let done = spawn_blocking(move || {
            let _disk = this.disk.lock();
            work(&this)
        });
        done.await.ok()
    }

    /// Returns a new ticket if the node issues its own.
    fn self_issued_ticket(&self) -> Option<Bytes> {
        let Policy { issuing, name, lifetime, .. } = &*self.policy();
        issuing.own_ticket(self.endpoint.node(), name, self.now() + lifetime)
    }

    /// Returns the newest known ticket of a member, with its issuer.
    fn ticket_of(&self, node: NodeId) -> Option<(Ticket, NodeId)> {
        self.policy().tickets()?;
        Ticket::unverified(&self.endpoint.peer_ticket(node)?).ok()
    }

    fn policy(&self) -> Arc<Policy> {
        self.policy.borrow().clone()
    }

    fn now(&self) -> u64 {
        self.endpoint.clock().unix_seconds()
    }
}

impl Policy {
    fn of(loaded: &Loaded) -> Arc<Self> {
        let settings = loaded.to_settings();
        let node = settings.config.node;
        Arc::new(Self {
            rules: loaded.files.admission.clone(),
            issuing: loaded.issuing.clone(),
            ledger: settings.issuer_key.as_deref().map(Ledger::of_key),
            ticket_file: node.ticket.filter(|file| !file.to_str().is_some_and(is_ticket_text)),
            name: node.name,
            lifetime: settings.ticket_lifetime.as_secs(),
        })
    }

    fn tickets(&self) -> Option<&Tickets> {
        if let Admission::Tickets(tickets) = &self.rules { Some(tickets) } else { None }
    }
}

/// Whether `new` is the ticket `old` with a later end.
fn is_renewal(new: &[u8], old: &[u8]) -> bool {
    let (Ok((new, issuer)), Ok(old)) = (Ticket::unverified(new), Ticket::unverified(old)) else {
        return false;
    };
    new.not_after > old.0.not_after && (Ticket { not_after: old.0.not_after, ..new }, issuer) == old
}

const DAY: u64 = 24 * 3600;
