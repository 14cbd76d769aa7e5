//! Tests of failed dials, and of closing a pool.

use std::time::Duration;

use rumormill_endpoint::pool::{Ended, Error, Idempotency, Limits};
use rumormill_testkit::soon;
use rumormill_transport_api::{Error as TransportError, Expect, NodeId, Reader, Target};
use tokio::{
    runtime::Handle,
    time::{Instant, timeout},
};

use crate::pool::fixture::{
    Fixture, SECOND, WAIT, accept, check_balance, close, pause, send_request, target, target_of,
};

#[tokio::test(start_paused = true)]
async fn a_failed_dial_has_a_clear_error_and_leaks_no_permit() {
    let fixture = Fixture::new();
    let pool = fixture.pool(Limits { conns: 1, ..Limits::default() });
    for (addr, expected) in [
        ("mem://nobody:1", "no peer answers at mem://nobody:1"),
        ("memm://nobody:1", "did you mean 'mem'?"),
        ("mem://nobody:1?widnow=1", "option 'widnow' is not known"),
    ] {
        let error = send_request(&pool, &target(addr), "?").await.unwrap_err();
        let Error::Dial { source, .. } = &error else { panic!("{error}") };
        assert!(source.to_string().contains(expected), "{source}");
        assert_eq!(error.is_retryable(), addr == "mem://nobody:1", "{error}");
    }
    let node = Target { expect: Expect::Node(NodeId([7; 32])), ..target("mem://nobody:1") };
    assert!(matches!(pool.checkout(&node).await, Err(Error::Dial { .. })));
    let snapshot = pool.snapshot();
    assert_eq!((snapshot.failed_dials, snapshot.created, snapshot.targets), (6, 0, 0));
    close(pool).await;
}

#[tokio::test(start_paused = true)]
async fn a_dial_has_a_deadline() {
    let fixture = Fixture::new();
    let _server = fixture.echo("mem://far:1", Duration::ZERO).await;
    fixture.network.partition_both("local", "far");
    let pool = fixture.pool(Limits::default());
    for (within, after) in [(60 * SECOND, 3 * SECOND), (SECOND, SECOND)] {
        let start = Instant::now();
        let error = pool.checkout_within(&target("mem://far:1"), within).await.unwrap_err();
        assert_eq!(start.elapsed(), after);
        assert!(error.is_retryable(), "{error}");
        let expected = format!("mem://far:1 was not reached within {after:?}; nothing was sent");
        assert_eq!(error.to_string(), expected);
    }
    assert_eq!(pool.snapshot().failed_dials, 2);
    close(pool).await;
}

#[tokio::test]
async fn datagrams_are_refused() {
    let fixture = Fixture::new();
    let _server = fixture.echo("mem://peer:1?delivery=datagram", Duration::ZERO).await;
    let pool = fixture.pool(Limits::default());
    for addr in ["udp://127.0.0.1:9", "mem://peer:1?delivery=datagram"] {
        let error = pool.checkout(&target(addr)).await.unwrap_err();
        assert!(matches!(error, Error::Datagram { .. }) && !error.is_retryable(), "{error}");
    }
    close(pool).await;
}

#[tokio::test(start_paused = true)]
async fn waiting_and_dialling_checkouts_fail_when_the_pool_is_closed() {
    let fixture = Fixture::new();
    let server = fixture.echo("mem://peer:1", Duration::ZERO).await;
    let _far = fixture.echo("mem://far:1", Duration::ZERO).await;
    fixture.network.partition_both("local", "far");
    let pool = fixture.pool(Limits { conns: 2, ..Limits::default() });
    let pooled = pool.checkout(&target_of(&server)).await.unwrap();
    let (peer, far) = (target_of(&server), target("mem://far:1"));
    let start = Instant::now();
    let (dialling, waiting, remaining) = tokio::join!(biased; pool.checkout(&far), pool.checkout(&peer), async {
        pause(Duration::from_millis(1)).await;
        pool.close(SECOND).await
    });
    assert!(matches!(dialling, Err(Error::Closed)) && matches!(waiting, Err(Error::Closed)));
    assert_eq!((remaining, pool.snapshot().active), (1, 1), "one is still out");
    assert!(start.elapsed() < 2 * SECOND);
    assert!(matches!(pool.checkout(&peer).await, Err(Error::Closed)));
    drop(pooled);
    let snapshot = pool.snapshot();
    assert_eq!((snapshot.active, snapshot.ended(Ended::Closed)), (0, 1));
    close(pool).await;
}

