//! The stalls and drops of this node, as its handle shows them.

use std::time::Duration;

use tokio::sync::watch;

use crate::{
    Incident, Incidents,
    driver::{internals::GossipInternals, now},
};

impl GossipInternals<'_> {
    /// How often this node has stalled, and how often members have dropped it. Both are logged as warnings.
    pub fn incidents(&self) -> Incidents {
        *self.incidents.borrow()
    }

    /// The last stall and the last drop of this node, if there are any, each with the time since then.
    pub fn last_incidents(&self) -> Vec<(Incident, Duration)> {
        let now = now(&self.endpoint.internals().clock());
        let last = self.incidents().since(Incidents::default());
        last.map(|(at, incident)| (incident, now.since(at))).collect()
    }

    /// Returns a receiver of the [incidents](Self::incidents).
    pub fn watch_incidents(&self) -> watch::Receiver<Incidents> {
        self.incidents.clone()
    }
}
