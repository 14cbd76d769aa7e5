//! Keeps the admission of a running node current: its rules, the revocations that it knows, and its
//! own ticket.

mod catch_up;
mod client;
mod exclusion;
mod invitations;
mod issuer;
mod other_issuers;
mod overview;
mod records;
mod removal;
mod renewal;
mod spread;
mod task;

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
    sync::{
        Arc, Once,
        atomic::{AtomicBool, Ordering::SeqCst},
    },
};

use bytes::Bytes;
use rumormill_config::{Issuing, Loaded, Settings};
use rumormill_endpoint::{Admission, Denied, Endpoint, Ticket, Tickets, seal::Cluster};
use rumormill_primitives::sync::Mutex;
use rumormill_transport_api::{NodeId, with_causes};
use tokio::{
    sync::{Notify, watch},
    task::spawn_blocking,
};
use tracing::warn;

use self::{other_issuers::OtherIssuers, renewal::Lifetime};
use crate::tickets::{
    Issued, IssuerKey, Ledger, StateDir, StateError, is_ticket_text,
    journal::{Journal, Record},
    read_file, replace_file,
    revocation_set::{MAX_LISTS, NotAdded, RevocationSet},
};

pub use invitations::{CancelError, InviteError};
pub use records::{AdmissionRecords, KnownTicket, OpenInvitation, RemovedNode};
pub use removal::{Removal, RemoveError};
pub use task::Context;

/// The admission of a running node.
pub struct Admitter {
    endpoint: Arc<Endpoint>,
    cluster: Cluster,
    policy: watch::Sender<Arc<Policy>>,
    /// Locked while the endpoint gets new rules, so that it gets them in order.
    revoked: Mutex<RevocationSet>,
    /// Wakes the task that applies, saves and spreads revocations.
    revoked_changed: Notify,
    /// Whether `revoked` has lists that its file lacks.
    is_unsaved: AtomicBool,
    /// Whether a peer has reported the removal of this node since a member was last reached. That stays true if the
    /// peer falls silent or is forgotten. Locked during a check, so that the layers get the results in order.
    was_removed: Mutex<bool>,
    /// Logs the first revocation list that does not fit into a call.
    warned_of_large_list: Once,
    /// The removals whose nodes are known. A list has only serials.
    removed: Mutex<BTreeMap<NodeId, Record>>,
    /// The ledger as it was read last.
    issued: Mutex<Arc<Issued>>,
    other_issuers: Mutex<OtherIssuers>,
    state_dir: Option<StateDir>,
    /// Held while files are written, and from reading the ledger to writing it.
    disk: Mutex<()>,
    /// The lifetime of this node's ticket, or of a former one, once an issuer has shown it.
    learned_lifetime: Mutex<Option<Lifetime>>,
}

/// What the configuration says of admission.
struct Policy {
    rules: Admission,
    issuing: Issuing,
    /// Whether the node has a ticket, although its rules admit every node.
    is_permissive: bool,
    is_self_issued: bool,
    ledger: Option<Ledger>,
    journal: Option<Journal>,
    ticket_file: Option<PathBuf>,
    name: Box<str>,
    /// The seconds for which new tickets are valid.
    lifetime: u64,
}

/// The key of an issuer, and the files in which it notes what it does.
#[derive(Clone, Copy)]
struct Issuer<'a> {
    key: &'a IssuerKey,
    ledger: &'a Ledger,
    journal: &'a Journal,
}

impl Admitter {
    /// Applies the revocations of earlier runs to an endpoint that does not listen yet.
    pub(crate) fn new(endpoint: Arc<Endpoint>, loaded: &Loaded) -> Arc<Self> {
        let admitter = Self {
            cluster: Cluster::named(endpoint.cluster()),
            endpoint,
            policy: watch::Sender::new(Policy::of(loaded)),
            revoked: Mutex::default(),
            revoked_changed: Notify::new(),
            is_unsaved: AtomicBool::new(false),
            was_removed: Mutex::new(false),
            warned_of_large_list: Once::new(),
            removed: Mutex::default(),
            issued: Mutex::default(),
            other_issuers: Mutex::default(),
            state_dir: loaded.settings.node.state_dir.as_ref().map(StateDir::new),
            disk: Mutex::default(),
            learned_lifetime: Mutex::default(),
        };
        // By the endpoint's clock, which may be simulated.
        if let Some(ticket) = admitter.self_issued_ticket().or_else(|| admitter.replace_expired()) {
            admitter.endpoint.set_ticket(ticket);
        }
        let read = [admitter.load_revocations(), admitter.load_journal(), admitter.load_ledger()];
        for error in read.into_iter().filter_map(Result::err) {
            warn!("{}; this node starts without the contents of that file", with_causes(&error));
        }
        admitter.apply_policy();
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
        self.apply_policy();
        is_changed
    }

