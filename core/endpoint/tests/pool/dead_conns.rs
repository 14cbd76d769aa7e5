//! Tests of conns whose peers leave or send unsolicited messages.

use std::{
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering::SeqCst},
    },
    time::Duration,
};

use bytes::Bytes;
use rumormill_endpoint::pool::{Ended, Error, Idempotency, Limits};
use rumormill_transport_api::{AnyConn, AnyListener, Listener, Reader, Writer, serve};
use rumormill_transport_mem::Link;
use tokio::{task::coop, time::timeout};

use crate::pool::fixture::{
    Fixture, SECOND, WAIT, accept, check_balance, close, pause, send, send_reply, send_request,
    target,
};

fn millis(ms: u64) -> Duration {
    Duration::from_millis(ms)
}

/// How a peer leaves an idle conn, or makes it unusable.
#[derive(Clone, Copy, Debug)]
enum Leave {
    Closing,
    Dropping,
    Speaking,
}

async fn leave(conn: &mut Option<AnyConn>, how: Leave) {
    let open_conn = conn.as_mut().expect("a conn");
    match how {
        Leave::Closing => open_conn.writer.close().await.expect("a conn"),
        Leave::Dropping => drop(conn.take()),
        Leave::Speaking => send(open_conn, "by the way").await,
    }
}

#[tokio::test(start_paused = true)]
async fn a_conn_that_ended_or_got_messages_while_idle_is_not_reused() {
    for how in [Leave::Closing, Leave::Dropping, Leave::Speaking] {
        let fixture = Fixture::new();
        let mut listener = fixture.listen("mem://peer:1").await;
        let (pool, peer) = (fixture.pool(Limits::default()), target("mem://peer:1"));
        let (pooled, conn) = tokio::join!(pool.checkout(&peer), accept(&mut listener));
        drop(pooled);
        leave(&mut Some(conn), how).await;
        pause(millis(1)).await;

        let idempotency = Idempotency::Once;
        let (reply, _conn) = tokio::join!(pool.request(&peer, "?", idempotency, SECOND), async {
            let mut conn = accept(&mut listener).await;
            send_reply(&mut conn).await;
            conn
        });
        assert_eq!(reply.unwrap(), "?");
        let snapshot = pool.snapshot();
        assert_eq!((snapshot.created, snapshot.reused), (2, 0), "{how:?}");
        assert_eq!(snapshot.ended(Ended::Unhealthy), 1, "{how:?}");
        close(pool).await;
    }
}

/// Without budget, tokio reports that nothing is ready.
#[tokio::test(start_paused = true)]
async fn a_task_without_coop_budget_detects_dead_conns() {
    let fixture = Fixture::new();
    let mut listener = fixture.listen("mem://peer:1").await;
    let (pool, peer) = (fixture.pool(Limits::default()), target("mem://peer:1"));
    let (pooled, conn) = tokio::join!(pool.checkout(&peer), accept(&mut listener));
    drop(pooled);
    drop(conn);
    pause(millis(1)).await;
    while coop::has_budget_remaining() {
        coop::consume_budget().await;
    }
    let (pooled, _conn) = tokio::join!(pool.checkout(&peer), accept(&mut listener));
    assert!(!pooled.unwrap().is_reused());
    close(pool).await;
}

#[tokio::test(start_paused = true)]
async fn dead_idle_conns_are_removed_in_the_background() {
    let fixture = Fixture::new();
    let mut listener = fixture.listen("mem://peer:1").await;
    let (pool, peer) = (fixture.pool(Limits::default()), target("mem://peer:1"));
    let mut conns = Vec::new();
    for how in [Leave::Closing, Leave::Dropping, Leave::Speaking] {
        let (pooled, conn) = tokio::join!(pool.checkout(&peer), accept(&mut listener));
        conns.push((pooled.unwrap(), Some(conn), how));
    }
    let (_lease, good) =
        tokio::join!(async { drop(pool.checkout(&peer).await.unwrap()) }, accept(&mut listener));
    let mut conns: Vec<_> = conns.into_iter().map(|(_, conn, how)| (conn, how)).collect();
    for (conn, how) in &mut conns {
        leave(conn, *how).await;
    }
    assert_eq!(pool.snapshot().idle, 4);
    pause(6 * SECOND).await;
    let snapshot = pool.snapshot();
    assert_eq!((snapshot.idle, snapshot.ended(Ended::Unhealthy)), (1, 3));
    drop(good);
    close(pool).await;
}

