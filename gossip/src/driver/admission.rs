//! Checks the admission of known members again.

use crate::driver::{Command, Driver, Gossip, now};

/// How much of the admission of each member is checked.
#[derive(Clone, Copy, Debug)]
pub(super) enum Recheck {
    All,
    /// All but the signatures, which were verified when the records arrived.
    Tickets,
}

impl Gossip {
    /// Removes the members that the endpoint does not admit any more, with their rumors. Call it after
    /// [`set_admission`](rumormill_endpoint::Endpoint::set_admission). Cancel-safe.
    pub async fn recheck_admission(&self) {
        drop(self.commands.send(Command::Recheck(Recheck::All)).await);
    }

    /// Like [`recheck_admission`](Self::recheck_admission), but verifies no signature. It suffices when
    /// tickets were revoked or time has passed. Cancel-safe.
    pub async fn recheck_tickets(&self) {
        drop(self.commands.send(Command::Recheck(Recheck::Tickets)).await);
    }
}

impl Driver {
    pub(super) fn recheck(&mut self, recheck: Recheck) {
        let endpoint = &self.endpoint;
        self.swim.remove_denied(now(&self.clock), |record| match recheck {
            Recheck::All => endpoint.admits(record.node, &record.ticket).map(drop),
            Recheck::Tickets => endpoint.still_admits(record.node, &record.ticket),
        });
    }
}
