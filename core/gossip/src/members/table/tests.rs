//! Tests of the rules by which the member table changes.

use super::*;
use crate::signed::{
    record::{Profile, RecordHeader, Version, tests::record},
    signer::{ClusterSigner, TestSigner},
};

const NOW: Time = Time(Duration::from_secs(1_000_000));

fn node(byte: u8) -> NodeId {
    NodeId([byte; 32])
}

fn table() -> MemberTable {
    MemberTable::new(&Config::lan())
}

fn timing() -> Timing {
    Timing::new(&Config::lan(), 9)
}

fn accusation(kind: AccusationKind, about: u8, n: u32, by: u8) -> Accusation {
    let signer = ClusterSigner::new(TestSigner(node(by)), "test");
    Accusation::sign(kind, node(about), Version { epoch: 1, n }, &signer)
}

fn leaving(about: u8, epoch: u64, n: u32) -> Record {
    let (session, version) = (epoch, Version { epoch, n });
    let header =
        RecordHeader { session, version, state: RecordState::Leaving, issued: NOW.seconds() };
    Record::sign(header, Profile::default(), &ClusterSigner::new(TestSigner(node(about)), "test"))
}

/// Checks a record and adds it, as the state machine does.
fn offer(table: &mut MemberTable, record: Record) -> Result<MemberChange, RecordRejection> {
    table.precheck(&record, Freshness::Date(NOW.seconds()))?;
    Ok(table.admit(record, &Grant::Member, NOW).0)
}

fn accuse(table: &mut MemberTable, accusation: Accusation) -> bool {
    if !table.wants(&accusation) {
        return false;
    }
    match accusation.kind {
        AccusationKind::Suspect => _ = table.suspect(&accusation, NOW, timing()),
        AccusationKind::Failed => table.fail(accusation, NOW),
    }
    true
}

fn standing(table: &MemberTable, byte: u8) -> MemberStatus {
    table.get(node(byte)).unwrap().standing
}

#[test]
fn only_higher_versions_count() {
    let mut table = table();
    assert_eq!(offer(&mut table, record(1, 1, 5)), Ok(MemberChange::Joined));
    assert_eq!(offer(&mut table, record(1, 1, 5)), Err(RecordRejection::Stale));
    assert_eq!(offer(&mut table, record(1, 1, 4)), Err(RecordRejection::Stale));
    assert_eq!(offer(&mut table, record(1, 1, 6)), Ok(MemberChange::Noted));
    assert_eq!(offer(&mut table, record(1, 0, 9)), Err(RecordRejection::Stale));
    assert_eq!(offer(&mut table, record(1, 2, 0)), Ok(MemberChange::Returned));
    assert_eq!(table.live_count(), 1);
}

#[test]
fn only_a_higher_version_refutes() {
    let mut table = table();
    offer(&mut table, record(1, 1, 5)).unwrap();
    assert!(!accuse(&mut table, accusation(AccusationKind::Suspect, 1, 4, 2)), "of an old version");
    assert!(
        !accuse(&mut table, accusation(AccusationKind::Suspect, 1, 6, 2)),
        "of an unknown version"
    );
    assert!(accuse(&mut table, accusation(AccusationKind::Suspect, 1, 5, 2)));
    assert!(!accuse(&mut table, accusation(AccusationKind::Suspect, 1, 5, 2)), "the same accuser");
    assert_eq!(offer(&mut table, record(1, 1, 5)), Err(RecordRejection::Stale));
    assert_eq!(standing(&table, 1), MemberStatus::Suspected);
    assert_eq!(offer(&mut table, record(1, 1, 6)), Ok(MemberChange::Cleared));
    assert!(accuse(&mut table, accusation(AccusationKind::Failed, 1, 6, 2)));
    assert!(
        !accuse(&mut table, accusation(AccusationKind::Suspect, 1, 6, 3)),
        "it has failed already"
    );
    assert_eq!((table.live_count(), table.failed().len(), table.next_due()), (0, 1, None));
    assert_eq!(offer(&mut table, record(1, 1, 7)), Ok(MemberChange::Returned));
    assert_eq!((table.live_count(), table.failed().len()), (1, 0));
}

