//! The configuration of a client.

use std::{sync::Arc, time::Duration};

use rumormill_endpoint::{Jitter, QueueLimits, Retry};
use rumormill_identity::SecretKey;
use rumormill_transport_api::{Expect, NodeId, Timeouts};

use super::Membership;

// Complete: programs build it with `..base`, which `#[non_exhaustive]` forbids.
/// The configuration of a client. Later versions add fields, so build one with `..ClientConfig::default()`.
#[derive(Clone, Debug)]
pub struct ClientConfig {
    /// The client's key. With `None`, the default, the client has the identity that the transport
    /// proves, if any. Transports that prove node ids themselves (`tls`, `quic`) use the registry's
    /// credentials and not this key.
    pub key: Option<SecretKey>,
    /// What the transport has to prove about the broker; nothing by default.
    pub expect: Expect,
    /// The node that the broker has to be, proven by the transport or by the broker's signature.
    /// An address can name its own, as in `tls://broker:4323?expect=node1…`.
    ///
    /// Over a transport that encrypts, the client has to verify the broker, except at a loopback address or
    /// `localhost`. With `None`, the default, that takes an authority or the hash of a certificate.
    pub expect_broker: Option<NodeId>,
    /// The limits for messages that wait to be sent, for all topics together; 65,536 messages and
    /// 16 MiB by default. Each message counts with 4 bytes more than its length. Messages beyond
    /// the limits are refused as [`Full`](crate::PublishError::Full).
    ///
    /// Calls that wait for room take only half of it for messages that the broker does not accept
    /// yet, so a full topic holds up no other.
    pub buffer: QueueLimits,
    /// Bytes of each subscription that may be in flight or unacked; 1 MiB by default, at least 1.
    /// After a reconnect the window is smaller, as long as messages of an earlier conn are unacked.
    pub window: u32,
    /// The length of the longest message that may be published, in bytes; 1 MiB by default. The
    /// broker has a limit of its own for each topic.
    pub max_message: usize,
    /// How long a message waits for others if there was nothing to send before it; 0 by default, at
    /// most a second is sensible. Messages that come while the transport is busy are sent together
    /// in any case. With a millisecond or two, [`publish`](crate::Publisher::publish) is cheaper in
    /// the worst case, since it wakes the writer less often. They add as much to the latency.
    pub linger: Duration,
    /// The timeouts of dials, of reads (the handshake and replies), and of writes.
    pub timeouts: Timeouts,
    /// How long a receipt may take. After that, its messages count as
    /// [`Uncertain`](crate::PublishError::Uncertain); 30 s by default.
    pub acknowledge: Duration,
    /// The back-off between attempts to reconnect, from 100 ms up to 5 s by default. The client
    /// tries until [`close`](crate::Client::close), whatever [`Retry::attempts`] says.
    pub retry: Retry,
    /// The node that names the brokers in place of the addresses, and whose key counts unless `key` is set.
    #[doc(hidden)]
    pub membership: Option<Arc<dyn Membership>>,
}

impl Default for ClientConfig {
    fn default() -> Self {
        let retry = Retry {
            attempts: u32::MAX,
            base: Duration::from_millis(100),
            cap: Duration::from_secs(5),
            jitter: Jitter::Half,
        };
        Self {
            key: None,
            expect: Expect::Any,
            expect_broker: None,
            buffer: QueueLimits { messages: 65_536, bytes: 16 << 20 },
            window: 1 << 20,
            max_message: 1 << 20,
            linger: Duration::ZERO,
            timeouts: Timeouts::default(),
            acknowledge: Duration::from_secs(30),
            retry,
            membership: None,
        }
    }
}

/// The options that a [`SubscribeBuilder`](crate::SubscribeBuilder) sets.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct SubscribeOptions {
    /// Bytes that may be in flight or unacked. With `None`, the default, [`ClientConfig::window`].
    /// With 1, each message is sent after the one before is acked.
    pub(super) window: Option<u32>,
    /// How messages of a queue are acked. With `None`, the topic must not be one.
    pub(super) ack_policy: Option<AckPolicy>,
}

/// How messages of a queue are acked. It has no effect for fanout topics.
///
/// There is no default, since only the program knows when a job is done.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum AckPolicy {
    /// A message is acked when the next one is asked for, unless the program has
    /// [nacked](crate::Subscription::nack) it by then. A program that reads ahead, or hands jobs to
    /// other tasks, loses jobs with this policy.
    Auto,
    /// The program calls [`ack`](crate::Subscription::ack) or [`nack`](crate::Subscription::nack)
    /// when a job has ended.
    Manual,
}
