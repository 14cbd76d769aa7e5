//! Calls and streams belong to one start of their peer, and their errors are true.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};

use bytes::Bytes;
use rumormill_endpoint::Presence;
use rumormill_protocol::{ErrorKind, Protocol, Stream};
use rumormill_transport_mem::Link;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    time::Instant,
};

use crate::peer::{MS, Peer, SECOND, echo, network, pair, pause};

fn snapshot() -> Protocol {
    Protocol::streams("snapshot/1", (), async |(), mut stream: Stream| {
        pause(5 * SECOND).await;
        drop(stream.shutdown().await);
    })
}

#[tokio::test(start_paused = true)]
async fn a_call_that_ends_in_the_queue_of_its_caller_is_never_sent() {
    for len in [1, 10_000, 1_000_000] {
        let (a, b) = pair(&network(), "stream").await;
        b.serve(echo("echo/1", Duration::ZERO));
        // The handshake takes longer than this.
        let call = a.protocols.call_bytes(b.id, "echo/1", vec![0; len]).timeout(MS);
        assert_eq!(call.await.unwrap_err().kind(), Some(ErrorKind::NotSent));
        let open = a.protocols.open(b.id, "none/1").timeout(MS);
        assert_eq!(open.await.unwrap_err().kind(), ErrorKind::NotSent);
        a.protocols.call_bytes(b.id, "echo/1", vec![0; len]).await.unwrap();
        pause(SECOND).await;
        let stats = b.protocols.stats();
        assert_eq!((stats.served["echo/1"].ok, stats.unknown), (1, 0), "{len}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_queued_call_to_a_member_that_fails_is_safe_to_repeat() {
    let (a, b) = pair(&network(), "stream").await;
    b.serve(echo("echo/1", Duration::ZERO));
    let fail = async { a.endpoint.internals().set_member(b.id, Presence::Failed, 1, Bytes::new()) };
    let call = a.protocols.call_bytes(b.id, "echo/1", "").into_future();
    let (reply, ()) = tokio::join!(biased; call, fail);
    assert_eq!(reply.unwrap_err().kind(), Some(ErrorKind::Unreachable));
    pause(SECOND).await;
    assert_eq!(b.protocols.stats().served["echo/1"].ok, 0);
}

#[tokio::test(start_paused = true)]
async fn a_member_that_has_left_is_not_called_until_it_starts_again() {
    let network = network();
    let (a, b) = pair(&network, "datagram").await;
    b.serve(echo("echo/1", Duration::ZERO));
    let id = b.id;
    let call = || a.protocols.call_bytes(id, "echo/1", "");
    call().await.unwrap();
    a.endpoint.internals().set_member(
        id,
        Presence::Left,
        b.endpoint.internals().session(),
        Bytes::new(),
    );
    b.endpoint.close(SECOND).await;
    let start = Instant::now();
    assert_eq!(call().await.unwrap_err().kind(), Some(ErrorKind::Unreachable));
    assert_eq!(a.protocols.open(id, "echo/1").await.unwrap_err().kind(), ErrorKind::Unreachable);
    assert_eq!(start.elapsed(), Duration::ZERO);

    drop(b);
    pause(SECOND).await;
    let b = Peer::start(&network, 2, "datagram").await;
    b.serve(echo("echo/1", Duration::ZERO));
    b.endpoint.connect(&a.addr).await.unwrap();
    pause(SECOND).await;
    call().await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn an_open_is_not_repeated_to_the_next_start_of_its_peer() {
    for delivery in ["stream", "datagram"] {
        for restart in [200, 700, 1400, 3000] {
            let network = network();
            let (a, b) = pair(&network, delivery).await;
            b.serve(snapshot());
            a.protocols.call_bytes(b.id, "none/1", "").await.unwrap_err();
            network.partition("h2", "h1");
            let opening = tokio::spawn(a.protocols.open(b.id, "snapshot/1").into_future());
            pause(100 * MS).await;
            assert_eq!(b.protocols.stats().served["snapshot/1"].ok, 1);
            drop(b);
            pause(restart * MS).await;
            network.heal("h2", "h1");
            let b = Peer::start(&network, 2, delivery).await;
            b.serve(snapshot());
            match opening.await.unwrap() {
                // The reply of the first start was only held up.
                Ok(mut stream) => drop(stream.read_to_end(&mut Vec::new()).await.unwrap_err()),
                Err(error) => assert!(error.may_have_run(), "{delivery}, {restart}: {error}"),
            }
            pause(10 * SECOND).await;
            assert_eq!(b.protocols.stats().served["snapshot/1"].ok, 0, "{delivery}, {restart}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_repeated_open_gets_the_first_reply_whatever_has_changed() {
    for is_allowed in [true, false] {
        let network = network();
        let (a, b) = pair(&network, "datagram").await;
        let flips = Arc::new(AtomicBool::new(is_allowed));
        b.serve(snapshot().allow(move |_| flips.fetch_not(Relaxed)));
        a.protocols.call_bytes(b.id, "none/1", "").await.unwrap_err();
        let link = network.link("h2", "h1");
        network.set_link("h2", "h1", Link { loss: 1.0, ..link });
        let opening = tokio::spawn(a.protocols.open(b.id, "snapshot/1").into_future());
        pause(100 * MS).await;
        network.set_link("h2", "h1", link);
        let opened = opening.await.unwrap().map(drop).map_err(|error| error.kind());
        assert_eq!(opened, if is_allowed { Ok(()) } else { Err(ErrorKind::Denied) });
        assert_eq!(b.protocols.stats().served["snapshot/1"].ok, u64::from(is_allowed));
    }
}
