//! The routes to a peer, and the order in which they are dialled.
//!
//! Advertised addresses are added to the configured ones, and replace only earlier advertised ones.
//! Otherwise a record with an address that is not allowed would remove a trusted one.

pub(crate) mod failing;
pub(crate) mod health;
pub(crate) mod long_losses;
pub(crate) mod stall_warning;
mod transports;

use std::{collections::BTreeSet, time::Duration};

use rand::{Rng, RngExt};
use rumormill_pool::internal::host;
use rumormill_transport_api::{Addr, Caps, Delivery};
use tokio::time::Instant;

use self::health::{Failure, RouteHealth};
use crate::{
    error::{Error, NoPeer},
    peer::status::Rejection,
};

/// A route to a peer: an address, and what is known of it.
#[derive(Clone, Debug)]
pub(crate) struct Route {
    pub(crate) addr: Addr,
    /// The capabilities of its transport, or why this node cannot use it.
    caps: Result<Caps, Box<str>>,
    locality: Locality,
    /// Whether the address was only advertised.
    is_advertised: bool,
    /// Whether the peer was only found there, by a dial of the address.
    is_found: bool,
    /// Whether the peer advertises the address, which may be configured as well.
    is_own: bool,
    health: RouteHealth,
    /// Whether the peer has answered there, and no check was refused since.
    has_answered: bool,
    /// Whether the peer has ever answered there.
    has_led_to_peer: bool,
    /// Whether another node has ever answered there.
    has_led_elsewhere: bool,
    /// Whether the peer has answered there after another node, as behind a load balancer.
    is_shared: bool,
    /// When a check last found its port closed.
    closed_at: Option<Instant>,
    /// Set while a node of another cluster answers there.
    taken: Option<Taken>,
}

/// Where a dial of an address arrives, as far as its IP address shows that.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Locality {
    /// The address is a name or a path, or the loopback, where a tunnel may begin.
    Unknown,
    OtherHost,
    ThisHost,
    /// At a listener of this node.
    ThisNode,
}

#[derive(Clone, Copy, Debug)]
struct Taken {
    since: Instant,
    /// Before this time, the address is not dialled to look for a peer that is gone.
    paused_until: Instant,
}

/// The routes to a peer, the best first.
#[derive(Clone, Debug, Default)]
pub(crate) struct Routes {
    list: Vec<Route>,
    /// The health of conns that belong to no route, such as those from behind a NAT.
    unlisted: RouteHealth,
}

impl Route {
    /// Creates a route. `caps` are the capabilities of its transport, or why this node cannot use
    /// it.
    pub(crate) fn new(addr: Addr, caps: Result<Caps, Box<str>>) -> Self {
        Self {
            addr,
            caps,
            locality: Locality::Unknown,
            is_advertised: false,
            is_found: false,
            is_own: false,
            health: RouteHealth::default(),
            has_answered: false,
            has_led_to_peer: false,
            has_led_elsewhere: false,
            is_shared: false,
            closed_at: None,
            taken: None,
        }
    }

    pub(crate) fn with_locality(self, locality: Locality) -> Self {
        Self { locality, ..self }
    }

    fn is(&self, delivery: Delivery) -> bool {
        self.caps.as_ref().is_ok_and(|caps| caps.delivery == delivery)
    }

    /// Whether neither route is better than the other while both work.
    fn equals(&self, other: &Self) -> bool {
        self.addr.scheme() == other.addr.scheme() && (self.is_advertised || other.is_advertised)
    }

    fn is_local(&self) -> bool {
        self.caps.as_ref().is_ok_and(|caps| caps.local_only)
    }

    /// Returns why it does not lead to the peer; `None` if it does, or was not tried.
    fn problem(&self) -> Option<&str> {
        self.caps.as_ref().map_or_else(|unusable| Some(&**unusable), |_| self.health.problem())
    }
}

