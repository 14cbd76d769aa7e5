//! Finds out whether the process of a peer has ended: no conn answers, and its machine refuses dials.

use std::{convert::Infallible, future::pending, sync::Arc, time::Duration};

use rumormill_pool::internal::Race;
use rumormill_transport_api::{Addr, Delivery, Error as TransportError, NodeId, Target, Transport};
use tokio::time::{Instant, sleep_until, timeout_at};

use crate::{
    endpoint::internals::EndpointInternals,
    error::Error,
    link::{Link, Scope},
    peer::{Peer, conns::ConnRole, dialer::DialReason, watch::StreamEnd},
    shared::inner::EndpointInner,
};

/// The result of [`EndpointInternals::check_peer_with`].
// Complete: a peer answers, refuses, or does neither.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Liveness {
    /// The peer has answered on a conn of this kind.
    Answers(Delivery),
    /// No conn answers, and dials are refused.
    Refuses(Evidence),
    /// The peer is silent, or something accepts dials at its address.
    Unknown,
}

/// What a refusal says about the process of a peer, the weakest first.
// Complete: gossip has a rule for each.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Evidence {
    /// Nothing: the address may never have led to the peer, or none of its streams has ended.
    None,
    /// An address that led to the peer refuses now. If it lives, it may not have noticed that.
    Refused,
    /// The peer's side has also closed a stream of its own accord.
    Closed,
}

/// When a check shakes hands with what accepts its dial. Another node there then counts as a refusal.
// Complete: gossip has a case for each.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Identify {
    /// Never, since the address may lead to several nodes.
    Never,
    /// If the peer's side has just ended a stream. A peer that is only slow is spared the handshake.
    AfterEnd,
    /// Always.
    Always,
}

/// How the addresses of a peer are dialled.
#[derive(Clone, Copy, Debug)]
struct Dials {
    delivery: Delivery,
    identify: Identify,
    /// How long a conn has to answer. The other times are multiples of it.
    timeout: Duration,
    /// When an address that has neither accepted nor refused is given up.
    until: Instant,
}

/// How a single address has reacted to a dial.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Reaction {
    Accepted,
    /// The kernel keeps the conns of this transport, and closes them when their process ends.
    RefusedStream,
    /// The transport runs over datagrams, so its conns only fall silent.
    RefusedDatagram,
    Other,
}

impl EndpointInternals<'_> {
    /// Probes the conns of a peer, and dials it if none answers within `timeout`. A dial of a stream
    /// ends before the handshake. The whole check takes at most 50 times the timeout. Cancel-safe.
    ///
    /// With `identify`, it also finds a node that has taken the peer's address.
    pub async fn check_peer_with(
        &self,
        node: NodeId,
        identify: Identify,
        timeout: Duration,
    ) -> Liveness {
        let Some(peer) = self.inner.peer(node) else { return Liveness::Unknown };
        let liveness = self.inner.check_once(&peer, identify, timeout).await;
        if matches!(liveness, Liveness::Refuses(_)) || peer.recent_end().is_none() {
            return liveness;
        }
        // The kernel closes the sockets of a process one by one, and its last frames may arrive late.
        sleep_until(Instant::now() + timeout).await;
        self.inner.check_once(&peer, identify, timeout).await
    }

    /// Whether a peer that has refused a dial accepts one now. Silence counts as a further refusal after twice
    /// the timeout, since machines report only a few closed ports. Cancel-safe.
    pub async fn accepts_again(&self, node: NodeId, identify: Identify, timeout: Duration) -> bool {
        let Some(peer) = self.inner.peer(node) else { return false };
        let until = Instant::now() + timeout.saturating_mul(REDIAL_TIMEOUTS);
        self.inner.accepts_dial(&peer, identify, timeout, until).await
    }

    /// Whether one of these peers accepts a new dial. Each gets `timeout` before the next one is dialled.
    /// Cancel-safe.
    pub async fn any_accepts(&self, nodes: &[NodeId], timeout: Duration) -> bool {
        let peers: Vec<_> = nodes.iter().filter_map(|node| self.inner.peer(*node)).collect();
        let until = Instant::now() + timeout.saturating_mul(DIAL_TIMEOUTS);
        let dial = |peer| ((), self.inner.accepts_dial(peer, Identify::Never, timeout, until));
        let on_ended = |(), accepts: bool, _: &_| accepts.then_some(());
        Race::staggered(peers.iter().map(dial), || Some(timeout), || false, on_ended)
            .await
            .is_some()
    }

    /// Whether one of these addresses of this node refuses a stream within `timeout`, as behind a firewall
    /// that rejects. Cancel-safe.
    pub async fn is_refused_at(&self, addrs: &[Addr], timeout: Duration) -> bool {
        let inner = &self.inner;
        let is_stream = |addr: &&Addr| {
            !inner.reached_at(addr).is_empty()
                && inner.transport(addr).is_ok_and(|it| it.caps().delivery == Delivery::Stream)
        };
        let mut race = Race::default();
        addrs
            .iter()
            .filter(is_stream)
            .for_each(|addr| race.start((), inner.try_stream(None, addr)));
        let until = Instant::now() + timeout;
        while !race.is_empty()
            && let Some(((), reaction)) = race.next_ended(Some(until)).await
        {
            if reaction == Reaction::RefusedStream {
                return true;
            }
        }
        false
    }

    /// Whether a port for streams over datagrams, such as that of QUIC, is reported closed within `timeout`.
    /// Other transports send nothing for this. Cancel-safe.
    pub async fn has_closed_port(&self, node: NodeId, timeout: Duration) -> bool {
        let Some(peer) = self.inner.peer(node) else { return false };
        self.inner.find_closed_ports(&peer, timeout).await
    }

    /// The same for one address, whose ordinary dials only time out. Returns the refusal. Cancel-safe.
    pub async fn refusal_of_port(&self, addr: &Addr, timeout: Duration) -> Option<Error> {
        let transport = self.inner.transport(addr).ok()?;
        if transport.caps().delivery != Delivery::Stream {
            return None;
        }
        let target =
            Target { from: Some(self.inner.listener_towards(addr)?), ..Target::new(addr.clone()) };
        let transport = self.inner.transport_to(None, addr).ok()?;
        let dialled = timeout_at(Instant::now() + timeout, transport.dial(&target, None)).await;
        dialled.ok()?.err().filter(TransportError::is_no_listener).map(Error::from)
    }
}

