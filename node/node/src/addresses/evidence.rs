//! Remembers on which addresses of this machine the node has had conns with members. Pure.
//!
//! Those addresses get room in its record before others. Conns come and go, and each change of a record is sent to
//! the whole cluster. So an address keeps its room when its conns end, and the number of conns does not matter.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
    time::Duration,
};

use tokio::time::Instant;
use tracing::debug;

/// What conns with members have shown about the addresses of this machine.
#[derive(Debug, Default)]
pub(crate) struct Evidence {
    /// When each address last had a conn with a member.
    last_used: BTreeMap<IpAddr, Instant>,
}

impl Evidence {
    pub(crate) fn is_empty(&self) -> bool {
        self.last_used.is_empty()
    }

    /// Takes the usable addresses of the machine, and those of them that have a conn with a member now.
    pub(crate) fn update(&mut self, usable: &[IpAddr], in_use: &BTreeSet<IpAddr>, now: Instant) {
        debug_assert!(in_use.iter().all(|ip| usable.contains(ip)));
        self.last_used.retain(|ip, _| usable.contains(ip));
        let mut has_new = false;
        for ip in in_use {
            if self.last_used.insert(*ip, now).is_none() {
                debug!(%ip, "a member is connected at this address");
                has_new = true;
            }
        }
        // Networks that the cluster has left must not crowd out the new one. The record changes now anyway.
        if has_new && self.last_used.len() > MAX_KEPT_FOREVER {
            self.last_used.retain(|_, used| now - *used < UNUSED_TIMEOUT);
        }
    }

    /// Returns the addresses that get room in the record before others.
    pub(crate) fn preferred(&self) -> Vec<IpAddr> {
        self.last_used.keys().copied().collect()
    }
}

/// With more addresses than these, a new one displaces those that were not used for [`UNUSED_TIMEOUT`]. If the node
/// listens with two transports, a record has room for two beside the first one.
const MAX_KEPT_FOREVER: usize = 2;
const UNUSED_TIMEOUT: Duration = Duration::from_secs(600);

#[cfg(test)]
mod tests {
    use super::*;

    /// Each step has its minute, and the last bytes of the addresses in use and of the preferred ones.
    fn check(steps: &[(u64, &[u8], &[u8])]) {
        let ip = |last: &u8| IpAddr::from([10, 0, 0, *last]);
        let usable = [2, 3, 4].each_ref().map(ip);
        let start = Instant::now();
        let mut evidence = Evidence::default();
        for (minute, in_use, expected) in steps {
            let now = start + Duration::from_secs(60 * minute);
            evidence.update(&usable, &in_use.iter().map(ip).collect(), now);
            let expected: Vec<_> = expected.iter().map(ip).collect();
            assert_eq!(evidence.preferred(), expected, "in minute {minute}");
        }
    }

    #[test]
    fn conns_that_come_and_go_take_no_room_back() {
        check(&[(0, &[4], &[4]), (20, &[], &[4]), (40, &[3], &[3, 4]), (60, &[4], &[3, 4])]);
    }

    #[test]
    fn networks_that_were_left_make_room_for_a_new_one() {
        check(&[(0, &[2, 3], &[2, 3]), (15, &[3], &[2, 3]), (20, &[4], &[3, 4])]);
    }
}
