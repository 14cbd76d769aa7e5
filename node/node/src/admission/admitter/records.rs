//! What a node shows of its admission: open invitations, tickets and removals.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use rumormill_endpoint::Ticket;
use rumormill_identity::Timestamp;
use rumormill_transport_api::NodeId;

use super::{Admitter, task::Context};
use crate::{
    member_lookup::member_ids,
    tickets::{Issued, StateError, journal::Record},
};

/// The open invitations of a node, and the tickets and removals that it knows.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct AdmissionRecords {
    /// The invitations of this node that are neither used, cancelled nor expired, the oldest first.
    pub invitations: Vec<OpenInvitation>,
    /// The tickets that are not revoked, by name: those of listed members, and those in the ledger.
    pub tickets: Vec<KnownTicket>,
    /// The removed nodes and revoked tickets, the oldest first as far as that is known.
    pub removals: Vec<RemovedNode>,
}

/// An invitation without its secret.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct OpenInvitation {
    /// Its [`id`](crate::tickets::Invitation::id).
    pub id: NodeId,
    /// When it was made.
    pub made: Timestamp,
    /// When it ends.
    pub expires: Timestamp,
}

/// A ticket that is not revoked. It may have expired, and then still holds its name.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct KnownTicket {
    /// Its holder.
    pub node: NodeId,
    /// The name in it, which may be empty.
    pub name: Box<str>,
    /// Its latest known end.
    pub expires: Timestamp,
    /// The key that has signed the ticket which the holder presents; `None` if it is no listed member.
    pub issuer: Option<NodeId>,
    /// The id of an invitation by which it was issued.
    pub invitation: Option<NodeId>,
}

/// A removed node, or a revoked ticket. Members pass on only the serial.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct RemovedNode {
    /// The serial that is revoked.
    pub serial: u64,
    /// The node, if it is known.
    pub node: Option<NodeId>,
    /// Its name; empty if it is not known.
    pub name: Box<str>,
    /// When this node has removed it or has learned of that, if it is known.
    pub at: Option<Timestamp>,
}

impl OpenInvitation {
    pub(super) fn of(record: &Record) -> Self {
        Self { id: record.id, made: Timestamp(record.at), expires: Timestamp(record.until) }
    }
}

impl Context {
    /// Lists the open invitations, the tickets and the removals.
    pub async fn records(&self) -> Result<AdmissionRecords, StateError> {
        let members = member_ids(&self.gossip, |_| true);
        let records = self.admitter.on_disk(move |this| {
            let issued = this.read_ledger()?;
            Ok(AdmissionRecords {
                invitations: this.open_invitations()?,
                tickets: this.known_tickets(&issued, &members),
                removals: this.removals(&issued),
            })
        });
        records.await
    }
}

impl Admitter {
    pub(super) fn open_invitations(&self) -> Result<Vec<OpenInvitation>, StateError> {
        let policy = self.policy();
        let Some(issuer) = policy.issuer() else { return Ok(Vec::new()) };
        let closed: BTreeSet<_> =
            self.read_ledger()?.entries().filter_map(|it| it.invitation).collect();
        let mut made = issuer.journal.invitations()?.made;
        made.retain(|record| record.until >= self.now() && !closed.contains(&record.id));
        Ok(made.iter().map(OpenInvitation::of).collect())
    }

    fn known_tickets(&self, issued: &Issued, members: &[NodeId]) -> Vec<KnownTicket> {
        let own =
            self.policy().tickets().and_then(|_| Ticket::unverified(&self.endpoint.ticket()).ok());
        let presented = members.iter().filter_map(|node| self.ticket_of(*node)).chain(own);
        let presented = presented.map(|(ticket, issuer)| (ticket, Some(issuer)));
        let noted = self.unrevoked(issued).map(|ticket| (ticket.clone(), None));
        let invitations: BTreeMap<_, _> =
            issued.entries().filter_map(|it| Some((it.ticket.node, it.invitation?))).collect();
        let mut tickets = BTreeMap::new();
        for (Ticket { node, name, not_after, .. }, issuer) in presented.chain(noted) {
            let expires = Timestamp(not_after);
            let invitation = invitations.get(&node).copied();
            let new = KnownTicket { node, name: name.clone(), expires, issuer, invitation };
            let known = tickets.entry((name, node)).or_insert(new);
            known.expires = known.expires.max(expires);
        }
        tickets.into_values().collect()
    }

    fn removals(&self, issued: &Issued) -> Vec<RemovedNode> {
        let mut named = BTreeMap::new();
        for Ticket { node, name, serial, .. } in issued.tickets() {
            for serial in [*serial, Ticket::serial_of(*node)] {
                named.insert(serial, (Some(*node), name.clone(), None));
            }
        }
        for Record { id, name, at, .. } in self.removed.lock().values() {
            named.insert(Ticket::serial_of(*id), (Some(*id), name.clone(), Some(Timestamp(*at))));
        }
        let serials = self.revoked.lock().serials();
        let removal = |serial: &u64| {
            let (node, name, at) = named.remove(serial).unwrap_or_default();
            // The removal of a node also revokes the serials of its tickets.
            let of_key = node.map(Ticket::serial_of).filter(|of_key| serials.contains(of_key));
            let is_listed = of_key.is_none_or(|of_key| of_key == *serial);
            is_listed.then_some(RemovedNode { serial: *serial, node, name, at })
        };
        let mut removals: Vec<_> = serials.iter().filter_map(removal).collect();
        removals.sort_by_key(|removal| removal.at);
        removals
    }
}

/// What commands need to find a node by its name.
impl Admitter {
    /// Returns the nodes that have this name by the ledger. Those whose tickets have expired count only if
    /// there are no others.
    pub async fn holders_in_ledger(
        self: &Arc<Self>,
        name: &str,
    ) -> Result<BTreeSet<NodeId>, StateError> {
        let issued = self.issued().await?;
        let named = self.unrevoked(&issued).filter(|ticket| *ticket.name == *name);
        let (valid, expired): (Vec<_>, _) = named.partition(|it| it.not_after >= self.now());
        let tickets = if valid.is_empty() { expired } else { valid };
        Ok(tickets.iter().map(|ticket| ticket.node).collect())
    }

    /// Whether a node has this name by the ledger as it was read last.
    pub fn is_name_issued(&self, name: &str) -> bool {
        let issued = self.issued.lock().clone();
        self.unrevoked(&issued).any(|ticket| *ticket.name == *name)
    }

    /// Returns the node with this name that was removed last.
    pub fn removed_by_name(&self, name: &str) -> Option<NodeId> {
        let removed = self.removed.lock();
        let named = removed.values().filter(|record| *record.name == *name);
        named.max_by_key(|record| record.at).map(|record| record.id)
    }

    /// Returns the name in the ticket of a member, if it has one.
    pub fn name_in_ticket(&self, member: NodeId) -> Option<Box<str>> {
        let ticket = self.ticket_of(member).map(|(ticket, _)| ticket);
        let ticket = if member == self.endpoint.node() { self.own_ticket() } else { ticket };
        ticket.map(|ticket| ticket.name).filter(|name| !name.is_empty())
    }
}
