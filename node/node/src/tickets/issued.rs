//! What a ledger says: the newest ticket of each node, the holders of names, and the used invitations.

use std::collections::{BTreeMap, btree_map};

use rumormill_endpoint::Ticket;
use rumormill_transport_api::NodeId;

use super::Entry;

/// The entries of a ledger, without those that renewals have replaced. Their order makes no difference,
/// so issuers that give each other their entries agree.
#[derive(Clone, Debug, Default)]
pub(crate) struct Issued(BTreeMap<Key, Entry>);

/// The node, the serial, the name and the invitation.
type Key = (NodeId, u64, Box<str>, Option<NodeId>);

impl Issued {
    /// Adds an entry. Returns whether it says anything new.
    pub(crate) fn add(&mut self, entry: Entry) -> bool {
        match self.0.entry(key(&entry.ticket, entry.invitation)) {
            btree_map::Entry::Vacant(vacant) => {
                vacant.insert(entry);
                true
            }
            btree_map::Entry::Occupied(mut known) => {
                let merged = merged(known.get().clone(), &entry);
                known.insert(merged) != *known.get()
            }
        }
    }

    pub(crate) fn entries(&self) -> impl Iterator<Item = &Entry> {
        self.0.values()
    }

    /// Returns the tickets. One that was renewed may be there twice.
    pub(crate) fn tickets(&self) -> impl Iterator<Item = &Ticket> {
        self.entries().filter(|entry| !entry.is_cancellation()).map(|entry| &entry.ticket)
    }

    /// Returns the entry that renews this ticket to its latest known end.
    pub(crate) fn latest(&self, ticket: &Ticket) -> Option<Entry> {
        let same = self.0.range(key(ticket, None)..=key(ticket, Some(NodeId([u8::MAX; 32]))));
        let mut same = same.map(|(_, entry)| entry).filter(|entry| !entry.is_cancellation());
        let first = Entry { invitation: None, ..same.next()?.clone() };
        Some(same.fold(first, merged))
    }

    /// Returns the entry that has used or cancelled an invitation.
    pub(crate) fn use_of(&self, invitation: NodeId) -> Option<&Entry> {
        self.entries().find(|entry| entry.invitation == Some(invitation))
    }

    /// Returns what two issuers with the same entries agree on.
    pub(crate) fn digest(&self) -> [u8; 32] {
        let mut hasher = blake3::Hasher::new();
        for entry in self.entries() {
            hasher.update(entry.line().as_bytes());
        }
        hasher.finalize().into()
    }
}

impl FromIterator<Entry> for Issued {
    fn from_iter<I: IntoIterator<Item = Entry>>(entries: I) -> Self {
        let mut issued = Self::default();
        for entry in entries {
            issued.add(entry);
        }
        issued
    }
}

/// Whether commands could take a name for an id, or for the start of one. `node1` and `node1-db` are names.
pub fn is_like_id(name: &str) -> bool {
    let is_digit = |c: char| bech32::Fe32::from_char(c).is_ok();
    let name = name.to_ascii_lowercase();
    name.strip_prefix("node1").is_some_and(|rest| rest.len() >= 8 && rest.chars().all(is_digit))
}

fn key(ticket: &Ticket, invitation: Option<NodeId>) -> Key {
    (ticket.node, ticket.serial, ticket.name.clone(), invitation)
}

fn merged(mut entry: Entry, other: &Entry) -> Entry {
    entry.ticket.not_after = entry.ticket.not_after.max(other.ticket.not_after);
    entry.lifetime = entry.lifetime.max(other.lifetime);
    entry
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_order_of_entries_makes_no_difference() {
        let ticket =
            |not_after| Ticket { node: NodeId([1; 32]), name: "db".into(), not_after, serial: 5 };
        let entries = [
            Entry { invitation: Some(NodeId([2; 32])), ..ticket(1).into() },
            Entry { lifetime: Some(60), ..ticket(2).into() },
            ticket(3).into(),
        ];
        let mut issued = Issued::from_iter(entries.clone());
        assert_eq!(issued.digest(), Issued::from_iter(entries.iter().rev().cloned()).digest());
        assert_eq!(
            issued.latest(&ticket(0)),
            Some(Entry { lifetime: Some(60), ..ticket(3).into() })
        );
        assert_eq!([3, 4].map(|end| issued.add(ticket(end).into())), [false, true]);
    }

    #[test]
    fn a_cancellation_stands_for_no_ticket() {
        let entry = Entry::cancellation(NodeId([1; 32]));
        let issued = Issued::from_iter([entry.clone()]);
        assert_eq!((issued.tickets().count(), issued.latest(&entry.ticket)), (0, None));
    }

    #[test]
    fn names_of_hosts_are_not_like_ids() {
        let id = NodeId([7; 32]).to_string();
        assert!([&id, &id.to_uppercase(), &id[..13]].into_iter().all(is_like_id));
        assert!(
            !["node1", "node10", "node1-database", "node1.example.com"].into_iter().any(is_like_id)
        );
    }
}
