//! The conns of a peer, and which of them carries which lane.
//!
//! A peer that dials although there is an old connection knows that the old one is dead. So the
//! node id decides only between two young connections.

use std::sync::Arc;

use rumormill_transport_api::Delivery;
use tokio::time::Instant;

use crate::{
    frame::Lane,
    link::{Link, Scope, lanes::Lanes},
};

/// The role of a conn to a peer: each role carries its own lane.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum ConnRole {
    /// Datagrams, for urgent messages that fit a packet.
    Packets,
    /// A stream, for urgent messages that do not.
    UrgentStream,
    /// A stream, for all other messages.
    Bulk,
}

/// The conns of a peer by role.
///
/// A role that no route can serve is substituted: the conn of another role carries its lane. Each change sets the
/// [lanes](Link::lanes) of all conns.
#[derive(Debug, Default)]
pub(crate) struct PeerConns {
    slots: [ConnSlot; 3],
    /// Until when a handshake that is under way may bring a new stream.
    pub(super) stream_expected_until: Option<Instant>,
}

#[derive(Debug, Default)]
struct ConnSlot {
    current: Option<Arc<Link>>,
    /// The scope and the window of the last conn that was withdrawn.
    last_window: Option<(Scope, usize)>,
    is_substituted: bool,
}

/// The current conn has precedence.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Declined;

impl ConnRole {
    pub(crate) const ALL: [Self; 3] = [Self::Packets, Self::UrgentStream, Self::Bulk];

    /// Returns the role that carries `lane`, unless it is substituted.
    pub(crate) fn of(lane: Lane) -> Self {
        match lane {
            Lane::Urgent => Self::Packets,
            Lane::Heavy => Self::UrgentStream,
            Lane::Bulk => Self::Bulk,
        }
    }

    /// Returns the role of a conn whose dialer has confirmed its handshake in `lane`.
    pub(crate) fn of_conn(delivery: Delivery, lane: Lane) -> Self {
        match (delivery, lane) {
            (Delivery::Datagram, _) => Self::Packets,
            (Delivery::Stream, Lane::Urgent | Lane::Heavy) => Self::UrgentStream,
            (Delivery::Stream, Lane::Bulk) => Self::Bulk,
        }
    }

    /// Returns the lane in which the dialer of such a conn confirms the handshake.
    pub(crate) fn handshake_lane(self) -> Lane {
        match self {
            Self::Packets | Self::UrgentStream => Lane::Urgent,
            Self::Bulk => Lane::Bulk,
        }
    }

    /// Returns the lane of this role. Its conn may carry others as well.
    pub(crate) fn lane(self) -> Lane {
        match self {
            Self::Packets => Lane::Urgent,
            Self::UrgentStream => Lane::Heavy,
            Self::Bulk => Lane::Bulk,
        }
    }

    pub(crate) fn delivery(self) -> Delivery {
        match self {
            Self::Packets => Delivery::Datagram,
            Self::UrgentStream | Self::Bulk => Delivery::Stream,
        }
    }

    /// Returns the role that is dialled as a substitute, over the other kind of transport.
    pub(crate) fn substitute(self) -> Self {
        match self {
            Self::Packets => Self::UrgentStream,
            Self::UrgentStream | Self::Bulk => Self::Packets,
        }
    }
}

impl PeerConns {
    /// Returns the role whose conn carries `lane` now: its own, or a substitute. Urgent and bulk
    /// messages share a stream only if there is no other conn.
    pub(crate) fn role_for(&self, lane: Lane) -> Option<ConnRole> {
        let own = ConnRole::of(lane);
        let has_link = |role: &ConnRole| self.link(*role).is_some();
        if has_link(&own) {
            return Some(own);
        }
        let substitutes = match own {
            _ if !self.is_substituted(own) => return None,
            ConnRole::Packets if self.is_substituted(ConnRole::UrgentStream) => {
                [ConnRole::UrgentStream, ConnRole::Bulk]
            }
            ConnRole::Packets => [ConnRole::UrgentStream; 2],
            // Messages that are too long for packets go over any stream, if there is one.
            ConnRole::UrgentStream => [ConnRole::Bulk, ConnRole::Packets],
            // Datagrams lose replies, and do not fit every message.
            ConnRole::Bulk => [ConnRole::UrgentStream, ConnRole::Packets],
        };
        substitutes.into_iter().find(has_link)
    }

    /// Whether any conn carries `lane` now.
    pub(crate) fn carries(&self, lane: Lane) -> bool {
        self.role_for(lane).is_some()
    }

    pub(crate) fn link(&self, role: ConnRole) -> Option<&Arc<Link>> {
        self.slots[role as usize].current.as_ref()
    }