    /// Adds those revocations of a refused configuration that an issuer in force has signed.
    pub fn take_revocations(&self, loaded: &Loaded) {
        // One by one, since a list of another issuer would end the others.
        for list in &loaded.issuing.revocations {
            self.merge(std::iter::once(&list[..]));
        }
    }

    /// Returns why all members refuse this node's ticket, if it has expired or is revoked.
    pub fn own_denial(&self) -> Option<Denied> {
        let own =
            self.endpoint.internals().still_admits(self.endpoint.node(), &self.endpoint.ticket());
        own.err().filter(|why| matches!(why, Denied::Expired | Denied::Revoked))
    }

    /// As [`own_denial`](Self::own_denial), but not for an expired ticket that the node is about to replace itself.
    pub(crate) fn lasting_denial(&self) -> Option<Denied> {
        let is_renewable = || self.policy().is_self_issued || self.replace_expired().is_some();
        self.own_denial().filter(|why| *why != Denied::Expired || !is_renewable())
    }

    /// The ticket of this node, if the cluster has tickets.
    pub fn own_ticket(&self) -> Option<Ticket> {
        self.policy().has_ticket().then_some(())?;
        Ticket::unverified(&self.endpoint.ticket()).ok().map(|(ticket, _)| ticket)
    }

    /// The lifetime of that ticket in seconds: as its issuer has shown it, or else the configured one.
    pub fn own_lifetime(&self) -> Option<u64> {
        let learned = self.lifetime_until(self.own_ticket()?.not_after);
        Some(learned.unwrap_or_else(|| self.policy().lifetime))
    }

    /// The number of tickets that this node knows as revoked.
    pub fn revoked_count(&self) -> usize {
        self.revoked.lock().count(self.now())
    }

    fn load_revocations(&self) -> Result<(), StateError> {
        let Some(path) = self.state_dir.as_ref().map(StateDir::revocations_file) else {
            return Ok(());
        };
        if self.revoked.lock().restore(&read_file(&path)?.unwrap_or_default(), &self.cluster) {
            warn!(
                "{} is damaged, or of another cluster; its whole lists count, and this node learns the \
                 others again from members",
                path.display()
            );
            self.is_unsaved.store(true, SeqCst);
        }
        Ok(())
    }

    /// Gives the endpoint the rules of the policy, with the revocations of its issuers.
    fn apply_policy(&self) {
        let policy = self.policy();
        let mut revoked = self.revoked.lock();
        if let Some(tickets) = policy.tickets() {
            revoked.select(tickets);
        }
        self.apply(&revoked);
        drop(revoked);
        self.merge(policy.issuing.revocations.iter().map(|list| &list[..]));
        self.sign_removals_again();
    }