impl EndpointInner {
    async fn check_once(
        self: &Arc<Self>,
        peer: &Arc<Peer>,
        identify: Identify,
        timeout: Duration,
    ) -> Liveness {
        // A machine reports only a few closed ports in a row, and the retransmits of the probes would
        // take these reports before the dials begin.
        let early_dials = async {
            sleep_until(Instant::now() + timeout / POLLS).await;
            self.find_closed_ports(peer, timeout).await;
            pending::<Infallible>().await
        };
        let answer = tokio::select! {
            biased;
            answer = probe_conns(peer, timeout) => answer,
            never = early_dials => match never {},
        };
        if let Some(delivery) = answer {
            return Liveness::Answers(delivery);
        }
        let has_streams = peer.with_routes(|routes| routes.has(Delivery::Stream));
        let has_packets = peer.with_conns(|conns| conns.link(ConnRole::Packets).is_some());
        // A closed port ends a conn of datagrams, so one that is open was not refused.
        if !self.conn_limiter.has_room() || (has_packets && !has_streams) {
            return Liveness::Unknown;
        }
        let delivery = if has_streams { Delivery::Stream } else { Delivery::Datagram };
        let until = Instant::now() + timeout.saturating_mul(DIAL_TIMEOUTS);
        let refusals = self.refusals(peer, Dials { delivery, identify, timeout, until }).await;
        let has_datagrams = refusals.iter().any(|(_, how)| *how == Reaction::RefusedDatagram);
        let has_stream = links(peer)
            .iter()
            .any(|(role, link)| *role != ConnRole::Packets && link.scope() != Scope::Relayed);
        if refusals.is_empty() || (has_stream && !has_datagrams) {
            return Liveness::Unknown;
        }
        if has_streams && !has_packets && peer.with_routes(|it| it.has(Delivery::Datagram)) {
            // Many networks do not report closed ports, so only an answer counts here.
            self.shared.dials.request_dial(peer, ConnRole::Packets, DialReason::Doubt);
        }
        let has_answered = peer.with_routes(|routes| {
            let has_answered = refusals.iter().any(|(addr, _)| routes.has_answered_at(addr));
            // Only the first refusal is news.
            refusals.iter().for_each(|(addr, _)| routes.set_answered(addr, false));
            has_answered
        });
        Liveness::Refuses(match (has_answered, peer.recent_end(), has_datagrams) {
            (true, Some(StreamEnd::Closed), false) => Evidence::Closed,
            (true, Some(_), _) | (true, None, true) => Evidence::Refused,
            (false, ..) | (true, None, false) => Evidence::None,
        })
    }

