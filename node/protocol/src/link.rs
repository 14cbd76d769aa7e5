//! The way to one node: through the endpoint, or directly if it is this node.

use std::{ops::Range, sync::Arc, time::Duration};

use bytes::Bytes;
use rumormill_endpoint::{
    SendError,
    flow::FlowStatus,
    named::{NamedKind, NamedReceiver, NamedSender, Unflushed},
};
use rumormill_transport_api::NodeId;
use tokio::{sync::oneshot, time::Instant};

use crate::{
    error::{Cause, ErrorKind},
    send_queue::{Outgoing, Queued, SendQueues},
};

/// The way to one node.
#[derive(Clone)]
pub(crate) enum Link {
    /// This node, with its own id. It receives what is sent before `send` returns, so the sender must
    /// hold no lock.
    Local(NodeId, Arc<dyn NamedReceiver>),
    Remote(NamedSender),
}

/// Where the reply to a request goes.
pub(crate) enum ReplyTo {
    Local(oneshot::Sender<Bytes>),
    Remote(NamedSender, u64),
}

impl Link {
    /// Returns a link whose messages take turns with those of other protocols.
    pub(crate) fn for_protocol(self, name: &str) -> Self {
        match self {
            Self::Local(..) => self,
            Self::Remote(sender) => Self::Remote(sender.for_protocol(name.as_bytes())),
        }
    }

    /// What the endpoint knows of the messages to another node, if a conn carries them.
    pub(crate) fn status(&self) -> Option<FlowStatus> {
        match self {
            Self::Local(..) => None,
            Self::Remote(sender) => sender.status(),
        }
    }

    /// Queues a message, and never waits.
    pub(crate) fn send(&self, kind: NamedKind, message: Bytes) -> Result<(), SendError> {
        match self {
            Self::Local(node, receiver) => {
                receiver.on_message(*node, message);
                Ok(())
            }
            Self::Remote(sender) => sender.try_send(kind, message),
        }
    }

    /// Queues a message whose loss its receiver survives. If there is no room, it is dropped and counted.
    /// Returns whether it was queued.
    pub(crate) fn send_or_drop(&self, message: Bytes) -> bool {
        match self {
            Self::Local(..) => self.send(NamedKind::Message, message).is_ok(),
            Self::Remote(sender) => sender.send_or_drop(NamedKind::Message, message),
        }
    }

    /// Waits until the queue to the other node has room for a short message. Cancel-safe.
    pub(crate) async fn wait_for_room(&self) -> Result<(), SendError> {
        match self {
            Self::Local(..) => Ok(()),
            Self::Remote(sender) => sender.wait_for_room(1).await,
        }
    }

    /// The number of messages of any kind that were queued for the other node so far.
    pub(crate) fn queued(&self) -> u64 {
        match self {
            Self::Local(..) => 0,
            Self::Remote(sender) => sender.queued(),
        }
    }

    /// The round trip to the other node, if it was measured.
    pub(crate) fn round_trip(&self) -> Option<Duration> {
        match self {
            Self::Local(..) => None,
            Self::Remote(sender) => sender.round_trip(),
        }
    }

    /// The length of the longest message.
    pub(crate) fn max_message(&self) -> usize {
        match self {
            Self::Local(..) => usize::MAX,
            Self::Remote(sender) => sender.max_message(),
        }
    }

    /// Waits until a session of the other node that ran at `heard` is over, or the endpoint is closed.
    pub(crate) async fn ended(&self, session: u64, heard: Instant) -> ErrorKind {
        match self {
            Self::Local(..) => std::future::pending().await,
            Self::Remote(sender) => {
                ErrorKind::of_request(sender.session_ended(session, heard).await)
            }
        }
    }
}

impl ReplyTo {
    /// Returns the time of a call's way here and back, which its deadline at this node leaves out.
    pub(crate) fn round_trip(&self) -> Duration {
        match self {
            Self::Local(_) => Duration::ZERO,
            Self::Remote(sender, _) => sender.base_round_trip(),
        }
    }

    /// Sends a short reply without waiting. If the queue to the peer is full, the endpoint sends it later.
    pub(crate) fn send_now(self, reply: Bytes) {
        match self {
            Self::Local(sender) => sender.send(reply).unwrap_or_default(),
            Self::Remote(sender, id) => {
                _ = sender.for_signals().send_or_drop(NamedKind::Reply(id), reply)
            }
        }
    }

    /// Reports that no reply will come. A caller that was only taken for failed still waits for one.
    pub(crate) fn report_dropped(&self) {
        if let Self::Remote(sender, id) = self {
            sender.report_dropped(*id);
        }
    }

    /// Returns why a reply of this length cannot be sent at all, if that is so.
    pub(crate) fn too_long(&self, len: usize) -> Option<Cause> {
        match self {
            Self::Remote(sender, _) if !sender.carries(len) => Some(too_long("reply", sender)),
            _ => None,
        }
    }

    /// Sends the reply to a call with this arrival and deadline. If it has to wait for room, returns its place in the queue.
    pub(crate) fn send(
        self,
        reply: Bytes,
        queues: &Arc<SendQueues>,
        call: Range<Instant>,
        unflushed: &mut Unflushed,
    ) -> Option<(Self, Queued)> {
        let Self::Remote(sender, id) = &self else {
            self.send_now(reply);
            return None;
        };
        let sent =
            queues.send(sender, Outgoing::Reply(*id, reply, call.start), call.end, unflushed);
        // A peer that was removed may return, and still wait.
        let queued = sent.inspect_err(|_| self.report_dropped()).ok()??;
        Some((self, queued))
    }
}

/// Returns the limit that a request or a reply has exceeded, with the advice that helps against it.
pub(crate) fn too_long(what: &str, sender: &NamedSender) -> Cause {
    let advice = "that the nodes allow; use a stream, or raise endpoint.max_message on both";
    let max = sender.max_message();
    Cause::new(format_args!("the {what} is too long for the {max} bytes {advice}"))
}