impl Routes {
    /// Returns these routes in order: those within this machine first, then as given. Routes that
    /// were known before keep their state.
    pub(crate) fn replaced_by(&self, mut routes: Vec<Route>) -> Self {
        for route in &mut routes {
            if let Some(known) = self.list.iter().find(|known| known.addr == route.addr) {
                route.health = known.health.clone();
                route.taken = known.taken;
                route.has_answered = known.has_answered;
                route.has_led_to_peer = known.has_led_to_peer;
                route.has_led_elsewhere = known.has_led_elsewhere;
                route.is_shared = known.is_shared;
                if route.caps.is_ok() && known.caps.is_ok() {
                    route.caps = known.caps.clone();
                }
            }
        }
        let mut known = BTreeSet::new();
        routes.retain(|route| known.insert(route.addr.clone()));
        routes.sort_by_key(|route| !route.is_local());
        Self { list: routes, unlisted: self.unlisted.clone() }
    }

    /// Replaces the advertised routes. They come after the configured ones.
    pub(crate) fn with_advertised(&self, advertised: Vec<Route>) -> Self {
        let mut routes: Vec<Route> =
            self.list.iter().filter(|route| !route.is_advertised).cloned().collect();
        for route in &mut routes {
            route.is_own = advertised.iter().any(|own| own.addr == route.addr);
        }
        for route in advertised {
            if routes.iter().all(|known| known.addr != route.addr) {
                routes.push(Route { is_advertised: true, is_own: true, ..route });
            }
        }
        self.replaced_by(routes)
    }

    /// Adds a route on which the peer was found. It replaces the last such route of its transport, since the
    /// peer may have moved. A peer that advertises its addresses needs none.
    pub(crate) fn with_found(&self, found: Route) -> Self {
        let mut routes = self.list.clone();
        if !routes.iter().any(|known| known.is_own || known.addr == found.addr) {
            routes.retain(|known| !known.is_found || known.addr.scheme() != found.addr.scheme());
            routes.push(Route { is_found: true, ..found });
        }
        self.replaced_by(routes)
    }

    pub(crate) fn retain(&mut self, is_kept: impl Fn(&Addr) -> bool) {
        self.list.retain(|route| is_kept(&route.addr));
    }

    /// Gives the routes another address of the same transport.
    pub(crate) fn redirect(&mut self, to: &Addr) {
        self.list.iter_mut().for_each(|route| route.addr = to.clone());
    }

    pub(crate) fn set_locality(&mut self, addr: &Addr, locality: Locality) {
        if let Some(route) = self.list.iter_mut().find(|route| route.addr == *addr) {
            route.locality = locality;
        }
    }

    pub(crate) fn len(&self) -> usize {
        self.list.len()
    }

    pub(crate) fn addrs(&self) -> Vec<Addr> {
        self.list.iter().map(|route| route.addr.clone()).collect()
    }

    /// Whether the program has set this address, or has dialled it by itself.
    pub(crate) fn is_trusted(&self, addr: &Addr) -> bool {
        self.list.iter().any(|route| route.addr == *addr && !route.is_advertised)
    }

    /// Returns the addresses with this delivery, the best first; only those that are up, if there
    /// are any.
    pub(crate) fn to_try(&self, delivery: Delivery, now: Instant) -> Vec<Addr> {
        let up = self.up(delivery, now);
        if up.is_empty() { self.of(delivery).map(|route| route.addr.clone()).collect() } else { up }
    }

    /// Returns the addresses with this delivery that are up, the best first. Routes whose last
    /// attempt has failed come last, so that only a search for better routes waits for them.
    pub(crate) fn up(&self, delivery: Delivery, now: Instant) -> Vec<Addr> {
        let mut up: Vec<&Route> =
            self.of(delivery).filter(|route| route.health.is_up(now)).collect();
        up.sort_by_key(|route| route.health.rank(now));
        up.into_iter().map(|route| route.addr.clone()).collect()
    }

