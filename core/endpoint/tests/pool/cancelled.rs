//! Tests of uses that fail or are cancelled. Later users must not notice them.

use std::time::Duration;

use bytes::Bytes;
use rand::{RngExt, SeedableRng, rngs::StdRng};
use rumormill_endpoint::pool::{Ended, Error, Idempotency, Limits, Pool};
use rumormill_transport_api::{AnyConn, Batch, Limits as Serving, Target, Writer, serve};
use rumormill_transport_mem::Link;
use tokio::{
    task::JoinSet,
    time::{Instant, timeout},
};

use crate::pool::fixture::{
    Fixture, SECOND, accept, check_balance, close, pause, recv_one, send, send_request, target,
    target_of,
};

fn millis(ms: u64) -> Duration {
    Duration::from_millis(ms)
}

/// A user that cancels half of its requests. Each reply has to be that to its own request. Returns
/// their number.
async fn cancelling_user(pool: Pool, target: Target, seed: u64) -> usize {
    let (mut rng, mut reply_count) = (StdRng::seed_from_u64(seed), 0);
    for index in 0..200 {
        let request = format!("{seed} {index}");
        let within = millis(rng.random_range(1..120));
        let exchange = async {
            match rng.random_range(0..3) {
                0 => pool.request(&target, request.clone(), Idempotency::Idempotent, within).await,
                1 => pool.checkout(&target).await?.request(request.clone(), within).await,
                _ => {
                    let mut pooled = pool.checkout(&target).await?;
                    pooled.send(request.clone()).await?;
                    let reply = pooled.recv().await?;
                    pooled.give_back();
                    Ok(reply)
                }
            }
        };
        if let Ok(Ok(reply)) = timeout(within, exchange).await {
            assert_eq!(reply, request);
            reply_count += 1;
        }
    }
    reply_count
}

#[tokio::test(start_paused = true)]
async fn the_reply_to_a_cancelled_request_is_dropped() {
    let fixture = Fixture::new();
    let link = Link { latency: millis(3), jitter: millis(5), ..Link::default() };
    fixture.network.set_default_link(link);
    let server = serve(
        fixture.listen("mem://peer:1").await,
        Serving::default(),
        async |_, request: Bytes| {
            let sum: u64 = request.iter().map(|byte| u64::from(*byte)).sum();
            pause(millis(sum % 25)).await;
            Some(request)
        },
    );
    let (pool, mut users) =
        (fixture.pool(Limits { conns: 8, ..Limits::default() }), JoinSet::new());
    for seed in 0..16 {
        users.spawn(cancelling_user(pool.clone(), target_of(&server), seed));
    }
    let mut reply_count = 0;
    while let Some(ended) = users.join_next().await {
        reply_count += ended.unwrap();
    }
    let snapshot = pool.snapshot();
    assert!(
        500 < reply_count && 500 < snapshot.ended(Ended::Dirty),
        "{reply_count} answers, {snapshot:?}"
    );
    assert!(100 < snapshot.reused, "{snapshot:?}");
    close(pool).await;
}

#[tokio::test(start_paused = true)]
async fn many_cancellations_leak_no_permit() {
    let fixture = Fixture::new();
    fixture.network.set_default_link(Link { latency: millis(2), ..Link::default() });
    let server = fixture.echo("mem://peer:1", millis(5)).await;
    let limits = Limits { conns: 10, per_target: 8, ..Limits::default() };
    let (pool, peer, mut rng) =
        (fixture.pool(limits), target_of(&server), StdRng::seed_from_u64(7));
    for _ in 0..20 {
        let mut users = JoinSet::new();
        for _ in 0..1000 {
            let (pool, peer) = (pool.clone(), peer.clone());
            let cancel_after = millis(rng.random_range(0..60));
            users.spawn(async move {
                timeout(cancel_after, send_request(&pool, &peer, "?")).await.ok();
            });
        }
        pause(millis(rng.random_range(0..60))).await;
        users.shutdown().await;
        let snapshot = pool.snapshot();
        assert_eq!((snapshot.active, snapshot.waiting), (0, 0), "{snapshot:?}");
        check_balance(&pool);
    }
    let start = Instant::now();
    let mut pooled = Vec::new();
    for _ in 0..8 {
        pooled.push(pool.checkout(&peer).await.unwrap());
    }
    assert!(start.elapsed() < millis(100), "all places are free");
    assert!(pool.checkout_within(&peer, millis(1)).await.is_err());
    drop(pooled);
    close(pool).await;
}