#[test]
fn leaving_beats_failed_and_is_final_for_its_epoch() {
    let mut table = table();
    offer(&mut table, record(1, 1, 5)).unwrap();
    accuse(&mut table, accusation(AccusationKind::Failed, 1, 5, 2));
    assert_eq!(offer(&mut table, leaving(1, 1, 6)), Ok(MemberChange::Left));
    assert!(!accuse(&mut table, accusation(AccusationKind::Failed, 1, 6, 2)));
    assert_eq!(offer(&mut table, record(1, 1, 7)), Err(RecordRejection::Stale));
    assert_eq!(standing(&table, 1), MemberStatus::Left);
    assert_eq!(offer(&mut table, record(1, 2, 0)), Ok(MemberChange::Returned));
}

#[test]
fn confirmations_shorten_a_suspicion() {
    let mut table = table();
    offer(&mut table, record(1, 1, 5)).unwrap();
    let mut ends = Vec::new();
    for by in 2..5 {
        assert!(accuse(&mut table, accusation(AccusationKind::Suspect, 1, 5, by)));
        ends.push(table.next_due().unwrap().since(NOW).as_secs());
    }
    assert_eq!(ends, [24, 11, 4]);
    assert!(!accuse(&mut table, accusation(AccusationKind::Suspect, 1, 5, 9)));
    assert_eq!(table.expired_suspicion(NOW + Duration::from_secs(3)), None);
    assert_eq!(table.expired_suspicion(NOW + Duration::from_secs(4)), Some(node(1)));
    table.postpone(Duration::from_secs(1));
    assert_eq!(table.expired_suspicion(NOW + Duration::from_secs(4)), None);
}

#[test]
fn forgotten_members_do_not_return_by_replay() {
    let (mut table, day) = (table(), Duration::from_secs(24 * 3600));
    offer(&mut table, record(1, 1, 5)).unwrap();
    accuse(&mut table, accusation(AccusationKind::Failed, 1, 5, 2));
    assert_eq!(table.expire(NOW + day, day, 2 * day), [node(1)]);
    assert_eq!(offer(&mut table, record(1, 1, 5)), Err(RecordRejection::Stale));
    assert_eq!(offer(&mut table, record(1, 1, 6)), Ok(MemberChange::Joined));
}

#[test]
fn old_and_future_records_of_unknown_members_are_refused() {
    let (table, day) = (table(), Duration::from_secs(24 * 3600));
    let precheck = |now: Time| table.precheck(&record(1, 1, 5), Freshness::Date(now.seconds()));
    assert_eq!(precheck(NOW + day), Ok(()));
    assert_eq!(precheck(NOW + day + Duration::from_secs(1)), Err(RecordRejection::Undated));
    assert_eq!(precheck(Time(NOW.0 - day)), Ok(()));
    assert_eq!(precheck(Time(NOW.0 - day - Duration::from_secs(1))), Err(RecordRejection::Undated));
}

#[test]
fn a_full_table_evicts_failed_members_but_no_live_ones() {
    let mut table = MemberTable::new(&Config { members_max: 2, ..Config::lan() });
    offer(&mut table, record(1, 1, 5)).unwrap();
    offer(&mut table, record(2, 1, 5)).unwrap();
    assert_eq!(offer(&mut table, record(3, 1, 5)), Err(RecordRejection::Full));
    assert_eq!(offer(&mut table, record(2, 1, 6)), Ok(MemberChange::Noted));
    accuse(&mut table, accusation(AccusationKind::Failed, 1, 5, 2));
    assert_eq!(
        table.admit(record(3, 1, 5), &Grant::Member, NOW),
        (MemberChange::Joined, Some(node(1)))
    );
    assert_eq!(offer(&mut table, record(4, 1, 5)), Err(RecordRejection::Full));
}

#[test]
fn a_status_lasts_until_it_changes_or_the_node_starts_again() {
    let (mut table, later) = (table(), NOW + Duration::from_secs(60));
    offer(&mut table, record(1, 1, 5)).unwrap();
    let since = |table: &MemberTable| table.get(node(1)).unwrap().since;
    table.admit(record(1, 1, 6), &Grant::Member, later);
    assert_eq!(since(&table), NOW, "signed again");
    table.admit(record(1, 2, 1), &Grant::Member, later);
    assert_eq!(since(&table), later, "another start");
}

