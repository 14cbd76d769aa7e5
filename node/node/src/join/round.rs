//! One round of joining: looks up all names, asks all sources, and dials several addresses at once as they become known.

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    sync::Arc,
};

use rand::{Rng, seq::SliceRandom};
use rumormill_gossip::MemberInfo;
use rumormill_transport_api::{Addr, NameLookup};
use tokio::time::{Instant, sleep_until};

use super::{
    JoinLoop, JoinOutcome, MAX_CONCURRENT_JOINS, RETRY, dial::Joining, is_advertised, is_alone,
    turns::next_turn,
};

/// The state of a round.
#[derive(Default)]
struct Round {
    order: DialOrder,
    joining: Joining,
    outcomes: Vec<JoinOutcome>,
    /// The outcomes of failed dials. They count only at the `seeds`, since remembered members may have gone.
    failures: BTreeMap<Addr, JoinOutcome>,
    seeds: BTreeSet<Addr>,
    /// Whether a source is being asked, and whether one may know further nodes.
    is_asking: bool,
    is_incomplete: bool,
    /// The addresses at which no member was joined. They are dialled again while a look-up goes on.
    failed: Vec<Addr>,
    retries: u32,
}

/// The addresses of a round that were not dialled yet.
///
/// Those that the configuration writes out come first, and are all dialled. Those of names and
/// sources follow in random order, so that joiners do not all begin with the same members.
#[derive(Debug, Default)]
struct DialOrder {
    written: VecDeque<Addr>,
    resolved: Vec<Addr>,
    seen: BTreeSet<Addr>,
    joins: usize,
}

impl JoinLoop {
    /// Tries the addresses. One member is enough to join; trying the others merges parts of the cluster
    /// that do not know each other. No address waits for the look-up of another.
    pub(super) async fn join_round(&mut self, addrs: &[Addr]) -> JoinOutcome {
        let mut round = Round::default();
        for addr in addrs {
            if !self.lookups.start(addr) {
                self.looks.resolved.insert(addr.clone(), vec![addr.clone()]);
                let others = self.without_own(&mut round, vec![addr.clone()]);
                others.into_iter().for_each(|addr| round.order.add_written(addr));
            }
        }
        self.discovery.ask_all();
        self.on_answers(&mut round);
        loop {
            self.start_joins(&mut round);
            if round.joining.is_empty() && self.lookups.is_idle() && !round.is_asking {
                self.status.log_failures(&self.gossip.members());
                return round.outcome();
            }
            // The dial of a silent seed takes longer than that seed waits to be found after its restart.
            let takes_turns = self.status.has_joined() && !round.joining.is_empty();
            let retry_at = Instant::now() + RETRY.wait(round.retries + 1, &mut self.rng);
            tokio::select! {
                biased;
                (addr, found) = self.lookups.next() => self.on_lookup(&mut round, addr, found),
                () = self.gains.next_answer() => self.on_answers(&mut round),
                // An error here is a panic, or the end of the runtime.
                Some(ended) = round.joining.join_next() => if let Ok(Some((addr, joined))) = ended {
                    let outcome = self.record(&addr, joined);
                    round.record(addr, outcome);
                },
                () = sleep_until(retry_at), if round.joining.is_empty() => self.retry(&mut round),
                () = next_turn(&self.endpoint, &self.gossip), if takes_turns && !self.status.was_refused() => {
                    self.dial_missing_seeds(&self.present_members());
                }
            }
        }
    }

    fn on_lookup(&mut self, round: &mut Round, addr: Addr, found: Option<Vec<Addr>>) {
        match found {
            Some(found) => {
                self.looks.resolved.insert(addr, found.clone());
                let others = self.without_own(round, found);
                round.order.add_resolved(others, &mut self.rng);
            }
            // The name may be known to a proxy.
            None if self.discovery.screen.name_lookup(&addr) == NameLookup::Optional => {
                round.seeds.insert(addr.clone());
                round.order.add_written(addr);
            }
            None => (),
        }
    }

