//! Requests for rumors that are too long to be pushed, or were lost.
//!
//! A rumor is requested from one peer; other peers that have it are asked only after a timeout.
//! Peers can claim rumors that do not exist, so the number of requests is bounded for each peer.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use rumormill_transport_api::NodeId;

use crate::{signed::rumor::RumorId, time::Time};

/// The rumors that were requested and have not arrived.
#[derive(Debug)]
pub(crate) struct Pulls {
    wanted: BTreeMap<RumorId, Pull>,
    due: BTreeSet<(Time, RumorId)>,
    /// How many rumors are requested from each peer.
    load: BTreeMap<NodeId, usize>,
    /// The requests that have not been sent yet.
    unsent: BTreeMap<NodeId, Vec<RumorId>>,
    timeout: Duration,
    /// Rumors that were not requested because a limit was reached.
    pub(crate) over_limit: u64,
    /// Rumors that none of their announcers sent in time.
    pub(crate) failed: u64,
}

#[derive(Debug)]
struct Pull {
    from: NodeId,
    deadline: Time,
    others: Vec<NodeId>,
}

/// Rumors that are requested at a time, at most.
const MAX_PULLS: usize = 4096;
/// Rumors that are requested from a peer at a time, at most.
const MAX_PULLS_PER_PEER: usize = 256;
/// Other peers that are remembered for a rumor, at most; later ones are ignored.
const MAX_OTHERS: usize = 4;

impl Pulls {
    pub(crate) fn new(timeout: Duration) -> Self {
        Self {
            wanted: BTreeMap::new(),
            due: BTreeSet::new(),
            load: BTreeMap::new(),
            unsent: BTreeMap::new(),
            timeout,
            over_limit: 0,
            failed: 0,
        }
    }

    /// Requests a wanted rumor from a peer that has it, or remembers the peer if the rumor was
    /// requested already.
    pub(crate) fn offer(&mut self, id: RumorId, by: NodeId, now: Time) {
        if let Some(pull) = self.wanted.get_mut(&id) {
            let is_known = pull.from == by || pull.others.contains(&by);
            if !is_known && pull.others.len() < MAX_OTHERS {
                pull.others.push(by);
            }
            return;
        }
        if self.wanted.len() >= MAX_PULLS || self.is_at_limit(by) {
            self.over_limit += 1;
            return;
        }
        self.request(id, Pull { from: by, deadline: now + self.timeout, others: Vec::new() });
    }

    /// Ends the request for a rumor, because it has arrived or is not wanted any more.
    pub(crate) fn done(&mut self, id: RumorId) {
        self.take(id);
    }

    /// When the next request times out.
    pub(crate) fn next_due(&self) -> Option<Time> {
        self.due.first().map(|(deadline, _)| *deadline)
    }

    /// Passes requests that have timed out to other peers. Returns the requests to send now, by
    /// peer, with their ids in order.
    pub(crate) fn take_requests(&mut self, now: Time) -> BTreeMap<NodeId, Vec<RumorId>> {
        while let Some((_, id)) = self.due.first().copied().filter(|(deadline, _)| *deadline <= now)
        {
            self.retry_elsewhere(id, now);
        }
        let mut requests = std::mem::take(&mut self.unsent);
        for (peer, ids) in &mut requests {
            // Some rumors may have arrived in the same message.
            ids.retain(|id| self.wanted.get(id).is_some_and(|pull| pull.from == *peer));
            ids.sort_unstable();
        }
        requests
    }

    fn retry_elsewhere(&mut self, id: RumorId, now: Time) {
        let Some(pull) = self.take(id) else { return };
        let others: Vec<_> =
            pull.others.into_iter().filter(|peer| !self.is_at_limit(*peer)).collect();
        match others.split_first() {
            Some((next, rest)) => {
                let deadline = now + self.timeout;
                self.request(id, Pull { from: *next, deadline, others: rest.to_vec() });
            }
            None => self.failed += 1,
        }
    }

    fn request(&mut self, id: RumorId, pull: Pull) {
        *self.load.entry(pull.from).or_default() += 1;
        self.unsent.entry(pull.from).or_default().push(id);
        self.due.insert((pull.deadline, id));
        self.wanted.insert(id, pull);
    }

    fn take(&mut self, id: RumorId) -> Option<Pull> {
        let pull = self.wanted.remove(&id)?;
        self.due.remove(&(pull.deadline, id));
        if let Some(load) = self.load.get_mut(&pull.from) {
            *load -= 1;
            if *load == 0 {
                self.load.remove(&pull.from);
            }
        }
        Some(pull)
    }

    fn is_at_limit(&self, peer: NodeId) -> bool {
        self.load.get(&peer).is_some_and(|load| *load >= MAX_PULLS_PER_PEER)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    fn at(seconds: u64) -> Time {
        Time(Duration::from_secs(seconds))
    }

    fn node(byte: u8) -> NodeId {
        NodeId([byte; 32])
    }

    fn id(number: u64) -> RumorId {
        RumorId { origin: node(9), epoch: 1, number }
    }

    fn requests(pulls: &mut Pulls, now: Time) -> Vec<(u8, Vec<u64>)> {
        let number = |id: RumorId| id.number;
        let requests = pulls.take_requests(now).into_iter();
        requests.map(|(to, ids)| (to.0[0], ids.into_iter().map(number).collect())).collect()
    }

    #[test]
    fn a_rumor_is_requested_from_one_peer_and_from_others_after_a_timeout() {
        let mut pulls = Pulls::new(SECOND);
        for (number, by) in [(2, 1), (1, 1), (1, 2), (1, 2), (1, 3), (3, 2)] {
            pulls.offer(id(number), node(by), at(0));
        }
        assert_eq!(requests(&mut pulls, at(0)), [(1, vec![1, 2]), (2, vec![3])]);
        assert_eq!((requests(&mut pulls, at(0)), pulls.next_due()), (vec![], Some(at(1))));
        pulls.done(id(2));
        assert_eq!(requests(&mut pulls, at(1)), [(2, vec![1])]);
        assert_eq!(requests(&mut pulls, at(2)), [(3, vec![1])]);
        assert_eq!(
            (requests(&mut pulls, at(3)), pulls.failed, pulls.next_due()),
            (vec![], 2, None)
        );
        assert!(pulls.wanted.is_empty() && pulls.due.is_empty() && pulls.load.is_empty());
    }

    #[test]
    fn pulls_from_one_peer_are_limited() {
        let mut pulls = Pulls::new(SECOND);
        (0..1000).for_each(|number| pulls.offer(id(number), node(1), at(0)));
        assert_eq!(
            (pulls.wanted.len(), pulls.over_limit),
            (MAX_PULLS_PER_PEER, 1000 - MAX_PULLS_PER_PEER as u64)
        );
        pulls.offer(id(2000), node(2), at(0));
        assert_eq!(requests(&mut pulls, at(0))[1], (2, vec![2000]));
        for by in 2..=99 {
            (0..1000).for_each(|number| pulls.offer(id(1000 * by + number), node(by as u8), at(0)));
        }
        assert_eq!(pulls.wanted.len(), MAX_PULLS);
        requests(&mut pulls, at(9));
        assert!(pulls.wanted.is_empty() && pulls.load.is_empty());
    }
}