    /// Returns the addresses with this delivery that are better than `current`, or all if that is
    /// `None`. Advertised addresses of one transport are equally good.
    pub(crate) fn better_than(&self, current: Option<&Addr>, delivery: Delivery) -> Vec<Addr> {
        let current =
            current.map(|addr| (addr, self.list.iter().find(|route| route.addr == *addr)));
        let is_current = |route: &Route| current.is_some_and(|(addr, _)| route.addr == *addr);
        let is_equal = |route: &Route| {
            current.and_then(|(_, current)| current).is_some_and(|current| current.equals(route))
        };
        let better = self.of(delivery).take_while(|route| !is_current(route));
        better.filter(|route| !is_equal(route)).map(|route| route.addr.clone()).collect()
    }

    /// Returns the addresses with this delivery that were never dialled.
    pub(crate) fn untried(&self, delivery: Delivery) -> Vec<Addr> {
        let untried = |route: &&Route| route.problem().is_none() && !route.health.has_worked();
        self.of(delivery).filter(untried).map(|route| route.addr.clone()).collect()
    }

    /// Returns the addresses with this delivery that do not leave this machine.
    pub(crate) fn local(&self, delivery: Delivery) -> Vec<Addr> {
        let local = self.of(delivery).filter(|route| route.is_local());
        local.map(|route| route.addr.clone()).collect()
    }

    pub(crate) fn has(&self, delivery: Delivery) -> bool {
        self.of(delivery).next().is_some()
    }

    /// Whether a dial with this delivery may succeed: a route has never failed, or not since it
    /// worked.
    pub(crate) fn may_work(&self, delivery: Delivery) -> bool {
        self.of(delivery).any(|route| route.problem().is_none())
    }

    /// Whether any route for streams has not failed its last dial, even if a conn has broken there.
    pub(crate) fn may_accept_stream(&self) -> bool {
        self.of(Delivery::Stream).any(|route| route.health.may_accept())
    }

    /// Whether a dial of another address may succeed.
    pub(crate) fn may_work_besides(&self, addr: &Addr) -> bool {
        let mut routes = self.of(Delivery::Stream).chain(self.of(Delivery::Datagram));
        routes.any(|route| route.addr != *addr && route.problem().is_none())
    }

    /// Whether there are routes, and none has failed since it worked.
    pub(crate) fn may_all_work(&self) -> bool {
        !self.list.is_empty() && self.list.iter().all(|route| route.problem().is_none())
    }

    /// Whether any route with this delivery has ever led to the peer.
    pub(crate) fn has_worked(&self, delivery: Delivery) -> bool {
        self.of(delivery).any(|route| route.health.has_worked())
    }

    /// Whether any route with this delivery is known to lead to the peer.
    pub(crate) fn is_working(&self, delivery: Delivery) -> bool {
        self.of(delivery).any(|route| route.health.is_working())
    }

    /// Whether the route with this address is known to lead to the peer.
    pub(crate) fn works(&self, addr: &Addr) -> bool {
        self.list.iter().any(|route| route.addr == *addr && route.health.is_working())
    }

    /// Returns the addresses with this delivery, each with whether it speaks for the peer. A configured
    /// address that the peer does not advertise may be that of a load balancer.
    pub(crate) fn to_check(&self, delivery: Delivery) -> Vec<(Addr, bool)> {
        let has_own = self.of(delivery).any(|route| route.is_own);
        // Another node on this host may have the same port as the peer has on its own.
        let is_beside = |route: &Route| {
            route.locality == Locality::ThisHost
                && !route.health.has_worked()
                && self.is_on_other_host()
        };
        let checked = self.of(delivery).filter(|route| !is_beside(route));
        checked.map(|route| (route.addr.clone(), route.is_own || !has_own)).collect()
    }

