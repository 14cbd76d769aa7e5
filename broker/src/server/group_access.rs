//! Which clients a topic admits as members of certain groups.

use std::{collections::BTreeMap, sync::Arc};

use super::restrictions::both;
use crate::{Access, GroupPermission, Routing, TopicConfig};

/// The groups in which a topic admits more clients than its `subscribe` lists, each with all that it
/// admits. Clones share them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct GroupAccess(Option<Arc<BTreeMap<Box<str>, Access>>>);

impl GroupAccess {
    pub(super) fn new(entry: &TopicConfig) -> Self {
        let (Access::Only(listed), Routing::Fanout) = (&entry.subscribe, entry.routing) else {
            return Self::default();
        };
        let mut groups = BTreeMap::new();
        for GroupPermission { client, group } in &entry.groups {
            groups.entry(group).or_insert_with(|| listed.clone()).push(client.clone());
        }
        groups.into_iter().map(|(group, clients)| (group.clone(), Access::Only(clients))).collect()
    }

    /// Returns the groups of a topic that several entries restrict, each given with its `subscribe`.
    pub(super) fn of_all(entries: &[(Self, &Access)]) -> Self {
        let groups = entries.iter().flat_map(|(it, _)| it.0.iter().flat_map(|map| map.keys()));
        let common = |group: &str| {
            let each = entries.iter().map(|(it, subscribe)| it.access(Some(group), subscribe));
            each.fold(Access::Anybody, |all, access| both(&all, access))
        };
        groups.map(|group| (group.clone(), common(group))).collect()
    }

    /// Returns the clients that may subscribe with a group, or without one.
    pub(crate) fn access<'a>(&'a self, group: Option<&str>, subscribe: &'a Access) -> &'a Access {
        group.and_then(|group| self.0.as_ref()?.get(group)).unwrap_or(subscribe)
    }
}

impl FromIterator<(Box<str>, Access)> for GroupAccess {
    fn from_iter<I: IntoIterator<Item = (Box<str>, Access)>>(groups: I) -> Self {
        let groups: BTreeMap<_, _> = groups.into_iter().collect();
        Self((!groups.is_empty()).then(|| Arc::new(groups)))
    }
}
