//! Which peer takes the messages for which address.

use std::{
    collections::BTreeMap,
    sync::{Arc, Weak},
};

use rumormill_transport_api::{Addr, NodeId};

use crate::{
    frame::Lane,
    link::{Link, OPEN},
    peer::Peer,
};

/// An address at which all attempts of a dial have failed. The messages that waited for it were dropped.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct UnreachableAddr {
    /// The address that [`Endpoint::send_to`](crate::Endpoint::send_to) was given, without its options.
    pub addr: Addr,
    /// Why the last attempt has failed.
    pub problem: Box<str>,
}

/// The addresses that the program sends to. Its lock is taken before that of the table of peers.
#[derive(Debug, Default)]
pub(crate) struct AddressTable {
    entries: BTreeMap<Addr, Entry>,
    /// The length after the last clean-up, which the limits of peers and conns bound.
    kept: usize,
}

/// A peer serves the address of its channel, and another one for as long as `link` or `session` lasts.
#[derive(Debug)]
struct Entry {
    peer: Arc<Peer>,
    /// A conn that was dialled to the address, or that came from it.
    link: Weak<Link>,
    /// Any conn of this session will do, because a dial of the address could not bring a better one.
    session: Option<u64>,
}

impl Entry {
    fn leads_to(&self, addr: &Addr) -> Option<(&Arc<Peer>, Lane)> {
        let Self { peer, link, session } = self;
        if peer.is_channel_to(addr) {
            return Some((peer, Lane::Heavy));
        }
        let Some(link) = link.upgrade().filter(|link| link.state() == OPEN) else {
            return (peer.live_session()? == (*session)?).then_some((peer, Lane::Heavy));
        };
        if !peer.id.is_main() {
            return Some((peer, Lane::Heavy));
        }
        // The conn also serves `send`, which may move its lanes to another route.
        let lanes = link.lanes();
        let is_only_urgent = lanes.has(Lane::Urgent) && !lanes.has(Lane::Heavy);
        let has_choice = is_only_urgent || peer.with_routes(|routes| routes.len() > 1);
        let needs_channel = has_choice && link.route().is_some() && session.is_none();
        (!needs_channel).then_some((peer, if is_only_urgent { Lane::Urgent } else { Lane::Heavy }))
    }
}

impl AddressTable {
    /// Returns the peer and the lane that lead to `addr`.
    pub(crate) fn find(&self, addr: &Addr) -> Option<(&Arc<Peer>, Lane)> {
        self.entries.get(addr)?.leads_to(addr)
    }

    /// Like [`find`](Self::find), for a message that is about to be queued.
    pub(crate) fn claim(&self, addr: &Addr) -> Option<(&Arc<Peer>, Lane)> {
        let entry = self.entries.get(addr)?;
        if entry.peer.is_channel_to(addr) {
            return Some((&entry.peer, Lane::Heavy));
        }
        let found = entry.leads_to(addr)?;
        // The next dial of a name may find another host, which must not get the messages for this one.
        if let Some(link) = entry.link.upgrade().filter(|_| !entry.peer.id.is_main())
            && link.resolved_route().is_some()
            && link.remote().for_peers() == *addr
        {
            entry.peer.bind_to(&link);
        }
        Some(found)
    }

    /// Returns the conn for `addr`, if that address leads to `node` already.
    pub(crate) fn link_of(&self, node: NodeId, addr: &Addr) -> Option<Weak<Link>> {
        let entry = self.entries.get(addr)?;
        let (peer, _) = entry.leads_to(addr)?;
        (peer.id.node() == Some(node) && peer.is_connected()).then(|| entry.link.clone())
    }

    /// Whether `link` is the latest conn for `addr`.
    pub(crate) fn has_link(&self, addr: &Addr, link: &Arc<Link>) -> bool {
        self.entries.get(addr).is_some_and(|entry| entry.link.as_ptr() == Arc::as_ptr(link))
    }

    /// Has the next message for `addr` dial it, unless a later conn than `link` leads there.
    pub(crate) fn remove(&mut self, addr: &Addr, link: &Arc<Link>) {
        if self.has_link(addr, link) {
            self.entries.remove(addr);
        }
    }

    /// Releases the peers that were removed.
    pub(crate) fn remove_forgotten(&mut self) {
        self.entries.retain(|_, entry| !entry.peer.is_forgotten());
        self.kept = self.kept.min(self.entries.len());
    }

    /// Notes a new conn of the channel that serves `addr`.
    pub(crate) fn set_link(&mut self, addr: &Addr, peer: &Arc<Peer>, link: &Arc<Link>) {
        if let Some(entry) =
            self.entries.get_mut(addr).filter(|entry| Arc::ptr_eq(&entry.peer, peer))
        {
            entry.link = Arc::downgrade(link);
        }
    }

    pub(crate) fn insert(
        &mut self,
        addr: Addr,
        peer: &Arc<Peer>,
        link: Option<&Arc<Link>>,
        session: Option<u64>,
    ) {
        if self.entries.len() >= MIN_CLEANED.max(2 * self.kept) {
            self.entries.retain(|addr, entry| {
                entry.link.strong_count() > 0 || entry.peer.is_channel_to(addr)
            });
            self.kept = self.entries.len();
        }
        let link = link.map(Arc::downgrade).unwrap_or_default();
        self.entries.insert(addr, Entry { peer: peer.clone(), link, session });
    }

    /// Returns the peer that serves `addr` and is connected.
    pub(crate) fn connected_at(&self, addr: &Addr) -> Option<&Arc<Peer>> {
        self.find(addr).map(|(peer, _)| peer).filter(|peer| peer.is_connected())
    }
}

/// A shorter table keeps the addresses of conns that have ended.
const MIN_CLEANED: usize = 1024;