#[test]
fn members_that_had_failed_before_are_added_without_an_event() {
    let mut table = table();
    let failure = accusation(AccusationKind::Failed, 1, 5, 2);
    table.admit_failed(record(1, 1, 5), &Grant::Member, failure, NOW);
    assert_eq!((table.live_count(), table.failed().len()), (0, 1));
    assert_eq!(offer(&mut table, record(1, 1, 6)), Ok(MemberChange::Joined));
    assert_eq!(offer(&mut table, leaving(2, 1, 6)), Ok(MemberChange::Noted));
    assert_eq!(offer(&mut table, record(2, 2, 0)), Ok(MemberChange::Joined));
}

#[test]
fn tables_with_the_same_members_have_the_same_digest() {
    let (mut one, mut other) = (table(), table());
    for byte in 1..9 {
        offer(&mut one, record(byte, 1, 5)).unwrap();
        offer(&mut other, record(9 - byte, 1, 4)).unwrap();
    }
    assert_ne!(one.digest(), other.digest());
    (1..9).for_each(|byte| _ = offer(&mut other, record(byte, 1, 5)).unwrap());
    accuse(&mut other, accusation(AccusationKind::Suspect, 1, 5, 2));
    assert_eq!(one.digest(), other.digest(), "a suspected one is there");
    accuse(&mut other, accusation(AccusationKind::Failed, 1, 5, 2));
    assert_ne!(one.digest(), other.digest());
}

#[test]
fn a_short_id_matches_all_node_ids_that_begin_with_it() {
    let mut table = table();
    let twins = [1, 2].map(|last| {
        let mut id = [7; 32];
        id[31] = last;
        NodeId(id)
    });
    for twin in twins {
        let signer = ClusterSigner::new(TestSigner(twin), "test");
        let header = crate::signed::record::tests::header(1, 1);
        table.admit(Record::sign(header, Profile::default(), &signer), &Grant::Member, NOW);
    }
    assert!(table.matching([7; 8]).eq(twins));
    assert_eq!(table.matching([8; 8]).count(), 0);
}

#[test]
fn the_oldest_former_members_give_way_and_stay_dead() {
    let mut table = table();
    for byte in 1..=100 {
        table.admit(leaving(byte, 1, 2), &Grant::Member, NOW + Duration::from_secs(byte.into()));
    }
    assert_eq!(table.trim_former(NOW), (1..=36).map(node).collect::<Vec<_>>());
    assert_eq!(table.iter().count(), MIN_FORMER_KEPT);
    assert_eq!(offer(&mut table, record(1, 1, 1)), Err(RecordRejection::Stale));
}

#[test]
fn all_members_behind_a_partition_are_kept() {
    let mut table = table();
    for byte in 1..=200 {
        table.admit(record(byte, 1, 1), &Grant::Member, NOW);
    }
    (1..=200).for_each(|byte| table.fail(accusation(AccusationKind::Failed, byte, 1, 0), NOW));
    assert_eq!((table.trim_former(NOW), table.failed().len()), (vec![], 200));
}

#[test]
fn a_restarted_member_has_returned_although_it_was_only_suspected() {
    let mut table = table();
    offer(&mut table, record(1, 1, 1)).unwrap();
    assert!(accuse(&mut table, accusation(AccusationKind::Suspect, 1, 1, 2)));
    assert_eq!(offer(&mut table, record(1, 2, 1)), Ok(MemberChange::Returned));
    assert_eq!((standing(&table, 1), table.suspected_count()), (MemberStatus::Alive, 0));
}

#[test]
fn strangers_do_not_displace_the_tombstones_of_members() {
    let mut table = MemberTable::new(&Config { tombstones_max: 2, ..Config::lan() });
    offer(&mut table, record(1, 1, 1)).unwrap();
    table.forget_on_request(node(1), NOW);
    for stranger in 2..9 {
        table.add_tombstone(&leaving(stranger, 1, 1), NOW + Duration::from_secs(1));
    }
    assert_eq!(offer(&mut table, record(1, 1, 1)), Err(RecordRejection::Stale));
}
