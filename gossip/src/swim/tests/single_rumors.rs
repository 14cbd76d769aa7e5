//! Tests of the rumors that members of version 0.12 gossip, announce and request singly.

use rumormill_endpoint::Features;

use super::large::with_features;
use super::*;
use crate::{
    MAX_RUMOR,
    broadcast::tree::wire::{TreeMessage, WantedRange},
    message::{lists::DigestEntry, wanted::WantedNumbers},
    signed::batch::Sequence,
};

impl TestNode {
    fn has_sent(&mut self, node_byte: u8, message: Bytes) -> bool {
        let expected = Output::Send { to: node(node_byte), via: Via::Stream, bytes: message };
        self.outputs().contains(&expected)
    }

    fn received_numbers(&mut self) -> Vec<u64> {
        let number = |output| match output {
            Output::Rumor(rumor) => Some(rumor.number),
            _ => None,
        };
        self.outputs().into_iter().filter_map(number).collect()
    }
}

#[test]
fn a_rumor_on_a_ping_is_delivered_once_and_is_not_gossiped() {
    let mut local = with_features(2, Features::SUPPORTED, probes());
    let updates = [rumor(1, 1, 1, b"early").whole, announcement(1, 1, 2)];
    let ping = Body::Ping { number: 7, via: Via::Packet };
    local.receive(2, &ping, &updates);
    assert_eq!(local.received_numbers(), [1]);
    local.receive(2, &ping, &updates);
    let outputs = local.outputs();
    let [Output::Send { bytes, .. }] = &outputs[..] else { panic!("{outputs:?}") };
    let ack = Message::read(bytes).unwrap();
    assert!(matches!(ack.body, Body::Ack { number: 7, .. }));
    assert!(ack.updates.iter().all(|update| matches!(update, Update::Record(_))));
}

#[test]
fn announced_rumors_are_requested_as_batches_even_without_repair() {
    let rumors = Dissemination { repair_interval: None, ..Dissemination::default() };
    let mut local = with_features(2, Features::SUPPORTED, Config { rumors, ..probes() });
    local.learn(2, &[3, 2, 1].map(|number| announcement(1, 1, number)));
    local.pass(SECOND / 2);
    let wanted = WantedRange { sequence: Sequence::Rumors, by: [1; 8], epoch: 1, from: 1, to: 3 };
    assert!(local.has_sent(2, TreeMessage::<Bytes>::Request(vec![wanted]).encode()));
}

#[test]
fn the_rumors_of_a_member_without_features_are_requested_singly() {
    let mut local = TestNode::new(1, probes());
    let entry = DigestEntry { by: [1; 8], epoch: 1, prefix: 2, highest: 2 };
    local.receive(1, &Body::RumorDigest(vec![entry]), &[]);
    local.pass(SECOND / 2);
    let wanted = WantedNumbers { by: [1; 8], epoch: 1, first: 1, map: 0b11 };
    assert!(local.has_sent(1, message(&Body::RumorRequest(vec![wanted]), &[])));
    for (number, len) in [(1, 0), (2, MAX_RUMOR)] {
        local.receive(1, &Body::Rumors, &[rumor(1, 1, number, &vec![7; len]).whole]);
    }
    assert_eq!(local.received_numbers(), [1, 2]);
}

#[test]
fn a_request_for_single_rumors_gets_their_batches() {
    let mut local = TestNode::new(2, probes());
    let batches = [1, 2, 3].map(|number| rumor(1, 1, number, b"kept").whole);
    local.learn(1, &batches);
    let wanted = WantedNumbers { by: [1; 8], epoch: 1, first: 1, map: 0b110 };
    local.receive(2, &Body::RumorRequest(vec![wanted]), &[]);
    assert!(local.has_sent(2, TreeMessage::Batches(batches[1..].to_vec()).encode()));
}
