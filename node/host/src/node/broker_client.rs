//! Clients of the cluster's brokers that act for this node.

use std::{future::ready, sync::Arc, time::Duration};

use rumormill_broker::{
    Client, ClientConfig, ClientError, ClusterBrokers, Membership, Side, proof_digest, wire::NONCE,
};
use rumormill_identity::{Purpose, SIGNATURE_LEN, SecretKey};
use rumormill_node::route_findings;
use rumormill_primitives::task::BoxFuture;
use rumormill_transport_api::{Addr, NodeId};
use tokio::time::timeout;
use tracing::debug;

use super::{Node, WeakNode, brokers::further_transports};

/// # Clients of brokers
impl Node {
    /// Connects to the first of the [brokers](Self::brokers) of the cluster that answers. The client proves
    /// this node's key, so topics without an access list admit it while the node is a live member. The
    /// broker has to prove the id of its own node.
    ///
    /// If no broker is known yet, this waits for one as long as a dial may take. After a lost connection,
    /// the client tries the brokers that the node knows then.
    ///
    /// ```
    /// # async fn example(node: rumormill::Node) -> Result<(), Box<dyn std::error::Error>> {
    /// let client = node.connect_broker().await?;
    /// client.publish_to("jobs", "resize 7.png").await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// [`ClientError::Connect`] if no member hosts a broker, or none answers.
    pub async fn connect_broker(&self) -> Result<Client, ClientError> {
        self.connect_broker_with(ClientConfig::default()).await
    }

    /// Like [`connect_broker`](Self::connect_broker), with these limits and timeouts.
    ///
    /// # Errors
    /// As for `connect_broker`.
    pub async fn connect_broker_with(&self, config: ClientConfig) -> Result<Client, ClientError> {
        let mut brokers = self.gossip().brokers();
        let first_broker = async {
            while self.dialable_brokers().is_empty()
                && self.named_brokers().is_empty()
                && brokers.changed().await.is_ok()
            {}
        };
        timeout(config.timeouts.dial, first_broker).await.unwrap_or_default();
        // Over all transports, the node's key is proven by its signature.
        let credentials = SecretKey::generate().credentials().into();
        let registry = further_transports(self.core().registry())?.with_credentials(credentials);
        let membership = Arc::new(NodeMembership(self.downgrade()));
        let config = ClientConfig { membership: Some(membership), ..config };
        Ok(Client::connect(registry.into(), [], config).await?)
    }

    /// Signs the proof of a client for a broker. Returns `None` if that is no broker of the cluster.
    pub(crate) fn sign_for_broker(
        &self,
        broker: NodeId,
        [of_client, of_broker]: [[u8; NONCE]; 2],
    ) -> Option<[u8; SIGNATURE_LEN]> {
        let digest =
            proof_digest(Side::Client, Some(self.id()), &of_client, Some(broker), &of_broker);
        let is_known = self.brokers().iter().any(|(node, _)| *node == broker)
            || self.named_brokers().iter().any(|(node, ..)| *node == broker);
        is_known.then(|| self.0.key.sign(Purpose::Broker, &digest))
    }

    /// Returns whether a broker that a client has reached is of a later start than this node knows. It is
    /// about to come last, so the client has to try the others first.
    pub(crate) fn has_lost_its_rank(&self, broker: NodeId) -> impl Future<Output = bool> + use<> {
        let named = self.named_brokers().into_iter().map(|(host, ..)| host);
        let mut hosts = self.brokers().into_iter().map(|(host, _)| host).chain(named);
        let has_rivals = hosts.any(|host| host != broker);
        let recorded = self.endpoint().internals().member_session(broker).filter(|_| has_rivals);
        let check = recorded.map(|(session, _)| {
            (session, self.call_bytes(broker, route_findings::PROTOCOL, []).timeout(CHECK_TIMEOUT))
        });
        let node = self.downgrade();
        async move {
            let Some((recorded, call)) = check else { return false };
            // Any call reaches the process that runs now, whatever its result is.
            drop(call.await);
            let live =
                node.upgrade().and_then(|node| node.endpoint().internals().live_session(broker));
            let has_restarted = live.is_some_and(|live| live != recorded);
            debug!(%broker, has_restarted, "checked the start of a broker");
            has_restarted
        }
    }

    /// Leaves out the addresses for NATS clients.
    fn dialable_brokers(&self) -> Vec<(NodeId, Addr)> {
        let mut brokers = self.brokers();
        brokers.retain(|(_, addr)| self.core().registry().contains(addr.scheme()));
        brokers
    }
}

/// A client does not keep its node running.
#[derive(Debug)]
struct NodeMembership(WeakNode);

impl Membership for NodeMembership {
    fn find(&self) -> BoxFuture<'_, ClusterBrokers> {
        let Some(node) = self.0.upgrade() else {
            return Box::pin(ready(ClusterBrokers::default()));
        };
        let member = Some(node.id());
        let mut brokers = node.dialable_brokers();
        let resolving = node.resolve_brokers();
        let rank = node.broker_rank();
        Box::pin(async move {
            brokers.extend(resolving.await);
            brokers.sort_by_cached_key(|(node, _)| rank(*node));
            ClusterBrokers { member, brokers }
        })
    }

    fn sign(
        &self,
        broker: NodeId,
        nonces: [[u8; NONCE]; 2],
    ) -> BoxFuture<'_, Option<[u8; SIGNATURE_LEN]>> {
        Box::pin(async move {
            let has_lost_its_rank = self.0.upgrade()?.has_lost_its_rank(broker);
            if has_lost_its_rank.await {
                return None;
            }
            self.0.upgrade()?.sign_for_broker(broker, nonces)
        })
    }
}

/// A broker whose node does not answer so soon keeps its rank.
const CHECK_TIMEOUT: Duration = Duration::from_secs(2);