#[tokio::test(start_paused = true)]
async fn a_panic_releases_the_permit_and_closes_the_conn() {
    let fixture = Fixture::new();
    let server = fixture.echo("mem://peer:1", Duration::ZERO).await;
    let (pool, peer) = (fixture.pool(Limits { conns: 1, ..Limits::default() }), target_of(&server));
    for requests_first in [false, true] {
        let (pool, peer) = (pool.clone(), peer.clone());
        let task = tokio::spawn(async move {
            let mut pooled = pool.checkout(&peer).await.unwrap();
            if requests_first {
                pooled.request("?", SECOND).await.unwrap();
            }
            panic!("on purpose");
        });
        assert!(task.await.unwrap_err().is_panic());
    }
    assert_eq!(send_request(&pool, &peer, "?").await.unwrap(), "?");
    let snapshot = pool.snapshot();
    assert_eq!((snapshot.created, snapshot.ended(Ended::Dirty)), (3, 2));
    close(pool).await;
}

#[tokio::test(start_paused = true)]
async fn a_conn_is_unusable_after_a_failed_use() {
    let fixture = Fixture::new();
    let server = fixture.echo("mem://peer:1", SECOND).await;
    let (pool, peer) = (fixture.pool(Limits::default()), target_of(&server));

    let mut pooled = pool.checkout(&peer).await.unwrap();
    let error = pooled.request("?", millis(10)).await.unwrap_err();
    assert!(matches!(error, Error::Uncertain { .. }) && !error.is_retryable(), "{error}");
    assert!(matches!(pooled.request("?", SECOND).await, Err(Error::Broken)));
    pooled.give_back();

    let mut pooled = pool.checkout(&peer).await.unwrap();
    assert!(timeout(millis(10), pooled.request("?", SECOND)).await.is_err());
    assert!(matches!(pooled.send("?").await, Err(Error::Broken)));
    pooled.give_back();

    let mut pooled = pool.checkout(&peer).await.unwrap();
    assert!(timeout(millis(10), pooled.recv()).await.is_err());
    assert!(matches!(pooled.recv().await, Err(Error::Broken)));
    pooled.give_back();

    let mut pooled = pool.checkout(&peer).await.unwrap();
    let error = pooled.request("?", Duration::ZERO).await.unwrap_err();
    assert!(matches!(error, Error::Timeout { .. }), "nothing was sent: {error}");
    assert_eq!(pooled.request("?", 2 * SECOND).await.unwrap(), "?");
    drop(pooled);
    let snapshot = pool.snapshot();
    assert_eq!((snapshot.created, snapshot.ended(Ended::Dirty), snapshot.idle), (4, 3, 1));
    close(pool).await;
}

#[tokio::test(start_paused = true)]
async fn a_conn_used_by_send_or_recv_is_reused_only_after_give_back() {
    let fixture = Fixture::new();
    let server = fixture.echo("mem://peer:1", Duration::ZERO).await;
    let (pool, peer) = (fixture.pool(Limits::default()), target_of(&server));

    let mut pooled = pool.checkout(&peer).await.unwrap();
    pooled.send("one").await.unwrap();
    pooled.send("two").await.unwrap();
    assert_eq!(pooled.recv().await.unwrap(), "one");
    assert_eq!(pooled.recv().await.unwrap(), "two");
    drop(pooled);
    assert_eq!(pool.snapshot().ended(Ended::Dirty), 1);

    let mut pooled = pool.checkout(&peer).await.unwrap();
    pooled.send("one").await.unwrap();
    assert_eq!(pooled.recv().await.unwrap(), "one");
    assert_eq!(pooled.request("two", SECOND).await.unwrap(), "two");
    pooled.give_back();
    let mut pooled = pool.checkout(&peer).await.unwrap();
    assert!(pooled.is_reused());
    exchange_messages(pooled.conn()).await;
    drop(pooled);
    assert_eq!((pool.snapshot().idle, pool.snapshot().ended(Ended::Dirty)), (0, 2));
    let mut pooled = pool.checkout(&peer).await.unwrap();
    exchange_messages(pooled.conn()).await;
    pooled.give_back();
    assert_eq!(pool.snapshot().idle, 1);
    close(pool).await;
}

