//! The server names by which our own verifier and the session store identify a peer.
//!
//! TLS libraries identify a peer by its name alone. So the expected node and the address are
//! encoded in a name, which is never sent.
//!
//! So one configuration serves all dials, and the verifier refuses the wrong node before the dialer
//! shows its own certificate. If the name were sent (SNI), observers would learn which node is
//! dialled.

use std::net::{IpAddr, SocketAddr};

use rumormill_transport_api::NodeId;

/// Encodes the name of the peer at `remote`, which must be `node` if that is given.
pub(super) fn encode(node: Option<NodeId>, remote: SocketAddr) -> String {
    let ip = match remote.ip() {
        IpAddr::V4(ip) => format!("{:08x}", ip.to_bits()),
        IpAddr::V6(ip) => format!("{:032x}", ip.to_bits()),
    };
    let host = format!("{ip}-{:04x}.{SUFFIX}", remote.port());
    match node {
        Some(node) => format!("{node}.{host}"),
        None => format!("{ANY_NODE}.{host}"),
    }
}

/// Decodes the node that a name expects. Returns `Some(None)` if it allows any node, and `None` if
/// it was not made by [`encode`].
pub(super) fn decode(name: &str) -> Option<Option<NodeId>> {
    match name.strip_suffix(SUFFIX)?.split_once('.')? {
        (ANY_NODE, _) => Some(None),
        (node, _) => node.parse().ok().map(Some),
    }
}

const ANY_NODE: &str = "anybody";
/// A domain that cannot be registered (RFC 6761, section 6.4).
const SUFFIX: &str = "rumormill.invalid";

#[cfg(test)]
mod tests {
    use rustls::pki_types::DnsName;

    use super::*;

    #[test]
    fn the_expected_node_comes_back_from_its_name() {
        for remote in ["10.0.0.1:80", "[2001:db8::1]:65535"] {
            let remote = remote.parse().unwrap();
            for node in [None, Some(NodeId([7; 32]))] {
                let name = encode(node, remote);
                assert!(DnsName::try_from(name.as_str()).is_ok(), "{name}");
                assert_eq!(decode(&name), Some(node));
            }
        }
    }

    #[test]
    fn peers_at_different_addresses_have_different_names() {
        let name = |text: &str| encode(None, text.parse().unwrap());
        let names =
            [name("10.0.0.1:80"), name("10.0.0.1:81"), name("10.0.0.2:80"), name("[::1]:80")];
        assert!(names.iter().all(|a| names.iter().filter(|b| a == *b).count() == 1), "{names:?}");
    }

    #[test]
    fn foreign_names_are_not_decoded() {
        assert_eq!(decode("example.org"), None);
        assert_eq!(decode("nobody.0a000001-0050.rumormill.invalid"), None);
    }
}
