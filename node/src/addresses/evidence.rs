//! Remembers on which addresses of this machine the node has had conns with members. Pure.
//!
//! Conns come and go, and each change of a record is sent to the whole cluster. So an address keeps its rank when
//! its conns end, and the number of conns does not matter.
//!
//! The first conn shows only which address of the seed was given. Members may reach a better one a moment later,
//! so the order stays for some seconds, unless the record lacks the address in use.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
    time::Duration,
};

use rumormill_transport_api::{Addr, HostPort};
use tokio::time::Instant;
use tracing::debug;

use super::{advertise::external, interfaces::InterfaceAddress};

/// What conns with members have shown about the addresses of this machine.
#[derive(Debug, Default)]
pub(crate) struct Evidence {
    /// When each address last had a conn with a member.
    last_used: BTreeMap<IpAddr, Instant>,
    /// When the first conn was seen.
    since: Option<Instant>,
    /// Whether it decides the order. It then does so for good.
    is_in_effect: bool,
}

impl Evidence {
    pub(crate) fn is_empty(&self) -> bool {
        self.last_used.is_empty()
    }

    /// Takes the usable addresses of the machine, those of them that have a conn with a member now, and what the
    /// node advertises.
    pub(crate) fn update(
        &mut self,
        usable: &[IpAddr],
        in_use: &BTreeSet<IpAddr>,
        advertised: &[Addr],
        now: Instant,
    ) {
        debug_assert!(in_use.iter().all(|ip| usable.contains(ip)));
        self.last_used.retain(|ip, _| usable.contains(ip));
        let mut has_new = false;
        for ip in in_use {
            if self.last_used.insert(*ip, now).is_none() {
                debug!(%ip, "a member is connected at this address");
                self.since.get_or_insert(now);
                has_new = true;
            }
        }
        // Networks that the cluster has left must not crowd out the new one. The record changes now anyway.
        if has_new && self.last_used.len() > MAX_KEPT_FOREVER {
            self.last_used.retain(|_, used| now - *used < UNUSED_TIMEOUT);
        }
        self.is_in_effect |= self.since.is_some_and(|since| now - since >= REORDER_DELAY)
            || in_use.iter().any(|ip| !has_ip(advertised, *ip));
    }

    /// Returns the addresses to advertise before all others, the best first.
    pub(crate) fn preferred(&self, addresses: &[InterfaceAddress]) -> Vec<IpAddr> {
        if !self.is_in_effect {
            return Vec::new();
        }
        let external = external(addresses);
        let mut preferred = external.clone();
        preferred.retain(|ip| self.last_used.contains_key(ip));
        // The members on an internal interface may be containers of this host, and others still need its uplink.
        if preferred.is_empty() && !self.is_empty() {
            preferred.extend(external.first());
        }
        preferred.extend(self.last_used.keys().filter(|ip| !external.contains(ip)));
        preferred
    }
}

fn has_ip(addrs: &[Addr], ip: IpAddr) -> bool {
    addrs
        .iter()
        .any(|addr| matches!(HostPort::parse(addr), Ok(HostPort::Socket(at)) if at.ip() == ip))
}

/// The time that members get to dial the advertised addresses in their first order.
const REORDER_DELAY: Duration = Duration::from_secs(5);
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
            evidence.update(&usable(&machine), &in_use.iter().map(ip).collect(), &[], now);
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
