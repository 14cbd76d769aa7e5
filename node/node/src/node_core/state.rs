//! The state of a node as its configuration has it: its first keys and tags, and those of a reload.

use std::{sync::Arc, time::Duration};

use rumormill_config::Settings;
use rumormill_endpoint::Endpoint;
use rumormill_gossip::Gossip;
use rumormill_protocol::{Protocols, ServeError};
use rumormill_state::{ClusterState, Edit, Readiness, StateError};
use tokio::sync::SetOnce;

use super::NodeCore;
use crate::tickets::StateDir;

impl NodeCore {
    /// Returns what differs between the configured tags. Those that the program has set stay.
    pub(super) fn tag_changes(&self, new: &Settings) -> Edit {
        let old = self.settings.lock().node.tags.clone();
        let new = &new.node.tags;
        let mut edit = Edit::default();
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
pub(super) fn start<E: From<ServeError> + From<StateError>>(
    layers: (&Arc<Endpoint>, &Gossip, &Protocols),
    has_cluster: Arc<SetOnce<()>>,
    settings: &Settings,
    (first, seed): (Edit, Option<u64>),
) -> Result<ClusterState, E> {
    let timeout = (settings.gossip.probe_timeout * 4).max(MIN_REPLY_TIMEOUT);
    let limits = (settings.state.max_size, settings.state.max_total);
    let state = ClusterState::start(layers, has_cluster, timeout, limits, seed)?;
    state.update(|edit| {
        *edit = first;
        if settings.node.health_ttl.is_some() {
            let is_drained =
                settings.node.state_dir.as_ref().is_some_and(|dir| StateDir::new(dir).is_drained());
            edit.set_readiness(if is_drained { Readiness::Draining } else { Readiness::Starting });
        }
        for (name, value) in &settings.node.tags {
            edit.set_tag(name, value);
        }
    })?;
    Ok(state)
}

const MIN_REPLY_TIMEOUT: Duration = Duration::from_secs(1);
