//! Which address a round of joining dials next.

use std::collections::{BTreeSet, VecDeque};

use rand::{Rng, seq::SliceRandom};
use rumormill_transport_api::Addr;

/// The addresses of a round that were not dialled yet.
///
/// Those that the configuration writes out come first, and are all dialled. Those of names and
/// sources follow in random order, so that joiners do not all begin with the same members.
#[derive(Debug, Default)]
pub(super) struct DialOrder {
    written: VecDeque<Addr>,
    resolved: Vec<Addr>,
    seen: BTreeSet<Addr>,
    joins: usize,
}

/// Addresses that are tried in a round. A name may resolve to many.
const MAX_ADDRS: usize = 256;
/// After so many joins, a node knows the members. It then dials only those addresses of a name that no
/// live member has, since another part of the cluster may be there.
const ENOUGH_JOINS: usize = 3;

impl DialOrder {
    /// Adds an address that the configuration writes out.
    pub(super) fn add_written(&mut self, addr: Addr) {
        if self.seen.len() < MAX_ADDRS && self.seen.insert(addr.clone()) {
            self.written.push_back(addr);
        }
    }

    /// Adds an address again whose dial has failed.
    pub(super) fn repeat(&mut self, addr: Addr) {
        self.written.push_back(addr);
    }

    /// Adds the addresses of a name.
    pub(super) fn add_resolved(&mut self, mut addrs: Vec<Addr>, rng: &mut impl Rng) {
        addrs.shuffle(rng);
        addrs.retain(|addr| self.seen.len() < MAX_ADDRS && self.seen.insert(addr.clone()));
        self.resolved.extend(addrs);
        self.resolved.shuffle(rng);
    }

    pub(super) fn count_join(&mut self) {
        self.joins += 1;
    }

    /// Takes the next address. `is_known` says whether a live member advertises one.
    pub(super) fn next(&mut self, mut is_known: impl FnMut(&Addr) -> bool) -> Option<Addr> {
        self.written.pop_front().or_else(|| {
            let mut resolved = std::iter::from_fn(|| self.resolved.pop());
            resolved.find(|addr| self.joins < ENOUGH_JOINS || !is_known(addr))
        })
    }
}

#[cfg(test)]
mod tests {
    use rand::{SeedableRng, rngs::StdRng};

    use super::*;

    fn addr(port: usize) -> Addr {
        format!("tcp://10.0.0.1:{port}").parse().unwrap()
    }

    /// Returns what is dialled if each dial joins, and members advertise all addresses but one.
    fn dialled(seed: u64, written: usize) -> Vec<Addr> {
        let mut order = DialOrder::default();
        order.add_resolved((101..=200).map(addr).collect(), &mut StdRng::seed_from_u64(seed));
        (1..=written).for_each(|port| order.add_written(addr(port)));
        let next = || order.next(|it| *it != addr(150)).inspect(|_| order.count_join());
        std::iter::from_fn(next).collect()
    }

    #[test]
    fn after_a_few_joins_only_unknown_addresses_of_a_name_are_dialled() {
        let (first, second) = (dialled(1, 0), dialled(2, 0));
        assert!(first.len() <= ENOUGH_JOINS + 1 && first.contains(&addr(150)), "{first:?}");
        assert_ne!(first, second, "joiners begin with other members");
    }

    #[test]
    fn written_addresses_are_all_dialled_and_come_first() {
        assert_eq!(dialled(1, 5), [1, 2, 3, 4, 5, 150].map(addr));
    }

    #[test]
    fn a_round_is_bounded_and_has_each_address_once() {
        let mut order = DialOrder::default();
        order.add_written(addr(1));
        order.add_resolved(
            (1..=1000).chain(1..=1000).map(addr).collect(),
            &mut StdRng::seed_from_u64(1),
        );
        let all: Vec<_> = std::iter::from_fn(|| order.next(|_| false)).collect();
        assert_eq!((all.len(), all.iter().collect::<BTreeSet<_>>().len()), (MAX_ADDRS, MAX_ADDRS));
    }
}
