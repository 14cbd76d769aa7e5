//! What a node knows of the members: views, their state and tags, and the owners of keys.

use std::{sync::Arc, time::Duration};

use rumormill_endpoint::{Clock, Endpoint};
use rumormill_gossip::Gossip;
use rumormill_protocol::Protocols;
use rumormill_state::{
    ClusterState, Edit, MemberChanges, Owners, Placement, Readiness, Selector, View,
};
use tokio::sync::watch;

use super::{Node, StartError};
use crate::config::Settings;

impl Node {
    /// Writes the state of this node, and reads that of all members. A handler keeps a clone of this,
    /// since a clone of the `Node` would keep the node running until it leaves.
    pub fn state(&self) -> &ClusterState {
        &self.0.state
    }

    /// Returns all live members including this node, and all changes since then. Nothing falls between
    /// the two, and a slow reader gets the present.
    ///
    /// ```
    /// # async fn example(node: rumormill::Node) {
    /// let (view, mut changes) = node.watch_members();
    /// println!("{} members", view.len());
    /// while let Some(change) = changes.next().await {
    ///     println!("{change:?}");
    /// }
    /// # }
    /// ```
    pub fn watch_members(&self) -> (View, MemberChanges) {
        self.state().watch_members()
    }

    /// Returns the live members whose tags match a selector. This node may be one of them.
    pub fn select(&self, selector: &Selector) -> View {
        self.state().select(selector)
    }

    /// Waits until the node has joined and has the state of all live members: see
    /// [`ClusterState::synced`]. Cancel-safe.
    pub async fn synced(&self) {
        self.state().synced().await;
    }

    /// Assigns keys to the ready members, and follows their changes. This is no lock: see [`Owners`].
    pub fn owners(&self, placement: Placement) -> Owners {
        self.state().owners(placement)
    }

    /// The clock of the node, for timestamps. In a `testing::Cluster` it follows the virtual time.
    pub fn clock(&self) -> Clock {
        self.endpoint().clock()
    }

    pub(super) fn readiness(&self) -> Readiness {
        self.state().local().readiness()
    }

    /// Returns what differs between the configured tags. Those that the program has set stay.
    pub(super) fn tag_changes(&self, new: &Settings) -> Edit {
        let (old, new, mut edit) = (self.settings().tags, &new.tags, Edit::default());
        for name in old.keys().filter(|name| !new.contains_key(*name)) {
            edit.remove_tag(name);
        }
        for (name, value) in new.iter().filter(|(name, value)| old.get(*name) != Some(value)) {
            edit.set_tag(name, value);
        }
        edit
    }
}

/// Starts the state of a node that has not joined yet, so that no member sees it without its tags.
pub(super) fn start(
    layers: (&Arc<Endpoint>, &Gossip, &Protocols),
    has_joined: watch::Receiver<bool>,
    settings: &Settings,
    (readiness, seed): (Readiness, Option<u64>),
) -> Result<ClusterState, StartError> {
    let timeout = (settings.config.gossip.probe_timeout * 4).max(MIN_REPLY_TIMEOUT);
    let state = ClusterState::start(layers, has_joined, timeout, seed)?;
    state.update(|edit| {
        edit.set_readiness(readiness);
        for (name, value) in &settings.tags {
            edit.set_tag(name, value);
        }
    })?;
    Ok(state)
}

const MIN_REPLY_TIMEOUT: Duration = Duration::from_secs(1);
