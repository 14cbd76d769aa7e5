//! Remembers on which addresses of this machine the node has had conns with members. Pure.
//!
//! Conns come and go, and each change of a record is sent to the whole cluster. So an address keeps its rank when
//! its conns end, and the number of conns does not matter.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
    time::Duration,
};

use tokio::time::Instant;
use tracing::debug;

use super::{advertise::external, interfaces::InterfaceAddress};

/// When each address of this machine last had a conn with a member.
#[derive(Debug, Default)]
pub(crate) struct Evidence(BTreeMap<IpAddr, Instant>);

impl Evidence {
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Takes the usable addresses of the machine, and those of them that have a conn with a member now.
    pub(crate) fn update(&mut self, usable: &[IpAddr], in_use: &BTreeSet<IpAddr>, now: Instant) {
        debug_assert!(in_use.iter().all(|ip| usable.contains(ip)));
        self.0.retain(|ip, _| usable.contains(ip));
        let mut has_new = false;
        for ip in in_use {
            if self.0.insert(*ip, now).is_none() {
                debug!(%ip, "a member is connected at this address, so it is preferred");
                has_new = true;
            }
        }
        // Networks that the cluster has left must not crowd out the new one. The record changes now anyway.
        if has_new && self.0.len() > MAX_KEPT_FOREVER {
            self.0.retain(|_, used| now - *used < UNUSED_TIMEOUT);
        }
    }

    /// Returns the addresses to advertise before all others, the best first.
    pub(crate) fn preferred(&self, addresses: &[InterfaceAddress]) -> Vec<IpAddr> {
        let external = external(addresses);
        let mut preferred = external.clone();
        preferred.retain(|ip| self.0.contains_key(ip));
        // The members on an internal interface may be containers of this host, and others still need its uplink.
        if preferred.is_empty() && !self.is_empty() {
            preferred.extend(external.first());
        }
        preferred.extend(self.0.keys().filter(|ip| !external.contains(ip)));
        preferred
    }
}

/// With more addresses than these, a new one displaces those that were not used for [`UNUSED_TIMEOUT`]. A record has
/// room for two of a family even if the node listens with two transports in both families.
const MAX_KEPT_FOREVER: usize = 2;
const UNUSED_TIMEOUT: Duration = Duration::from_secs(600);

#[cfg(test)]
mod tests {
    use super::*;
    use crate::addresses::advertise::{tests::machine, usable};

    /// Each step has its minute, and the last bytes of the addresses in use and of the preferred ones.
    fn check(steps: &[(u64, &[u8], &[u8])]) {
        let machine = machine("2 10.0.0.2 default, 3 10.0.0.3, 4 10.0.0.4, 5 10.0.0.5 internal");
        let ip = |last: &u8| IpAddr::from([10, 0, 0, *last]);
        let start = Instant::now();
        let mut evidence = Evidence::default();
        for (minute, in_use, expected) in steps {
            let now = start + Duration::from_secs(60 * minute);
            evidence.update(&usable(&machine), &in_use.iter().map(ip).collect(), now);
            let expected: Vec<_> = expected.iter().map(ip).collect();
            assert_eq!(evidence.preferred(&machine), expected, "in minute {minute}");
        }
    }

    #[test]
    fn conns_that_come_and_go_take_no_rank_back() {
        check(&[(0, &[4], &[4]), (20, &[], &[4]), (40, &[3], &[3, 4]), (60, &[4], &[3, 4])]);
    }

    #[test]
    fn networks_that_were_left_make_room_for_a_new_one() {
        check(&[(0, &[2, 3], &[2, 3]), (15, &[3], &[2, 3]), (20, &[4], &[3, 4])]);
    }

    #[test]
    fn members_in_containers_do_not_displace_the_uplink() {
        check(&[(0, &[], &[]), (1, &[5], &[2, 5]), (2, &[2], &[2, 5])]);
    }
}