async fn exchange_messages(conn: &mut AnyConn) {
    send(conn, "by hand").await;
    assert_eq!(recv_one(conn).await, "by hand");
}

#[tokio::test(start_paused = true)]
async fn a_conn_with_unread_messages_is_not_reused() {
    let fixture = Fixture::new();
    let mut listener = fixture.listen("mem://peer:1").await;
    let (pool, peer) = (fixture.pool(Limits::default()), target("mem://peer:1"));
    let (pooled, mut conn) = tokio::join!(pool.checkout(&peer), accept(&mut listener));
    let mut pooled = pooled.unwrap();
    conn.writer.send(&mut Batch::from_iter(["one", "two"])).await.unwrap();
    assert_eq!(pooled.recv().await.unwrap(), "one");
    assert!(matches!(pooled.request("?", SECOND).await, Err(Error::Unsolicited { .. })));
    pooled.give_back();
    assert_eq!(pool.snapshot().ended(Ended::Unhealthy), 1);
    close(pool).await;
}

#[tokio::test(start_paused = true)]
async fn a_request_that_is_too_long_leaves_the_conn_usable() {
    let fixture = Fixture::new();
    let server = fixture.echo("mem://peer:1", Duration::ZERO).await;
    let peer = target(&format!("{}?max_message=10", server.addr()));
    let pool = fixture.pool(Limits::default());
    let mut pooled = pool.checkout(&peer).await.unwrap();
    let error = pooled.request("a question of 25 bytes...", SECOND).await.unwrap_err();
    assert_eq!(error.to_string(), "message of 25 bytes exceeds 10");
    assert!(matches!(pooled.send("more than ten").await, Err(Error::TooLarge { .. })));
    assert_eq!(pooled.request("ten bytes!", SECOND).await.unwrap(), "ten bytes!");
    drop(pooled);
    assert_eq!((pool.snapshot().created, pool.snapshot().idle), (1, 1));
    close(pool).await;
}

/// A peer that sends two replies. The second must not be taken for that to another request.
#[tokio::test(start_paused = true)]
async fn a_second_reply_is_dropped() {
    let fixture = Fixture::new();
    let mut listener = fixture.listen("mem://peer:1").await;
    let server_task = tokio::spawn(async move {
        let mut conns = JoinSet::new();
        for index in 0..usize::MAX {
            let mut conn = accept(&mut listener).await;
            conns.spawn(async move {
                let request = recv_one(&mut conn).await;
                let twice = |request| Batch::from_iter([request, "once more".into()]);
                match index % 2 {
                    0 => conn.writer.send(&mut twice(request)).await.expect("a conn"),
                    _ => {
                        send(&mut conn, request).await;
                        pause(millis(10)).await;
                        send(&mut conn, "once more").await;
                    }
                }
                pause(60 * SECOND).await;
            });
        }
    });
    let (pool, peer) = (fixture.pool(Limits::default()), target("mem://peer:1"));
    // The second reply arrives with the first, or while the conn is idle.
    for index in 0..21 {
        let request = format!("{index}");
        assert_eq!(send_request(&pool, &peer, &request).await.unwrap(), request);
        pause(millis(20)).await;
    }
    let snapshot = pool.snapshot();
    assert_eq!((snapshot.created, snapshot.reused), (21, 0));
    // The second reply arrives while the conn is in use.
    let mut pooled = pool.checkout(&peer).await.unwrap();
    pooled.request("?", SECOND).await.unwrap();
    pause(millis(20)).await;
    assert!(matches!(pooled.request("?", SECOND).await, Err(Error::Unsolicited { .. })));
    drop(pooled);
    assert_eq!(pool.snapshot().ended(Ended::Unhealthy), 22);
    server_task.abort();
    close(pool).await;
}
