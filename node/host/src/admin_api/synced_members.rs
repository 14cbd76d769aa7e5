//! Waits until a node knows its members with their tags, so that no client acts on a part of them.

use std::time::Duration;

use hyper::StatusCode;
use rumormill_state::{ClusterState, Member, Selector, View};
use tokio::time::{Instant, timeout, timeout_at};
use tracing::{debug, info};

use crate::{admin::response::HttpError, node::Node};

/// The members of a node, once they are complete. It does not keep the node running.
pub(super) struct SyncedMembers {
    pub(super) state: ClusterState,
}

impl SyncedMembers {
    pub(super) fn of(node: &Node) -> Self {
        Self { state: node.state().clone() }
    }

    /// Returns the live members, once the node has its cluster and their tags. Never returns if the node leaves
    /// first. Cancel-safe.
    pub(super) async fn view(&self) -> View {
        loop {
            let before = self.state.view();
            self.state.internals().tags_synced().await;
            let view = self.state.view();
            // The node has given up on those of the earlier members that still have no tags.
            let is_awaited =
                |it: &Member| it.readiness().is_none() && before.get(it.id()).is_none();
            if !view.iter().any(is_awaited) {
                return view;
            }
        }
    }

    /// Waits while the node [is alone](is_alone). Cancel-safe.
    pub(super) async fn wait_for_cluster(&self, selector: &Selector, until: Instant) {
        if !is_alone(&self.state.view(), selector, until) {
            return;
        }
        let seconds = (until - Instant::now()).as_secs();
        info!(%selector, seconds, "the node has just started, and waits for another member that matches");
        if timeout_at(until, self.state.wait_for(|view| has_other(view, selector))).await.is_err() {
            info!(%selector, "no other member matches, so the list of members counts as complete");
        }
    }
}

/// Returns a view, or an error if it does not come in time.
pub(super) async fn within(
    node: &Node,
    limit: Duration,
    view: impl Future<Output = View>,
) -> Result<View, HttpError> {
    timeout(limit, view).await.map_err(|_| {
        let reason = node.protocols().internals().why_not_joined();
        try_again(
            reason
                .as_deref()
                .unwrap_or("the node has not joined yet, or lacks the tags of members"),
        )
    })
}

/// Waits for a node that is about to find or to found its cluster, and fails with the reason if it has not. Cancel-safe.
pub(super) async fn check_has_cluster(node: &Node) -> Result<(), HttpError> {
    node.core().await_search().await;
    node.protocols().internals().why_not_joined().map_or(Ok(()), |reason| Err(try_again(&reason)))
}

fn try_again(reason: &str) -> HttpError {
    let text = format!("{reason}; try again");
    HttpError::retry_later(StatusCode::SERVICE_UNAVAILABLE, text, SYNC_TIMEOUT)
}

/// Fails with the reason while the cluster does not admit the node.
pub(super) fn check_admitted(node: &Node) -> Result<(), HttpError> {
    let refusal = |why| Err(HttpError::new(StatusCode::SERVICE_UNAVAILABLE, why));
    node.gossip().internals().exclusion().map_or(Ok(()), refusal)
}

/// Waits for the tags before members are shown. An operator also has to see a node that cannot join, and members
/// whose tags do not arrive, so this never fails.
pub(super) async fn wait_for_tags(node: &Node) {
    let looking = async {
        let (_, mut members) = node.gossip().watch_records();
        // A node without an address to join counts as joined while it still dials the members that it remembers.
        tokio::select! {
            biased;
            () = node.core().join_status().first_round() => (),
            _ = members.wait_for(|all| all.iter().any(|member| member.status().is_live())) => (),
        }
        node.state().internals().look().await;
    };
    if node.core().join_status().has_joined() && timeout(SYNC_TIMEOUT, looking).await.is_err() {
        debug!("the members are listed although some have no tags yet");
    }
}

/// Whether the cluster may still find the node. To have met members proves nothing, since seeds that restart
/// together meet each other first.
pub(super) fn is_alone(view: &View, selector: &Selector, until: Instant) -> bool {
    Instant::now() < until && !has_other(view, selector)
}

fn has_other(view: &View, selector: &Selector) -> bool {
    view.iter().any(|member| !member.is_local() && member.matches(selector))
}

/// How long after its start a node may be [alone](is_alone). After all hosts have restarted, the members that
/// a list should have may start later than this node.
pub(super) const DISCOVERY_TIMEOUT: Duration = Duration::from_secs(20);
/// How long a request waits for the states of members. A node fetches them only from their first use on.
pub(super) const SYNC_TIMEOUT: Duration = Duration::from_secs(3);
