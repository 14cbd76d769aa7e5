//! Tests that a request ends as soon as no reply can come.

use std::time::Duration;

use rumormill_endpoint::RequestError;
use rumormill_gossip::MemberInfo;
use rumormill_simulator::{
    nodes::Transports,
    soak::host::{Host, IGNORED, pass},
};
use rumormill_transport_api::NodeId;
use tokio::time::Instant;

use crate::peers::{Lan, SECOND};

const ALL: [Transports; 3] = [Transports::Stream, Transports::Datagram, Transports::Both];

/// Runs `event` while a request is open. Returns the request's outcome, and how long after the end of
/// the event it came.
async fn interrupt<T>(
    (from, to): (&Host, NodeId),
    request: &str,
    event: impl Future<Output = T>,
) -> (Result<(), RequestError>, Duration) {
    let request = async { (from.request(to, request).await.map(drop), Instant::now()) };
    let event = async {
        pass(SECOND).await;
        (event.await, Instant::now())
    };
    let ((outcome, ended), (_kept, happened)) = tokio::join!(request, event);
    (outcome, ended.saturating_duration_since(happened))
}

async fn pair(lan: &Lan) -> (Host, Host) {
    let mut hosts = lan.cluster(2).await;
    (hosts.remove(0), hosts.remove(0))
}

#[tokio::test(start_paused = true)]
async fn a_request_ends_when_its_peer_restarts() {
    for transports in ALL {
        let lan = Lan::new(transports);
        let (a, b) = pair(&lan).await;
        let outcome = interrupt((&a, b.id()), IGNORED, async {
            drop(b);
            pass(SECOND / 10).await;
            let b = lan.start(1).await;
            Box::pin(b.join(&a)).await.unwrap();
            b
        });
        assert_eq!(outcome.await, (Err(RequestError::PeerRestarted), Duration::ZERO));
    }
}

#[tokio::test(start_paused = true)]
async fn a_request_ends_when_its_peer_fails() {
    for transports in ALL {
        let lan = Lan::new(transports);
        let (a, b) = pair(&lan).await;
        let outcome = interrupt((&a, b.id()), IGNORED, async {
            lan.network().partition_both(&a.name, &b.name);
            a.node
                .gossip()
                .wait_for(|members: &Vec<MemberInfo>| !members[0].status().is_live())
                .await;
        });
        assert_eq!(outcome.await, (Err(RequestError::PeerFailed), Duration::ZERO));
    }
}

#[tokio::test(start_paused = true)]
async fn a_request_ends_when_its_peer_has_left() {
    for transports in ALL {
        let lan = Lan::new(transports);
        let (a, b) = pair(&lan).await;
        let (outcome, after) = interrupt((&a, b.id()), IGNORED, b.node.leave()).await;
        assert_eq!(outcome, Err(RequestError::PeerLeft));
        let limit = if transports == Transports::Datagram { 6 * SECOND } else { SECOND / 10 };
        assert!(after < limit, "{transports:?}: {after:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_request_ends_when_its_own_node_leaves() {
    let lan = Lan::new(Transports::Both);
    let (a, b) = pair(&lan).await;
    let old = a.endpoint().request_idempotent(b.id(), IGNORED, 60 * SECOND);
    let (since, new) = (Instant::now(), interrupt((&a, b.id()), IGNORED, a.node.leave()));
    let (old, new) = tokio::join!(old, new);
    assert_eq!(new, (Err(RequestError::Closed), Duration::ZERO));
    assert_eq!(old, Err(RequestError::Closed));
    assert!(since.elapsed() < 5 * SECOND);
}

#[tokio::test(start_paused = true)]
async fn a_request_that_waits_for_a_conn_goes_to_the_restarted_peer() {
    let lan = Lan::new(Transports::Stream);
    let (a, b) = pair(&lan).await;
    let id = b.id();
    // Otherwise the peer fails before it restarts.
    a.node.gossip().internals().set_crash_detection(false);
    drop(b);
    pass(SECOND / 10).await;
    lan.network().partition_both("h0", "h1");
    let (outcome, _) = interrupt((&a, id), "?", async {
        let b = lan.start(1).await;
        lan.network().heal_both("h0", "h1");
        Box::pin(b.join(&a)).await.unwrap();
        b
    })
    .await;
    assert_eq!(outcome, Ok(()));
}
