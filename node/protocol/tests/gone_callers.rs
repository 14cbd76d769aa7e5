//! Handlers and streams whose caller has gone.
#![expect(clippy::unwrap_used, reason = "a test that cannot go on has failed")]

use std::future::pending;

use bytes::Bytes;
use rumormill_endpoint::Presence;
use rumormill_protocol::{Caller, ErrorKind, Protocol, Stream};
use rumormill_transport_mem::Network;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    sync::mpsc,
    time::timeout,
};

use crate::peer::{MS, Peer, SECOND, echo, network, pair, pause};

/// Returns a protocol that never replies to `wait`.
fn poll() -> Protocol {
    Protocol::bytes(
        "poll/1",
        (),
        async |(), _, request: Bytes| {
            if request == "wait" { pending().await } else { Ok(request) }
        },
    )
}

async fn client(network: &Network, n: u8, server: &Peer) -> Peer {
    let client = Peer::start(network, n, "stream").await;
    client.add(server);
    client
}

/// Makes a long call, and drops it after a second.
async fn give_up(from: &Peer, to: &Peer) {
    let call = from.protocols.call_bytes(to.id, "poll/1", "wait").timeout(600 * SECOND);
    timeout(SECOND, call.into_future()).await.unwrap_err();
    pause(100 * MS).await;
}

/// Opens a stream, ends its direction, and drops it.
async fn half_close(from: &Peer, to: &Peer) -> Result<(), ErrorKind> {
    let mut stream = from.protocols.open(to.id, "tail/1").await.map_err(|error| error.kind())?;
    stream.shutdown().await.unwrap();
    drop(stream);
    pause(100 * MS).await;
    Ok(())
}

/// Returns how many handlers run, and how many were cancelled.
fn counts(server: &Peer, name: &str) -> (usize, u64) {
    let stats = &server.protocols.stats().served[name];
    (stats.running, stats.cancelled)
}

#[tokio::test(start_paused = true)]
async fn by_default_a_handler_goes_on_and_its_caller_cannot_exceed_the_limit() {
    let (a, b) = pair(&network(), "stream").await;
    b.serve(echo("poll/1", 10 * SECOND).concurrency(1));
    for _ in 0..3 {
        give_up(&a, &b).await;
    }
    assert_eq!(counts(&b, "poll/1"), (1, 2));
    pause(10 * SECOND).await;
    assert_eq!(b.protocols.stats().served["poll/1"].ok, 1);
}

#[tokio::test(start_paused = true)]
async fn handlers_without_a_caller_keep_no_member_out_and_are_bounded() {
    let network = network();
    let server = Peer::start(&network, 1, "stream").await;
    server.serve(poll().concurrency(1));
    for (n, expected) in [(2, (1, 0)), (3, (2, 0)), (4, (2, 1)), (5, (2, 2))] {
        let client = client(&network, n, &server).await;
        client.protocols.call_bytes(server.id, "poll/1", "now").await.unwrap();
        give_up(&client, &server).await;
        assert_eq!(counts(&server, "poll/1"), expected);
    }
}

