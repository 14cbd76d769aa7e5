//! Tests of the reuse of conns.

use std::{sync::Arc, time::Duration};

use rand::{RngExt, SeedableRng, rngs::StdRng};
use rumormill_endpoint::pool::{Ended, Limits, Pool};
use rumormill_transport_api::Target;
use tokio::{task::JoinSet, time::Instant};

use crate::pool::fixture::{
    Fixture, accept, check_balance, close, pause, send_reply, send_request, target, target_of,
};

const USERS: u64 = 16;
/// The number of requests of each user.
const REQUESTS: u64 = 400;

/// Runs users that send requests to random targets, all at the same time.
async fn load(pool: &Pool, targets: &Arc<[Target]>) {
    let mut users = JoinSet::new();
    for user in 0..USERS {
        let (pool, targets, mut rng) = (pool.clone(), targets.clone(), StdRng::seed_from_u64(user));
        users.spawn(async move {
            for index in 0..REQUESTS {
                let (target, request) = (rng.random_range(0..100), format!("{user} {index}"));
                let reply = send_request(&pool, &targets[target], &request).await;
                assert_eq!(reply.expect("an answer"), request);
            }
        });
    }
    while let Some(ended) = users.join_next().await {
        ended.expect("no panic");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_steady_mixed_load_on_a_hundred_peers_reuses_conns() {
    let (fixture, mut servers) = (Fixture::new(), Vec::new());
    for index in 0..100 {
        let scheme = ["tcp", "tls", if cfg!(unix) { "unix" } else { "mem" }, "mem"][index % 4];
        servers.push(fixture.echo(&fixture.free_addr(scheme), Duration::ZERO).await);
    }
    let targets: Arc<[Target]> = servers.iter().map(target_of).collect();
    let pool = fixture.pool(Limits::default());
    load(&pool, &targets).await;
    let before = pool.snapshot();
    load(&pool, &targets).await;
    let snapshot = pool.snapshot();
    let (created, reused) = (snapshot.created - before.created, snapshot.reused - before.reused);
    assert_eq!(created + reused, USERS * REQUESTS);
    assert!(created * 20 < reused, "{created} were dialled, {reused} used again: {snapshot:?}");
    close(pool).await;
}

#[tokio::test(start_paused = true)]
async fn the_conn_that_was_used_last_is_reused_first() {
    let fixture = Fixture::new();
    let (mut listener, pool) =
        (fixture.listen("mem://peer:1").await, fixture.pool(Limits::default()));
    let peer = target("mem://peer:1");
    let (first, mut first_conn) = tokio::join!(pool.checkout(&peer), accept(&mut listener));
    let (second, mut second_conn) = tokio::join!(pool.checkout(&peer), accept(&mut listener));
    drop(second);
    drop(first);
    for _ in 0..5 {
        let request = send_request(&pool, &peer, "?");
        tokio::join!(async { request.await.unwrap() }, send_reply(&mut first_conn));
    }
    let (first, second) = (pool.checkout(&peer).await.unwrap(), pool.checkout(&peer).await);
    let mut second = second.unwrap();
    assert!(first.is_reused() && second.is_reused());
    let request = second.request("!", Duration::from_secs(1));
    tokio::join!(async { request.await.unwrap() }, send_reply(&mut second_conn));
    drop((first, second));
    close(pool).await;
}

#[tokio::test(start_paused = true)]
async fn a_conn_is_reused_only_for_the_same_target() {
    let fixture = Fixture::new();
    let _server = fixture.echo("mem://peer:1", Duration::ZERO).await;
    let pool = fixture.pool(Limits::default());
    for addr in ["mem://peer:1", "mem://peer:1?window=64KiB", "mem://peer:1?window=1KiB"] {
        send_request(&pool, &target(addr), "?").await.unwrap();
    }
    assert_eq!((pool.snapshot().created, pool.snapshot().idle), (3, 3));
    let reordered = ["max_message=1KiB&window=1KiB", "window=1KiB&max_message=1KiB"];
    for options in reordered {
        send_request(&pool, &target(&format!("mem://peer:1?{options}")), "?").await.unwrap();
    }
    assert_eq!((pool.snapshot().created, pool.snapshot().reused), (4, 1));
    close(pool).await;
}

#[tokio::test(start_paused = true)]
async fn idle_conns_do_not_exceed_their_limit() {
    let fixture = Fixture::new();
    let server = fixture.echo("mem://peer:1", Duration::ZERO).await;
    for (idle, warm) in [(0, 0), (1, 0), (3, 0), (0, 1), (3, 1)] {
        let warm = Duration::from_secs(warm);
        let pool = fixture.pool(Limits { idle, warm, ..Limits::default() });
        let mut pooled = Vec::new();
        for _ in 0..5 {
            pooled.push(pool.checkout(&target_of(&server)).await.unwrap());
        }
        drop(pooled);
        if !warm.is_zero() {
            assert_eq!(pool.snapshot().idle, 5, "they are warm");
            pause(2 * warm).await;
        }
        let snapshot = pool.snapshot();
        assert_eq!((snapshot.idle, snapshot.ended(Ended::Displaced)), (idle, 5 - idle as u64));
        close(pool).await;
    }
}

/// Prints a duration, but does not test it: on a shared machine it is not reliable.
#[expect(clippy::print_stdout, reason = "a test's way to say something, shown with --nocapture")]
#[tokio::test]
async fn print_the_cost_of_a_checkout() {
    let fixture = Fixture::new();
    for addr in ["mem://peer:1", "tcp://127.0.0.1:0"] {
        let server = fixture.echo(addr, Duration::ZERO).await;
        let (pool, peer) = (fixture.pool(Limits::default()), target_of(&server));
        drop(pool.checkout(&peer).await.unwrap());
        let (start, rounds) = (Instant::now(), 20_000);
        for _ in 0..rounds {
            drop(pool.checkout(&peer).await.unwrap());
        }
        let each = start.elapsed() / rounds;
        println!("{addr}: {each:?} for a checkout and return of an idle conn");
        assert_eq!((pool.snapshot().created, pool.snapshot().reused), (1, u64::from(rounds)));
        check_balance(&pool);
        close(pool).await;
    }
}
