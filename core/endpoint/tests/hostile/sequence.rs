//! Tests of an attacker between two nodes that swaps, drops or repeats the frames of a stream.

use bytes::Bytes;
use rumormill_endpoint::{Class, ConnFailure, Endpoint, Rejected, session::EncryptedHead};

use crate::hostile::{
    STREAM, Victim, addr, config, key,
    sessions::{To, intercept, replace_messages},
    timeout, until,
};

/// The attacker holds the first frames of the dialer, and passes on those with these indexes.
#[tokio::test(start_paused = true)]
async fn swapped_dropped_and_repeated_frames_end_the_conn_and_are_sent_again() {
    for order in [&[0, 2, 1][..], &[0, 2], &[1, 2], &[0, 0, 1, 2]] {
        let (mut victim, mut held) = (Victim::at(&[STREAM]).await, Vec::new());
        replace_messages(&victim.registry, STREAM, move |to, message| {
            let is_frame = matches!(EncryptedHead::parse(&message), Ok(Some(_)));
            if to == To::Dialer || !is_frame || held.len() == 3 {
                return vec![message];
            }
            held.push(message);
            order.iter().filter(|_| held.len() == 3).map(|index| held[*index].clone()).collect()
        })
        .await;
        let (dialer, _inboxes) =
            Endpoint::start(victim.registry.clone(), key(1), config()).expect("a good config");
        let node = victim.endpoint.node();
        dialer.set_peer_addrs(node, vec![addr("mem://between")]).expect("room");
        for step in 0..4_u8 {
            dialer.send(node, Class::Bulk, vec![step]).expect("room");
            // So that each has a frame of its own.
            let has_left = || dialer.snapshot().class(Class::Bulk).carried > step.into();
            until(has_left, || dialer.snapshot()).await;
        }
        for step in 0..4 {
            let message = timeout(victim.inboxes.bulk.recv()).await.flatten();
            assert_eq!(message.map(|message| message.bytes[0]), Some(step), "{order:?}");
        }
        victim.expect_rejected(Rejected::Forged, 1).await;
        let snapshot = victim.endpoint.snapshot();
        let broken = &snapshot.transport("mem").expect("it is linked").failed_conns;
        assert!(broken.contains(&(ConnFailure::Misbehaved, 1)), "{order:?}: {broken:?}");
    }
}

/// The attacker has each side take the other for a node with a feature of a later version.
#[tokio::test(start_paused = true)]
async fn an_attacker_cannot_change_the_features_in_a_handshake() {
    let attacks: [fn(Bytes) -> Bytes; 2] = [add_a_feature::<7>, add_a_feature::<8>];
    for attack in attacks {
        let victim = Victim::at(&[STREAM]).await;
        intercept(&victim.registry, STREAM, move |_, message| attack(message)).await;
        let (dialer, _inboxes) =
            Endpoint::start(victim.registry.clone(), key(1), config()).expect("a good config");
        dialer.connect(&addr("mem://between")).await.expect_err("it was noticed");
        victim.expect_rejected(Rejected::Forged, 1).await;
    }
}

/// Sets the bit 39, which this version does not know, in the offer of the KeyAnswer (7) or of the Confirm (8).
fn add_a_feature<const KIND: u8>(message: Bytes) -> Bytes {
    let mut altered = message.to_vec();
    if message[1] == KIND {
        let offer = if KIND == 7 { 72 + 41 } else { 4 + 32 };
        let byte = &mut altered[offer + 5 + 4];
        assert_eq!(*byte & 0x07, 0x07, "these are the features");
        *byte |= 0x80;
    }
    altered.into()
}
