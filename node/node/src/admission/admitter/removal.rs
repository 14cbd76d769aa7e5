//! Removes a member for good, by revoking its tickets.

use std::{collections::BTreeSet, sync::Arc};

use bytes::Bytes;
use rumormill_endpoint::{Revocations, Ticket};
use rumormill_transport_api::{NodeId, with_causes};
use tracing::warn;

use super::{Admitter, DAY, task::Context, warn_of_damage};
use crate::{
    member_lookup::{find, member_ids},
    tickets::{
        IssuerKey, StateError,
        journal::{Kind, Record},
        revocation_set::{MAX_FOLDED, RevocationSet},
    },
};

/// A removal that has succeeded: who knows of it, and what it does not exclude.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Removal {
    /// The name of the node; empty if it is not known.
    pub name: Box<str>,
    /// The other members that were live.
    pub live: usize,
    /// Those of them that have confirmed the removal. At most 256 are asked.
    pub confirmed: usize,
    /// False if this node has no state directory, and so forgets the removal when it ends.
    pub is_saved: bool,
    /// Whether this node knows a ticket of the removed one. If not, the id may be mistyped.
    pub is_ticket_known: bool,
    /// Whether the cluster has a secret, with which the machine can join under another key.
    pub has_secret: bool,
    /// Whether the node has shown that it has the issuer's key, with which it can do the same. It may
    /// have a copy that it has not shown.
    pub has_issuer_key: bool,
}

/// Why a member was not removed.
#[derive(thiserror::Error)]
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
    /// The removal could not be written. This node refuses the member and passes the removal on, but may
    /// forget it when it ends.
    #[error(
        "the removal is not saved, and may be lost when this node ends; fix the disk, and remove \
         {node} again"
    )]
    NotSaved {
        /// The member.
        node: NodeId,
        /// Why the file was not written.
        source: StateError,
    },
    /// The cluster has no tickets. Nothing has changed.
    #[error(
        "this cluster has no tickets to revoke; take the member out of admission.nodes, or use a secret"
    )]
    NoTickets,
}

rumormill_primitives::readable_debug!(RemoveError);

impl Context {
    /// Revokes the key of a member, saves that, and tells the live members.
    pub async fn remove(&self, node: NodeId) -> Result<Removal, RemoveError> {
        let admitter = &self.admitter;
        let policy = admitter.policy();
        let tickets = admitter.tickets_to_revoke(node).await?;
        let name = self.name_of(node, &tickets);
        let lists = admitter.sign_removal(node, &tickets);
        let record =
            Record { name: name.clone(), ..Record::new(Kind::Removed, admitter.now(), node) };
        if !admitter.merge(lists.iter().map(|list| &list[..])) {
            return Err(RemoveError::Full);
        }
        let before = admitter.removed.lock().insert(node, record.clone());
        warn!(%node, ?name, "removed a node");
        let saved = admitter.save_removals(vec![record]).await;
        saved.map_err(|source| RemoveError::NotSaved { node, source })?;
        let live = member_ids(&self.gossip, |it| it.status().is_live() && it.node != node);
        let confirmed = self.confirm(&live, &lists, Ticket::serial_of(node)).await;
        Ok(Removal {
            is_saved: policy.journal.is_some(),
            is_ticket_known: !tickets.is_empty() || before.is_some_and(|it| !it.name.is_empty()),
            has_secret: !policy.issuing.of_secrets.is_empty(),
            has_issuer_key: admitter.other_issuers.lock().contains(node),
            name,
            live: live.len(),
            confirmed,
        })
    }

    /// Logs the listed members that another node has removed, and returns their records.
    pub(super) fn log_removals(&self) -> Vec<Record> {
        let serials = self.admitter.revoked.lock().serials();
        let mut members = self.gossip.members();
        let mut removed = self.admitter.removed.lock();
        members.retain(|it| {
            serials.contains(&Ticket::serial_of(it.node)) && !removed.contains_key(&it.node)
        });
        let mut records = Vec::new();
        for member in members {
            warn!(node = %member.node, name = ?member.name, "a node was removed from the cluster");
            let record = Record::new(Kind::Learned, self.admitter.now(), member.node);
            let record = Record { name: member.name, ..record };
            removed.insert(member.node, record.clone());
            records.push(record);
        }
        records
    }

    /// Returns the name in the newest ticket of a node, or else the one that it claims or has claimed.
    fn name_of(&self, node: NodeId, tickets: &[Ticket]) -> Box<str> {
        let named = tickets.iter().filter(|ticket| !ticket.name.is_empty());
        let granted = named.max_by_key(|ticket| ticket.not_after).map(|it| it.name.clone());
        let claimed = self.gossip.read_members(|all| find(all, node).map(|it| it.name.clone()));
        let former = self.admitter.removed.lock().get(&node).map(|record| record.name.clone());
        granted.or(claimed).or(former).unwrap_or_default()
    }
}

