//! Tests with more users than conns.

use std::{
    sync::{Arc, Mutex},
    time::Duration,
};

use rumormill_endpoint::pool::{Ended, Error, Idempotency, Limits};
use rumormill_transport_api::Target;
use rumormill_transport_mem::Link;
use tokio::{task::JoinSet, time::Instant};

use crate::pool::fixture::{
    Fixture, SECOND, WAIT, accept, check_balance, close, pause, send_reply, send_request, target,
    target_of,
};

const SHORT_DELAY: Duration = Duration::from_millis(10);

async fn check_order(limits: Limits) {
    let fixture = Fixture::new();
    let server = fixture.echo("mem://peer:1", SHORT_DELAY).await;
    let (pool, peer) = (fixture.pool(limits), target_of(&server));
    let (order, mut users) = (Arc::new(Mutex::new(Vec::new())), JoinSet::new());
    for number in 0..1000 {
        let (pool, peer, order) = (pool.clone(), peer.clone(), order.clone());
        users.spawn(async move {
            let mut pooled = pool.checkout_within(&peer, 60 * SECOND).await.expect("a turn");
            order.lock().expect("no panic").push(number);
            assert!(pool.snapshot().active <= 8);
            let request = format!("{number}");
            let reply = pooled.request(request.clone(), SECOND).await;
            assert_eq!(reply.expect("an answer"), request);
        });
    }
    let start = Instant::now();
    WAIT.until(|| pool.snapshot().waiting == 992).await;
    while let Some(ended) = users.join_next().await {
        ended.expect("no panic");
    }
    assert_eq!(*order.lock().expect("no panic"), (0..1000).collect::<Vec<_>>());
    assert!(start.elapsed() < 2 * SECOND, "eight at a time: {:?}", start.elapsed());
    let snapshot = pool.snapshot();
    assert_eq!((snapshot.created, snapshot.reused, snapshot.waiting), (8, 992, 0), "{snapshot:?}");
    close(pool).await;
}

#[tokio::test(start_paused = true)]
async fn a_thousand_checkouts_are_served_in_order_by_eight_conns() {
    // One target leaves a quarter of the pool to others.
    check_order(Limits { conns: 10, ..Limits::default() }).await;
    check_order(Limits { per_target: 8, ..Limits::default() }).await;
}

#[tokio::test(start_paused = true)]
async fn one_target_does_not_use_up_the_permits_of_others() {
    let fixture = Fixture::new();
    let (slow, quick) = (
        fixture.echo("mem://slow:1", 2 * SECOND).await,
        fixture.echo("mem://quick:1", SHORT_DELAY).await,
    );
    let pool = fixture.pool(Limits { conns: 10, per_target: 8, ..Limits::default() });
    let mut users = JoinSet::new();
    for _ in 0..50 {
        let (pool, slow) = (pool.clone(), target_of(&slow));
        users.spawn(async move { send_request(&pool, &slow, "?").await });
    }
    pause(SHORT_DELAY).await;
    let start = Instant::now();
    send_request(&pool, &target_of(&quick), "?").await.unwrap();
    assert!(start.elapsed() <= 2 * SHORT_DELAY);
    let error = pool.checkout_within(&target_of(&slow), SHORT_DELAY).await.unwrap_err();
    assert!(
        matches!(error, Error::Exhausted { setting: "per_target", limit: 8, waited } if waited == SHORT_DELAY),
        "{error}"
    );
    users.shutdown().await;
    close(pool).await;
}

/// There are many targets, and users give up at random times.
#[tokio::test(start_paused = true)]
async fn open_conns_do_not_exceed_their_limit() {
    let (fixture, mut servers, mut users) = (Fixture::new(), Vec::new(), JoinSet::new());
    for number in 0..40 {
        let latency = Duration::from_millis(number % 4);
        fixture.network.set_link("local", &format!("peer{number}"), link(latency));
        servers.push(fixture.echo(&format!("mem://peer{number}:1"), latency).await);
    }
    let limits = Limits { conns: 8, per_target: 3, idle_for: 3 * SHORT_DELAY, ..Limits::default() };
    let pool = fixture.pool(limits);
    for user in 0..100_usize {
        let pool = pool.clone();
        users.spawn(async move {
            for number in 0..20_usize {
                let peer = target(&format!("mem://peer{}:1", (user * 7 + number * number) % 40));
                let request = format!("{user} {number}");
                let request_timeout = Duration::from_millis((user * number % 600) as u64);
                let idempotency = Idempotency::Idempotent;
                match pool.request(&peer, request.clone(), idempotency, request_timeout).await {
                    Ok(reply) => assert_eq!(reply, request),
                    Err(_) => pause(request_timeout / 10).await,
                }
            }
        });
    }
    while let Some(ended) = users.join_next().await {
        ended.unwrap();
    }
    assert_eq!((fixture.meter.most(), pool.snapshot().active), (8, 0));
    assert_eq!(fixture.meter.open(), pool.snapshot().idle);
    let snapshot = pool.snapshot();
    assert!(0 < snapshot.ended(Ended::Displaced) && 0 < snapshot.reused, "{snapshot:?}");
    close(pool).await;
    assert_eq!(fixture.meter.open(), 0);
}

