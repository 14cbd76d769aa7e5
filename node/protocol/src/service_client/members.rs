//! The members of a service, with a balancer for each protocol that is called. Pure.
//!
//! Protocols differ in their latency, their handlers and their queues. So the calls of one say nothing about
//! those of another, and share no state with them.

use std::{collections::BTreeMap, sync::Arc};

use rand::{Rng, SeedableRng, rngs::StdRng};
use rumormill_primitives::sync::Mutex;

use super::{balancer::Balancer, candidates::Candidate};

/// The members that a service client may call.
pub(super) struct Members {
    /// By id.
    candidates: Vec<Candidate>,
    own_zone: Option<Box<str>>,
    /// Whether the candidates will not change any more.
    pub(super) is_closed: bool,
    /// Why calls find no member, if tags and readiness do not explain it.
    pub(super) shortage: Option<String>,
    balancers: BTreeMap<Box<str>, Entry>,
    /// The number of calls so far.
    calls: u64,
    pub(super) rng: StdRng,
}

struct Entry {
    balancer: Arc<Mutex<Balancer>>,
    /// The number of the last call that has used it.
    last_call: u64,
}

impl Members {
    pub(super) fn new(seed: u64) -> Self {
        Self {
            candidates: Vec::new(),
            own_zone: None,
            is_closed: false,
            shortage: None,
            balancers: BTreeMap::new(),
            calls: 0,
            rng: StdRng::seed_from_u64(seed),
        }
    }

    /// Returns the candidates that are no reserve, by id.
    pub(super) fn candidates(&self) -> impl Iterator<Item = &Candidate> {
        self.candidates.iter().filter(|candidate| !candidate.is_reserve)
    }

    /// Replaces the members. What is known of those that stay is kept.
    pub(super) fn set_candidates(&mut self, own_zone: Option<&str>, mut new: Vec<Candidate>) {
        new.sort_by_key(|candidate| candidate.id);
        new.dedup_by_key(|candidate| candidate.id);
        if new == self.candidates && own_zone == self.own_zone.as_deref() {
            return;
        }
        for entry in self.balancers.values() {
            entry.balancer.lock().set_candidates(own_zone, &new);
        }
        self.candidates = new;
        self.own_zone = own_zone.map(Into::into);
    }

    /// Returns the balancer for a call of a protocol. It follows the members for as long as the call holds it.
    pub(super) fn balancer(&mut self, protocol: &str) -> Arc<Mutex<Balancer>> {
        self.calls += 1;
        if let Some(entry) = self.balancers.get_mut(protocol) {
            entry.last_call = self.calls;
            return entry.balancer.clone();
        }
        while self.balancers.len() >= MAX_PROTOCOLS
            && let Some(unused) = self.longest_unused()
        {
            self.balancers.remove(&unused);
        }
        let mut balancer = Balancer::new(self.rng.next_u64());
        balancer.set_candidates(self.own_zone.as_deref(), &self.candidates);
        let balancer = Arc::new(Mutex::new(balancer));
        let entry = Entry { balancer: balancer.clone(), last_call: self.calls };
        self.balancers.insert(protocol.into(), entry);
        balancer
    }

    fn longest_unused(&self) -> Option<Box<str>> {
        let unused =
            self.balancers.iter().filter(|(_, entry)| Arc::strong_count(&entry.balancer) == 1);
        unused.min_by_key(|(_, entry)| entry.last_call).map(|(protocol, _)| protocol.clone())
    }
}

/// Beyond it, a client forgets the protocol that has been without a call for longest.
const MAX_PROTOCOLS: usize = 128;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_protocols_without_calls_are_forgotten() {
        let mut members = Members::new(0);
        let in_use = members.balancer("poll/1");
        for number in 0..MAX_PROTOCOLS * 2 {
            members.balancer(&format!("other/{number}"));
        }
        assert_eq!(members.balancers.len(), MAX_PROTOCOLS);
        assert!(Arc::ptr_eq(&in_use, &members.balancer("poll/1")));
    }
}
