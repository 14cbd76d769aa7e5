//! Tests of requests that a dial brings along.

use std::time::Duration;

use rumormill_endpoint::pool::{Error, Idempotency, Limits};
use rumormill_transport_api::{Target, serve};

use crate::pool::fixture::{
    Fixture, SECOND, WAIT, check_balance, close, send_request, target, target_of,
};

#[tokio::test(start_paused = true)]
async fn only_idempotent_requests_to_early_targets_come_with_the_dial() {
    let fixture = Fixture::new();
    let server = fixture.echo("mem://server", Duration::ZERO).await;
    let usual = target_of(&server);
    let early = Target { early: true, ..usual.clone() };
    for (target, idempotency, expected) in [
        (&usual, Idempotency::Idempotent, 0),
        (&early, Idempotency::Once, 0),
        (&early, Idempotency::Idempotent, 1),
    ] {
        // A new pool has to dial.
        let pool = fixture.pool(Limits::default());
        for request in ["first", "second", "third"] {
            let reply = pool.request(target, request, idempotency, SECOND).await;
            assert_eq!(reply.expect("a reply"), request);
        }
        assert_eq!(fixture.meter.requests(), expected, "{idempotency:?}");
        assert_eq!(pool.snapshot().created, 1 + expected as u64, "an early conn is replaced once");
        check_balance(&pool);
    }
}

/// The conn of an early request proves no identity for as long as it lasts.
#[tokio::test]
async fn later_requests_come_from_a_proven_peer() {
    let fixture = Fixture::new();
    let listener = fixture.listen("quic://127.0.0.1:0?early=1MiB").await;
    let server = serve(listener, Default::default(), async |peer, _| {
        Some(if peer.proof.is_some() { "proven" } else { "unproven" }.into())
    });
    let early = Target { early: true, ..target_of(&server) };
    let mut was_early = false;
    // The first connection brings the session that an early request needs.
    WAIT.soon(async {
        while !was_early {
            let pool = fixture.pool(Limits::default());
            was_early = send_request(&pool, &early, "read").await.unwrap() == "unproven";
            for idempotency in [Idempotency::Once, Idempotency::Idempotent] {
                let reply = pool.request(&early, "write", idempotency, 60 * SECOND).await;
                assert_eq!(reply.unwrap(), "proven");
            }
            close(pool).await;
        }
    })
    .await;
}

/// It is not known whether the request has left before the dial failed.
#[tokio::test(start_paused = true)]
async fn a_failed_dial_with_a_request_is_uncertain() {
    let (fixture, early) = (Fixture::new(), Target { early: true, ..target("mem://nobody") });
    let pool = fixture.pool(Limits::default());
    let failed = pool.request(&early, "lookup", Idempotency::Idempotent, SECOND).await;
    assert!(matches!(failed, Err(Error::Uncertain { .. })), "{failed:?}");
    assert_eq!(pool.snapshot().failed_dials, 3);
}