/// The same with several threads.
#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn open_conns_do_not_exceed_their_limit_with_several_threads() {
    let (fixture, mut servers, mut users) = (Fixture::new(), Vec::new(), JoinSet::new());
    for number in 0..12 {
        servers.push(fixture.echo(&format!("mem://peer{number}:1"), Duration::ZERO).await);
    }
    let targets: Arc<[Target]> = servers.iter().map(target_of).collect();
    let pool = fixture.pool(Limits { conns: 6, per_target: 3, ..Limits::default() });
    for user in 0..16_usize {
        let (pool, targets) = (pool.clone(), targets.clone());
        users.spawn(async move {
            for number in 0..300_usize {
                let peer = &targets[(user * 5 + number * number) % 12];
                send_request(&pool, peer, "?").await.unwrap();
            }
        });
    }
    while let Some(ended) = users.join_next().await {
        ended.unwrap();
    }
    assert_eq!(fixture.meter.most(), 6);
    assert!(0 < pool.snapshot().reused);
    close(pool).await;
    assert_eq!(fixture.meter.open(), 0);
}

fn link(latency: Duration) -> Link {
    Link { latency, ..Link::default() }
}

#[tokio::test(start_paused = true)]
async fn idle_conns_are_displaced_the_oldest_first() {
    let fixture = Fixture::new();
    let pool = fixture.pool(Limits { conns: 2, ..Limits::default() });
    let mut servers = Vec::new();
    for name in ["a", "b", "c"] {
        servers.push(fixture.echo(&format!("mem://{name}:1"), Duration::ZERO).await);
        send_request(&pool, &target_of(&servers[servers.len() - 1]), "?").await.unwrap();
        pause(SHORT_DELAY).await;
    }
    let snapshot = pool.snapshot();
    assert_eq!((snapshot.idle, snapshot.ended(Ended::Displaced)), (2, 1));
    for server in &servers[1..] {
        send_request(&pool, &target_of(server), "?").await.unwrap();
    }
    assert_eq!((pool.snapshot().created, pool.snapshot().reused), (3, 2));
    close(pool).await;
}

#[tokio::test(start_paused = true)]
async fn an_exhausted_pool_has_an_error_that_names_the_setting() {
    let fixture = Fixture::new();
    let server = fixture.echo("mem://peer:1", Duration::ZERO).await;
    let pool = fixture.pool(Limits { conns: 1, queue: 1, ..Limits::default() });
    let pooled = pool.checkout(&target_of(&server)).await.unwrap();

    let peer = target_of(&server);
    let (first, second) = tokio::join!(biased; pool.checkout(&peer), async {
        let start = Instant::now();
        (pool.checkout(&peer).await, start.elapsed())
    });
    let error = first.unwrap_err();
    assert!(error.is_retryable());
    assert_eq!(
        error.to_string(),
        "no conn was returned within 5s; drop conns sooner, or raise `conns`, which is 1"
    );
    let (second, took) = second;
    let error = second.unwrap_err();
    assert!(matches!(error, Error::Exhausted { setting: "queue", limit: 1, .. }), "{error}");
    assert_eq!(took, Duration::ZERO);
    drop(pooled);
    send_request(&pool, &peer, "?").await.unwrap();
    close(pool).await;
}

#[tokio::test(start_paused = true)]
async fn a_limit_of_zero_refuses_every_checkout() {
    let fixture = Fixture::new();
    let server = fixture.echo("mem://peer:1", Duration::ZERO).await;
    for limits in
        [Limits { conns: 0, ..Limits::default() }, Limits { per_target: 0, ..Limits::default() }]
    {
        let pool = fixture.pool(limits);
        let error = pool.checkout(&target_of(&server)).await.unwrap_err();
        assert!(matches!(error, Error::Exhausted { limit: 0, .. }), "{error}");
        check_balance(&pool);
    }
}

#[tokio::test(start_paused = true)]
async fn maximal_limits_work() {
    let fixture = Fixture::new();
    let mut listener = fixture.listen("mem://peer:1").await;
    let (conns, time) = (usize::MAX, Duration::MAX);
    let pool = fixture.pool(Limits {
        conns,
        per_target: conns,
        idle: conns,
        warm: time,
        idle_for: time,
        queue: conns,
        wait: time,
        dial: time,
    });
    let peer = target("mem://peer:1");
    let (pooled, mut conn) = tokio::join!(pool.checkout(&peer), accept(&mut listener));
    drop(pooled);
    let idempotency = Idempotency::Once;
    let (reply, ()) =
        tokio::join!(pool.request(&peer, "?", idempotency, time), send_reply(&mut conn));
    assert_eq!(reply.unwrap(), "?");
    pause(Duration::from_secs(3600)).await;
    assert_eq!(pool.snapshot().idle, 1);
    close(pool).await;
}
