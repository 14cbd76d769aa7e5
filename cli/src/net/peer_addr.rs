//! The address of a peer, with or without its node id.

use std::{fmt, str::FromStr};

use rumormill_transport_api::{Addr, Error, NodeId};

/// `ADDR`, or `NODEID@ADDR`.
#[derive(Clone, Debug)]
pub(super) struct PeerAddr {
    pub(super) node: Option<NodeId>,
    pub(super) addr: Addr,
}

impl fmt::Display for PeerAddr {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(node) = self.node {
            write!(f, "{node}@")?;
        }
        self.addr.fmt(f)
    }
}

impl FromStr for PeerAddr {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self, Error> {
        match text.split_once('@') {
            // After the scheme, an '@' is part of the address.
            Some((node, addr)) if !node.contains("://") => {
                Ok(Self { node: Some(node.parse()?), addr: addr.parse()? })
            }
            _ => Ok(Self { node: None, addr: text.parse()? }),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_id_before_the_address_is_optional() {
        let node = NodeId([7; 32]);
        let peer_addr: PeerAddr = format!("{node}@tcp://127.0.0.1:1").parse().unwrap();
        assert_eq!(
            (peer_addr.node, peer_addr.addr.to_string()),
            (Some(node), "tcp://127.0.0.1:1".into())
        );
        assert_eq!(peer_addr.to_string(), format!("{node}@tcp://127.0.0.1:1"));
        let peer_addr: PeerAddr = "unix:///run/a@b.sock".parse().unwrap();
        assert_eq!((peer_addr.node, peer_addr.to_string()), (None, "unix:///run/a@b.sock".into()));
        for wrong in ["", "@", "@tcp://x:1", "node1qqq@tcp://x:1", "tcp@127.0.0.1"] {
            assert!(wrong.parse::<PeerAddr>().is_err(), "{wrong}");
        }
    }
}
