//! Keeps the admission of a running node current: its rules, and its own ticket.

mod task;

use std::sync::Arc;

use bytes::Bytes;
use rumormill_endpoint::{Endpoint, Ticket};
use rumormill_transport_api::sync::Mutex;
use tokio::sync::Notify;

use crate::config::{Issuing, Loaded};

/// The admission of a running node.
pub(super) struct Admitter {
    endpoint: Arc<Endpoint>,
    policy: Mutex<Policy>,
    /// Wakes the task after a change.
    changed: Notify,
}

/// What the configuration says of admission.
struct Policy {
    issuing: Issuing,
    name: Box<str>,
    /// The seconds for which new tickets are valid.
    lifetime: u64,
}

impl Admitter {
    pub(super) fn new(endpoint: Arc<Endpoint>, loaded: &Loaded) -> Arc<Self> {
        let policy = Mutex::new(Policy::of(loaded));
        let admitter = Self { endpoint, policy, changed: Notify::new() };
        // By the endpoint's clock, which may be simulated.
        if let Some(ticket) = admitter.self_issued_ticket() {
            admitter.endpoint.set_ticket(ticket);
        }
        Arc::new(admitter)
    }

    /// Applies another configuration. Returns whether the node has another ticket now.
    pub(super) fn reload(&self, loaded: &Loaded) -> bool {
        *self.policy.lock() = Policy::of(loaded);
        let ticket = self.self_issued_ticket().unwrap_or_else(|| loaded.files.ticket.clone());
        let is_changed = ticket != self.endpoint.ticket();
        self.endpoint.set_ticket(ticket);
        self.endpoint.set_admission(loaded.files.admission.clone());
        self.changed.notify_one();
        is_changed
    }

    /// Returns a new ticket if the node issues its own.
    fn self_issued_ticket(&self) -> Option<Bytes> {
        let Policy { issuing, name, lifetime } = &*self.policy.lock();
        issuing.own_ticket(self.endpoint.node(), name, self.now() + lifetime)
    }

    /// Whether half of the time of the node's ticket is over.
    fn is_renewal_due(&self) -> bool {
        let due = self.now() + self.policy.lock().lifetime / 2;
        Ticket::unverified(&self.endpoint.ticket()).is_ok_and(|(it, _)| it.not_after <= due)
    }

    fn now(&self) -> u64 {
        self.endpoint.clock().unix_seconds()
    }
}

impl Policy {
    fn of(loaded: &Loaded) -> Self {
        let settings = loaded.to_settings();
        let lifetime = settings.ticket_lifetime.as_secs();
        Self { issuing: loaded.issuing.clone(), name: settings.config.node.name, lifetime }
    }
}
