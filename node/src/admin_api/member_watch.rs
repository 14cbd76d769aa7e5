//! The lists of the ready members that match a selector: the whole list, whenever it differs from the last one.

use std::{net::SocketAddr, sync::Arc};

use rumormill_registry::Registry;
use rumormill_state::{Member, Selector, View};
use rumormill_transport_api::{Addr, HostPort};
use tokio::time::Instant;

use super::synced_members::{SyncedMembers, is_alone};
use crate::{
    Node,
    json::{MemberList, ReadyMember, texts},
};

/// Follows the members for one client. It has no queue: a slow client gets the present list.
pub(super) struct MemberWatch {
    members: SyncedMembers,
    registry: Arc<Registry>,
    selector: Selector,
    discovery_end: Instant,
    /// Whether each list so far was that of a node that [is alone](is_alone).
    is_alone: bool,
    listed: Option<View>,
}

impl MemberWatch {
    pub(super) fn new(node: &Node, selector: Selector, discovery_end: Instant) -> Self {
        Self {
            members: SyncedMembers::of(node),
            registry: node.shared_registry(),
            selector,
            discovery_end,
            is_alone: true,
            listed: None,
        }
    }

    /// Waits for the next list. Returns `None`, or never, once the node has left. Cancel-safe.
    pub(super) async fn next(&mut self) -> Option<MemberList> {
        let Self { members, selector, discovery_end, .. } = &*self;
        let view = if let Some(listed) = &self.listed {
            let has_changed = |view: &View| !are_listed_alike(&view.working(selector), listed);
            let changed = members.state.wait_for(has_changed);
            if self.is_alone {
                tokio::select! {
                    biased;
                    () = members.wait_for_cluster(selector, *discovery_end) => (),
                    view = changed => drop(view?),
                }
                // The first members come all at once, and their tags one by one. Later lists wait for no tags,
                // since a joiner must not delay the report of a failure.
                members.view().await
            } else {
                changed.await?
            }
        } else {
            members.cluster_view(selector, *discovery_end).await
        };
        self.is_alone &= is_alone(&view, &self.selector, self.discovery_end);
        let listed = self.listed.insert(view.working(&self.selector));
        let mut members: Vec<_> =
            listed.iter().map(|member| ready_member(&self.registry, member)).collect();
        members.sort_by(|one, other| one.name.cmp(&other.name));
        Some(MemberList { members, alone: self.is_alone })
    }
}

/// Compares only what a list shows, so a suspicion or a change of other keys makes no new one.
fn are_listed_alike(one: &View, other: &View) -> bool {
    let is_alike = |(one, other): (&Member, &Member)| {
        one.id() == other.id()
            && one.name() == other.name()
            && one.info().addresses == other.info().addresses
            && one.tags().eq(other.tags())
    };
    one.len() == other.len() && one.iter().zip(other).all(is_alike)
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