    pub(crate) fn links(&self) -> impl Iterator<Item = &Arc<Link>> {
        self.slots.iter().filter_map(|slot| slot.current.as_ref())
    }

    /// Returns the conn that can carry most messages, if it is not relayed.
    pub(crate) fn most_capable(&self) -> Option<&Arc<Link>> {
        let by_capability = [ConnRole::Bulk, ConnRole::UrgentStream, ConnRole::Packets];
        let mut links = by_capability.into_iter().filter_map(|role| self.link(role));
        links.find(|link| link.scope() != Scope::Relayed)
    }

    /// Removes and returns all conns.
    pub(crate) fn clear(&mut self) -> impl Iterator<Item = Arc<Link>> {
        self.clear_substituted();
        self.links().for_each(|link| link.set_lanes(Lanes::default()));
        self.slots.iter_mut().filter_map(|slot| slot.current.take())
    }

    /// Makes `link` the conn of `role`, unless the current one has precedence. Returns the one that
    /// it replaces.
    ///
    /// If both sides dial at once, both keep the conn that [precedes](Link::precedes) the other.
    /// Otherwise the later conn wins: a node that dials although there is a conn has noticed that
    /// it is dead, or prefers another route.
    pub(crate) fn offer(
        &mut self,
        role: ConnRole,
        link: &Arc<Link>,
    ) -> Result<Option<Arc<Link>>, Declined> {
        if role.delivery() == Delivery::Stream {
            self.stream_expected_until = None;
        }
        let slot = &mut self.slots[role as usize];
        if let Some(current) = &slot.current
            && current.precedes(link)
            && current.is_unknown_to(link)
        {
            return Err(Declined);
        }
        let before = slot.current.replace(link.clone());
        if let Some(before) = &before {
            before.set_lanes(Lanes::default());
            before.mark_replaced();
        }
        slot.is_substituted = false;
        self.on_change();
        Ok(before)
    }

    /// Removes a relayed conn if datagrams have reached the peer directly since that was dialled.
    pub(crate) fn take_bypassed_relay(&mut self) -> Option<Arc<Link>> {
        let direct = self.link(ConnRole::Packets)?.clone();
        let is_bypassed =
            |link: &mut Arc<Link>| link.scope() == Scope::Relayed && direct.has_overtaken(link);
        let relayed = self.slots[ConnRole::UrgentStream as usize].current.take_if(is_bypassed)?;
        relayed.set_lanes(Lanes::default());
        relayed.mark_replaced();
        self.on_change();
        Some(relayed)
    }

    /// Notes that the peer uses `link` for `lane`. If this side has an older conn for that lane,
    /// the peer has noticed that it is dead, so it is removed and returned.
    pub(crate) fn peer_uses(&mut self, link: &Arc<Link>, lane: Lane) -> Option<Arc<Link>> {
        if !self.links().any(|current| Arc::ptr_eq(current, link)) {
            return None;
        }
        let slot = &mut self.slots[ConnRole::of(lane) as usize];
        let is_dead = |current: &mut Arc<Link>| !Arc::ptr_eq(current, link) && !current.is_young();
        let dead = slot.current.take_if(is_dead)?;
        dead.set_lanes(Lanes::default());
        slot.is_substituted = true;
        self.on_change();
        Some(dead)
    }

    /// Removes `link`, which has ended or is about to.
    pub(crate) fn withdraw(&mut self, link: &Arc<Link>, window: usize) {
        for slot in &mut self.slots {
            if slot.current.take_if(|current| Arc::ptr_eq(current, link)).is_some() {
                slot.last_window = Some((link.scope(), window));
            }
        }
        link.set_lanes(Lanes::default());
        if self.links().next().is_none() {
            // There is no conn left that could be a substitute.
            self.clear_substituted();
        }
        self.on_change();
    }

    pub(crate) fn last_window(&self, role: ConnRole) -> Option<(Scope, usize)> {
        self.slots[role as usize].last_window
    }

    /// Lets the conns of other roles carry the lane of `role`.
    pub(crate) fn set_substituted(&mut self, role: ConnRole) {
        self.slots[role as usize].is_substituted = true;
        self.on_change();
    }

    /// Whether another role has a conn, or can get one.
    pub(crate) fn can_substitute(&self, role: ConnRole, may_be_dialled: bool) -> bool {
        self.links().next().is_some() || (may_be_dialled && !self.is_substituted(role.substitute()))
    }

    /// Lets another role carry the lane of `role`. Returns whether one [can](Self::can_substitute).
    pub(crate) fn substitute(&mut self, role: ConnRole, may_be_dialled: bool) -> bool {
        if !self.can_substitute(role, may_be_dialled) {
            return false;
        }
        if !self.is_substituted(role) {
            tracing::debug!(?role, "other conns carry the messages for now");
        }
        let other = role.substitute();
        let may_come = may_be_dialled && !self.is_substituted(other);
        self.set_substituted(role);
        // Without that role, there is still a conn of the third one.
        if !may_come && !self.carries(role.lane()) {
            self.set_substituted(other);
        }
        true
    }

