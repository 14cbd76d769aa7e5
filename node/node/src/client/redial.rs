//! Restores the conns on which a client waits for replies. No member can dial a client, so it would wait in vain.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use rumormill_endpoint::{Endpoint, Event};
use rumormill_transport_api::NodeId;
use tokio::{
    sync::broadcast::error::RecvError,
    task::JoinSet,
    time::{Instant, sleep_until},
};

/// Dials each member whose last conn ends during a call or a stream. There is one task for each at most.
pub(super) async fn keep_connected(endpoint: Arc<Endpoint>) {
    let mut events = endpoint.events();
    let mut dialled = BTreeSet::new();
    let mut dials = JoinSet::new();
    loop {
        let nodes = tokio::select! {
            biased;
            Some(Ok(node)) = dials.join_next() => {
                dialled.remove(&node);
                vec![node]
            }
            event = events.recv() => match event {
                Ok(Event::Disconnected(node)) => vec![node],
                Ok(_) => continue,
                Err(RecvError::Lagged(_)) => endpoint.peers().iter().map(|peer| peer.node).collect(),
                Err(RecvError::Closed) => return,
            },
        };
        for node in nodes {
            let is_needed = endpoint.internals().live_session(node).is_none()
                && endpoint.internals().awaits_reply(node);
            if is_needed && dialled.insert(node) {
                dials.spawn(dial(endpoint.clone(), node));
            }
        }
    }
}

/// Dials once, and returns when the next dial may begin.
async fn dial(endpoint: Arc<Endpoint>, node: NodeId) -> NodeId {
    endpoint.internals().dial_peer(node).await;
    sleep_until(Instant::now() + DIAL_INTERVAL).await;
    node
}

const DIAL_INTERVAL: Duration = Duration::from_millis(500);
