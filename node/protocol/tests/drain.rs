//! What a drain refuses, and what it waits for.

use rumormill_protocol::{Caller, ErrorKind, Protocol, Protocols, Stream};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    task::JoinSet,
    time::Instant,
};

use crate::peer::{MS, SECOND, echo, network, pair, pause};

#[tokio::test(start_paused = true)]
async fn accepted_calls_finish_and_only_new_ones_of_the_program_are_refused() {
    let (a, b) = pair(&network(), "stream").await;
    let id = b.id;
    let outer = move |protocols: Protocols, _, _| async move {
        pause(SECOND).await;
        Ok(protocols.call_bytes(id, "inner/1", "").await.unwrap())
    };
    b.serve(Protocol::bytes("outer/1", b.protocols.clone(), outer).concurrency(1));
    b.serve(echo("inner/1", MS));
    b.serve(echo("rumormill/own/1", 100 * SECOND).reserved());
    let call = |name| a.protocols.call_bytes(b.id, name, "").timeout(600 * SECOND);
    let accepted = [(); 2].map(|()| tokio::spawn(call("outer/1").into_future()));
    pause(100 * MS).await;
    b.protocols.stop_serving("outer/1");
    let start = Instant::now();
    let drain = async {
        assert!(b.protocols.internals().drain(start + 60 * SECOND).await);
        start.elapsed()
    };
    let (took, refused, own) = tokio::join!(biased; drain, call("inner/1").into_future(), call("rumormill/own/1").into_future());
    assert!((1900 * MS..2000 * MS).contains(&took), "{took:?}");
    let refused = refused.unwrap_err();
    assert_eq!((refused.kind(), refused.is_leaving()), (Some(ErrorKind::Busy), true));
    own.unwrap();
    for call in accepted {
        call.await.unwrap().unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn streams_of_both_directions_finish_and_new_ones_are_refused() {
    let (a, b) = pair(&network(), "stream").await;
    for (peer, time) in [(&a, 2 * SECOND), (&b, SECOND)] {
        peer.serve(Protocol::streams("slow/1", time, async |time, mut stream: Stream| {
            pause(time).await;
            stream.shutdown().await.unwrap();
        }));
    }
    for (from, to) in [(&a, &b), (&b, &a)] {
        let mut stream = from.protocols.open(to.id, "slow/1").await.unwrap();
        tokio::spawn(async move { stream.read_to_end(&mut Vec::new()).await });
    }
    let start = Instant::now();
    let open = a.protocols.open(b.id, "slow/1").into_future();
    let internals = b.protocols.internals();
    let (has_ended, refused) = tokio::join!(biased; internals.drain(start + 60 * SECOND), open);
    assert!(has_ended);
    let refused = refused.unwrap_err();
    assert_eq!((refused.kind(), refused.is_leaving()), (ErrorKind::Busy, true));
    assert!((1900 * MS..2100 * MS).contains(&start.elapsed()), "{:?}", start.elapsed());
}

#[tokio::test(start_paused = true)]
async fn a_queued_call_that_would_outlast_the_drain_is_refused_and_not_begun() {
    let (a, b) = pair(&network(), "stream").await;
    b.serve(echo("echo/1", 2 * SECOND).concurrency(1));
    let call = || a.protocols.call_bytes(b.id, "echo/1", "").timeout(600 * SECOND).into_future();
    let calls: JoinSet<_> = (0..4).map(|_| call()).collect();
    pause(100 * MS).await;
    assert!(b.protocols.internals().drain(Instant::now() + 5 * SECOND).await);
    let work = b.protocols.internals().unfinished_work()["echo/1"];
    assert_eq!((work.refused_calls, work.calls), (2, 0));
    let errors = calls.join_all().await.into_iter().map(|reply| reply.err()?.kind());
    let busy = Some(ErrorKind::Busy);
    assert_eq!(Vec::from_iter(errors), [None, None, busy, busy]);
}

#[tokio::test(start_paused = true)]
async fn streams_that_the_node_opens_meanwhile_do_not_prolong_the_drain() {
    let (a, b) = pair(&network(), "stream").await;
    a.serve(Protocol::streams("idle/1", (), async |(), stream: Stream| stream.closed().await));
    let earlier = b.protocols.open(a.id, "idle/1").await.unwrap();
    let replace = async {
        let later = b.protocols.open(a.id, "idle/1").await.unwrap();
        drop(earlier);
        later
    };
    let internals = b.protocols.internals();
    let drain = internals.drain(Instant::now() + 60 * SECOND);
    let (has_ended, _later) = tokio::join!(biased; drain, replace);
    assert_eq!((has_ended, b.protocols.internals().unfinished_streams()), (true, 1));
}

#[tokio::test(start_paused = true)]
async fn handlers_that_await_the_drain_end_with_it() {
    let (a, b) = pair(&network(), "stream").await;
    b.serve(Protocol::streams("tail/1", (), async |(), mut stream: Stream| {
        stream.draining().await;
        stream.shutdown().await.unwrap();
    }));
    b.serve(Protocol::bytes("poll/1", (), async |(), caller: Caller, request| {
        caller.draining().await;
        Ok(request)
    }));
    let mut stream = a.protocols.open(b.id, "tail/1").await.unwrap();
    let tail = tokio::spawn(async move { stream.read_to_end(&mut Vec::new()).await });
    let poll = tokio::spawn(a.protocols.call_bytes(b.id, "poll/1", "").into_future());
    pause(5 * SECOND).await;
    assert!(!tail.is_finished() && !poll.is_finished());
    assert!(b.protocols.internals().drain(Instant::now() + 100 * MS).await);
    tail.await.unwrap().unwrap();
    poll.await.unwrap().unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_hand_over_ends_the_open_polls_and_later_ones_wait_for_the_leave() {
    let (a, b) = pair(&network(), "stream").await;
    let poll = Protocol::bytes("poll/1", (), async |(), caller: Caller, bytes| {
        caller.draining().await;
        Ok(bytes)
    });
    b.serve(poll.concurrency(1));
    b.serve(Protocol::streams("tail/1", (), async |(), mut stream: Stream| {
        stream.draining().await;
        stream.shutdown().await.unwrap();
    }));
    let start = Instant::now();
    let call = async || {
        a.protocols.call_bytes(b.id, "poll/1", "").await.unwrap();
        start.elapsed().as_secs()
    };
    let tail = async || {
        let mut stream = a.protocols.open(b.id, "tail/1").await.unwrap();
        stream.read_to_end(&mut Vec::new()).await.unwrap();
        start.elapsed().as_secs()
    };
    let poll_twice = async {
        // The second call still waits for a handler at the hand-over.
        assert_eq!(tokio::join!(biased; call(), call(), tail()), (1, 1, 1));
        assert_eq!(tokio::join!(biased; call(), tail()), (2, 2));
    };
    let leave = async {
        pause(SECOND).await;
        b.protocols.internals().set_handed_over(true);
        pause(SECOND).await;
        assert!(b.protocols.internals().drain(start + 60 * SECOND).await);
    };
    tokio::join!(biased; poll_twice, leave);
}
