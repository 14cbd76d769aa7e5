//! What a peer stands for: a node, or one address of `send_to`.

use std::cmp::Ordering;

use rumormill_transport_api::NodeId;

use crate::handshake_message::offer::ChannelId;

/// Identifies a [`Peer`](super::Peer). It never changes: when another node answers at the address of a channel,
/// a new peer takes its messages.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum PeerId {
    /// The main peer of a node. It chooses among routes, and its dials accept no other node.
    Main(NodeId),
    /// A [channel](super::channel) to a node. Its dials accept any admitted node.
    Channel(NodeId, ChannelId),
    /// A channel at whose address no node has answered yet. It has no session and no conn.
    Unanswered(ChannelId),
}

impl PeerId {
    /// Returns the peer of a handshake, which may name a channel.
    pub(crate) fn of(node: NodeId, channel: Option<ChannelId>) -> Self {
        channel.map_or(Self::Main(node), |channel| Self::Channel(node, channel))
    }

    pub(crate) fn node(self) -> Option<NodeId> {
        match self {
            Self::Main(node) | Self::Channel(node, _) => Some(node),
            Self::Unanswered(_) => None,
        }
    }

    pub(crate) fn channel(self) -> Option<ChannelId> {
        match self {
            Self::Main(_) => None,
            Self::Channel(_, channel) | Self::Unanswered(channel) => Some(channel),
        }
    }

    pub(crate) fn is_main(self) -> bool {
        matches!(self, Self::Main(_))
    }
}

/// Unanswered channels come first, and the peers of one node follow each other.
impl Ord for PeerId {
    fn cmp(&self, other: &Self) -> Ordering {
        match (self, other) {
            (Self::Main(one), Self::Main(other)) => one.cmp(other),
            _ => (self.node(), self.channel()).cmp(&(other.node(), other.channel())),
        }
    }
}

impl PartialOrd for PeerId {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}
