//! A server whose process is paused while calls keep arriving.
#![expect(clippy::unwrap_used, reason = "a test that cannot go on has failed")]

use bytes::Bytes;
use rumormill_protocol::Protocol;
use tokio::task::JoinSet;

use crate::peer::{MS, Peer, SECOND, network, pause};

#[tokio::test(start_paused = true)]
async fn a_server_does_not_take_its_own_pause_for_a_stalled_conn() {
    let mut dials = Vec::new();
    for start in 0..12 {
        dials.push(dials_after_pause_at(start).await);
    }
    assert_eq!(dials, [0; 12]);
}

/// Pauses a server so many milliseconds into a burst of calls, and returns how often it has dialled. It then has
/// replies in flight, whose acks arrive behind many requests.
async fn dials_after_pause_at(start: u32) -> u64 {
    let network = network();
    let a = Peer::start(&network, 1, "stream").await;
    let b = Peer::start_with(&network, 2, "stream", "8MiB", Some(1)).await;
    a.add(&b);
    b.add(&a);
    b.serve(Protocol::bytes("discard/1", (), async |(), _, _| Ok(Bytes::new())));
    let call = || a.protocols.call_bytes(b.id, "discard/1", &[7; 30_000][..]).into_future();
    // These calls open the window.
    let mut calls: JoinSet<_> = (0..200).map(|_| call()).collect();
    pause(SECOND).await;

    for millis in 0..12 {
        calls.extend((0..20).map(|_| call()));
        pause(MS).await;
        if millis == start {
            b.endpoint.pause_tasks();
        }
    }
    pause(2 * SECOND).await;
    b.endpoint.resume_tasks();
    calls.join_all().await.into_iter().for_each(|reply| _ = reply.unwrap());
    pause(SECOND).await;
    b.endpoint.snapshot().transports[0].dialled
}
