//! Protocols under more load than they manage.

use std::{
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering::Relaxed},
    },
    time::Duration,
};

use bytes::Bytes;
use rumormill_protocol::{CallError, ErrorKind, Protocol};
use tokio::{
    task::{JoinSet, yield_now},
    time::{Instant, timeout},
};

use crate::peer::{MS, Peer, SECOND, echo, network, pair, pause};

/// Makes `rate` calls a second, each with a timeout of a second.
async fn load(
    from: &Peer,
    to: &Peer,
    rate: u32,
    seconds: u32,
) -> JoinSet<Result<Bytes, CallError>> {
    let mut calls = JoinSet::new();
    for _ in 0..seconds * 100 {
        for _ in 0..rate / 100 {
            calls.spawn(
                from.protocols.call_bytes(to.id, "work/1", "").timeout(SECOND).into_future(),
            );
        }
        pause(10 * MS).await;
    }
    calls
}

#[tokio::test(start_paused = true)]
async fn twice_the_capacity_is_half_served_and_half_refused() {
    let (a, b) = pair(&network(), "stream").await;
    // 200 calls a second.
    b.serve(echo("work/1", 10 * MS).concurrency(2));
    let overloaded = load(&a, &b, 400, 10).await;
    let recovering = load(&a, &b, 100, 1).await;
    let later = load(&a, &b, 100, 1).await.join_all().await;
    let results = overloaded.join_all().await;
    let served = results.iter().filter(|result| result.is_ok()).count();
    assert!(served >= 1_900, "{served} of 2,000");
    let is_busy = |error: &CallError| error.kind() == Some(ErrorKind::Busy);
    assert!(results.iter().filter_map(|result| result.as_ref().err()).all(is_busy));
    assert!(later.iter().chain(&recovering.join_all().await[10..]).all(Result::is_ok));
}

#[tokio::test(start_paused = true)]
async fn a_call_that_would_expire_behind_a_burst_is_refused() {
    let (a, b) = pair(&network(), "stream").await;
    b.serve(echo("work/1", 10 * MS).concurrency(1));
    let call = || a.protocols.call_bytes(b.id, "work/1", "");
    let burst: JoinSet<_> = (0..200).map(|_| call().into_future()).collect();
    pause(100 * MS).await;
    assert_eq!(call().timeout(SECOND).await.unwrap_err().kind(), Some(ErrorKind::Busy));
    assert!(burst.join_all().await.iter().all(Result::is_ok));
}

#[tokio::test(start_paused = true)]
async fn a_stuck_protocol_holds_up_no_other() {
    let (a, b) = pair(&network(), "stream").await;
    b.serve(echo("stuck/1", 1000 * SECOND).concurrency(1).queue(100));
    b.serve(echo("quick/1", Duration::ZERO));
    let mut calls = JoinSet::new();
    for _ in 0..6000 {
        calls.spawn(a.protocols.call_bytes(b.id, "stuck/1", [0; 100]).into_future());
    }
    pause(SECOND).await;
    a.protocols.call_bytes(b.id, "quick/1", "").timeout(10 * MS).await.unwrap();
    let stuck = &b.protocols.stats().served["stuck/1"];
    assert_eq!((stuck.running, stuck.queued, stuck.busy), (1, 100, 5899));
}

