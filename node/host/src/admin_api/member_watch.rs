//! The lists of the ready members that match a selector: the whole list, whenever it differs from the last one.
//!
//! A node that is cut off sees all members fail. They stay in its lists, since those configure proxies.

use std::{net::SocketAddr, sync::Arc, time::Duration};

use rumormill_registry::Registry;
use rumormill_state::{Member, Selector, View};
use rumormill_transport_api::{Addr, HostPort};
use tokio::time::{Instant, timeout};
use tracing::warn;

use super::{
    silence::{Silence, has_failed_silently},
    synced_members::{SyncedMembers, is_alone},
};
use crate::{
    json::{MemberList, ReadyMember, texts},
    node::{Node, WeakNode},
};

/// Follows the members for one client. It has no queue: a slow client gets the present list.
pub(super) struct MemberWatch {
    members: SyncedMembers,
    registry: Arc<Registry>,
    selector: Selector,
    discovery_end: Instant,
    /// Whether each list so far was that of a node that [is alone](is_alone).
    is_alone: bool,
    node: WeakNode,
    /// The working members of the last view.
    working: Option<View>,
    /// The members of the last list, by id.
    listed: Option<Vec<Member>>,
    /// Until when silent members stay listed, while any does.
    keep_until: Option<Instant>,
}

impl MemberWatch {
    pub(super) fn new(node: &Node, selector: Selector, discovery_end: Instant) -> Self {
        Self {
            members: SyncedMembers::of(node),
            registry: node.core().registry().clone(),
            selector,
            discovery_end,
            is_alone: true,
            node: node.downgrade(),
            working: None,
            listed: None,
            keep_until: None,
        }
    }

    /// Waits for the next list. Returns `None`, or never, once the node has left. Cancel-safe.
    pub(super) async fn next(&mut self) -> Option<MemberList> {
        loop {
            let view = self.next_view().await?;
            let was_alone = self.is_alone;
            self.is_alone &= is_alone(&view, &self.selector, self.discovery_end);
            let Some(listed) = self.list(&self.node.upgrade()?, &view) else { continue };
            let is_same = self.listed.as_ref().is_some_and(|old| are_listed_alike(old, &listed));
            let listed = self.listed.insert(listed);
            if is_same && was_alone == self.is_alone {
                continue;
            }
            let mut members: Vec<_> =
                listed.iter().map(|member| ready_member(&self.registry, member)).collect();
            members.sort_by(|one, other| one.name.cmp(&other.name));
            return Some(MemberList { members, alone: self.is_alone });
        }
    }

    /// Waits until the list may have changed. Cancel-safe.
    async fn next_view(&self) -> Option<View> {
        let Self { members, selector, discovery_end, .. } = self;
        let Some(working) = &self.working else {
            return Some(members.view().await);
        };
        let has_changed = |view: &View| !are_listed_alike(&view.working(selector), working);
        let changed = members.state.wait_for(has_changed);
        // That a member answers again need not change the view.
        if self.keep_until.is_some() || self.listed.is_none() {
            let changed = timeout(RECHECK_INTERVAL, changed).await;
            return changed.unwrap_or_else(|_| Some(members.state.view()));
        }
        if !self.is_alone {
            return changed.await;
        }
        tokio::select! {
            biased;
            () = members.wait_for_cluster(selector, *discovery_end) => (),
            view = changed => drop(view?),
        }
        // The first members come all at once, and their tags one by one. Later lists wait for no tags,
        // since a joiner must not delay the report of a failure.
        Some(members.view().await)
    }

    /// Returns the members to list, by id. Returns `None` if a node that is cut off has no list to keep.
    fn list(&mut self, node: &Node, view: &View) -> Option<Vec<Member>> {
        let working = &*self.working.insert(view.working(&self.selector));
        let Some(listed) = &self.listed else {
            let is_unknown = working.is_empty() && Silence::at(node) == Silence::OfAll;
            return (!is_unknown).then(|| working.iter().cloned().collect());
        };
        let is_missed = |member: &&Member| match view.get(member.id()) {
            // It has returned, and its tags have not yet.
            Some(live) => self.keep_until.is_some() && live.readiness().is_none(),
            None => has_failed_silently(node, member.id()),
        };
        let gone = listed.iter().filter(|member| working.get(member.id()).is_none());
        let mut kept: Vec<_> = gone.filter(is_missed).cloned().collect();
        let is_cut_off = !kept.is_empty()
            && match Silence::at(node) {
                Silence::None => false,
                // If that member has really failed, an empty list would not serve any better.
                Silence::OfOne => working.is_empty(),
                Silence::OfAll => true,
            };
        let now = Instant::now();
        if is_cut_off {
            if self.keep_until.replace(now + RETURN_TIMEOUT).is_none() {
                warn!(selector = %self.selector, "no member answers, so this node may be cut off; a watch keeps its list");
            }
        } else if kept.is_empty() || self.keep_until.is_none_or(|until| now >= until) {
            self.keep_until = None;
            kept.clear();
        }
        kept.extend(working.iter().cloned());
        kept.sort_by_key(Member::id);
        Some(kept)
    }
}

/// Compares only what a list shows, so a suspicion or a change of other keys makes no new one.
fn are_listed_alike<'a>(
    one: impl IntoIterator<Item = &'a Member>,
    other: impl IntoIterator<Item = &'a Member>,
) -> bool {
    let is_alike = |one: &Member, other: &Member| {
        one.id() == other.id()
            && one.name() == other.name()
            && one.info().addresses == other.info().addresses
            && one.tags().eq(other.tags())
    };
    let mut other = other.into_iter();
    one.into_iter().all(|one| other.next().is_some_and(|other| is_alike(one, other)))
        && other.next().is_none()
}

fn ready_member(registry: &Registry, member: &Member) -> ReadyMember {
    let addresses = &member.info().addresses;
    ReadyMember {
        node: member.id().to_string(),
        name: member.name().into(),
        is_self: member.is_local(),
        host: addresses.iter().find_map(|addr| host(registry, addr)),
        addresses: texts(addresses),
        tags: member.tags().map(|(name, value)| (name.into(), value.into())).collect(),
    }
}

/// Returns the host of an address, in the form that `HOST:PORT` needs.
fn host(registry: &Registry, addr: &Addr) -> Option<String> {
    Some(match registry.host_port(addr)? {
        HostPort::Socket(SocketAddr::V4(socket)) => socket.ip().to_string(),
        HostPort::Socket(SocketAddr::V6(socket)) => format!("[{}]", socket.ip()),
        HostPort::Name { host, .. } if host.contains(':') => format!("[{host}]"),
        HostPort::Name { host, .. } => host.into(),
    })
}

/// How often a watch that keeps silent members checks whether the node is still cut off.
const RECHECK_INTERVAL: Duration = Duration::from_secs(1);
/// How long silent members stay listed once another one answers again. They return one by one.
const RETURN_TIMEOUT: Duration = Duration::from_secs(10);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_port_can_be_appended_to_a_host() {
        for (addr, expected) in [
            ("tcp://10.0.0.7:7946", Some("10.0.0.7")),
            ("quic://[2001:db8::1]:7946", Some("[2001:db8::1]")),
            ("wss://web.example/gossip", Some("web.example")),
            ("unix:///run/node.sock", None),
        ] {
            assert_eq!(
                host(&Registry::of([]).unwrap(), &addr.parse().unwrap()).as_deref(),
                expected
            );
        }
    }
}