impl Admitter {
    pub(super) fn load_journal(&self) -> Result<(), StateError> {
        let Some(journal) = self.policy().journal.clone() else { return Ok(()) };
        let lines = journal.read()?;
        warn_of_damage(journal.path(), lines.damaged);
        let records = lines.whole.into_iter();
        let removals = records.filter(|it| matches!(it.kind, Kind::Learned | Kind::Removed));
        self.removed.lock().extend(removals.map(|record| (record.id, record)));
        Ok(())
    }

    /// Signs the removals that no list of this issuer's key has. The file of the lists may be damaged, and
    /// the lists of another key stop counting when that key is replaced.
    pub(super) fn sign_removals_again(&self) {
        let policy = self.policy();
        let Some(key) = &policy.issuing.issuer else { return };
        let issued = self.issued.lock().clone();
        let in_ledger = issued.tickets().map(|ticket| Ticket::serial_of(ticket.node));
        let known = self.revoked.lock().serials_with_dormant();
        let mut removed: BTreeSet<_> = in_ledger.filter(|serial| known.contains(serial)).collect();
        removed.extend(self.removed.lock().keys().copied().map(Ticket::serial_of));
        // A thief of the former key may have removed this node.
        removed.remove(&Ticket::serial_of(self.endpoint.node()));
        let signed = self.revoked.lock().serials_of(key.id());
        let missing: Vec<_> = removed.difference(&signed).copied().collect();
        let sign = |serials: &[u64]| key.revoke(FOR_GOOD, &serials.iter().copied().collect());
        let lists: Vec<_> = missing.chunks(MAX_FOLDED).map(sign).collect();
        self.merge(lists.iter().map(|list| &list[..]));
    }

    /// Writes the revocations, and records to the journal. Without a state directory, the removals of an
    /// issuer last by its journal alone.
    pub(super) async fn save_removals(
        self: &Arc<Self>,
        records: Vec<Record>,
    ) -> Result<(), StateError> {
        let Some(journal) = self.policy().journal.clone() else { return Ok(()) };
        let saved = self.on_disk(move |this| {
            let written = this.write_revocations();
            match records.iter().try_for_each(|record| journal.append(record)) {
                Err(error) if this.state_dir.is_some() => {
                    warn!("{}; the name of a removed node is not saved", with_causes(&error));
                    written
                }
                noted => written.and(noted),
            }
        });
        saved.await
    }

    /// Returns the known tickets of a node, if this one can remove it.
    async fn tickets_to_revoke(self: &Arc<Self>, node: NodeId) -> Result<Vec<Ticket>, RemoveError> {
        let policy = self.policy();
        policy.tickets().ok_or(RemoveError::NoTickets)?;
        if node == self.endpoint.node() {
            return Err(RemoveError::Myself);
        }
        let presented = self.ticket_of(node);
        let issued = self.issued().await?;
        let mut tickets: Vec<_> = issued.tickets().filter(|it| it.node == node).cloned().collect();
        // The ledger also has the tickets of a key that was replaced.
        let can_revoke = |key: &IssuerKey| {
            presented.as_ref().is_none_or(|(it, id)| *id == key.id() || issued.latest(it).is_some())
        };
        if !policy.issuing.keys().any(can_revoke) {
            return Err(RemoveError::NoIssuerKey);
        }
        tickets.extend(presented.map(|(ticket, _)| ticket));
        Ok(tickets)
    }

    /// Returns a list of each key. Beside the serial of the node, it has those of its tickets, for nodes of
    /// version 0.3.
    fn sign_removal(&self, node: NodeId, tickets: &[Ticket]) -> Vec<Bytes> {
        let policy = self.policy();
        let mut serials: BTreeSet<_> = tickets.iter().map(|ticket| ticket.serial).collect();
        serials.insert(Ticket::serial_of(node));
        // Another holder of the key may renew a ticket until it learns of this, and clocks differ.
        let ends = tickets.iter().map(|ticket| ticket.not_after);
        let last = ends.fold(self.now() + policy.lifetime, u64::max);
        let version = RevocationSet::version_until(last.saturating_add(policy.lifetime + DAY));
        let of_issuer = policy.issuing.issuer.iter().map(|key| (key, version));
        // The tickets of a secret never end, since their holder renews them.
        let of_secrets = policy.issuing.of_secrets.iter().map(|key| (key, FOR_GOOD));
        let sign = |(key, version): (&IssuerKey, u64)| {
            let mut list = Revocations { issuer: key.id(), version, serials: serials.clone() };
            self.revoked.lock().fold_into(&mut list);
            key.revoke(list.version, &list.serials)
        };
        of_issuer.chain(of_secrets).map(sign).collect()
    }
}

/// The version of a list that no node drops.
const FOR_GOOD: u64 = 1;
