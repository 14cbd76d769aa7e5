//! Tests of compressed topics.

use rumormill_compression::Compression;
use rumormill_endpoint::Features;

use super::network::FORWARD;
use super::tree::{MILLI, entry};
use super::*;
use crate::{
    broadcast::tree::{
        compressed::{self, Expanded},
        wire::TreeMessage,
    },
    encoding::Malformed,
    signed::{
        batch::{Batch, BatchId, Entry, Sequence},
        rumor::MAX_RUMORS_MESSAGE,
    },
};

const COMPRESSED: u8 = 61;

fn compressed_entry(topic: &'static str, payload: impl Into<Bytes>) -> Entry {
    Entry { topic: topic.into(), payload: payload.into(), compression: Compression::Lz4 }
}

fn batch(entries: &[Entry]) -> Batch {
    let signer = ClusterSigner::new(TestSigner(node(9)), "test");
    let id = BatchId { sequence: Sequence::Topics, origin: node(9), epoch: 1, first: 1 };
    Batch::sign(id, entries, &signer)
}

/// Publishes batches that are long enough to take the tree.
fn publish(world: &mut World, count: u64) {
    for _ in 0..count {
        let entry = compressed_entry("topic", vec![7; 100_000]);
        world.call(0, |swim, now| swim.publish(now, [entry])).unwrap();
        world.pass(20 * MILLI);
    }
}

#[test]
fn forwarders_pass_a_batch_on_as_compressed_as_it_has_arrived() {
    let mut world = World::mixed(&[Features::SUPPORTED; 40], Dissemination::default());
    publish(&mut world, 5);
    world.check_topics(5);
    assert!(world.processes[0].swim.counters().forwarded < 5 * 39, "it took no tree");
    assert_eq!(world.sent_kinds.get(&FORWARD), None);
    assert_eq!(world.sent_kinds[&COMPRESSED], 5 * 39);
}

#[test]
fn repair_carries_compressed_batches() {
    let mut world = World::mixed(&[Features::SUPPORTED; 20], Dissemination::default());
    world.tree_loss = 0.1;
    publish(&mut world, 30);
    world.tree_loss = 0.0;
    world.pass(30 * SECOND);
    world.check_topics(30);
    assert!(world.processes.iter().any(|it| it.swim.counters().repair_requests > 0));
    assert!(world.processes.iter().all(|process| process.swim.counters().malformed == 0));
}

#[test]
fn the_length_of_a_batch_shows_nothing_that_two_topics_have_in_common() {
    let secret = "the password is 4f1c9a07e3b2d865";
    let with_guess = |compression, guess: &str| {
        let kept = Entry { compression, ..compressed_entry("kept", secret.repeat(10)) };
        let probe = compressed_entry("probe", guess.repeat(10));
        batch(&[kept, probe]).parts.unwrap()
    };
    for compression in [Compression::Off, Compression::Lz4] {
        let wrong = with_guess(compression, "THE PASSWORD IS 4F1C9A07E3B2D865");
        assert_eq!(with_guess(compression, secret).len(), wrong.len());
    }
    let plain = secret.repeat(10);
    let parts = with_guess(Compression::Off, secret);
    assert!(parts.windows(plain.len()).any(|window| window == plain.as_bytes()));
}

#[test]
fn short_messages_are_compressed_together_and_repair_carries_them_so() {
    let short = batch(&vec![compressed_entry("topic", "user/42 has changed"); 100]);
    let message = TreeMessage::Batches(vec![short, batch(&[entry()])]);
    let encoded = compressed::encode(&message);
    assert!(encoded.len() < message.encode().len() / 4);
    assert_eq!(Expanded::new(&encoded).unwrap().whole, message.encode());
}

#[test]
fn parts_expand_to_no_more_than_the_longest_message() {
    let half = Compression::Lz4.compress(&[], &vec![0; MAX_RUMORS_MESSAGE / 2]).unwrap();
    let part = [&[1][..], &(half.len() as u32).to_be_bytes(), &half].concat();
    let message = |parts: &[&[u8]]| [&[1, COMPRESSED, 51], &parts.concat()[..]].concat();
    assert!(Expanded::new(&message(&[&part])).is_ok());
    assert_eq!(Expanded::new(&message(&[&part, &part])).unwrap_err(), Malformed::Long);

    let mut world = World::mixed(&[Features::SUPPORTED; 2], Dissemination::default());
    let from = world.processes[0].node();
    for bytes in
        [message(&[&part, &part]), message(&[&part[..20]]), vec![1, COMPRESSED, COMPRESSED]]
    {
        world.handle(1, Input::Received { from, bytes: bytes.into() });
    }
    assert_eq!(world.processes[1].swim.counters().malformed, 3);
}