/// Replies to one request on the first conn and leaves it. The end is still in flight when the conn
/// is reused. Then replies to a request on each further conn, and counts them.
async fn leave_once(mut listener: AnyListener, how: Leave, request_count: Arc<AtomicUsize>) {
    let mut conn = accept(&mut listener).await;
    send_reply(&mut conn).await;
    pause(millis(50)).await;
    let mut conn = Some(conn);
    leave(&mut conn, how).await;
    while let Ok(mut conn) = listener.accept().await {
        send_reply(&mut conn).await;
        request_count.fetch_add(1, SeqCst);
        conn.reader.recv(&mut Vec::new()).await.ok();
    }
}

async fn request_after_leave(idempotency: Idempotency, how: Leave) -> Result<Bytes, Error> {
    let (fixture, request_count) = (Fixture::new(), Arc::new(AtomicUsize::new(0)));
    fixture.network.set_default_link(Link { latency: millis(20), ..Link::default() });
    let server_task =
        tokio::spawn(leave_once(fixture.listen("mem://peer:1").await, how, request_count.clone()));
    let (pool, peer) = (fixture.pool(Limits::default()), target("mem://peer:1"));
    send_request(&pool, &peer, "first").await.expect("an answer");
    // The peer has left 20 ms + 50 ms after its reply, which the pool can know at 90 ms.
    pause(millis(40)).await;
    let reply = pool.request(&peer, "second", idempotency, SECOND).await;
    let snapshot = pool.snapshot();
    assert_eq!((snapshot.reused, snapshot.ended(Ended::Unhealthy)), (1, 1), "{snapshot:?}");
    let retries = usize::from(idempotency == Idempotency::Idempotent);
    assert_eq!(request_count.load(SeqCst), retries);
    assert_eq!(snapshot.created, 1 + retries as u64);
    close(pool).await;
    server_task.abort();
    reply
}

#[tokio::test(start_paused = true)]
async fn an_idempotent_request_is_retried_if_its_peer_has_just_left() {
    for how in [Leave::Closing, Leave::Dropping] {
        assert_eq!(request_after_leave(Idempotency::Idempotent, how).await.unwrap(), "second");
        let error = request_after_leave(Idempotency::Once, how).await.unwrap_err();
        assert!(matches!(error, Error::Uncertain { .. }) && !error.is_retryable(), "{error}");
    }
}

/// If one conn turns out dead in use, the other users must not find out one by one.
#[tokio::test(start_paused = true)]
async fn one_dead_conn_evicts_the_others_of_its_target() {
    let fixture = Fixture::new();
    let server = fixture.echo("mem://peer:1", Duration::ZERO).await;
    let (pool, peer) = (fixture.pool(Limits::default()), target("mem://peer:1"));
    let mut pooled = Vec::new();
    for _ in 0..8 {
        pooled.push(pool.checkout(&peer).await.expect("a conn"));
    }
    drop(pooled);
    // The end of the conns is in flight for a while.
    fixture.network.set_default_link(Link { latency: millis(100), ..Link::default() });
    drop(server);
    pause(millis(1)).await;
    let _server = fixture.echo("mem://peer:1", Duration::ZERO).await;
    let once = pool.request(&peer, "?", Idempotency::Once, 5 * SECOND).await;
    assert!(matches!(once, Err(Error::Uncertain { .. })), "{once:?}");
    let snapshot = pool.snapshot();
    assert_eq!((snapshot.idle, snapshot.ended(Ended::Unhealthy)), (0, 8));
    let once = pool.request(&peer, "?", Idempotency::Once, 5 * SECOND).await;
    assert_eq!(once.expect("an answer"), "?");
    close(pool).await;
}

/// A firewall has forgotten the idle conns, and drops their packets. New conns work.
#[tokio::test(start_paused = true)]
async fn a_silent_conn_evicts_those_that_were_idle_as_long_unless_its_request_is_cancelled() {
    for is_cancelled in [false, true] {
        let fixture = Fixture::new();
        let mut listener = fixture.listen("mem://peer:1").await;
        let pool = fixture.pool(Limits::default());
        let peer = target("mem://peer:1");
        let mut pooled = Vec::new();
        let mut silent = Vec::new();
        for _ in 0..20 {
            pooled.push(pool.checkout(&peer).await.unwrap());
            silent.push(accept(&mut listener).await);
        }
        drop(pooled);
        let _server = serve(listener, Default::default(), async |_, request| Some(request));
        let reply = timeout(
            if is_cancelled { SECOND } else { 60 * SECOND },
            send_request(&pool, &peer, "?"),
        );
        assert!(!matches!(reply.await, Ok(Ok(_))));
        if is_cancelled {
            assert_eq!(pool.snapshot().idle, 19);
        } else {
            assert_eq!(send_request(&pool, &peer, "?").await.unwrap(), "?");
        }
        close(pool).await;
    }
}