#[tokio::test(start_paused = true)]
async fn each_end_of_a_caller_reaches_its_handler() {
    for end in ["drop", "fail", "leave", "restart", "remove"] {
        // Before the handler begins to watch its caller, and after.
        for after in [MS, SECOND] {
            let network = network();
            let (a, b) = pair(&network, "stream").await;
            let (sender, mut callers) = mpsc::channel(1);
            let handler = async |sender: mpsc::Sender<Caller>, caller, _| {
                sender.send(caller).await.unwrap();
                pending().await
            };
            b.serve(Protocol::bytes("poll/1", sender, handler).concurrency(1));
            let call = || a.protocols.call_bytes(b.id, "poll/1", "").timeout(600 * SECOND);
            let calls = [(); 2].map(|()| tokio::spawn(call().into_future()));
            let caller = callers.recv().await.unwrap();
            timeout(after, caller.gone()).await.unwrap_err();
            let session = a.endpoint.internals().session();
            match end {
                "drop" => calls.iter().for_each(|call| call.abort()),
                "fail" => {
                    b.endpoint.internals().set_member(a.id, Presence::Failed, session, Bytes::new())
                }
                "leave" => {
                    b.endpoint.internals().set_member(a.id, Presence::Left, session, Bytes::new());
                    a.endpoint.close(SECOND).await;
                }
                "remove" => assert!(b.endpoint.remove_peer(a.id)),
                _ => {
                    a.endpoint.close(MS).await;
                    let again = client(&network, 1, &b).await;
                    again.protocols.call_bytes(b.id, "none/1", "").await.unwrap_err();
                }
            }
            timeout(SECOND, caller.gone()).await.expect(end);
            pause(100 * MS).await;
            assert_eq!(counts(&b, "poll/1"), (1, 1), "{end}: the queued call is removed");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_protocol_can_have_its_handlers_dropped_with_their_callers() {
    let (a, b) = pair(&network(), "stream").await;
    b.serve(poll().cancel_with_caller());
    b.serve(
        Protocol::streams("tail/1", (), async |(), _stream| pending().await).cancel_with_caller(),
    );
    for from in [&a, &b] {
        give_up(from, &b).await;
        half_close(from, &b).await.unwrap();
    }
    assert_eq!([counts(&b, "poll/1"), counts(&b, "tail/1")], [(0, 2); 2]);
}

#[tokio::test(start_paused = true)]
async fn a_caller_that_was_taken_for_failed_learns_that_its_handler_is_dropped() {
    let (a, b) = pair(&network(), "stream").await;
    b.serve(poll().cancel_with_caller());
    let call = a.protocols.call_bytes(b.id, "poll/1", "wait").timeout(600 * SECOND);
    let call = tokio::spawn(call.into_future());
    pause(SECOND).await;
    b.endpoint.internals().set_member(
        a.id,
        Presence::Failed,
        a.endpoint.internals().session(),
        Bytes::new(),
    );
    assert_eq!(call.await.unwrap().unwrap_err().kind(), Some(ErrorKind::Lost));
}

#[tokio::test(start_paused = true)]
async fn the_handler_of_a_half_closed_stream_learns_that_its_peer_has_gone() {
    let (a, b) = pair(&network(), "stream").await;
    b.serve(Protocol::streams("tail/1", (), async |(), mut stream: Stream| {
        stream.read_to_end(&mut Vec::new()).await.unwrap();
        stream.closed().await;
    }));
    let mut stream = a.protocols.open(b.id, "tail/1").await.unwrap();
    stream.shutdown().await.unwrap();
    pause(100 * SECOND).await;
    assert_eq!(counts(&b, "tail/1"), (1, 0));
    drop(stream);
    pause(SECOND).await;
    assert_eq!(counts(&b, "tail/1"), (0, 0));
}

#[tokio::test(start_paused = true)]
async fn streams_without_a_peer_keep_no_member_out_for_long() {
    let network = network();
    let server = Peer::start(&network, 1, "stream").await;
    server
        .serve(Protocol::streams("tail/1", (), async |(), _stream| pending().await).concurrency(1));
    for n in [2, 3] {
        half_close(&client(&network, n, &server).await, &server).await.unwrap();
    }
    let last = client(&network, 4, &server).await;
    assert_eq!(half_close(&last, &server).await, Err(ErrorKind::Busy));
    pause(10 * SECOND).await;
    half_close(&last, &server).await.unwrap();
    assert_eq!(counts(&server, "tail/1"), (2, 1));
}

#[tokio::test(start_paused = true)]
async fn streams_that_a_member_has_dropped_do_not_keep_it_out_for_good() {
    let (a, b) = pair(&network(), "stream").await;
    b.serve(Protocol::streams("tail/1", (), async |(), _stream| pending().await).concurrency(1));
    for _ in 0..5 {
        half_close(&a, &b).await.unwrap();
        assert_eq!(half_close(&a, &b).await, Err(ErrorKind::Busy));
        pause(600 * SECOND).await;
    }
    assert_eq!(counts(&b, "tail/1"), (2, 3));
}

#[tokio::test(start_paused = true)]
async fn a_member_that_uploads_too_fast_gets_busy_and_loses_no_upload() {
    let (a, b) = pair(&network(), "stream").await;
    let store = async |(), mut stream: Stream| {
        stream.read_to_end(&mut Vec::new()).await.unwrap();
        pause(60 * SECOND).await;
    };
    b.serve(Protocol::streams("tail/1", (), store).concurrency(4));
    let mut most = 0;
    for _ in 0..200 {
        assert!(matches!(half_close(&a, &b).await, Ok(()) | Err(ErrorKind::Busy)));
        most = most.max(counts(&b, "tail/1").0);
        pause(SECOND).await;
    }
    assert_eq!((most, counts(&b, "tail/1").1), (3, 0));
}
