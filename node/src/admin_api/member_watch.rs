//! The lists of the ready members that match a selector: the whole list, whenever it differs from the last one.

use std::net::SocketAddr;

use rumormill_state::{Member, Selector, View};
use rumormill_transport_api::{Addr, HostPort};

use super::synced_members::{SyncedMembers, is_alone};
use crate::{
    Node,
    json::{MemberList, ReadyMember, texts},
};

/// Follows the members for one client. It has no queue: a slow client gets the present list.
pub(super) struct MemberWatch {
    members: SyncedMembers,
    selector: Selector,
    /// Whether the node has met no member since its start.
    is_alone: bool,
    listed: Option<View>,
}

impl MemberWatch {
    pub(super) fn new(node: &Node, selector: Selector) -> Self {
        Self { members: SyncedMembers::of(node), selector, is_alone: is_alone(node), listed: None }
    }

    /// Waits for the next list. Returns `None`, or never, once the node has left. Cancel-safe.
    pub(super) async fn next(&mut self) -> Option<MemberList> {
        let ready = |view: &View| view.filter(|it| it.is_ready() && it.matches(&self.selector));
        let view = if let Some(listed) = &self.listed {
            let has_met = |view: &View| self.is_alone && view.len() > 1;
            let has_changed =
                |view: &View| has_met(view) || !are_listed_alike(&ready(view), listed);
            let view = self.members.state.wait_for(has_changed).await?;
            // The first members come all at once, and their tags one by one. Later lists wait for no tags, since
            // a joiner must not delay the report of a failure.
            if has_met(&view) { self.members.view().await } else { view }
        } else {
            self.members.cluster_view().await
        };
        let listed = self.listed.insert(ready(&view));
        self.is_alone &= view.len() == 1;
        let mut members: Vec<_> = listed.iter().map(ready_member).collect();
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

fn ready_member(member: &Member) -> ReadyMember {
    let addresses = &member.info().addresses;
    ReadyMember {
        node: member.id().to_string(),
        name: member.name().into(),
        is_self: member.is_local(),
        host: addresses.iter().find_map(host),
        addresses: texts(addresses),
        tags: member.tags().map(|(name, value)| (name.into(), value.into())).collect(),
    }
}

/// Returns the host of an address, in the form that `HOST:PORT` needs.
fn host(addr: &Addr) -> Option<String> {
    Some(match HostPort::parse(addr).ok()? {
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
            assert_eq!(host(&addr.parse().unwrap()).as_deref(), expected);
        }
    }
}