    /// Dials all routes with this delivery at once, and returns those that refuse. Returns none if one
    /// accepts, or if one that has led to the peer does not refuse. Others may be of a network that this
    /// node does not reach, and get only `timeout` after the first refusal.
    async fn refusals(self: &Arc<Self>, peer: &Arc<Peer>, dials: Dials) -> Vec<(Addr, Reaction)> {
        let Dials { delivery, timeout, mut until, .. } = dials;
        let routes = peer.with_routes(|routes| routes.to_check(delivery));
        let mut race = self.dial_all(peer, &routes, dials);
        let mut refusals = Vec::new();
        let began = Instant::now();
        // Such a stream shows that the peer runs, and a handshake of this check would replace it.
        let has_new_stream = || peer.has_new_stream(ConnRole::UrgentStream, began);
        while !race.is_empty() {
            let Ok(ended) = race.next_ended_unless(Some(until), has_new_stream).await else {
                return Vec::new();
            };
            let Some(((addr, is_own), reaction)) = ended else { break };
            match reaction {
                Reaction::Accepted if *is_own => return Vec::new(),
                Reaction::Accepted | Reaction::Other => (),
                Reaction::RefusedStream | Reaction::RefusedDatagram => {
                    refusals.push((addr.clone(), reaction));
                    until = until.min(Instant::now() + timeout);
                }
            }
        }
        let is_refused = |addr: &Addr| refusals.iter().any(|(refused, _)| refused == addr);
        let has_answered = |addr: &Addr| peer.with_routes(|routes| routes.has_answered_at(addr));
        let is_open =
            routes.iter().any(|(addr, is_own)| *is_own && has_answered(addr) && !is_refused(addr));
        if is_open { Vec::new() } else { refusals }
    }

    /// Whether an address that speaks for the peer accepts a dial.
    async fn accepts_dial(
        self: &Arc<Self>,
        peer: &Arc<Peer>,
        identify: Identify,
        timeout: Duration,
        until: Instant,
    ) -> bool {
        let has_streams = peer.with_routes(|routes| routes.has(Delivery::Stream));
        // A firewall treats each datagram as it would treat a dial.
        if !has_streams && peer.with_conns(|conns| conns.link(ConnRole::Packets).is_some()) {
            return probe_conns(peer, timeout.saturating_mul(REDIAL_TIMEOUTS)).await.is_some();
        }
        let delivery = if has_streams { Delivery::Stream } else { Delivery::Datagram };
        let mut routes = peer.with_routes(|routes| routes.to_check(delivery));
        routes.retain(|(_, is_own)| *is_own);
        let mut race = self.dial_all(peer, &routes, Dials { delivery, identify, timeout, until });
        while !race.is_empty() {
            if matches!(race.next_ended(None).await, Some((_, Reaction::Accepted))) {
                return true;
            }
        }
        false
    }

