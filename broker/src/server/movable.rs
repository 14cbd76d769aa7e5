//! The clients that may move to another conn.

use std::collections::HashMap;

use rumormill_primitives::sync::Mutex;
use rumormill_transport_api::PeerIdentity;

use crate::{handover::Handover, wire::Continue};

/// The clients that may move to another conn. There is at most one for each conn of the broker.
#[derive(Default)]
pub(crate) struct MovableClients(Mutex<HashMap<Key, Handover>>);

/// A client stays who it has proven to be, since its access to topics depends on that.
type Key = (Continue, Vec<PeerIdentity>);

/// A client in the table. Dropping this removes it.
pub(crate) struct Movable<'a>(&'a MovableClients, Key);

impl MovableClients {
    pub(crate) fn add(&self, key: Key, handover: Handover) -> Movable<'_> {
        self.0.lock().insert(key.clone(), handover);
        Movable(self, key)
    }

    pub(crate) fn get(&self, key: &Key) -> Option<Handover> {
        self.0.lock().get(key).cloned()
    }
}

impl Drop for Movable<'_> {
    fn drop(&mut self) {
        self.0.0.lock().remove(&self.1);
    }
}