    /// Whether the peer has answered on any route with this delivery, since a check was last refused.
    pub(crate) fn has_answered(&self, delivery: Delivery) -> bool {
        self.of(delivery).any(|route| route.has_answered)
    }

    /// Whether the peer has answered at this address, since a check was last refused there.
    pub(crate) fn has_answered_at(&self, addr: &Addr) -> bool {
        self.list.iter().any(|route| route.addr == *addr && route.has_answered)
    }

    pub(crate) fn set_answered(&mut self, addr: &Addr, has_answered: bool) {
        if let Some(route) = self.list.iter_mut().find(|route| route.addr == *addr) {
            route.has_answered = has_answered;
            route.has_led_to_peer |= has_answered;
        }
    }

    /// Notes that a node with another key has answered at this address.
    pub(crate) fn on_other_node(&mut self, addr: &Addr) {
        if let Some(route) = self.list.iter_mut().find(|route| route.addr == *addr) {
            route.has_led_elsewhere = true;
        }
    }

    /// Whether this address leads to the peer and to other nodes in turns.
    pub(crate) fn is_shared(&self, addr: &Addr) -> bool {
        self.list.iter().any(|route| route.addr == *addr && route.is_shared)
    }

    /// Whether another node has taken over the address of the peer. An equal address alone proves nothing, since
    /// the bridges of many hosts have the same one. So it has to have led to the peer, or be its only one.
    pub(crate) fn is_replaced(&self) -> bool {
        let own = || self.list.iter().filter(|route| route.is_own);
        let is_only = |route: &Route| own().all(|other| other.addr.rest() == route.addr.rest());
        let mut taken = own().filter(|route| route.has_led_elsewhere && !route.is_shared);
        taken.any(|route| route.has_led_to_peer || is_only(route))
    }

    /// When a check last found the port of this address closed.
    pub(crate) fn closed_at(&self, addr: &Addr) -> Option<Instant> {
        self.list.iter().find(|route| route.addr == *addr)?.closed_at
    }

    pub(crate) fn on_closed_port(&mut self, addr: &Addr, now: Instant) {
        if let Some(route) = self.list.iter_mut().find(|route| route.addr == *addr) {
            route.closed_at = Some(now);
            route.health.rejection = Some((Rejection::NoListener, now));
        }
    }

    /// Whether any route is known to lead to the peer.
    pub(crate) fn has_working(&self) -> bool {
        self.list.iter().any(|route| route.health.is_working())
    }

    /// Returns the length of the longest frame that any route carries; `None` if none is usable.
    pub(crate) fn max_frame(&self) -> Option<usize> {
        self.list
            .iter()
            .filter_map(|route| route.caps.as_ref().ok())
            .map(|caps| caps.max_message)
            .max()
    }

    /// Notes that a route leads to the peer, over a conn with these capabilities.
    pub(crate) fn on_success(&mut self, addr: &Addr, caps: Caps) {
        self.on_transport_worked(addr.scheme());
        if let Some(route) = self.list.iter_mut().find(|route| route.addr == *addr) {
            route.health.on_dialled();
            route.taken = None;
            route.caps = Ok(caps);
            route.is_shared |= route.has_led_elsewhere;
        }
    }

    /// Notes that a route has failed, and why. Other routes are preferred for a while.
    pub(crate) fn on_failure(
        &mut self,
        addr: &Addr,
        failure: Failure,
        problem: Box<str>,
        now: Instant,
        rng: &mut impl Rng,
    ) {
        if let Some(route) = self.list.iter_mut().find(|route| route.addr == *addr) {
            route.health.on_failed(failure, problem, now, rng);
        }
    }

    /// Returns the health of the route to which an address belongs. If the peer has dialled from there, that is
    /// the route with the same transport and host.
    pub(crate) fn health(&mut self, addr: &Addr) -> &mut RouteHealth {
        let has_host =
            |route: &Route| route.addr.scheme() == addr.scheme() && host(&route.addr) == host(addr);
        let exact = self.list.iter().position(|route| route.addr == *addr);
        match exact.or_else(|| self.list.iter().position(has_host)) {
            Some(index) => &mut self.list[index].health,
            None => &mut self.unlisted,
        }
    }