    pub(crate) fn is_substituted(&self, role: ConnRole) -> bool {
        self.slots[role as usize].is_substituted
    }

    /// Ends all substitutions.
    pub(crate) fn clear_substituted(&mut self) {
        self.slots.iter_mut().for_each(|slot| slot.is_substituted = false);
        self.assign_lanes();
    }

    /// Returns the role to dial for `lane`, unless a conn carries it.
    pub(crate) fn role_to_dial(&self, lane: Lane) -> Option<ConnRole> {
        if self.carries(lane) {
            return None;
        }
        let role = self.dialled_for(lane);
        self.link(role).is_none().then_some(role)
    }

    /// Returns the lanes that wait for a conn of `role`.
    pub(crate) fn waiting_for(&self, role: ConnRole) -> impl Iterator<Item = Lane> {
        Lane::ALL
            .into_iter()
            .filter(move |lane| self.dialled_for(*lane) == role && !self.carries(*lane))
    }

    /// Returns the role that is dialled for `lane`: its own, or one that is not substituted.
    fn dialled_for(&self, lane: Lane) -> ConnRole {
        let own = ConnRole::of(lane);
        let candidates = [own, own.substitute(), own.substitute().substitute()];
        candidates.into_iter().find(|role| !self.is_substituted(*role)).unwrap_or(own)
    }

    fn on_change(&self) {
        self.assign_lanes();
        self.wake_all();
    }

    fn assign_lanes(&self) {
        for role in ConnRole::ALL {
            if let Some(link) = self.link(role) {
                link.set_lanes(Lanes::matching(|lane| self.role_for(lane) == Some(role)));
            }
        }
    }

