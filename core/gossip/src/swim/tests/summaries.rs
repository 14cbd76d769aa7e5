//! Tests of repair among more origins than a digest names. The origins have left, so only two nodes run.

use std::ops::Range;

use rumormill_endpoint::Features;

use super::tree::{MILLI, entry};
use super::*;
use crate::{
    broadcast::tree::wire::TreeMessage,
    pack_features,
    signed::batch::{Batch, BatchId, Sequence},
};

const RUMOR_DIGEST_REPLY: u8 = 14;
const TOPIC_DIGEST_REPLY: u8 = 53;
const SUMMARY: u8 = 60;

impl World {
    fn add_record(&mut self, origin: NodeId, n: u32, state: RecordState) {
        let header = RecordHeader { state, issued: self.time_of(0).seconds(), ..header(1, n) };
        let profile =
            Profile { addresses: vec![pack_features(Features::SUPPORTED)], ..Profile::default() };
        let record =
            [Record::sign(header, profile, &ClusterSigner::new(TestSigner(origin), "test"))];
        (0..2).for_each(|at| self.replay(at, origin, &record));
    }

    /// Gives both nodes the record of each origin, and the receivers a rumor and a topic message of it.
    fn add_origins(&mut self, origins: Range<u8>, receivers: &[usize]) {
        for origin in origins.map(node) {
            let signer = ClusterSigner::new(TestSigner(origin), "test");
            self.add_record(origin, 2, RecordState::Leaving);
            let batches = [Sequence::Rumors, Sequence::Topics].map(|sequence| {
                Batch::sign(BatchId { sequence, origin, epoch: 1, first: 1 }, &[entry()], &signer)
                    .whole
            });
            let bytes = TreeMessage::Batches(batches.into()).encode();
            for &at in receivers {
                self.handle(at, Input::Received { from: origin, bytes: bytes.clone() });
            }
        }
    }
}

#[test]
fn repair_finds_all_of_200_origins_in_two_rounds() {
    // How many rumors and topic messages node 1 has then, if it has missed the earliest ones.
    let repaired = |missed: u8| {
        let mut world = World::current(2);
        // The first message starts the rounds.
        world.add_origins(9..10, &[0, 1]);
        world.pass(3 * SECOND);
        // A table keeps as many former members as were live at once.
        (10..209).for_each(|origin| world.add_record(node(origin), 1, RecordState::Alive));
        world.add_origins(10..10 + missed, &[0]);
        world.pass(MILLI);
        world.add_origins(10 + missed..209, &[0, 1]);
        world.pass(2 * SECOND + 200 * MILLI);
        [world.processes[1].rumors.len(), world.processes[1].topics.iter().flatten().count()]
    };
    for missed in [1, 100, 175, 199] {
        assert_eq!(repaired(missed), [200; 2], "{missed} were missed");
    }
}

#[test]
fn a_member_that_is_owed_nothing_gets_no_reply_to_its_summaries() {
    let mut world = World::current(2);
    world.add_origins(10..50, &[0, 1]);
    world.pass(SECOND);
    // The new process lacks those messages for good.
    world.join(1, 2, Features::SUPPORTED);
    world.pass(2 * SECOND);
    world.add_origins(50..90, &[0, 1]);
    world.pass(3 * SECOND);
    world.sent_kinds.clear();
    world.pass(3 * SECOND);
    assert_eq!(world.sent_kinds[&SUMMARY], 2 * 2 * 3, "one for each node, sequence and second");
    assert_eq!(world.sent_kinds.get(&RUMOR_DIGEST_REPLY), None);
    assert_eq!(world.sent_kinds.get(&TOPIC_DIGEST_REPLY), None);
}