    /// Whether the health of any route meets a condition.
    pub(crate) fn any(&self, condition: impl Fn(&RouteHealth) -> bool) -> bool {
        self.list.iter().map(|route| &route.health).chain([&self.unlisted]).any(condition)
    }

    /// Notes that a conn with this address has delivered a frame. Returns whether it had lost long ones.
    pub(crate) fn on_delivered(&mut self, addr: &Addr, len: usize) -> bool {
        let is_exact = |route: &Route| route.addr == *addr;
        let has_scheme = |route: &Route| route.addr.scheme() == addr.scheme();
        let has_host = |route: &Route| has_scheme(route) && host(&route.addr) == host(addr);
        let mut had_lost = self.unlisted.on_delivered(len);
        let is_used: &dyn Fn(&Route) -> bool = if self.list.iter().any(is_exact) {
            &is_exact
        } else if self.list.iter().any(has_host) {
            &has_host
        } else {
            // Behind a proxy or a NAT, a conn that the peer has dialled may be of any route of its transport.
            &has_scheme
        };
        for route in &mut self.list {
            if is_used(route) {
                had_lost |= route.health.on_delivered(len);
            } else {
                route.health.on_delivered_elsewhere(len);
            }
        }
        had_lost
    }

    /// Reports an event to all routes.
    pub(crate) fn for_each(&mut self, event: impl FnMut(&mut RouteHealth)) {
        let listed = self.list.iter_mut().map(|route| &mut route.health);
        listed.chain([&mut self.unlisted]).for_each(event);
    }

    /// Notes a failed dial. `heard` is when the peer was last heard on a conn that is open.
    ///
    /// A *stranger* at the address counts each dial as a refusal, so the address gets a pause. That grows with the
    /// number of `peers`, each of which dials it, too. So the stranger gets a dial in about five minutes, from all
    /// together.
    pub(crate) fn on_dial_failed(
        &mut self,
        addr: &Addr,
        error: &Error,
        heard: Option<Instant>,
        peers: usize,
        now: Instant,
        rng: &mut impl Rng,
    ) {
        let Some(route) = self.list.iter_mut().find(|route| route.addr == *addr) else { return };
        route.health.on_dial_failed(error, heard, now, rng);
        route.has_led_elsewhere |= error.is_other_node();
        let is_other_cluster = error.is(NoPeer::OtherCluster);
        let since = route.taken.map_or(now, |taken| taken.since);
        route.taken = (is_other_cluster || error.is_other_issuer()).then(|| {
            // A node with another issuer may also be the peer, while issuers or secrets are changed.
            let is_sure = is_other_cluster || now - since >= OTHER_ISSUER_TIMEOUT;
            let spread = MAX_PAUSE_PER_PEER.mul_f64(peers as f64 * rng.random::<f64>());
            let pause = if is_sure { MIN_PAUSE + spread } else { Duration::ZERO };
            Taken { since, paused_until: now + pause }
        });
    }

    /// Returns the addresses with this delivery at which to look for a peer that is gone. A pause covers all
    /// transports at a host and port: over datagrams, a stranger refuses each repetition of the handshake.
    pub(crate) fn to_search(&self, delivery: Delivery, now: Instant) -> Vec<Addr> {
        let is_paused = |route: &&Route| route.taken.is_some_and(|taken| taken.paused_until > now);
        let mut addrs = self.to_try(delivery, now);
        addrs.retain(|addr| {
            self.list.iter().filter(is_paused).all(|route| route.addr.rest() != addr.rest())
        });
        addrs
    }

    /// Whether the peer did not admit this node in the last dial of any route.
    pub(crate) fn is_refused(&self) -> bool {
        self.list.iter().any(|route| route.health.is_refused())
    }