/// A request that was certainly not sent is retried, even if it is not idempotent.
#[tokio::test(start_paused = true)]
async fn an_unsent_request_is_retried_even_if_not_idempotent() {
    let fixture = Fixture::new();
    let _server = fixture.echo("mem://peer:1", Duration::ZERO).await;
    let (pool, peer) = (fixture.pool(Limits::default()), target("mem://peer:1"));
    let mut pooled = pool.checkout(&peer).await.unwrap();
    let slow = Link { latency: millis(100), ..Link::default() };
    fixture.network.set_default_link(slow);
    pooled.conn().writer.close().await.unwrap();
    pooled.give_back();
    let reply = pool.request(&peer, "?", Idempotency::Once, 5 * SECOND).await;
    assert_eq!(reply.unwrap(), "?");
    let snapshot = pool.snapshot();
    assert_eq!((snapshot.created, snapshot.reused), (2, 1));
    close(pool).await;
}

/// The request was sent over a conn that died, and the retry cannot connect. The peer may have
/// received the first one.
#[tokio::test(start_paused = true)]
async fn a_sent_request_stays_uncertain_if_the_retry_cannot_connect() {
    let fixture = Fixture::new();
    let server = fixture.echo("mem://peer:1", Duration::ZERO).await;
    let (pool, peer) = (fixture.pool(Limits::default()), target("mem://peer:1"));
    send_request(&pool, &peer, "?").await.unwrap();
    fixture.network.set_default_link(Link { latency: millis(100), ..Link::default() });
    drop(server);
    pause(millis(1)).await;
    let error = send_request(&pool, &peer, "?").await.unwrap_err();
    assert!(matches!(error, Error::Uncertain { .. }), "{error}");
    assert_eq!(pool.snapshot().failed_dials, 3);
    close(pool).await;
}

/// Over TCP and TLS, with a server that closes each conn after a few replies, at any moment.
#[tokio::test]
async fn idempotent_requests_never_see_that_a_server_closes_its_conns() {
    for addr in ["tcp://127.0.0.1:0", "tls://127.0.0.1:0"] {
        let fixture = Fixture::new();
        let mut listener = fixture.listen(addr).await;
        let peer = target(&listener.addr().to_string());
        let server = tokio::spawn(async move {
            for index in 0..usize::MAX {
                let mut conn = accept(&mut listener).await;
                for _ in 0..=index % 3 {
                    if conn.reader.recv(&mut Vec::new()).await.is_err() {
                        break;
                    }
                    send(&mut conn, "!").await;
                }
                match index % 2 {
                    0 => drop(conn),
                    _ => conn.writer.close().await.unwrap_or(()),
                }
            }
        });
        let pool = fixture.pool(Limits::default());
        for _ in 0..300 {
            assert_eq!(send_request(&pool, &peer, "?").await.unwrap(), "!");
        }
        let snapshot = pool.snapshot();
        assert!(100 < snapshot.ended(Ended::Unhealthy), "{snapshot:?}");
        close(pool).await;
        server.abort();
    }
}

#[tokio::test]
async fn the_end_of_a_socket_is_detected_before_it_is_reused() {
    let fixture = Fixture::new();
    for addr in ["tcp://127.0.0.1:0", "tls://127.0.0.1:0"] {
        let mut listener = fixture.listen(addr).await;
        let (pool, peer) = (fixture.pool(Limits::default()), target(&listener.addr().to_string()));
        for _ in 0..20 {
            let (pooled, conn) = tokio::join!(pool.checkout(&peer), accept(&mut listener));
            let mut pooled = pooled.unwrap();
            assert!(!pooled.is_reused(), "{addr}");
            drop(conn);
            // The conn has ended when it is returned, and the pool has not checked it yet.
            assert!(pooled.conn().reader.recv(&mut Vec::new()).await.is_err());
            pooled.give_back();
        }
        assert_eq!(pool.snapshot().ended(Ended::Unhealthy), 19, "{addr}");
        WAIT.until(|| pool.snapshot().idle == 0).await;
        check_balance(&pool);
        close(pool).await;
    }
}
