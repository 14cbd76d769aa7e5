//! Tests of the state of rumors, without a network.

use std::collections::BTreeSet;

use rand::{SeedableRng, rngs::StdRng};

use super::*;
use crate::{
    message::lists::{DigestEntry, Watermark},
    signed::{
        batch::{Entry, Sequence},
        rumor::tests::rumor,
        signer::ClusterSigner,
    },
};

struct TestState {
    state: RumorState,
    now: Time,
    rng: StdRng,
}

fn node(byte: u8) -> NodeId {
    NodeId([byte; 32])
}

fn entry(by: u8, epoch: u64, prefix: u64, highest: u64) -> DigestEntry {
    DigestEntry { by: [by; 8], epoch, prefix, highest }
}

impl TestState {
    fn new(config: &Dissemination) -> Self {
        let now = Time(Duration::from_secs(1_000_000));
        let state = RumorState::new(config, config.into(), node(0), 1, 8, now);
        Self { state, now, rng: StdRng::seed_from_u64(7) }
    }

    /// Accepts a rumor if it is wanted, and returns what is given up by that.
    fn accept(
        &mut self,
        by: u8,
        epoch: u64,
        number: u64,
    ) -> Result<Vec<(u64, u64)>, RumorPrecheck> {
        let batch = rumor(by, epoch, number, b"a");
        match self.state.precheck_batch(batch.id, batch.last, 1, self.now) {
            RumorPrecheck::Wanted => {
                let (_, gaps) = self.state.accept_batch(&batch, self.now);
                Ok(gaps.into_iter().map(|gap| (gap.from, gap.to)).collect())
            }
            rejection => Err(rejection),
        }
    }

    fn missing(&self, entry: DigestEntry) -> Vec<NumberRange> {
        self.state.missing_ranges(node(entry.by[0]), entry.epoch, entry.highest, 1)
    }

    fn pass(&mut self, seconds: u64) -> Vec<Gap> {
        self.now = self.now + Duration::from_secs(seconds);
        self.state.expire(self.now);
        self.state.give_up(self.now)
    }
}

#[test]
fn a_repeated_rumor_is_accepted_once() {
    let mut test = TestState::new(&Dissemination::default());
    assert_eq!(test.accept(1, 1, 1), Ok(vec![]));
    assert_eq!(test.accept(1, 1, 1), Err(RumorPrecheck::Stale));
    assert_eq!(
        test.accept(2, 0, 1),
        Err(RumorPrecheck::Stale),
        "before the start that its record is of"
    );
    test.pass(1000);
    assert!(!test.state.is_active());
    assert_eq!(test.accept(1, 1, 1), Err(RumorPrecheck::Stale), "long after no member keeps it");
}

#[test]
fn a_restarted_origin_starts_at_one_and_its_old_numbers_stay_open() {
    let mut test = TestState::new(&Dissemination::default());
    assert_eq!((test.accept(1, 1, 3), test.accept(1, 1, 4)), (Ok(vec![]), Ok(vec![])));
    assert_eq!(test.accept(1, 2, 2), Ok(vec![]));
    assert_eq!(test.missing(entry(1, 2, 2, 2)), [(1, 1)]);
    assert_eq!(test.missing(entry(1, 1, 5, 5)), [(1, 2), (5, 5)]);
    for (epoch, number) in [(1, 5), (1, 1), (2, 1)] {
        assert_eq!(test.accept(1, epoch, number), Ok(vec![]));
        assert_eq!(test.accept(1, epoch, number), Err(RumorPrecheck::Stale));
    }
    assert_eq!(test.pass(1000), [Gap { origin: node(1), epoch: 1, from: 2, to: 2 }]);
}

#[test]
fn the_oldest_start_gives_way_with_its_gaps_and_is_not_taken_again() {
    let mut test = TestState::new(&Dissemination::default());
    assert_eq!(test.accept(1, 1, 2), Ok(vec![]));
    let last = MAX_STARTS as u64;
    (2..=last).for_each(|epoch| assert_eq!(test.accept(1, epoch, 1), Ok(vec![])));
    assert_eq!(test.accept(1, last + 1, 1), Ok(vec![(1, 1)]));
    assert_eq!(test.accept(1, 1, 2), Err(RumorPrecheck::Stale));
    assert_eq!(test.pass(1000), []);
}

#[test]
fn missing_rumors_are_given_up_once_after_the_retention_time() {
    let mut test = TestState::new(&Dissemination::default());
    assert_eq!(test.accept(1, 1, 4), Ok(vec![]));
    assert_eq!(test.state.next_due(), Some(test.now + Duration::from_secs(120)));
    assert_eq!(test.pass(119), []);
    assert_eq!(test.pass(1), [Gap { origin: node(1), epoch: 1, from: 1, to: 3 }]);
    assert_eq!((test.accept(1, 1, 2), test.pass(1000)), (Err(RumorPrecheck::Stale), vec![]));
    assert_eq!((test.state.next_due(), test.state.lost), (None, 3));
}

