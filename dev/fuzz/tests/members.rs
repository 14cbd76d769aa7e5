//! Records of a member: the highest version counts, whatever the order in which they arrive.

use std::time::Duration;

use bytes::Bytes;
use rand::{RngExt, SeedableRng, rngs::StdRng, seq::SliceRandom};
use rumormill_gossip::{
    Config, Input, MAX_ADDRESSES, MemberStatus, Profile, Record, Start, Swim, TestSigner, Time,
};
use rumormill_transport_api::NodeId;

use crate::random::{bytes, for_each_seed, text};

const NOW: Time = Time(Duration::from_secs(1_000_000));
const SUBJECT: NodeId = NodeId([2; 32]);

#[test]
fn the_order_of_records_makes_no_difference() {
    for_each_seed(|rng| {
        let mut records: Vec<Record> = (1..4).flat_map(|epoch| records(epoch, rng)).collect();
        let newest = records.iter().max_by_key(|record| record.version).cloned();
        records.shuffle(rng);
        let mut observer = swim(NodeId([1; 32]), 1, Profile::default());
        for record in &records {
            let bytes = message(record);
            observer.handle(NOW, Input::Received { from: SUBJECT, bytes }, rng);
            while observer.poll().is_some() {}
        }
        let member = observer.member(SUBJECT).expect("it is a member");
        assert_eq!(
            (Some(member.record()), member.status()),
            (newest.as_ref(), MemberStatus::Alive)
        );
    });
}

/// Returns the records of a member from one start, each with another profile.
fn records(epoch: u64, rng: &mut StdRng) -> Vec<Record> {
    let mut subject = swim(SUBJECT, epoch, profile(rng));
    let mut records = vec![subject.own().clone()];
    for _ in 0..rng.random_range(0..5) {
        subject.handle(NOW, Input::Changed(profile(rng)), rng);
        records.push(subject.own().clone());
    }
    for record in &records {
        assert_eq!(Record::read(record.whole()).as_ref(), Ok(record));
    }
    records
}

fn profile(rng: &mut StdRng) -> Profile {
    let addresses = (0..rng.random_range(0..=MAX_ADDRESSES)).map(|_| bytes(rng, 20)).collect();
    Profile { name: text(rng, 64).into(), addresses, metadata: bytes(rng, 512) }
}

fn swim(node: NodeId, epoch: u64, profile: Profile) -> Swim<TestSigner> {
    let start = Start { cluster: "test".into(), session: epoch, epoch, profile };
    let swim =
        Swim::new(Config::lan(), TestSigner(node), start, NOW, &mut StdRng::seed_from_u64(1));
    swim.expect("the profile fits")
}

/// Returns the message that carries only this record, by docs/reference/wire.md.
fn message(record: &Record) -> Bytes {
    let len = (record.whole().len() as u16).to_be_bytes();
    [&[1, 5, 1][..], &len, record.whole()].concat().into()
}
