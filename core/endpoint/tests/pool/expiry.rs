//! Tests of the idle timeout, and of targets that are removed.

use std::time::Duration;

use rumormill_endpoint::pool::{Ended, Limits};
use rumormill_testkit::soon;
use rumormill_transport_api::{Batch, Error as TransportError, Reader, Writer};
use tokio::time::timeout;

use crate::pool::fixture::{
    Fixture, SECOND, accept, close, pause, send_request, target, target_of,
};

#[tokio::test(start_paused = true)]
async fn an_idle_conn_is_closed_cleanly_after_its_timeout() {
    let fixture = Fixture::new();
    let mut listener = fixture.listen("mem://peer:1").await;
    let (pool, peer) = (fixture.pool(Limits::default()), target("mem://peer:1"));
    let (pooled, mut conn) = tokio::join!(pool.checkout(&peer), accept(&mut listener));
    pause(200 * SECOND).await;
    drop(pooled);
    pause(89 * SECOND).await;
    assert_eq!(pool.snapshot().idle, 1, "the time begins when it becomes idle");
    let end = soon(conn.reader.recv(&mut Vec::new())).await.unwrap_err();
    assert!(matches!(end, TransportError::Closed), "a farewell, not a cut: {end}");
    let snapshot = pool.snapshot();
    assert_eq!((snapshot.idle, snapshot.ended(Ended::Expired), snapshot.targets), (0, 1, 0));
    close(pool).await;
}

#[tokio::test(start_paused = true)]
async fn only_conns_in_use_outlive_the_idle_timeout() {
    let fixture = Fixture::new();
    let server = fixture.echo("mem://peer:1", Duration::ZERO).await;
    let limits = Limits { idle_for: SECOND, ..Limits::default() };
    let (pool, peer) = (fixture.pool(limits), target_of(&server));
    let both = [pool.checkout(&peer).await.unwrap(), pool.checkout(&peer).await.unwrap()];
    drop(both);
    for _ in 0..20 {
        send_request(&pool, &peer, "?").await.unwrap();
        pause(Duration::from_millis(600)).await;
    }
    let snapshot = pool.snapshot();
    assert_eq!((snapshot.created, snapshot.reused, snapshot.ended(Ended::Expired)), (2, 20, 1));
    close(pool).await;
}

/// A peer that does not read must not hold up the pool.
#[tokio::test(start_paused = true)]
async fn closing_an_idle_conn_has_a_deadline() {
    let fixture = Fixture::new();
    let mut listener = fixture.listen("mem://peer:1").await;
    let limits = Limits { conns: 1, idle_for: SECOND, ..Limits::default() };
    let (pool, peer) = (fixture.pool(limits), target("mem://peer:1"));
    let (pooled, conn) = tokio::join!(pool.checkout(&peer), accept(&mut listener));
    // The user returns the conn while most of the sent data is still buffered.
    let mut pooled = pooled.unwrap();
    let batch = &mut Batch::from_iter([vec![0; 300_000], vec![0; 300_000]]);
    assert!(timeout(SECOND, pooled.conn().writer.send(batch)).await.is_err());
    pooled.give_back();
    pause(10 * SECOND).await;
    assert_eq!(pool.snapshot().ended(Ended::Expired), 1);
    assert!(pool.checkout(&peer).await.is_ok(), "its place is free");
    drop(conn);
    close(pool).await;
}

#[tokio::test(start_paused = true)]
async fn conns_to_a_forgotten_target_are_closed_now_or_when_returned() {
    let fixture = Fixture::new();
    let [one, other] = [
        fixture.echo("mem://one:1", Duration::ZERO).await,
        fixture.echo("mem://other:1", Duration::ZERO).await,
    ];
    let pool = fixture.pool(Limits::default());
    let mut in_use = pool.checkout(&target_of(&one)).await.unwrap();
    send_request(&pool, &target_of(&one), "?").await.unwrap();
    send_request(&pool, &target_of(&other), "?").await.unwrap();
    pool.forget(&target_of(&one));
    pool.forget(&target("mem://absent:1"));
    assert_eq!((pool.snapshot().idle, pool.snapshot().ended(Ended::Evicted)), (1, 1));
    assert_eq!(in_use.request("still good", SECOND).await.unwrap(), "still good");
    drop(in_use);
    assert_eq!((pool.snapshot().idle, pool.snapshot().ended(Ended::Evicted)), (1, 2));
    send_request(&pool, &target_of(&one), "?").await.unwrap();
    assert_eq!((pool.snapshot().idle, pool.snapshot().reused), (2, 0));
    close(pool).await;
}
