//! Keeps a client admitted: it renews its ticket as a member does, and learns which members were removed.

use std::sync::Arc;

use rumormill_protocol::Protocols;
use rumormill_state::Mirror;
use rumormill_transport_api::{NodeId, with_causes};
use tracing::warn;

use super::{
    Admitter,
    renewal::{Members, Renewer},
};

/// The members as a client knows them.
struct Known {
    mirror: Mirror,
    /// The member that it has followed first. An invitation has the addresses of its issuer.
    contact: NodeId,
}

impl Admitter {
    /// Renews the ticket of a client whenever it is due. Returns at once if the cluster has no tickets.
    pub(crate) async fn keep_client_ticket(
        self: Arc<Self>,
        protocols: Protocols,
        mirror: Mirror,
        contact: NodeId,
    ) {
        if self.policy().has_ticket() {
            let members = Known { mirror, contact };
            Renewer { admitter: &self, protocols: &protocols, members: &members }
                .keep_renewed()
                .await;
        }
    }

    /// Takes and saves the revocations of a member, so that a client refuses the nodes that were removed. Returns
    /// false if the member has not replied.
    pub(crate) async fn copy_revocations(
        self: &Arc<Self>,
        protocols: &Protocols,
        from: NodeId,
    ) -> bool {
        if self.policy().tickets().is_none() {
            return true;
        }
        let has_replied = self.learn_revocations(protocols, from).await.is_some();
        if let Err(error) = self.save_revocations().await {
            warn!("{}; the client learns the removals again after a restart", with_causes(&error));
        }
        has_replied
    }
}

impl Members for Known {
    fn live(&self) -> Vec<NodeId> {
        self.mirror.view().ids().collect()
    }

    /// A client is started with a view.
    async fn contacts(&self) -> Vec<NodeId> {
        vec![self.contact]
    }

    /// Members see it in the next handshake, to which the end of the former ticket leads at the latest.
    async fn announce_ticket(&self) {}
}
