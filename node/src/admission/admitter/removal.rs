//! Removes a member for good, by revoking its tickets.

use std::{collections::BTreeSet, sync::Arc};

use rumormill_endpoint::Ticket;
use rumormill_transport_api::NodeId;

use super::{Admitter, DAY};
use crate::tickets::{IssuerKey, Ledger, StateError, revocation_set::RevocationSet};

/// Why a member was not removed.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum RemoveError {
    /// The nodes keep no more revocations.
    #[error("the cluster has as many revocations as it can keep; replace the issuer or the secret")]
    Full,
    /// The issuer's ledger cannot be read. Nothing has changed.
    #[error(transparent)]
    Ledger(#[from] StateError),
    /// The member is this node. Nothing has changed.
    #[error("a node cannot remove itself; let it leave")]
    Myself,
    /// This node does not have the key that has signed the member's ticket. Nothing has changed.
    #[error(
        "this node cannot revoke the member's ticket; remove it at the node that `rumormill init` has \
         made, or with `rumormill ticket revoke`"
    )]
    NoIssuerKey,
    /// The cluster has no tickets. Nothing has changed.
    #[error(
        "this cluster has no tickets to revoke; take the member out of admission.nodes, or use a secret"
    )]
    NoTickets,
}

impl Admitter {
    /// Revokes the tickets of a member, and saves the revocation.
    pub(crate) async fn revoke(self: &Arc<Self>, member: NodeId) -> Result<(), RemoveError> {
        let policy = self.policy();
        let presented = self.ticket_of(member);
        let can_revoke = |key: &IssuerKey| presented.as_ref().is_none_or(|(_, id)| *id == key.id());
        policy.tickets().ok_or(RemoveError::NoTickets)?;
        if member == self.endpoint.node() {
            return Err(RemoveError::Myself);
        } else if !policy.issuing.keys().any(can_revoke) {
            return Err(RemoveError::NoIssuerKey);
        }
        let mut tickets = self.issued().await?;
        tickets.retain(|ticket| ticket.node == member);
        tickets.extend(presented.map(|(ticket, _)| ticket));
        tickets.push(IssuerKey::ticket_for(member, "", self.now() + policy.lifetime));
        let serials: BTreeSet<_> = tickets.iter().map(|ticket| ticket.serial).collect();
        // Another holder of the key may renew a ticket until it learns of this, and clocks differ.
        let last = tickets.iter().map(|ticket| ticket.not_after).max().unwrap_or_default();
        let version = RevocationSet::version_until(last.saturating_add(policy.lifetime + DAY));
        let of_issuer = policy.issuing.issuer.iter().map(|key| key.revoke(version, &serials));
        // The tickets of a secret never end, since their holder renews them.
        let of_secrets = policy.issuing.of_secrets.iter().map(|key| key.revoke(1, &serials));
        let lists: Vec<_> = of_issuer.chain(of_secrets).collect();
        if !self.merge(lists.iter().map(|list| &list[..])) {
            return Err(RemoveError::Full);
        }
        self.save_revocations().await;
        Ok(())
    }

    /// Returns the nodes to which this one has issued a ticket with this name that is in force.
    #[cfg(feature = "admin")]
    pub(crate) async fn holders_in_ledger(
        self: &Arc<Self>,
        name: &str,
    ) -> Result<BTreeSet<NodeId>, StateError> {
        let policy = self.policy();
        let Some(issuer) = &policy.issuing.issuer else { return Ok(BTreeSet::new()) };
        let named = self.issued().await?.into_iter().filter(|ticket| *ticket.name == *name);
        Ok(self.in_force(issuer, named).iter().map(|ticket| ticket.node).collect())
    }

    /// Returns the name in the ticket of a member, if it has one.
    #[cfg(feature = "admin")]
    pub(crate) fn name_in_ticket(&self, member: NodeId) -> Option<Box<str>> {
        let ticket = self.ticket_of(member).map(|(ticket, _)| ticket);
        let ticket = if member == self.endpoint.node() { self.own_ticket() } else { ticket };
        ticket.map(|ticket| ticket.name).filter(|name| !name.is_empty())
    }

    /// Returns the tickets in the ledger, if the node has one.
    async fn issued(self: &Arc<Self>) -> Result<Vec<Ticket>, StateError> {
        let read = |this: &Self| this.policy().ledger.as_ref().map(Ledger::tickets);
        self.on_disk(read).await.flatten().unwrap_or_else(|| Ok(Vec::new()))
    }
}