#[test]
fn only_missing_rumors_are_requested() {
    let mut test = TestState::new(&Dissemination::default());
    for number in [1, 2, 4, 6] {
        assert_eq!(test.accept(1, 1, number), Ok(vec![]));
    }
    assert_eq!(test.missing(entry(1, 1, 4, 4)), [(3, 3)]);
    assert_eq!(test.missing(entry(1, 1, 8, 8)), [(3, 3), (5, 5), (7, 8)]);
    assert_eq!(test.missing(entry(2, 1, 2, 2)), [(1, 2)], "of an origin that was never seen");
    assert_eq!(test.missing(entry(2, 0, 2, 2)), [], "in a start that is over");
}

#[test]
fn a_false_digest_causes_no_gap() {
    let mut test = TestState::new(&Dissemination::default());
    assert_eq!(test.accept(1, 1, 1), Ok(vec![]));
    for highest in [1_000_000_000_000_000_000, u64::MAX] {
        assert_eq!(test.missing(entry(1, 1, highest, highest)), [(2, highest)]);
        assert_eq!(test.missing(entry(1, u64::MAX, highest, highest)), [(1, highest)]);
    }
    assert_eq!((test.state.next_due(), test.pass(1000)), (None, vec![]));
    assert_eq!(test.accept(1, 1, 2), Ok(vec![]), "nothing has moved");
}

#[test]
fn a_peer_that_is_behind_gets_our_digest_entry() {
    let mut test = TestState::new(&Dissemination::default());
    for number in [1, 3] {
        assert_eq!(test.accept(1, 1, number), Ok(vec![]));
    }
    let check = |theirs, expected: Option<DigestEntry>| {
        assert_eq!(test.state.entry_if_newer(node(1), &theirs, test.now), expected, "{theirs:?}");
    };
    let ours = entry(1, 1, 1, 3);
    check(entry(1, 1, 2, 2), Some(ours));
    check(entry(1, 1, 1, 3), Some(ours));
    check(entry(1, 1, 3, 3), None);
    check(entry(1, 0, 9, 9), None);
    check(entry(1, 2, 0, 0), None);
    assert_eq!(test.state.digest(node(9), 9, test.now, &mut test.rng), [ours]);
    test.pass(120);
    assert_eq!(test.state.entry_if_newer(node(1), &entry(1, 1, 0, 0), test.now), None, "too late");
    assert_eq!(test.state.digest(node(9), 9, test.now, &mut test.rng), []);
    test.state.watermarks.insert(Watermark { by: [6; 8], epoch: 2, highest: 5 });
    assert_eq!(test.missing(entry(6, 1, 0, 0)), []);
}

#[test]
fn digests_have_the_latest_and_the_others_in_turn() {
    let mut test = TestState::new(&Dissemination::default());
    for by in 1..=8 {
        assert_eq!(test.accept(by, 1, 1), Ok(vec![]));
        test.pass(1);
    }
    let mut seen = BTreeSet::new();
    for _ in 0..50 {
        let entries = test.state.digest(node(9), 4, test.now, &mut test.rng);
        let by: Vec<u8> = entries.iter().map(|entry| entry.by[0]).collect();
        assert_eq!((by.len(), &by[..2]), (4, &[8, 7][..]));
        seen.extend(by);
    }
    assert_eq!(seen.len(), 8);
}

#[test]
fn an_origin_has_its_quota_locally_and_twice_that_at_others() {
    let config =
        Dissemination { per_second: Some(10), burst: Some(10), ..Dissemination::default() };
    let mut test = TestState::new(&config);
    for number in 1..=10 {
        assert_eq!(test.state.reserve_number(1, test.now), Ok((1, number)));
    }
    let wait = Duration::from_millis(100);
    assert_eq!(test.state.reserve_number(1, test.now), Err(BroadcastError::Full { wait }));
    test.now = test.now + wait;
    assert_eq!(test.state.reserve_number(1, test.now), Ok((1, 11)));
    for number in 1..=20 {
        assert_eq!(test.accept(1, 1, number), Ok(vec![]));
    }
    assert_eq!(test.accept(1, 1, 21), Err(RumorPrecheck::Excessive));
    assert_eq!(test.accept(2, 1, 1), Ok(vec![]), "others have their own");
    test.pass(1);
    assert_eq!(test.accept(1, 1, 21), Ok(vec![]), "it does not count as received");
}

