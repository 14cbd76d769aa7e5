//! Inputs and outputs of the membership state machine.

use std::time::Duration;

use bytes::Bytes;
use rumormill_transport_api::NodeId;

use crate::{
    members::leave::LeaveReport,
    signed::{
        record::{Profile, Version},
        rumor::{Gap, Rumor},
    },
};

/// An input of the state machine.
// Complete: only our own crates use it, and they match or build all of it.
#[derive(Clone, Debug)]
pub enum Input {
    /// A message has arrived. Its sender is verified, and it is no replay.
    Received {
        /// The sender.
        from: NodeId,
        /// The message.
        bytes: Bytes,
    },
    /// A node was reached that is, or may be, a member: exchange state with it. The state machine
    /// does not remember this; repeat it until members are known.
    Contact(NodeId),
    /// A member could not be reached. This is only a hint: the member is probed next.
    Unreachable(NodeId),
    /// This node has a new profile, which [`Profile::check`] has accepted.
    Changed(Profile),
    /// This node has new metadata, of at most [`MAX_METADATA`](crate::MAX_METADATA) bytes.
    Described(Bytes),
    /// This node leaves, and has this long to notify the others.
    Leave(Duration),
}

/// An output of the state machine, for the caller to carry out.
// Complete: only our own crates use it, and they match or build all of it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Output {
    /// Send a message to a node.
    Send {
        /// The receiver.
        to: NodeId,
        /// How to send it.
        via: Via,
        /// The message.
        bytes: Bytes,
    },
    /// A member has this session and these addresses now.
    Learn {
        /// The member.
        node: NodeId,
        /// The session that its frames are sealed for.
        session: u64,
        /// The addresses in its record; see [`unpack`](crate::unpack).
        addresses: Vec<Bytes>,
    },
    /// A member was forgotten: nothing need be kept for it.
    Forget(NodeId),
    /// The status of a member changed without an event, since it was never announced: it has left.
    Noted(NodeId),
    /// Report an event to the user.
    Event(Event),
    /// Deliver a rumor of another member to the user.
    Rumor(Rumor),
    /// Report to the user that rumors are lost to this node.
    Gap(Gap),
    /// This node has left, and may stop.
    Left(LeaveReport),
}

/// How a message is sent.
// Complete: only our own crates use it, and they match or build all of it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Via {
    /// As a packet, if there is a route for packets. It fits into one.
    Packet,
    /// Over a stream.
    Stream,
    /// Over a stream, and now: the back-off of the node's routes is ignored.
    Anew,
}

/// A change among the members.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Event {
    /// An unknown member has joined.
    Joined(NodeId),
    /// A member did not answer another one. It may still be alive.
    Suspected {
        /// The suspected member.
        node: NodeId,
        /// The member that suspects it.
        by: NodeId,
    },
    /// A suspected member has refuted the suspicion, and may have changed its record.
    Cleared(NodeId),
    /// A member was declared failed: it is gone without having left.
    Failed {
        /// The failed member.
        node: NodeId,
        /// The member that declared it failed.
        by: NodeId,
    },
    /// A member is back after it had failed or left, or was restarted before that was noticed. After
    /// a restart it has lost what it held in memory.
    Returned(NodeId),
    /// A member has changed its name, addresses or metadata. Its former metadata stay listed until
    /// [`Described`](Self::Described) reports the new ones.
    Updated(NodeId),
    /// The metadata that a member's record refers to have arrived.
    Described(NodeId),
    /// A member has left.
    Left(NodeId),
    /// Two members claim the same name. When a member claims a name that others have, there is one
    /// event for it and the holder; if it becomes the holder itself, there is one for each of the
    /// others, 16 at most.
    NameConflict {
        /// The name.
        name: Box<str>,
        /// The member that the name belongs to: the one with a ticket for it, otherwise the one
        /// that started first.
        holder: NodeId,
        /// The other member that claims it.
        rival: NodeId,
    },
    /// Another process has started with the key of this node. This node does nothing more.
    IdentityConflict {
        /// The version of the other process's record.
        version: Version,
        /// Its session.
        session: u64,
    },
}

impl Event {
    /// Returns the member whose status, record or metadata have changed; `None` for conflicts.
    #[must_use]
    pub fn member(&self) -> Option<NodeId> {
        match *self {
            Self::Cleared(node)
            | Self::Described(node)
            | Self::Failed { node, .. }
            | Self::Joined(node)
            | Self::Left(node)
            | Self::Returned(node)
            | Self::Suspected { node, .. }
            | Self::Updated(node) => Some(node),
            Self::IdentityConflict { .. } | Self::NameConflict { .. } => None,
        }
    }
}