    /// Returns how the dials were rejected that have ended since the peer was last `heard`.
    pub(crate) fn rejection(&self, heard: Option<Instant>) -> Option<Rejection> {
        let rejections = self.list.iter().filter_map(|route| route.health.rejection);
        let recent = rejections.filter(|(_, at)| heard <= Some(*at));
        // A denial comes from the peer itself, so it outweighs a port that is closed.
        recent.max_by_key(|(it, at)| (*it != Rejection::NoListener, *at)).map(|(it, _)| it)
    }

    /// Returns the addresses that do not lead to the peer, each with the reason.
    pub(crate) fn problems(&self) -> impl Iterator<Item = (Addr, Box<str>)> {
        self.list.iter().filter_map(|route| {
            let problem = if self.leads_back(route) {
                NoPeer::OwnNode.to_string().into()
            } else {
                route.problem()?.into()
            };
            Some((route.addr.clone(), problem))
        })
    }

    /// Marks all routes as up.
    pub(crate) fn reset_backoff(&mut self) {
        self.for_each(RouteHealth::reset_backoff);
    }

    /// Takes the usable routes for untested, since the peer was away when they failed.
    pub(crate) fn forget_problems(&mut self) {
        self.for_each(RouteHealth::on_peer_returned);
    }

    fn of(&self, delivery: Delivery) -> impl Iterator<Item = &Route> {
        self.list.iter().filter(move |route| route.is(delivery) && !self.leads_back(route))
    }

    /// Whether an address is no route, since it leads to this node. If the peer has no other host, the address
    /// may be that of a load balancer that both share, and only a handshake shows where it leads.
    fn leads_back(&self, route: &Route) -> bool {
        route.locality == Locality::ThisNode && self.is_on_other_host()
    }

    /// Whether the peer advertises an IP address that this host does not have.
    fn is_on_other_host(&self) -> bool {
        self.list.iter().any(|route| route.is_own && route.locality == Locality::OtherHost)
    }
}

/// The shortest pause for an address that a stranger has taken.
const MIN_PAUSE: Duration = Duration::from_secs(60);
/// What each known peer adds to that pause, at most.
const MAX_PAUSE_PER_PEER: Duration = Duration::from_secs(600);
/// How long a node has to refuse the issuer of this one to count as another cluster.
const OTHER_ISSUER_TIMEOUT: Duration = Duration::from_secs(60);

#[cfg(test)]
mod tests {
    use rand::{SeedableRng, rngs::StdRng};

    use super::*;
    use crate::peer::route::health::MAX_RETRY_DELAY;

    fn routes() -> Routes {
        let route = |addr: &str, caps| Route::new(addr.parse().unwrap(), Ok(caps));
        Routes::default().replaced_by(vec![
            route("udp://1", Caps { delivery: Delivery::Datagram, ..Caps::STREAM }),
            route("tcp://1", Caps::STREAM),
            route("quic://1", Caps::STREAM),
            route("unix:///1", Caps { local_only: true, ..Caps::STREAM }),
            Route::new("ws://1".parse().unwrap(), Err("there is no such transport".into())),
        ])
    }

    fn fail(routes: &mut Routes, addr: &str, now: Instant, rng: &mut StdRng) {
        routes.on_failure(&addr.parse().unwrap(), Failure::Dial, "it is away".into(), now, rng);
    }

    fn texts(addrs: Vec<Addr>) -> Vec<String> {
        addrs.iter().map(Addr::to_string).collect()
    }

    #[tokio::test(start_paused = true)]
    async fn routes_whose_last_attempt_failed_come_last() {
        let (mut routes, now) = (routes(), Instant::now());
        fail(&mut routes, "unix:///1", now, &mut StdRng::seed_from_u64(7));
        let late = now + MAX_RETRY_DELAY;
        assert_eq!(texts(routes.up(Delivery::Stream, late)), ["tcp://1", "quic://1", "unix:///1"]);
        routes.on_success(&"unix:///1".parse().unwrap(), Caps::STREAM);
        assert_eq!(texts(routes.up(Delivery::Stream, late))[0], "unix:///1");
    }

