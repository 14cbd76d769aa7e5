//! Lets a command act for a node at the brokers of its cluster, through the node's admin API.

use base64::{Engine, engine::general_purpose::URL_SAFE_NO_PAD};
use rumormill_broker::{ClusterBrokers, Membership, wire::NONCE};
use rumormill_host::{
    admin::{Client, ClientError},
    json::{BrokerAddress, BrokerProof},
};
use rumormill_identity::SIGNATURE_LEN;
use rumormill_primitives::{sync::Mutex, task::BoxFuture};
use rumormill_transport_api::{Addr, NodeId};

use super::Error;

/// A node, and what it has reported last.
#[derive(Debug)]
pub(super) struct AdminMembership {
    node: Client,
    /// The schemes for which the command has set up its transports.
    schemes: Vec<&'static str>,
    last: Mutex<ClusterBrokers>,
}

impl AdminMembership {
    /// Asks a node for the brokers that have one of these schemes. Returns their addresses, too.
    pub(super) async fn new(
        node: Client,
        schemes: Vec<&'static str>,
    ) -> crate::Result<(Self, Vec<Addr>)> {
        let mut membership = Self { node, schemes, last: Mutex::default() };
        let found = membership.ask().await?;
        let addrs: Vec<_> = found.brokers.iter().map(|(_, addr)| addr.clone()).collect();
        if addrs.is_empty() {
            return Err(Error::NoClusterBroker { addr: membership.node.addr().clone() }.into());
        }
        membership.schemes.retain(|scheme| addrs.iter().any(|addr| addr.scheme() == *scheme));
        *membership.last.lock() = found;
        Ok((membership, addrs))
    }

    async fn ask(&self) -> Result<ClusterBrokers, ClientError> {
        let listed: Vec<BrokerAddress> = self.node.get_as("/brokers").await?;
        let parse = |broker: &BrokerAddress| {
            let addr = broker.address.parse().ok().map(Addr::without_options)?;
            self.schemes.contains(&addr.scheme()).then_some((broker.node.parse().ok()?, addr))
        };
        let brokers: Vec<(NodeId, Addr)> = listed.iter().filter_map(parse).collect();
        let Some((first, _)) = brokers.first() else { return Ok(ClusterBrokers::default()) };
        // The client names the node before it has a nonce to sign, so this tries whether the node signs.
        let member = match self.proof(*first, [[0; NONCE]; 2]).await {
            Ok(proof) => proof.node.parse().ok(),
            // The token may only read, or the node is of a version without this route.
            Err(ClientError::Refused { status: 403 | 404, .. }) => None,
            Err(error) => return Err(error),
        };
        Ok(ClusterBrokers { member, brokers })
    }

    async fn proof(
        &self,
        broker: NodeId,
        nonces: [[u8; NONCE]; 2],
    ) -> Result<BrokerProof, ClientError> {
        let nonces = URL_SAFE_NO_PAD.encode(nonces.as_flattened());
        self.node.post_as(&format!("/broker-proof?broker={broker}&nonces={nonces}"), "").await
    }
}

impl Membership for AdminMembership {
    fn find(&self) -> BoxFuture<'_, ClusterBrokers> {
        Box::pin(async {
            match self.ask().await {
                Ok(found) => *self.last.lock() = found,
                Err(error) => tracing::debug!(%error, "the brokers that the node knew are tried"),
            }
            self.last.lock().clone()
        })
    }

    fn sign(
        &self,
        broker: NodeId,
        nonces: [[u8; NONCE]; 2],
    ) -> BoxFuture<'_, Option<[u8; SIGNATURE_LEN]>> {
        Box::pin(async move {
            let proof = self.proof(broker, nonces).await.ok()?;
            URL_SAFE_NO_PAD.decode(proof.signature).ok()?.try_into().ok()
        })
    }
}