    fn dial_all<'a>(
        self: &'a Arc<Self>,
        peer: &'a Arc<Peer>,
        routes: &'a [(Addr, bool)],
        dials: Dials,
    ) -> Race<'a, &'a (Addr, bool), Reaction> {
        let mut race = Race::default();
        // The dial of some addresses starts a program.
        for route in routes.iter().filter(|(addr, _)| !self.reached_at(addr).is_empty()) {
            race.start(route, self.try_addr(peer, &route.0, dials));
        }
        race
    }

    async fn try_addr(self: &Arc<Self>, peer: &Arc<Peer>, addr: &Addr, dials: Dials) -> Reaction {
        let Dials { delivery, identify, timeout, until } = dials;
        let is_replaced = |error: &Error| {
            identify != Identify::Never
                && error.is_other_node()
                && !peer.with_routes(|routes| routes.is_shared(addr))
        };
        // A dial of datagrams sends nothing, so it takes the handshake.
        if delivery == Delivery::Datagram {
            return match timeout_at(until, self.shake_hands(peer, addr, ConnRole::Packets)).await {
                Ok(Ok(())) => Reaction::Accepted,
                Ok(Err(error)) if error.is_no_listener() || is_replaced(&error) => {
                    Reaction::RefusedDatagram
                }
                Ok(Err(_)) | Err(_) => Reaction::Other,
            };
        }
        let dial = async {
            match self.try_port(peer, addr, timeout).await {
                Some(reaction) => (reaction, Reaction::RefusedDatagram),
                None => (self.try_stream(Some(peer), addr).await, Reaction::RefusedStream),
            }
        };
        let Ok((reaction, refusal)) = timeout_at(until, dial).await else { return Reaction::Other };
        let is_doubted = match identify {
            Identify::Never => false,
            Identify::AfterEnd => peer.recent_end().is_some(),
            Identify::Always => true,
        };
        if reaction != Reaction::Accepted || !is_doubted {
            return reaction;
        }
        // The kernel accepts dials for a process that is paused, so silence proves nothing here.
        let until = Instant::now() + timeout.saturating_mul(HANDSHAKE_TIMEOUTS);
        match timeout_at(until, self.shake_hands(peer, addr, ConnRole::UrgentStream)).await {
            Ok(Err(error)) if is_replaced(&error) => refusal,
            Ok(_) | Err(_) => Reaction::Accepted,
        }
    }

    /// Connects to the peer at `addr`, and runs the conn.
    async fn shake_hands(
        self: &Arc<Self>,
        peer: &Arc<Peer>,
        addr: &Addr,
        role: ConnRole,
    ) -> Result<(), Error> {
        // Not a job of the dialer: a check needs the result of this very address, and cannot wait for another dial.
        let connected = self.connect(addr, Some(peer), self.dial_deadline()).await;
        if connected.as_ref().is_err_and(Error::is_other_node) {
            peer.with_routes(|routes| routes.on_other_node(addr));
        }
        let established = connected?;
        peer.with_routes(|routes| routes.on_success(addr, established.info.caps));
        let endpoint = self.clone();
        let addr = addr.clone();
        self.tasks.spawn(async move { endpoint.run_dialled(established, addr, role).await });
        Ok(())
    }

    /// Dials the routes for streams over datagrams, and returns whether one of their ports is closed.
    async fn find_closed_ports(&self, peer: &Peer, timeout: Duration) -> bool {
        let routes = peer.with_routes(|routes| routes.to_check(Delivery::Stream));
        let mut race = Race::default();
        for (addr, _) in routes.iter().filter(|(addr, _)| !self.reached_at(addr).is_empty()) {
            race.start((), self.try_port(peer, addr, timeout));
        }
        let until = Instant::now() + timeout;
        let mut is_closed = false;
        while !race.is_empty()
            && let Some(((), reaction)) = race.next_ended(Some(until)).await
        {
            is_closed |= reaction == Some(Reaction::RefusedDatagram);
        }
        is_closed
    }

    /// Dials a stream over datagrams, unless its port was just reported closed. Returns `None` for another
    /// kind of transport.
    ///
    /// Such streams share a connection, on which a dial succeeds without a packet. Only their transports can
    /// dial from a listener's socket, and that has no connection to share.
    async fn try_port(&self, peer: &Peer, addr: &Addr, timeout: Duration) -> Option<Reaction> {
        let is_recent = |at: Instant| at.elapsed() < timeout.saturating_mul(CLOSED_PORT_TIMEOUTS);
        if peer.with_routes(|routes| routes.closed_at(addr)).is_some_and(is_recent) {
            return Some(Reaction::RefusedDatagram);
        }
        let from = Some(self.listener_towards(addr)?);
        let target = Target { from, ..Target::new(addr.clone()) };
        let error = match self.transport_to(Some(peer), addr).ok()?.dial(&target, None).await {
            Ok(_) => return Some(Reaction::Accepted),
            Err(TransportError::Unsupported { .. } | TransportError::Address { .. }) => {
                return None;
            }
            Err(error) => error,
        };
        if !error.is_no_listener() {
            return Some(Reaction::Other);
        }
        peer.with_routes(|routes| routes.on_closed_port(addr, Instant::now()));
        Some(Reaction::RefusedDatagram)
    }

    async fn try_stream(&self, peer: Option<&Peer>, addr: &Addr) -> Reaction {
        let Ok(transport) = self.transport_to(peer, addr) else { return Reaction::Other };
        let dialled = transport.dial(&Target::new(addr.clone()), None).await;
        match dialled.map_err(|error| error.is_no_listener()) {
            Ok(_) => Reaction::Accepted,
            Err(true) => Reaction::RefusedStream,
            Err(false) => Reaction::Other,
        }
    }
}

/// Returns the kind of a conn on which the peer answers; `None` once all have ended, or after `timeout`.
async fn probe_conns(peer: &Peer, timeout: Duration) -> Option<Delivery> {
    let since = Instant::now();
    links(peer).iter().for_each(|(_, link)| link.probe());
    while !links(peer).is_empty() && since.elapsed() < timeout {
        sleep_until(Instant::now() + timeout / POLLS).await;
        // Streams first, since datagrams may pass in one direction only.
        let answered = links(peer).into_iter().rev().find(|(_, link)| link.health().0 > since);
        if let Some((role, _)) = answered {
            return Some(role.delivery());
        }
    }
    None
}

fn links(peer: &Peer) -> Vec<(ConnRole, Arc<Link>)> {
    peer.with_conns(|conns| {
        let link = |role| Some((role, conns.link(role)?.clone()));
        ConnRole::ALL.into_iter().filter_map(link).collect()
    })
}

/// How often the conns are looked at while their answers are awaited.
const POLLS: u32 = 10;
/// How many times the timeout of a probe the dials may take. Machines limit the rate at which they
/// report closed ports: with the preset `lan`, this lasts for two reports of Linux.
const DIAL_TIMEOUTS: u32 = 22;
/// The same for a dial that repeats a refused one.
const REDIAL_TIMEOUTS: u32 = 2;
/// The same for the handshake that shows which node has accepted a dial. A process that starts is slow.
const HANDSHAKE_TIMEOUTS: u32 = 20;
/// For how many times the timeout of a probe the report of a closed port holds. The next one may take a second.
const CLOSED_PORT_TIMEOUTS: u32 = 5;
