//! The long changes that were offered to a holder, and have not arrived yet. Pure.

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    time::Duration,
};

use rumormill_transport_api::NodeId;

use super::journal::{ChangeId, MAX_SOURCES};

/// The changes that are on their way, so that repair need not bring them. Its times count from any fixed
/// moment.
#[derive(Default)]
pub(super) struct Offers {
    open: BTreeMap<ChangeId, Offer>,
    /// For each source, the number of the first change that is missing, and since when that is known.
    gaps: BTreeMap<u64, (u64, Duration)>,
    /// For each source, the highest number among the offers that were last abandoned.
    abandoned: BTreeMap<u64, u64>,
    /// The last changes that have arrived, and until when they count as recent.
    arrived: VecDeque<(ChangeId, Duration)>,
}

struct Offer {
    from: NodeId,
    /// When the change was asked for, or else when it was last offered.
    at: Duration,
    is_wanted: bool,
}

impl Offers {
    /// Returns whether the change should be sent now. If not, its sender repeats the offer.
    pub(super) fn accept(&mut self, now: Duration, from: NodeId, id: ChangeId) -> bool {
        if self.open.get(&id).is_some_and(|offer| offer.is_wanted) {
            return false;
        }
        let is_wanted = self.wanted() < MAX_WANTED;
        if is_wanted || self.open.len() < MAX_OFFERS || self.open.contains_key(&id) {
            self.open.insert(id, Offer { from, at: now, is_wanted });
        }
        is_wanted
    }

    /// Whether a push may still bring the first missing change of a source. While long changes arrive, it
    /// is probably queued behind them at another holder, so it gets `timeout` to be offered.
    pub(super) fn is_on_its_way(&mut self, now: Duration, id: ChangeId, timeout: Duration) -> bool {
        if self.open.contains_key(&id) {
            return true;
        }
        let is_abandoned = self.abandoned.get(&id.source).is_some_and(|last| id.number <= *last);
        if is_abandoned || (self.wanted() == 0 && !self.is_passed(now, id, timeout)) {
            return false;
        }
        if self.gaps.len() > MAX_SOURCES {
            self.gaps.clear();
        }
        let gap = self.gaps.entry(id.source).or_default();
        if gap.0 != id.number {
            *gap = (id.number, now);
        }
        now < gap.1 + timeout
    }

    /// Whether a change is missing in the middle of long ones that have just arrived. They pass each other while an
    /// offer waits to be repeated, and a pull would bring all later ones again. After an outage, no earlier change
    /// is recent.
    fn is_passed(&self, now: Duration, id: ChangeId, timeout: Duration) -> bool {
        let of_source = || self.arrived.iter().filter(|(other, _)| other.source == id.source);
        of_source().any(|(other, until)| *other > id && now < *until)
            && of_source().any(|(other, until)| *other < id && now < *until + timeout)
    }

    /// The number of changes that were asked for.
    pub(super) fn wanted(&self) -> usize {
        self.open.values().filter(|offer| offer.is_wanted).count()
    }

    /// Returns the senders of the changes that were asked for before a time.
    pub(super) fn senders_asked_before(&self, time: Duration) -> BTreeSet<NodeId> {
        let asked = self.open.values().filter(|offer| offer.is_wanted && offer.at < time);
        asked.map(|offer| offer.from).collect()
    }

    /// Drops the offers from before a time, and leaves their changes to repair. A sender that still waits repeats
    /// its offer.
    pub(super) fn abandon(&mut self, before: Duration) {
        let old = self.open.iter().filter(|(_, offer)| offer.at < before);
        // The ids are sorted, so the highest number of each source stays.
        self.abandoned = old.map(|(id, _)| (id.source, id.number)).collect();
        self.open.retain(|_, offer| offer.at >= before);
    }

    /// Notes that a change has arrived.
    pub(super) fn remove(&mut self, now: Duration, id: ChangeId) {
        let Some(offer) = self.open.remove(&id) else { return };
        // A change that this one has passed may wait at another holder, for a full set of such transfers.
        let took = now.saturating_sub(offer.at);
        self.arrived.push_back((id, now + took * MAX_WANTED as u32));
        if self.arrived.len() > MAX_ARRIVED {
            self.arrived.pop_front();
        }
    }

    /// Drops the offers that were not repeated within `timeout`, and those whose transfer has failed or has
    /// not begun in that time. No open transfer began before `receiving_since`.
    pub(super) fn expire(&mut self, now: Duration, receiving_since: Duration, timeout: Duration) {
        self.open.retain(|_, offer| {
            offer.at + timeout > if offer.is_wanted { receiving_since } else { now }
        });
    }
}

/// The long changes that a holder receives at a time. Further ones are offered again.
const MAX_WANTED: usize = 8;
/// The offers that are remembered, beyond which only wanted ones are added. Repair may then bring a change
/// that is on its way.
const MAX_OFFERS: usize = 1024;
/// The arrivals that are remembered. Beyond that the oldest gives way, and repair may bring its change again.
const MAX_ARRIVED: usize = 64;

#[cfg(test)]
mod tests {
    use super::*;

    const FROM: NodeId = NodeId([1; 32]);
    const START: Duration = Duration::ZERO;
    const TIMEOUT: Duration = Duration::from_secs(5);

    fn id(number: usize) -> ChangeId {
        ChangeId { source: 7, number: number as u64 }
    }

    #[test]
    fn few_changes_are_wanted_at_a_time_and_each_of_them_once() {
        let mut offers = Offers::default();
        assert!(offers.accept(START, FROM, id(1)) && !offers.accept(START, FROM, id(1)));
        (2..2 * MAX_OFFERS).for_each(|number| _ = offers.accept(START, FROM, id(number)));
        assert_eq!((offers.wanted(), offers.open.len()), (MAX_WANTED, MAX_OFFERS));
        offers.remove(START, id(1));
        assert!(offers.accept(START, FROM, id(2 * MAX_OFFERS)));
    }

    #[test]
    fn a_change_that_is_not_offered_is_lost_at_once_or_after_a_wait_behind_others() {
        let mut offers = Offers::default();
        assert!(!offers.is_on_its_way(START, id(1), TIMEOUT));
        offers.accept(START, FROM, id(3));
        assert!(offers.is_on_its_way(START, id(1), TIMEOUT));
        let later = [1, 2, 3].map(|number| offers.is_on_its_way(TIMEOUT, id(number), TIMEOUT));
        assert_eq!(later, [false, true, true]);
    }

    #[test]
    fn a_change_between_two_that_have_just_arrived_is_awaited() {
        let mut offers = Offers::default();
        for number in [2, 4] {
            offers.accept(START, FROM, id(number));
            offers.remove(TIMEOUT / 10, id(number));
        }
        let soon = [1, 5, 3].map(|number| offers.is_on_its_way(TIMEOUT / 2, id(number), TIMEOUT));
        assert_eq!(soon, [false, false, true]);
        assert!(!offers.is_on_its_way(TIMEOUT, id(3), TIMEOUT));
    }

    #[test]
    fn only_a_transfer_that_may_be_its_own_keeps_an_offer() {
        let mut offers = Offers::default();
        (1..=MAX_WANTED + 1).for_each(|number| _ = offers.accept(START, FROM, id(number)));
        offers.expire(TIMEOUT * 10, TIMEOUT / 2, TIMEOUT);
        assert!(offers.open.keys().copied().eq((1..=MAX_WANTED).map(id)));
        offers.expire(TIMEOUT * 10, TIMEOUT * 2, TIMEOUT);
        assert!(offers.open.is_empty());
    }
}