#[tokio::test(start_paused = true)]
async fn a_busy_peer_does_not_delay_the_others() {
    let network = network();
    let ((a, b), c) = (pair(&network, "stream").await, Peer::start(&network, 3, "stream").await);
    c.add(&b);
    b.serve(echo("work/1", 10 * MS).concurrency(1).queue(400));
    let mut calls = JoinSet::new();
    for _ in 0..1000 {
        calls.spawn(a.protocols.call_bytes(b.id, "work/1", "").into_future());
    }
    pause(20 * MS).await;
    c.protocols.call_bytes(b.id, "work/1", "").timeout(100 * MS).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn expired_and_cancelled_calls_are_not_handled() {
    let network = network();
    let (a, b) = pair(&network, "stream").await;
    b.serve(echo("slow/1", 2 * SECOND).concurrency(1));
    let call = || a.protocols.call_bytes(b.id, "slow/1", "");
    let (first, _, _) = tokio::join!(
        biased;
        call().into_future(),
        timeout(100 * MS, call().into_future()),
        async {
            // Its cancel does not arrive in time.
            let expiring = call().timeout(SECOND).into_future();
            let cut = async {
                pause(500 * MS).await;
                network.partition("h1", "h2");
            };
            tokio::join!(expiring, cut)
        }
    );
    first.unwrap();
    let slow = &b.protocols.stats().served["slow/1"];
    assert_eq!((slow.ok, slow.cancelled, slow.expired, slow.running), (1, 1, 1, 0));
}

#[tokio::test(start_paused = true)]
async fn long_replies_wait_for_room() {
    let (a, b) = pair(&network(), "stream").await;
    let reply = Bytes::from(vec![0; 1_000_000]);
    b.serve(Protocol::bytes("long/1", reply, async |reply, _, _| Ok(reply)));
    let (mut calls, start) = (JoinSet::new(), Instant::now());
    for _ in 0..64 {
        calls.spawn(a.protocols.call_bytes(b.id, "long/1", "").timeout(30 * SECOND).into_future());
    }
    assert!(calls.join_all().await.into_iter().all(|reply| reply.unwrap().len() == 1_000_000));
    assert!(start.elapsed() < 10 * SECOND);
}

/// A task that has yielded runs when tokio has looked at its sockets, as the task of a probe does.
#[tokio::test]
async fn handlers_that_hold_their_thread_let_other_tasks_run_between_them() {
    for wait in [Duration::ZERO, 20 * MS] {
        let node = Peer::start(&network(), 1, "stream").await;
        let ran = Arc::new(AtomicUsize::new(0));
        let handler = move |ran: Arc<AtomicUsize>, _, bytes| async move {
            if !wait.is_zero() {
                pause(wait).await;
            }
            let start = Instant::now();
            while start.elapsed() < 2 * MS {}
            ran.fetch_add(1, Relaxed);
            Ok(bytes)
        };
        node.serve(Protocol::bytes("work/1", ran.clone(), handler));
        let call = |_| node.protocols.call_bytes(node.id, "work/1", "").timeout(600 * SECOND);
        let mut calls: JoinSet<_> = (0..100).map(call).map(IntoFuture::into_future).collect();
        let mut most = 0;
        while !calls.is_empty() {
            yield_now().await;
            most = most.max(ran.swap(0, Relaxed));
            while let Some(reply) = calls.try_join_next() {
                reply.unwrap().unwrap();
            }
        }
        assert!(most <= 5, "{most} handlers ran in a row after waiting for {wait:?}");
    }
}

#[tokio::test]
async fn handlers_that_hold_their_thread_get_their_share_beside_busy_tasks() {
    let compute = |polls: &AtomicUsize| {
        let start = Instant::now();
        while start.elapsed() < MS {}
        polls.fetch_add(1, Relaxed);
    };
    let node = Peer::start(&network(), 1, "stream").await;
    let handler = move |ran: Arc<AtomicUsize>, _, bytes| async move {
        compute(&ran);
        Ok(bytes)
    };
    node.serve(Protocol::bytes("work/1", Arc::default(), handler));
    let polls = Arc::new(AtomicUsize::new(0));
    let busy = |polls: Arc<AtomicUsize>| async move {
        loop {
            compute(&polls);
            yield_now().await;
        }
    };
    let _tasks: JoinSet<()> = vec![polls.clone(); 30].into_iter().map(busy).collect();
    let call = |_| node.protocols.call_bytes(node.id, "work/1", "").timeout(600 * SECOND);
    let calls: JoinSet<_> = (0..200).map(call).map(IntoFuture::into_future).collect();
    assert!(calls.join_all().await.iter().all(Result::is_ok));
    // With one handler in each round, there would be 30 for each call.
    assert!(polls.load(Relaxed) < 10 * 200, "{polls:?}");
}

#[tokio::test]
async fn plain_calls_that_wait_for_a_thread_are_bounded_by_the_bytes_of_the_queue() {
    let (a, _b) = pair(&network(), "stream").await;
    a.serve(Protocol::bytes("compute/1", (), async |(), _, _| {
        // Handlers that hold their thread take turns, so the concurrency is never reached.
        std::thread::sleep(10 * MS);
        Ok(Bytes::new())
    }));
    let call = |len| a.protocols.call_bytes(a.id, "compute/1", vec![0; len]).timeout(600 * SECOND);
    call(0).await.unwrap();
    let calls: JoinSet<_> = (0..64).map(|_| call(8 << 20).into_future()).collect();
    let errors: Vec<_> = calls.join_all().await.into_iter().filter_map(Result::err).collect();
    // Seven fit into 64 MiB, and a few get a turn at once.
    assert!((1..=56).contains(&errors.len()), "{}", errors.len());
    assert!(errors.iter().all(|error| error.kind() == Some(ErrorKind::Busy)), "{errors:?}");
}
