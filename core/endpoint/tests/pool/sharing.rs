//! Tests of how targets share a pool, and how a pool shares the conns of its endpoint.

use std::time::Duration;

use rumormill_endpoint::{
    Endpoint,
    pool::{Error, Idempotency, Limits, Pool},
};
use rumormill_testkit::rows;
use rumormill_transport_api::{Server, Target, serve};
use tokio::task::JoinSet;

use crate::pool::fixture::{Fixture, SECOND, WAIT, close, pause, send_request, target_of};

/// Servers that never reply, and the users that ask each of them 250 times a second.
struct Hanging {
    _servers: Vec<Server>,
    _users: JoinSet<()>,
}

impl Hanging {
    async fn start(fixture: &Fixture, pool: &Pool, count: usize) -> Self {
        let mut servers = Vec::new();
        let mut users = JoinSet::new();
        for _ in 0..count {
            let listener = fixture.listen(&fixture.free_addr("mem")).await;
            let server = serve(listener, Default::default(), async |_, _| None);
            users.spawn(keep_asking(pool.clone(), target_of(&server)));
            servers.push(server);
        }
        Self { _servers: servers, _users: users }
    }
}

async fn keep_asking(pool: Pool, target: Target) {
    let mut requests = JoinSet::new();
    loop {
        let pool = pool.clone();
        let target = target.clone();
        requests.spawn(async move { send_request(&pool, &target, "?").await });
        while requests.try_join_next().is_some() {}
        pause(SECOND / 250).await;
    }
}

/// Connects `endpoint` to a new peer, and returns that.
async fn new_peer(fixture: &Fixture, endpoint: &Endpoint) -> Endpoint {
    let peer = fixture.endpoint(|_| ());
    let addr = fixture.free_addr("mem").parse().expect("an address");
    let addr = peer.listen(&addr).await.expect("a listener");
    endpoint.connect(&addr).await.expect("a conn");
    peer
}

#[tokio::test(start_paused = true)]
async fn servers_that_hang_leave_conns_for_the_others() {
    for count in rows([2], [1, 5]) {
        let fixture = Fixture::new();
        let healthy = fixture.echo("mem://healthy:1", Duration::ZERO).await;
        let pool = fixture.pool(Limits::default());
        let _hanging = Hanging::start(&fixture, &pool, count).await;
        for _ in 0..12 {
            pause(SECOND).await;
            let peer = target_of(&healthy);
            let reply = pool.request(&peer, "?", Idempotency::Once, SECOND / 1000).await;
            assert!(reply.is_ok(), "{count} hang: {reply:?}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_full_pool_neither_displaces_peers_nor_keeps_new_ones_out() {
    let fixture = Fixture::new();
    let endpoint = fixture.endpoint(|config| config.max_conns = 64);
    let mut peers = Vec::new();
    for _ in 0..20 {
        peers.push(new_peer(&fixture, &endpoint).await);
    }
    let _hanging = Hanging::start(&fixture, endpoint.pool(), 4).await;
    // Each new peer finds room, since the pool shrinks as the peers grow.
    for _ in 0..4 {
        pause(6 * SECOND).await;
        for _ in 0..4 {
            peers.push(new_peer(&fixture, &endpoint).await);
        }
    }
    assert!(endpoint.pool().snapshot().waiting > 0);
    WAIT.until(|| endpoint.peers().iter().all(|peer| peer.is_connected)).await;
    assert_eq!(endpoint.snapshot().links.ended, 0);
}

#[tokio::test(start_paused = true)]
async fn a_checkout_waits_until_a_peer_has_left_room() {
    let fixture = Fixture::new();
    let server = fixture.echo("mem://server:1", Duration::ZERO).await;
    let target = target_of(&server);
    let endpoint = fixture.endpoint(|config| config.max_conns = 1);
    let peer = new_peer(&fixture, &endpoint).await;
    let refused = endpoint.pool().checkout(&target).await;
    assert!(matches!(refused, Err(Error::Exhausted { setting: "conns", .. })), "{refused:?}");
    let (conn, _) = tokio::join!(endpoint.pool().checkout(&target), async {
        pause(SECOND).await;
        peer.close(SECOND).await
    });
    conn.unwrap();
}

/// Each peer is asked every 20 s, far less often than a conn stays warm.
#[tokio::test(start_paused = true)]
async fn conns_are_reused_with_as_many_peers_as_the_pool_has_conns() {
    for peers in [300, 1000] {
        let fixture = Fixture::new();
        let mut servers = Vec::new();
        for _ in 0..peers {
            servers.push(fixture.echo(&fixture.free_addr("mem"), Duration::ZERO).await);
        }
        let endpoint = fixture.endpoint(|_| ());
        let pool = endpoint.pool().clone();
        for _ in 0..3 {
            for server in &servers {
                send_request(&pool, &target_of(server), "?").await.unwrap();
            }
            pause(20 * SECOND).await;
        }
        assert_eq!(pool.snapshot().created, peers);
        close(pool).await;
    }
}
