//! How a node invites and removes members, and when its own ticket ends.

use std::time::Duration;

use rumormill_transport_api::{Addr, Delivery, NodeId, Transport};
use tokio::time::timeout;

use super::{InviteError, Node, RemoveError};
#[cfg(feature = "admin")]
use crate::admission::Admitter;
use crate::tickets::Invitation;

impl Node {
    /// Returns an invitation with which one machine can join, within `valid_for` and at most 30 days. This
    /// node has to run when it is used.
    ///
    /// # Errors
    /// [`InviteError`].
    pub fn invite(&self, valid_for: Duration) -> Result<Invitation, InviteError> {
        let preset = self.0.settings().config.node.preset;
        self.0.admitter.invite(valid_for, preset, self.addresses_to_invite())
    }

    /// Removes a member from the cluster for good, whether it runs or not. This node needs the issuer's
    /// key or the cluster's secret.
    ///
    /// Returns once this node refuses the member. The others follow within a second, and those that are
    /// away when they return. A machine that has the secret can come back with another key.
    ///
    /// # Errors
    /// [`RemoveError`].
    ///
    /// # Cancel safety
    /// Dropping the future may or may not prevent it.
    pub async fn remove(&self, member: NodeId) -> Result<(), RemoveError> {
        self.0.admitter.revoke(member).await?;
        self.0.gossip.recheck_tickets().await;
        let unlisted = self.wait_for_members(|members| members.iter().all(|it| it.node != member));
        drop(timeout(Duration::from_secs(1), unlisted).await);
        Ok(())
    }

    #[cfg(feature = "admin")]
    pub(crate) fn admitter(&self) -> &std::sync::Arc<Admitter> {
        &self.0.admitter
    }

    pub(super) fn keep_admitted(&self) {
        let task = self.0.admitter.clone().keep_admitted(
            self.0.gossip.clone(),
            self.0.protocols.clone(),
            self.0.join_status.clone(),
            self.0.profile.clone(),
        );
        self.0.address_tasks.lock().spawn(task);
        #[cfg(feature = "broker")]
        self.watch_certificate();
    }

    /// Returns the advertised addresses of streams, if there are any, since a closed port shows at once there.
    fn addresses_to_invite(&self) -> Vec<Addr> {
        let is_stream = |addr: &Addr| {
            let transport = self.registry().transport(addr.scheme());
            transport.is_ok_and(|transport| transport.caps().delivery != Delivery::Datagram)
        };
        let (streams, others): (Vec<_>, _) = self.advertised().into_iter().partition(is_stream);
        if streams.is_empty() { others } else { streams }
    }
}
