//! The members that a service client may call, and the sender that keeps them current.

use std::sync::Weak;

use rumormill_transport_api::NodeId;
use tokio::sync::oneshot;

use super::Inner;

/// A member that takes the calls of a service.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Candidate {
    /// Its id.
    pub id: NodeId,
    /// Its tag `zone`.
    pub zone: Option<Box<str>>,
    /// Its start. When this changes, the client forgets the member's latency and failures.
    pub epoch: u64,
    /// Whether it is under suspicion. It then gets only the calls that no other member takes.
    pub is_suspected: bool,
    /// Whether it gets calls only while all other members fail them.
    pub is_reserve: bool,
}

/// Gives a [`ServiceClient`](super::ServiceClient) its members. Once it is dropped, calls that find no
/// member fail with [`Closed`](crate::ErrorKind::Closed).
#[derive(Debug)]
pub struct CandidateSender {
    pub(super) client: Weak<Inner>,
    pub(super) in_use: oneshot::Sender<()>,
}

impl Candidate {
    /// Returns a member that is not suspected, with the epoch 0.
    pub fn new(id: NodeId, zone: Option<&str>) -> Self {
        Self { id, zone: zone.map(Into::into), epoch: 0, is_suspected: false, is_reserve: false }
    }
}

impl CandidateSender {
    /// Replaces the caller's own zone and the members, and wakes the calls that wait for a member.
    pub fn send(&self, own_zone: Option<&str>, candidates: Vec<Candidate>) {
        if let Some(client) = self.client.upgrade() {
            client.members.lock().set_candidates(own_zone, candidates);
            client.changed.notify_waiters();
        }
    }

    /// Sets the cause that [`NoMember`](crate::ErrorKind::NoMember) names in place of tags and readiness.
    pub fn set_shortage(&self, shortage: Option<String>) {
        if let Some(client) = self.client.upgrade() {
            client.members.lock().shortage = shortage;
        }
    }

    /// Waits until the client, its clones and their calls are dropped. Cancel-safe.
    pub async fn closed(&mut self) {
        self.in_use.closed().await;
    }
}

impl Drop for CandidateSender {
    fn drop(&mut self) {
        if let Some(client) = self.client.upgrade() {
            client.members.lock().is_closed = true;
            client.changed.notify_waiters();
        }
    }
}