    #[tokio::test(start_paused = true)]
    async fn local_routes_come_first_and_routes_that_are_down_last() {
        let (mut routes, now) = (routes(), Instant::now());
        let mut rng = StdRng::seed_from_u64(7);
        let all = ["unix:///1", "tcp://1", "quic://1"];
        assert_eq!(texts(routes.to_try(Delivery::Stream, now)), all);
        assert_eq!(texts(routes.to_try(Delivery::Datagram, now)), ["udp://1"]);
        fail(&mut routes, "unix:///1", now, &mut rng);
        assert_eq!(texts(routes.to_try(Delivery::Stream, now)), ["tcp://1", "quic://1"]);
        for addr in ["tcp://1", "quic://1"] {
            fail(&mut routes, addr, now, &mut rng);
        }
        assert_eq!(texts(routes.to_try(Delivery::Stream, now)), all, "better than nothing");
        assert_eq!(texts(routes.up(Delivery::Stream, now)), [""; 0]);
        assert_eq!(texts(routes.up(Delivery::Stream, now + MAX_RETRY_DELAY)), all, "it is over");
        routes.on_success(&"quic://1".parse().unwrap(), Caps::STREAM);
        assert_eq!(texts(routes.to_try(Delivery::Stream, now)), ["quic://1"]);
        let kept = routes.replaced_by(routes.list.clone());
        assert_eq!(texts(kept.to_try(Delivery::Stream, now)), ["quic://1"], "it is kept");
    }

    #[test]
    fn a_large_ack_clears_only_the_losses_of_its_own_route() {
        let addr = |rest| Addr::new("tcp", rest).expect("an address");
        let now = Instant::now();
        let list =
            ["10.0.0.1:1", "10.0.1.1:1"].map(|rest| Route::new(addr(rest), Ok(Caps::STREAM)));
        for (acked_at, is_cleared) in [
            ("10.0.1.1:1", false),
            ("10.0.1.1:9", false),
            ("10.0.0.1:1", true),
            ("10.9.9.9:9", true),
        ] {
            let mut routes = Routes::default().replaced_by(list.to_vec());
            routes.health(&list[0].addr).on_probe_lost(now);
            routes.on_delivered(&addr(acked_at), 5000);
            assert_eq!(
                routes.any(|health| health.loses_long_frames(now)),
                !is_cleared,
                "{acked_at}"
            );
        }
    }

    #[test]
    fn advertised_routes_replace_only_advertised_ones() {
        let routes_to = |addrs: &[&str]| {
            let route = |addr: &&str| Route::new(addr.parse().unwrap(), Ok(Caps::STREAM));
            addrs.iter().map(route).collect::<Vec<_>>()
        };
        let configured = Routes::default().replaced_by(routes_to(&["tcp://configured"]));
        let routes = configured.with_advertised(routes_to(&["tcp://configured", "tcp://a"]));
        assert_eq!(texts(routes.addrs()), ["tcp://configured", "tcp://a"]);
        let routes = routes.with_advertised(routes_to(&["tcp://b"]));
        assert_eq!(texts(routes.addrs()), ["tcp://configured", "tcp://b"]);
        assert_eq!(texts(routes.with_advertised(Vec::new()).addrs()), ["tcp://configured"]);
    }

    fn advertised(addrs: &[(&str, Locality)]) -> Routes {
        let route = |(addr, locality): &(&str, Locality)| {
            Route::new(addr.parse().unwrap(), Ok(Caps::STREAM)).with_locality(*locality)
        };
        Routes::default().with_advertised(addrs.iter().map(route).collect())
    }

