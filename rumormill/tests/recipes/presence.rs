//! The recipe "Show who is online".

use std::collections::{BTreeMap, BTreeSet};

use rumormill::state::{ClusterState, StateError};

/// Keeps a user in a room until it is dropped.
pub(crate) struct Session(ClusterState, String);

/// `id` is unique among the sessions of this node, and `room` has no `/`.
pub(crate) fn enter(
    state: &ClusterState,
    room: &str,
    id: u64,
    user: &str,
) -> Result<Session, StateError> {
    let key = format!("room/{room}/{id}");
    state.set(&key, user)?;
    Ok(Session(state.clone(), key))
}

impl Drop for Session {
    fn drop(&mut self) {
        // This fails only during a leave, which removes all keys.
        _ = self.0.remove(&self.1);
    }
}

pub(crate) async fn watch(state: ClusterState, room: &str, mut show: impl FnMut(BTreeSet<String>)) {
    let mut sessions = BTreeMap::new();
    let mut changes = state.watch_keys(&format!("room/{room}/"));
    while let Some(change) = changes.next().await {
        let session = (change.node, change.key);
        match change.value {
            Some(user) => sessions.insert(session, String::from_utf8_lossy(&user).into_owned()),
            None => sessions.remove(&session),
        };
        show(sessions.values().cloned().collect());
    }
}