    /// Adds signed lists, and refuses their tickets from now on. A forged one ends them: an honest
    /// sender has verified what it passes on. Returns false if one had no room.
    fn merge<'a>(&self, lists: impl Iterator<Item = &'a [u8]>) -> bool {
        let policy = self.policy();
        let mut revoked = self.revoked.lock();
        let Some(tickets) = policy.tickets() else { return true };
        let results = lists.map(|list| revoked.add(list, &self.cluster, tickets));
        let results: Vec<_> = results.take_while(|it| *it != Err(NotAdded::Forged)).collect();
        if results.contains(&Ok(())) {
            self.apply(&revoked);
            self.is_unsaved.store(true, SeqCst);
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

    fn apply(&self, revoked: &RevocationSet) {
        self.endpoint.set_admission(self.policy().rules_with(revoked));
    }

    /// Writes the revocations to the state directory, unless it has them.
    fn write_revocations(&self) -> Result<(), StateError> {
        let Some(dir) = self.state_dir.as_ref() else { return Ok(()) };
        if !self.is_unsaved.swap(false, SeqCst) {
            return Ok(());
        }
        let bytes = self.revoked.lock().to_file();
        let written = replace_file(&dir.revocations_file(), &bytes);
        written.inspect_err(|_| self.is_unsaved.store(true, SeqCst))
    }

    async fn save_revocations(self: &Arc<Self>) -> Result<(), StateError> {
        if self.state_dir.is_some() { self.on_disk(Self::write_revocations).await } else { Ok(()) }
    }

    /// Runs a function that reads or writes files, while no other does.
    async fn on_disk<T: Send + 'static>(
        self: &Arc<Self>,
        work: impl FnOnce(&Self) -> T + Send + 'static,
    ) -> T {
        let this = self.clone();
        // Boxed, so that tokio's task is compiled once for each type of result.
        let work: Box<dyn FnOnce() -> T + Send> = Box::new(move || {
            let _disk = this.disk.lock();
            work(&this)
        });
        match spawn_blocking(work).await.map_err(|error| error.try_into_panic()) {
            Ok(result) => result,
            Err(Ok(panic)) => std::panic::resume_unwind(panic),
            // The runtime ends, and drops the caller.
            Err(Err(_)) => std::future::pending().await,
        }
    }

    /// Returns a new ticket if the node issues its own.
    fn self_issued_ticket(&self) -> Option<Bytes> {
        let Policy { issuing, name, lifetime, .. } = &*self.policy();
        issuing.own_ticket(self.endpoint.node(), name, self.now() + lifetime)
    }

    /// Returns a new ticket if that of this node has expired, and the node has the key that has signed it.
    fn replace_expired(&self) -> Option<Bytes> {
        let Policy { issuing, lifetime, .. } = &*self.policy();
        issuing.issuer.as_ref()?.replace_expired(&self.endpoint.ticket(), self.now(), *lifetime)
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
        self.endpoint.internals().clock().unix_seconds()
    }
}

impl Policy {
    fn of(loaded: &Loaded) -> Arc<Self> {
        let Settings { node, admission, .. } = loaded.to_settings();
        let in_state_dir = node.state_dir.map(|dir| StateDir::new(dir).journal_file());
        let beside_key = admission.issuer_key.as_deref().map(journal_beside);
        Arc::new(Self {
            rules: loaded.files.admission.clone(),
            issuing: loaded.issuing.clone(),
            is_permissive: admission.permissive,
            is_self_issued: loaded.issuing.own_ticket(loaded.files.key.node(), "", 0).is_some(),
            ledger: admission.issuer_key.as_deref().map(Ledger::of_key),
            journal: in_state_dir.or(beside_key).map(Journal::new),
            ticket_file: node.ticket.filter(|file| !file.to_str().is_some_and(is_ticket_text)),
            name: node.name,
            lifetime: node.ticket_lifetime.as_secs(),
        })
    }

    fn tickets(&self) -> Option<&Tickets> {
        if let Admission::Tickets(tickets) = &self.rules { Some(tickets) } else { None }
    }

    fn has_ticket(&self) -> bool {
        self.is_permissive || self.tickets().is_some()
    }

    fn rules_with(&self, revoked: &RevocationSet) -> Admission {
        match self.tickets() {
            Some(tickets) => Admission::Tickets(revoked.applied_to(tickets.clone()).into()),
            None => self.rules.clone(),
        }
    }

    /// The key and the files of a node that has an issuer's key.
    fn issuer(&self) -> Option<Issuer<'_>> {
        Some(Issuer {
            key: self.issuing.issuer.as_ref()?,
            ledger: self.ledger.as_ref()?,
            journal: self.journal.as_ref()?,
        })
    }
}

fn journal_beside(key_file: &Path) -> PathBuf {
    let mut path = key_file.as_os_str().to_owned();
    path.push(".journal");
    path.into()
}

fn warn_of_damage(path: &Path, lines: usize) {
    if lines > 0 {
        warn!(lines, "{} has damaged or cut lines; the others count", path.display());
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