    /// Adds what the sources have found. While one is asked, that is its last list.
    fn on_answers(&mut self, round: &mut Round) {
        self.gains.mark_seen();
        let answers = self.discovery.answers();
        let members = self.gossip.members();
        round.is_asking = answers.iter().any(|answer| answer.is_busy);
        round.is_incomplete = answers.iter().any(|it| it.is_incomplete && !it.is_remembered);
        for answer in &answers {
            let mut addrs = self.addrs_of(answer, &members);
            if answer.is_remembered {
                self.remove_own(&mut addrs);
            } else {
                let has_own =
                    answer.candidates.iter().any(|it| it.node == Some(self.endpoint.node()));
                round.outcomes.extend(has_own.then_some(JoinOutcome::OnlyOwnAddrs));
                addrs = self.without_own(round, addrs);
            }
            round.order.add_resolved(addrs, &mut self.rng);
        }
    }

    /// Returns the addresses that do not lead to this node, and notes both kinds.
    fn without_own(&self, round: &mut Round, mut addrs: Vec<Addr>) -> Vec<Addr> {
        let own = self.own_addrs.read();
        let count = addrs.len();
        addrs.retain(|addr| !own.contains(addr));
        if addrs.len() < count {
            round.outcomes.push(JoinOutcome::OnlyOwnAddrs);
            addrs.retain(|addr| !own.has_in_other_family(addr));
        }
        round.seeds.extend(addrs.iter().cloned());
        addrs
    }

    fn start_joins(&self, round: &mut Round) {
        let mut members: Option<Vec<MemberInfo>> = None;
        let mut is_known =
            |addr: &Addr| is_advertised(addr, members.get_or_insert_with(|| self.gossip.members()));
        while round.joining.len() < MAX_CONCURRENT_JOINS
            && let Some(addr) = round.order.next(&mut is_known)
        {
            round.joining.spawn(self.attempt(addr, Arc::default()));
        }
    }

    /// Dials the addresses again that have failed, since a look-up keeps the round from ending.
    fn retry(&self, round: &mut Round) {
        round.retries += 1;
        let members = self.gossip.members();
        self.status.log_failures(&members);
        if is_alone(&members) {
            round.failed.drain(..).for_each(|addr| round.order.repeat(addr));
        } else {
            // Another node may have joined this one.
            round.outcomes.push(JoinOutcome::Joined);
            self.set_joined();
        }
    }
}

impl Round {
    fn record(&mut self, addr: Addr, outcome: JoinOutcome) {
        match outcome {
            JoinOutcome::Joined => {
                self.outcomes.push(outcome);
                return self.order.count_join();
            }
            JoinOutcome::NoMember | JoinOutcome::Refused => self.failed.push(addr.clone()),
            JoinOutcome::OnlyOwnAddrs => (),
        }
        self.failures.insert(addr, outcome);
    }

    fn outcome(mut self) -> JoinOutcome {
        let at_seeds = self.failures.iter().filter(|(addr, _)| self.seeds.contains(addr));
        self.outcomes.extend(at_seeds.map(|(_, outcome)| *outcome));
        self.outcomes.extend(self.is_incomplete.then_some(JoinOutcome::NoMember));
        JoinOutcome::of_all(&self.outcomes)
    }
}

impl DialOrder {
    /// Adds an address that the configuration writes out.
    fn add_written(&mut self, addr: Addr) {
        if self.seen.len() < MAX_ADDRS && self.seen.insert(addr.clone()) {
            self.written.push_back(addr);
        }
    }

    /// Adds an address again whose dial has failed.
    fn repeat(&mut self, addr: Addr) {
        self.written.push_back(addr);
    }

    /// Adds the addresses of a name.
    fn add_resolved(&mut self, mut addrs: Vec<Addr>, rng: &mut impl Rng) {
        addrs.shuffle(rng);
        addrs.retain(|addr| self.seen.len() < MAX_ADDRS && self.seen.insert(addr.clone()));
        self.resolved.extend(addrs);
        self.resolved.shuffle(rng);
    }

    fn count_join(&mut self) {
        self.joins += 1;
    }

    /// Takes the next address. `is_known` says whether a live member advertises one.
    fn next(&mut self, mut is_known: impl FnMut(&Addr) -> bool) -> Option<Addr> {
        self.written.pop_front().or_else(|| {
            let mut resolved = std::iter::from_fn(|| self.resolved.pop());
            resolved.find(|addr| self.joins < ENOUGH_JOINS || !is_known(addr))
        })
    }
}

/// Addresses that are tried in a round. A name may resolve to many.
const MAX_ADDRS: usize = 256;
/// After so many joins, a node knows the members. It then dials only those addresses of a name that no
/// live member has, since another part of the cluster may be there.
const ENOUGH_JOINS: usize = 3;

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