    /// Has all conns check again what there is to send.
    pub(crate) fn wake_all(&self) {
        self.links().for_each(|link| link.wake());
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use rumormill_transport_api::{Caps, Info, NodeId};

    use super::*;

    fn link_in(dialer: u8, scope: Scope) -> Arc<Link> {
        link_after(Duration::ZERO, dialer, scope)
    }

    fn link_after(handshake_time: Duration, dialer: u8, scope: Scope) -> Arc<Link> {
        let [local, remote] = ["tcp://192.0.2.2:2", "tcp://192.0.2.1:1"]
            .map(|addr| addr.parse().expect("an address"));
        let info = Info::new(local, remote, Caps::STREAM);
        Link::new(NodeId([dialer; 32]), &info, None, scope, handshake_time, info.caps.packet)
    }

    fn link(dialer: u8) -> Arc<Link> {
        link_in(dialer, Scope::Network)
    }

    /// Returns the lanes of a conn, the most urgent first.
    fn served(link: &Link) -> Vec<Lane> {
        let order = [Lane::Urgent, Lane::Heavy, Lane::Bulk];
        order.into_iter().filter(|lane| link.lanes().has(*lane)).collect()
    }

    #[tokio::test]
    async fn each_lane_has_its_own_conn_where_there_is_one() {
        let (mut conns, links) = (PeerConns::default(), [link(1), link(1), link(1)]);
        let all = [ConnRole::Packets, ConnRole::UrgentStream, ConnRole::Bulk];
        for (role, link) in all.iter().zip(&links) {
            assert!(conns.offer(*role, link).is_ok());
        }
        let lanes = links.each_ref().map(|link| served(link));
        assert_eq!(lanes, [[Lane::Urgent], [Lane::Heavy], [Lane::Bulk]]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_relayed_conn_with_a_slow_handshake_replaces_no_direct_one_that_came_meanwhile() {
        let mut conns = PeerConns::default();
        conns.offer(ConnRole::UrgentStream, &link(1)).unwrap();
        let passed = Duration::from_secs(3);
        tokio::time::advance(passed).await;
        let mut offer =
            |time| conns.offer(ConnRole::UrgentStream, &link_after(time, 1, Scope::Relayed));
        assert!(offer(passed).is_err());
        assert!(offer(Duration::ZERO).is_ok(), "its dialer has found the direct one dead");
    }

    #[tokio::test]
    async fn other_conns_substitute_for_a_missing_one() {
        let (mut conns, packets) = (PeerConns::default(), link(1));
        conns.offer(ConnRole::Packets, &packets).unwrap();
        assert_eq!(served(&packets), [Lane::Urgent], "a stream may still come");
        assert_eq!(conns.role_to_dial(Lane::Bulk), Some(ConnRole::Bulk));
        conns.set_substituted(ConnRole::Bulk);
        conns.set_substituted(ConnRole::UrgentStream);
        assert_eq!(served(&packets), [Lane::Urgent, Lane::Heavy, Lane::Bulk]);
        let bulk = link(1);
        conns.offer(ConnRole::Bulk, &bulk).unwrap();
        assert_eq!(served(&bulk), [Lane::Heavy, Lane::Bulk]);
        assert_eq!(served(&packets), [Lane::Urgent]);
        conns.withdraw(&packets, 0);
        assert_eq!(conns.role_to_dial(Lane::Urgent), Some(ConnRole::Packets));
    }

    #[tokio::test]
    async fn a_substituted_role_has_the_other_kind_dialled() {
        let mut conns = PeerConns::default();
        conns.set_substituted(ConnRole::Packets);
        assert_eq!(conns.role_to_dial(Lane::Urgent), Some(ConnRole::UrgentStream));
        assert_eq!(conns.waiting_for(ConnRole::UrgentStream).count(), 2);
        assert_eq!(conns.waiting_for(ConnRole::Packets).count(), 0);
        let stream = link(1);
        conns.offer(ConnRole::UrgentStream, &stream).unwrap();
        assert_eq!(served(&stream), [Lane::Urgent, Lane::Heavy]);
        assert_eq!(conns.waiting_for(ConnRole::UrgentStream).count(), 0);
    }

    #[tokio::test]
    async fn the_bulk_conn_is_the_last_substitute_for_urgent_lanes() {
        let (mut conns, bulk) = (PeerConns::default(), link(1));
        conns.offer(ConnRole::Bulk, &bulk).unwrap();
        conns.set_substituted(ConnRole::Packets);
        assert_eq!(conns.role_to_dial(Lane::Urgent), Some(ConnRole::UrgentStream));
        assert_eq!(served(&bulk), [Lane::Bulk]);
        conns.set_substituted(ConnRole::UrgentStream);
        assert_eq!(served(&bulk), [Lane::Urgent, Lane::Heavy, Lane::Bulk]);
    }

    #[tokio::test]
    async fn both_sides_keep_the_same_conn() {
        let (mut conns, low, high) = (PeerConns::default(), link(1), link(2));
        assert_eq!(conns.offer(ConnRole::Bulk, &high).map(|before| before.is_none()), Ok(true));
        let before = conns.offer(ConnRole::Bulk, &low).unwrap();
        assert!(before.is_some_and(|before| Arc::ptr_eq(&before, &high)) && high.is_replaced());
        assert_eq!(conns.offer(ConnRole::Bulk, &high).map(drop), Err(Declined));
        assert!(conns.offer(ConnRole::Bulk, &link(1)).is_ok(), "the later of the same dialer");
    }

    #[tokio::test]
    async fn a_local_conn_has_precedence_whichever_side_dialled_it() {
        let local = |dialer| link_in(dialer, Scope::Machine);
        for (here, there) in [(1, 2), (2, 1)] {
            let (near, far) = (local(here), link(there));
            let (mut one, mut other) = (PeerConns::default(), PeerConns::default());
            assert!(
                one.offer(ConnRole::Bulk, &far).is_ok() && one.offer(ConnRole::Bulk, &near).is_ok()
            );
            assert!(other.offer(ConnRole::Bulk, &near).is_ok());
            assert_eq!(other.offer(ConnRole::Bulk, &far).map(drop), Err(Declined));
            assert!(other.offer(ConnRole::Bulk, &link(here)).is_ok(), "its dialer knows better");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_later_dial_replaces_an_old_conn() {
        let (mut conns, low, high) = (PeerConns::default(), link(1), link(2));
        conns.offer(ConnRole::Bulk, &low).unwrap();
        tokio::time::advance(Duration::from_secs(10)).await;
        assert!(conns.offer(ConnRole::Bulk, &high).is_ok() && low.is_replaced());
    }

    #[tokio::test(start_paused = true)]
    async fn a_conn_is_dead_if_the_peer_uses_another_one() {
        let (mut conns, packets, bulk) = (PeerConns::default(), link(1), link(1));
        conns.offer(ConnRole::Packets, &packets).unwrap();
        conns.offer(ConnRole::Bulk, &bulk).unwrap();
        assert!(conns.peer_uses(&packets, Lane::Bulk).is_none(), "it may have come just now");
        tokio::time::advance(Duration::from_secs(10)).await;
        assert!(conns.peer_uses(&packets, Lane::Urgent).is_none());
        assert!(conns.peer_uses(&link(1), Lane::Bulk).is_none(), "an old one");
        assert!(conns.peer_uses(&packets, Lane::Bulk).is_some());
        assert_eq!(served(&packets), [Lane::Urgent, Lane::Bulk]);
    }
}