    fn checked(routes: &Routes) -> Vec<String> {
        texts(routes.to_check(Delivery::Stream).into_iter().map(|(addr, _)| addr).collect())
    }

    #[tokio::test]
    async fn an_address_of_this_host_says_nothing_of_a_peer_on_another() {
        let mut routes = advertised(&[
            ("tcp://bridge:1", Locality::ThisNode),
            ("tcp://bridge:2", Locality::ThisHost),
            ("tcp://lan:1", Locality::OtherHost),
        ]);
        let dialled = routes.to_try(Delivery::Stream, Instant::now());
        assert_eq!(texts(dialled), ["tcp://bridge:2", "tcp://lan:1"]);
        assert_eq!(checked(&routes), ["tcp://lan:1"]);
        assert_eq!(texts(routes.problems().map(|(addr, _)| addr).collect()), ["tcp://bridge:1"]);

        routes.on_success(&"tcp://bridge:2".parse().unwrap(), Caps::STREAM);
        routes.set_locality(&"tcp://bridge:1".parse().unwrap(), Locality::OtherHost);
        assert_eq!(checked(&routes).len(), 3, "one has led to the peer, and one has moved");
    }

    #[test]
    fn another_node_replaces_a_peer_only_at_an_address_that_was_the_peers() {
        let bridge: Addr = "tcp://bridge:1".parse().unwrap();
        let mut routes = advertised(&[
            ("tcp://bridge:1", Locality::OtherHost),
            ("tcp://lan:1", Locality::OtherHost),
        ]);
        routes.on_other_node(&bridge);
        assert!(!routes.is_replaced(), "the address may be that of many hosts");
        routes.set_answered(&bridge, true);
        routes.set_answered(&bridge, false);
        assert!(routes.is_replaced(), "it has led to the peer");
        routes.on_success(&bridge, Caps::STREAM);
        assert!(!routes.is_replaced(), "it leads to both in turns");

        let mut routes = advertised(&[("tcp://bridge:1", Locality::OtherHost)]);
        assert!(!routes.is_replaced());
        routes.on_other_node(&bridge);
        assert!(routes.is_replaced(), "the peer has no other address");
    }

    #[test]
    fn a_peer_without_another_host_keeps_its_addresses() {
        for locality in [Locality::ThisNode, Locality::ThisHost] {
            assert_eq!(checked(&advertised(&[("tcp://shared:1", locality)])), ["tcp://shared:1"]);
        }
    }

    #[test]
    fn earlier_routes_are_better() {
        let routes = routes();
        let better = |current: &str| {
            texts(routes.better_than(Some(&current.parse().unwrap()), Delivery::Stream))
        };
        assert_eq!(better("unix:///1"), [""; 0]);
        assert_eq!(better("quic://1"), ["unix:///1", "tcp://1"]);
        assert_eq!(texts(routes.better_than(None, Delivery::Datagram)), ["udp://1"]);
        assert_eq!(texts(routes.local(Delivery::Stream)), ["unix:///1"]);
        assert_eq!(texts(routes.local(Delivery::Datagram)), [""; 0]);
    }

    #[test]
    fn advertised_addresses_of_one_transport_are_equally_good() {
        let route = |addr: &str| Route::new(addr.parse().unwrap(), Ok(Caps::STREAM));
        let advertised = ["quic://1", "tcp://1", "tcp://2"].map(route).into();
        let routes = Routes::default().replaced_by(vec![route("tcp://0")]);
        let routes = routes.with_advertised(advertised);
        let better = |current: &str| {
            texts(routes.better_than(Some(&current.parse().unwrap()), Delivery::Stream))
        };
        assert_eq!(better("tcp://2"), ["quic://1"]);
        assert_eq!(better("quic://1"), ["tcp://0"]);
        assert_eq!(better("tcp://gone").len(), 4, "it may not lead to the peer for long");
    }
}
