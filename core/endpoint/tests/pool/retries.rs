//! Tests of dials that are retried.

use std::time::Duration;

use rumormill_endpoint::{
    DialFailure, Endpoint,
    pool::{Error, Idempotency, Limits},
};
use rumormill_transport_api::Target;
use tokio::time::Instant;

use crate::pool::fixture::{Fixture, SECOND, pause, send_request, target};

fn millis(ms: u64) -> Duration {
    Duration::from_millis(ms)
}

fn failed_dials(endpoint: &Endpoint) -> u64 {
    endpoint
        .snapshot()
        .transport("mem")
        .expect("a transport")
        .failed_dials(DialFailure::Unreachable)
}

#[tokio::test(start_paused = true)]
async fn a_request_reaches_a_server_that_starts_late() {
    for early in [false, true] {
        let fixture = Fixture::new();
        let endpoint = fixture.endpoint(|_| ());
        let peer = Target { early, ..target("mem://late:1") };
        let (reply, _server) = tokio::join!(send_request(endpoint.pool(), &peer, "?"), async {
            pause(millis(200)).await;
            fixture.echo("mem://late:1", Duration::ZERO).await
        });
        assert_eq!(reply.unwrap(), "?");
        assert_eq!(failed_dials(&endpoint), 2);
    }
}

#[tokio::test(start_paused = true)]
async fn connect_reaches_a_peer_that_starts_late() {
    let fixture = Fixture::new();
    let [endpoint, peer] = [(); 2].map(|()| fixture.endpoint(|_| ()));
    let addr = "mem://late:1".parse().unwrap();
    let (node, _) = tokio::join!(endpoint.connect(&addr), async {
        pause(millis(200)).await;
        peer.listen(&addr).await
    });
    assert_eq!(node.unwrap(), peer.node());
    assert_eq!((failed_dials(&endpoint), endpoint.snapshot().links.retries), (2, 2));
}

#[tokio::test(start_paused = true)]
async fn retries_end_before_the_deadline_with_the_error_of_the_dial() {
    let fixture = Fixture::new();
    let endpoint = fixture.endpoint(|config| {
        config.retry.attempts = 100;
        config.timeouts.dial = millis(600);
    });
    let absent = target("mem://absent:1");
    let start = Instant::now();
    let failed = endpoint.pool().request(&absent, "?", Idempotency::Once, millis(600)).await;
    assert!(matches!(failed, Err(Error::Dial { .. })), "{failed:?}");
    assert!(start.elapsed() < millis(600));

    let start = Instant::now();
    let failed = endpoint.connect(&absent.addr).await;
    assert!(matches!(failed, Err(rumormill_endpoint::Error::Registry(_))), "{failed:?}");
    assert!(start.elapsed() < millis(600));
    assert_eq!(failed_dials(&endpoint), 6);
}

#[tokio::test(start_paused = true)]
async fn a_dial_that_cannot_succeed_is_not_retried() {
    let endpoint = Fixture::new().endpoint(|_| ());
    let misspelt = target("mem://peer:1?widnow=1");
    let start = Instant::now();
    send_request(endpoint.pool(), &misspelt, "?").await.unwrap_err();
    endpoint.connect(&misspelt.addr).await.unwrap_err();
    assert_eq!(start.elapsed(), Duration::ZERO);
}

#[tokio::test(start_paused = true)]
async fn retries_add_a_tenth_to_the_dials_of_a_dead_server() {
    let pool = Fixture::new().pool(Limits::default());
    for _ in 0..1000 {
        send_request(&pool, &target("mem://absent:1"), "?").await.unwrap_err();
    }
    assert!((1100..=1110).contains(&pool.snapshot().failed_dials), "{pool:?}");
}

#[tokio::test(start_paused = true)]
async fn the_seed_of_an_endpoint_decides_the_jitter_of_its_pool() {
    let fixture = Fixture::new();
    let mut times = Vec::new();
    for seed in [1, 1, 2] {
        let endpoint = fixture.endpoint(|config| {
            config.seed = Some(seed);
            config.retry.base = SECOND;
        });
        let start = Instant::now();
        send_request(endpoint.pool(), &target("mem://absent:1"), "?").await.unwrap_err();
        times.push(start.elapsed());
    }
    assert!(times[0] == times[1] && times[1] != times[2], "{times:?}");
}