#[tokio::test(start_paused = true)]
async fn close_waits_for_conns_in_use_and_closes_idle_ones_cleanly() {
    let fixture = Fixture::new();
    let mut listener = fixture.listen("mem://peer:1").await;
    let (pool, peer) = (fixture.pool(Limits::default()), target("mem://peer:1"));
    let (in_use, in_use_conn) = tokio::join!(pool.checkout(&peer), accept(&mut listener));
    let (idle, mut idle_conn) = tokio::join!(pool.checkout(&peer), accept(&mut listener));
    drop(idle);
    let start = Instant::now();
    let (remaining, (), end) = tokio::join!(
        pool.close(10 * SECOND),
        async {
            pause(SECOND).await;
            drop((in_use, in_use_conn));
        },
        async { soon(idle_conn.reader.recv(&mut Vec::new())).await },
    );
    assert_eq!((remaining, start.elapsed()), (0, SECOND));
    assert!(matches!(end, Err(TransportError::Closed)), "{end:?}");
    assert_eq!(pool.close(SECOND).await, 0, "closing twice does no harm");
    assert_eq!(pool.snapshot().ended(Ended::Closed), 2);
    check_balance(&pool);
}

fn alive_tasks() -> usize {
    Handle::current().metrics().num_alive_tasks()
}

#[tokio::test(start_paused = true)]
async fn a_closed_or_dropped_pool_leaves_no_task_and_no_idle_conn() {
    let fixture = Fixture::new();
    let mut listener = fixture.listen("mem://peer:1").await;
    let peer = target("mem://peer:1");
    let before = alive_tasks();
    for closes in [false, true] {
        let pool = fixture.pool(Limits::default());
        let (idle, mut idle_conn) = tokio::join!(pool.checkout(&peer), accept(&mut listener));
        let (in_use, mut in_use_conn) = tokio::join!(pool.checkout(&peer), accept(&mut listener));
        drop(idle);
        let clone = pool.clone();
        drop(pool);
        assert_eq!((clone.snapshot().idle, alive_tasks()), (1, before + 1));
        if closes {
            assert_eq!(clone.close(SECOND).await, 1)
        } else {
            drop(clone)
        }
        WAIT.until(|| alive_tasks() == before).await;
        assert!(soon(idle_conn.reader.recv(&mut Vec::new())).await.is_err());
        let silent = timeout(SECOND, in_use_conn.reader.recv(&mut Vec::new())).await;
        assert!(silent.is_err(), "what is leased goes on");
        drop(in_use);
        assert!(soon(in_use_conn.reader.recv(&mut Vec::new())).await.is_err());
    }
}

#[tokio::test(start_paused = true)]
async fn a_cancelled_close_still_closes_the_pool() {
    let fixture = Fixture::new();
    let server = fixture.echo("mem://peer:1", Duration::ZERO).await;
    let (pool, peer, before) = (fixture.pool(Limits::default()), target_of(&server), alive_tasks());
    send_request(&pool, &peer, "?").await.unwrap();
    let pooled = pool.checkout(&peer).await.unwrap();
    assert!(timeout(Duration::ZERO, pool.close(SECOND)).await.is_err());
    let reply = pool.request(&peer, "?", Idempotency::Idempotent, SECOND).await;
    assert!(matches!(reply, Err(Error::Closed)));
    drop(pooled);
    WAIT.until(|| alive_tasks() < before).await;
    close(pool).await;
}