#[test]
fn a_rumor_that_is_too_long_is_an_error() {
    let mut test = TestState::new(&Dissemination { longest: 100, ..Dissemination::default() });
    assert_eq!(
        test.state.reserve_number(101, test.now),
        Err(BroadcastError::TooLong { len: 101, most: 100 })
    );
    assert_eq!(test.state.reserve_number(100, test.now), Ok((1, 1)));
    let mut test =
        TestState::new(&Dissemination { longest: usize::MAX, ..Dissemination::default() });
    let (len, most) = (MAX_RUMOR + 1, MAX_RUMOR);
    assert_eq!(
        test.state.reserve_number(len, test.now),
        Err(BroadcastError::TooLong { len, most })
    );
}

#[test]
fn a_joiner_starts_after_the_watermarks_whatever_came_before_them() {
    let mut test = TestState::new(&Dissemination::default());
    test.state.watermarks.begin(test.now);
    assert_eq!((test.accept(1, 1, 50), test.accept(2, 1, 50)), (Ok(vec![]), Ok(vec![])));
    assert_eq!(
        (test.missing(entry(1, 1, 50, 50)), test.missing(entry(3, 1, 9, 9))),
        (vec![], vec![])
    );
    for (by, highest) in [(1, 47), (3, 7), (4, 90)] {
        test.state.watermarks.insert(Watermark { by: [by; 8], epoch: 1, highest });
    }
    test.state.finish_watermarks(test.now);
    assert_eq!(test.missing(entry(1, 1, 50, 50)), [(48, 49)]);
    assert_eq!(test.missing(entry(2, 1, 50, 50)), [(1, 49)], "no member had reported it");
    assert_eq!(test.missing(entry(3, 1, 9, 9)), [(8, 9)]);
    assert_eq!(test.missing(entry(6, 1, 0, 0)), []);
    assert_eq!(test.accept(3, 1, 9), Ok(vec![]));
    assert_eq!(test.accept(4, 1, 80), Ok(vec![]), "older ones may come");
    assert_eq!(test.missing(entry(4, 1, 80, 80)), []);
    assert_eq!(test.accept(5, 1, 2), Ok(vec![]));
    assert_eq!(test.missing(entry(5, 1, 2, 2)), [(1, 1)], "it has come since");
    let watermarks: Vec<(u8, u64)> = test
        .state
        .all_watermarks()
        .iter()
        .map(|watermark| (watermark.by[0], watermark.highest))
        .collect();
    assert_eq!(watermarks, [(1, 50), (2, 50), (3, 9), (4, 90), (5, 2)]);
}

#[test]
fn windows_of_former_members_are_kept_until_room_is_needed() {
    let mut test = TestState::new(&Dissemination::default());
    assert_eq!(test.accept(1, 1, 5), Ok(vec![]));
    assert_eq!(test.state.forget(node(1)), [Gap { origin: node(1), epoch: 1, from: 1, to: 4 }]);
    assert_eq!(
        (test.accept(1, 1, 5), test.accept(1, 1, 4)),
        (Err(RumorPrecheck::Stale), Err(RumorPrecheck::Stale))
    );
    for by in 2..=9 {
        assert_eq!(test.accept(by, 1, 1), Ok(vec![]));
    }
    assert_eq!((test.state.origins.len(), test.state.origins.contains_key(&node(1))), (8, false));
}

#[test]
fn served_bytes_are_limited_per_node_and_in_total() {
    let mut test = TestState::new(&Dissemination::default());
    let page = 64 << 10;
    let mut served = |by: u8| {
        (0..1000).take_while(|_| test.state.may_serve(node(by), page, test.now)).count() as u64
    };
    assert_eq!(served(1), MAX_SERVED_TO_ONE / page as u64);
    assert_eq!(
        (2..=50).map(&mut served).sum::<u64>(),
        (MAX_SERVED_TO_ALL - MAX_SERVED_TO_ONE) / page as u64
    );
    (1..=50).for_each(|by| _ = test.state.forget(node(by)));
    assert!(test.state.served.is_empty(), "nothing is kept for those who are gone");
}

#[test]
fn the_only_new_rumor_of_a_batch_does_not_keep_the_batch_alive() {
    let mut test = TestState::new(&Dissemination::default());
    let signer = ClusterSigner::new(rumormill_identity::SecretKey::from_bytes(&[1; 32]), "test");
    let id = BatchId { sequence: Sequence::Rumors, origin: signer.node(), epoch: 1, first: 1 };
    let entries = [30_000, 1].map(|len| Entry::new("".into(), vec![7; len].into()));
    test.state.accept_batch(&Batch::sign(id, &entries[..1], &signer), test.now);
    let batch = Batch::sign(id, &entries, &signer);
    let (rumors, _) = test.state.accept_batch(&batch, test.now);
    assert_eq!(rumors.len(), 1);
    assert!(batch.whole.is_unique());
}
