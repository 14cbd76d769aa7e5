//! What a source finds, and what it announces.

use std::fmt;

use rumormill_transport_api::{Addr, NodeId};

/// An address at which there may be a member. As text it is a line of a [list](crate::parse_list).
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub struct Candidate {
    /// The address, without options. It may have a host name.
    pub addr: Addr,
    /// The node there, if the source knows it. This saves a dial if that node is a member already.
    pub node: Option<NodeId>,
}

/// A node and the addresses that it advertises.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Announcement {
    /// The id of the node.
    pub node: NodeId,
    /// Its addresses, the best first. There are none if it only dials.
    pub addrs: Vec<Addr>,
}

/// The candidates of one answer. Further ones are dropped, and the answer is
/// [partial](crate::Error::Partial).
pub const MAX_CANDIDATES: usize = 16_384;

impl Candidate {
    /// Returns a candidate whose node is not known.
    pub fn new(addr: Addr) -> Self {
        Self { addr, node: None }
    }

    /// Sets the node that is expected at the address.
    #[must_use]
    pub fn with_node(self, node: NodeId) -> Self {
        Self { node: Some(node), ..self }
    }
}

impl fmt::Display for Candidate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.addr)?;
        self.node.map_or(Ok(()), |node| write!(f, " {node}"))
    }
}

impl Announcement {
    /// Returns the announcement of `node` at `addrs`.
    pub fn new(node: NodeId, addrs: Vec<Addr>) -> Self {
        Self { node, addrs }
    }
}
