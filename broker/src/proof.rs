//! What a node signs to prove its identity to the other end of a conn.

use rumormill_transport_api::NodeId;

use crate::wire::NONCE;

// Complete: a conn has two ends.
/// The side that signs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Side {
    /// The broker, in its Welcome.
    Broker,
    /// The client, in its Prove.
    Client,
}

/// Returns the digest that a side signs with
/// [`Purpose::Broker`](rumormill_identity::Purpose::Broker): BLAKE3 of a tag, the side, both nonces
/// and both node ids. A node id that is missing counts as 32 zero bytes.
///
/// The nonces make the signature useless on another conn. The digest that the client signs has the
/// broker's node id, so a broker cannot pass the signature on to another broker as its own, if the
/// client knows which broker it expects. Over a transport without encryption, an attacker who can
/// change the traffic can still send frames in the client's name after the handshake: see
/// docs/operate/security.md.
pub fn proof_digest(
    side: Side,
    client: Option<NodeId>,
    client_nonce: &[u8; NONCE],
    broker: Option<NodeId>,
    broker_nonce: &[u8; NONCE],
) -> [u8; 32] {
    let node = |node: Option<NodeId>| node.map_or([0; 32], |node| node.0);
    let mut hasher = blake3::Hasher::new_derive_key("rumormill 2026 broker proof v1");
    hasher.update(&[side as u8]);
    hasher.update(client_nonce);
    hasher.update(broker_nonce);
    hasher.update(&node(client));
    hasher.update(&node(broker));
    *hasher.finalize().as_bytes()
}
