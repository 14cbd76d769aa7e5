//! Conns over a network that loses, repeats and forges datagrams.

use std::{collections::HashSet, sync::mpsc};

use rumormill_testkit::soon;
use rumormill_transport_api::{Batch, Error, Listener, Reader, Target, Transport, Writer};

use crate::support::{
    accept, listen, node, recv,
    relay::{Relay, To},
    send,
};

/// Returns a rule by which datagrams are lost and repeated in each direction. More and more of them arrive
/// between two that are lost, so that each part of a handshake gets through.
fn lossy() -> impl FnMut(To, &[u8]) -> Vec<Vec<u8>> + Send {
    let mut counts = [0_usize; 2];
    move |to, datagram| {
        let count = &mut counts[usize::from(to == To::Dialer)];
        *count += 1;
        let is_lost = (1..100).any(|gaps| gaps * (gaps + 1) / 2 == *count);
        vec![datagram.to_vec(); if is_lost { 0 } else { 1 + *count % 2 }]
    }
}

#[tokio::test]
async fn handshakes_survive_loss_and_no_message_arrives_twice() {
    let ((_, alice), (_, bob)) = (node(), node());
    let mut listener = listen(&alice).await;
    let relay = Relay::to(listener.addr()).await;
    for version in ["1.2", "1.3"] {
        relay.set(lossy());
        let addr = format!("{}?version={version}", relay.addr).parse().unwrap();
        let dialling = async { soon(bob.dial(&Target::new(addr))).await.expect(version) };
        let (mut dialled, mut accepted) = tokio::join!(dialling, accept(&mut listener));
        let (mut arrived, mut messages) = (HashSet::new(), Vec::new());
        for number in 0..200_u32 {
            send(&mut dialled.writer, number.to_be_bytes().to_vec()).await;
        }
        while messages.len() < 150 {
            soon(accepted.reader.recv(&mut messages)).await.unwrap();
        }
        for message in messages {
            assert!(arrived.insert(message.clone()), "{message:?} arrived twice");
        }
        relay.set(|_, datagram| vec![datagram.to_vec()]);
        drop(dialled);
        while recv(&mut accepted.reader).await.is_ok() {}
    }
}

#[tokio::test]
async fn forged_datagrams_do_not_end_a_conn() {
    let ((_, alice), (_, bob)) = (node(), node());
    let mut listener = listen(&alice).await;
    let relay = Relay::to(listener.addr()).await;
    for version in ["1.2", "1.3"] {
        let addr = format!("{}?version={version}", relay.addr).parse().unwrap();
        let mut dialled = soon(bob.dial(&Target::new(addr))).await.unwrap();
        let mut accepted = accept(&mut listener).await;
        // All types of records, encrypted or not, some truncated, with contents that mean nothing.
        for kind in (0..=255).chain([20, 21, 22, 23]) {
            for epoch in [0, 1] {
                let content = [kind; 40];
                let record =
                    [&[kind, 0xfe, 0xfd, 0, epoch, 0, 0, 0, 0, 9, kind, 0, 40], &content[..]];
                relay.forge(&record.concat()).await;
                relay.forge(&record.concat()[..usize::from(kind) % 50]).await;
            }
        }
        // A fatal alert, which a peer could send before it encrypts.
        relay.forge(&[21, 0xfe, 0xfd, 0, 0, 0, 0, 0, 0, 0, 8, 0, 2, 2, 40]).await;
        send(&mut dialled.writer, "unaffected").await;
        assert_eq!(recv(&mut accepted.reader).await.unwrap(), ["unaffected"], "{version}");
        relay.set(|_, datagram| vec![datagram.to_vec()]);
        drop(dialled);
        while recv(&mut accepted.reader).await.is_ok() {}
    }
}

#[tokio::test]
async fn forged_and_replayed_hellos_do_not_end_a_conn() {
    let ((_, alice), (_, bob)) = (node(), node());
    let mut listener = listen(&alice).await;
    for version in ["1.2", "1.3"] {
        let (relay, (sender, recorded)) =
            (Relay::to(listener.addr()).await, mpsc::sync_channel(64));
        relay.set(move |to, datagram| {
            // The first record is not encrypted, and has a ClientHello.
            if to == To::Listener && datagram[0] == 22 && datagram[13] == 1 {
                let _ = sender.try_send(datagram.to_vec());
            }
            vec![datagram.to_vec()]
        });
        let addr = format!("{}?version={version}", relay.addr).parse().unwrap();
        let mut dialled = soon(bob.dial(&Target::new(addr))).await.unwrap();
        let mut accepted = accept(&mut listener).await;
        let hellos: Vec<_> = recorded.try_iter().collect();
        assert!(hellos.len() >= 2, "one without a cookie, and one with it");
        for mut hello in hellos {
            relay.forge(&hello).await;
            // Another random number begins another handshake, for which the cookie is not valid.
            hello[40] ^= 1;
            relay.forge(&hello).await;
            send(&mut dialled.writer, "unaffected").await;
            assert_eq!(recv(&mut accepted.reader).await.unwrap(), ["unaffected"], "{version}");
        }
    }
}

#[tokio::test]
async fn a_peer_that_begins_again_at_its_address_replaces_its_conn() {
    let ((_, alice), (_, bob)) = (node(), node());
    let mut listener = listen(&alice).await;
    let relay = Relay::to(listener.addr()).await;
    let target = Target::new(relay.addr.clone());
    // This dialer is silent from now on, as if its process had been killed.
    let _first = soon(bob.dial(&target)).await.unwrap();
    let mut accepted = accept(&mut listener).await;
    let reading = async { (recv(&mut accepted.reader).await, drop(accepted)).0 };
    let (dialled, end) = tokio::join!(soon(bob.dial(&target)), reading);
    assert!(matches!(end, Err(Error::Cut { .. })), "{end:?}");
    let (mut dialled, mut accepted) = (dialled.unwrap(), accept(&mut listener).await);
    send(&mut dialled.writer, "again").await;
    assert_eq!(recv(&mut accepted.reader).await.unwrap(), ["again"]);
}

#[tokio::test]
async fn long_messages_arrive_whole() {
    let ((_, alice), (_, bob)) = (node(), node());
    let mut listener = listen(&alice).await;
    let mut dialled = soon(bob.dial(&listener.addr().clone().into())).await.unwrap();
    let mut accepted = accept(&mut listener).await;
    let max = dialled.info.caps.max_message;
    assert_eq!(max, 16_384);
    send(&mut dialled.writer, vec![7; max]).await;
    assert_eq!(recv(&mut accepted.reader).await.unwrap(), [vec![7; max]]);
    let mut batch = Batch::from_iter([vec![7; max + 1]]);
    let refused = soon(dialled.writer.send(&mut batch)).await;
    assert!(matches!(refused, Err(Error::TooLarge { .. })), "{refused:?}");
}
