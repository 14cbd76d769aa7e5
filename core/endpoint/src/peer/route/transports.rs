//! The routes to a peer, taken together by their transport.

use rumormill_pool::internal::host;
use rumormill_transport_api::Addr;
use tokio::time::Instant;
use tracing::debug;

use super::{Route, Routes};
use crate::peer::verdict::FailedTransport;

impl Routes {
    /// Returns the transports of which each route has a lasting fault. Open conns lead to the addresses in
    /// `reached`.
    pub(crate) fn failed_transports(
        &self,
        reached: &[&Addr],
        now: Instant,
    ) -> Vec<FailedTransport> {
        let failed = |routes: Vec<&Route>| {
            let faults = routes.iter().map(|route| route.health.lasting_fault(now));
            let faults: Vec<_> = faults.collect::<Option<_>>()?;
            // A host also advertises addresses in networks that this node never reaches.
            let is_reached =
                |route: &&Route| reached.iter().any(|addr| host(addr) == host(&route.addr));
            let worked = routes.iter().position(|route| route.health.has_worked());
            let index = worked.or_else(|| routes.iter().position(is_reached)).unwrap_or(0);
            Some(FailedTransport { addr: routes[index].addr.clone(), reason: faults[index].into() })
        };
        self.by_transport().into_iter().filter_map(failed).collect()
    }

    /// Returns the schemes of which the last attempt of each route has failed, however briefly.
    pub(crate) fn doubted_schemes(&self) -> impl Iterator<Item = &str> {
        let mut transports = self.by_transport();
        transports.retain(|routes| routes.iter().all(|route| route.problem().is_some()));
        transports.into_iter().map(|routes| routes[0].addr.scheme())
    }

    /// Whether each address that the peer advertises has failed. If it advertises none, the others count.
    pub(crate) fn have_all_failed(&self) -> bool {
        let has_own = self.list.iter().any(|route| route.is_own);
        let mut routes = self.list.iter().filter(|route| route.is_own || !has_own);
        routes.all(|route| route.problem().is_some() || self.leads_back(route))
    }

    /// Returns the advertised addresses of each transport, the most promising first.
    pub(crate) fn to_test(&self, now: Instant) -> Vec<Vec<Addr>> {
        let addrs = |mut routes: Vec<&Route>| {
            routes.retain(|route| route.is_own);
            routes.sort_by_key(|route| (!route.health.has_worked(), route.health.rank(now)));
            (!routes.is_empty()).then(|| routes.iter().map(|route| route.addr.clone()).collect())
        };
        self.by_transport().into_iter().filter_map(addrs).collect()
    }

    /// Notes that a conn of this transport has begun, whichever side has dialled it.
    pub(crate) fn on_transport_worked(&mut self, scheme: &str) {
        let has_failed = |routes: &Vec<&Route>| {
            routes[0].addr.scheme() == scheme
                && routes.iter().all(|route| route.health.failing.has_lasted())
        };
        // One repair often opens all transports, and the others are dialled only after their back-off.
        let is_repaired = self.by_transport().iter().any(has_failed);
        if is_repaired {
            debug!(
                scheme,
                "a failed transport works again, so the faults of others are out of date"
            );
        }
        let routes =
            self.list.iter_mut().filter(|route| is_repaired || route.addr.scheme() == scheme);
        routes.for_each(|route| route.health.failing.clear());
    }

    /// Returns the routes that ought to work, in one list for each transport. No list is empty.
    fn by_transport(&self) -> Vec<Vec<&Route>> {
        // A peer on another machine advertises its local sockets, too.
        let is_elsewhere = |route: &Route| {
            route.is_local() && !route.health.has_worked() && self.is_on_other_host()
        };
        let is_expected =
            |route: &&Route| route.caps.is_ok() && !self.leads_back(route) && !is_elsewhere(route);
        let mut transports = Vec::<Vec<&Route>>::new();
        for route in self.list.iter().filter(is_expected) {
            match transports.iter_mut().find(|known| known[0].addr.scheme() == route.addr.scheme())
            {
                Some(known) => known.push(route),
                None => transports.push(vec![route]),
            }
        }
        transports
    }
}
