//! The configuration of a broker.

use std::{collections::BTreeMap, time::Duration};

use rumormill_transport_api::{NodeId, PeerIdentity};

use crate::{Backoff, TopicName, wire::encoded_len};

// Complete: programs build it with `..base`, which `#[non_exhaustive]` forbids.
/// The topics and limits of a broker. Later versions add fields, so build one with `..Config::default()`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Config {
    /// The topics. If a name is a pattern, such as `orders.>`, the topics that it covers begin when a
    /// client publishes or subscribes to them, and may end when they are not used any more. If there
    /// are several entries for a topic, that with its name counts, or the most specific pattern.
    /// Where two patterns overlap and neither is a part of the other, only clients that both list have
    /// access.
    pub topics: BTreeMap<TopicName, TopicConfig>,
    /// The limits of the whole broker.
    pub limits: Limits,
}

// Complete: programs build it with `..base`, which `#[non_exhaustive]` forbids.
/// The limits of a whole broker, and how it writes. Later versions add fields, so build one with
/// `..Limits::default()`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    /// The maximum number of conns at once, 1 to 1,000,000; 65,536 by default. Further ones are
    /// refused, or take the place of a conn that has not finished its handshake within a second.
    pub max_conns: usize,
    /// The maximum number of subscriptions of one conn, 1 to 100,000,000; 1,000,000 by default.
    /// Further ones are refused.
    pub max_subscriptions: usize,
    /// Bytes of messages that the broker holds in all; 256 MiB by default. A message counts once,
    /// however many subscribers wait for it. Messages beyond the limit are refused. In addition,
    /// topics that clients create may take a quarter of it, and subscriptions to patterns, of groups
    /// and of NATS clients three quarters. Unless it is set below the default, they may take at least
    /// 1.25 GiB, which holds a million.
    pub memory: usize,
    /// How long a client may send nothing, and how long its transport may accept no bytes, before
    /// the conn is cut; 30 s by default, at least 100 ms. Clients send something three times as
    /// often.
    pub idle: Duration,
    /// How long the handshake of a client may take; 5 s by default.
    pub handshake: Duration,
    /// Bytes that one conn may publish to one topic before the broker grants more; 1 MiB by
    /// default, at least the longest message of any topic. While the topic is full and blocks,
    /// messages beyond the window are refused. Those with receipts have eight windows, as long as
    /// about 28 % of `memory` is free.
    pub publish_window: usize,
    /// Control frames, such as receipts, refusals and credit, that may wait for one conn, 16 to
    /// 1,000,000; 4,096 by default. While there are more, the broker does not read from the conn.
    pub channel_capacity: usize,
    /// The maximum number of messages in one write, 1 to 1,000,000; 8,192 by default.
    pub batch_size: usize,
    /// How long a write waits for its batch to fill, 0 to 1 s. With 0, the default, it does not
    /// wait. Messages that come while the transport is busy are sent together in any case.
    pub flush_interval: Duration,
}

// Complete: programs build it with `..base`, which `#[non_exhaustive]` forbids.
/// The configuration of a topic. Later versions add fields, so build one with `..TopicConfig::default()`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TopicConfig {
    /// Whether a message goes to all subscribers or to one. It cannot change while the broker runs:
    /// remove the topic first.
    pub routing: Routing,
    /// Messages that may be queued for one subscriber ([`Routing::Fanout`]) or for all together
    /// ([`Routing::Queue`]), 1 to 16,777,216; 65,536 by default. Unless a queue drops its oldest
    /// messages, those in their back-off may take as much room again.
    pub max_messages: usize,
    /// Bytes of those messages; 16 MiB by default, at least `max_message_size`.
    pub max_bytes: usize,
    /// The length of the longest message in bytes; 1 MiB by default. Longer ones are refused.
    pub max_message_size: usize,
    /// What happens when one of those limits is reached. The default depends on the routing.
    pub policy: OverflowPolicy,
    /// How long one subscriber may block a topic before it is disconnected; 5 s by default.
    pub block_timeout: Duration,
    /// How long a consumer of a queue may take to ack a message before it is redelivered to another
    /// one, from when its program takes the message; 30 s by default.
    pub ack_timeout: Duration,
    /// How often programs may take a message of a queue before it is given up. A run does not count if a
    /// broken consumer is the likely cause of its failure.
    ///
    /// With 0, the default, no message is dropped. After five deliveries, or after all delays of a longer
    /// [`backoff`](Self::backoff), it goes to `dead_letter` or is [parked](crate::ParkedJob).
    pub max_deliveries: u8,
    /// The topic of this broker that gets messages after their last delivery; none by default. If it has no room
    /// for a message or would deliver it to no subscriber, that message is parked.
    pub dead_letter: Option<TopicName>,
    /// How long a queue waits before it delivers a message again.
    pub backoff: Backoff,
    /// Which messages a fanout topic keeps for later subscribers; by default none.
    pub retention: Retention,
    /// Whether a queue admits consumers that never ack, which NATS clients are; `false` by default. A
    /// message is done once it is written to their connection, so a crash loses all that they were sent.
    pub allow_unacked: bool,
    /// Which clients may publish; by default the [trusted](Access::Trusted) ones.
    pub publish: Access,
    /// Which clients may subscribe, with the same default. A dead-letter topic without a list admits only
    /// the clients that all its queues list.
    pub subscribe: Access,
    /// Further clients that may subscribe to a fanout topic, but only as members of a group. They have no
    /// effect unless `subscribe` lists its clients.
    pub groups: Vec<GroupPermission>,
}

/// The messages that a fanout topic keeps in memory for later subscribers. The default keeps none.
///
/// They count for [`Limits::memory`]. When more than three quarters of it are used, they give way to new
/// messages, beginning with the topics that keep the most.
///
/// ```
/// # use rumormill_broker::TopicConfig;
/// let mut prices = TopicConfig::default();
/// prices.retention.messages = 1;
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Retention {
    /// The number of messages, at most [`TopicConfig::max_messages`].
    pub messages: usize,
    /// Their bytes, at most [`TopicConfig::max_bytes`], which is the default.
    pub bytes: usize,
    /// How long a message is kept; for ever by default.
    pub max_age: Option<Duration>,
}

impl Default for Retention {
    fn default() -> Self {
        Self { messages: 0, bytes: usize::MAX, max_age: None }
    }
}

// Complete: a message goes to all subscribers or to one.
/// Which subscribers get a message.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Routing {
    /// All of them, in the order of the topic.
    #[default]
    Fanout,
    /// One of them. The message is redelivered until a consumer acks it.
    Queue,
}

// Complete: a full topic waits, disconnects, or drops a message at one of its ends.
/// What happens to a message for which there is no room.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum OverflowPolicy {
    /// [`Block`](Self::Block) for a queue, and [`DropOldest`](Self::DropOldest) for a fanout topic.
    #[default]
    Auto,
    /// Publishers wait until there is room, or until the slow subscriber is disconnected.
    Block,
    /// Slow subscribers are disconnected. A queue refuses the message instead.
    Disconnect,
    /// The oldest messages are dropped. The subscriber gets a gap.
    DropOldest,
    /// The message is dropped, and the subscriber gets a gap. A queue refuses the message instead.
    DropNewest,
}

// Complete: a topic admits the trusted clients, all of them, or those of a list.
/// Which clients may publish or subscribe to a topic.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Access {
    /// The clients that the operator has named in some way:
    ///
    /// - local ones, unless the broker has accounts. They use a local transport, or both ends of their
    ///   connection are on the loopback. A listener for browsers has none;
    /// - holders of an account, or of a certificate from the authority of their listener;
    /// - live members of the cluster whose node hosts the broker, and holders of the broker's own key;
    /// - the hub of the uplink.
    #[default]
    Trusted,
    /// All clients that can connect.
    Anybody,
    /// Clients that one of these entries names. With an empty list, no client.
    Only(Vec<Principal>),
    /// Clients that each of these admits. The broker derives this where several entries restrict a topic.
    #[doc(hidden)]
    All(Vec<Self>),
}

// Complete: a node has to show each one in its configuration.
/// An entry of an access list: an identity that a transport or a signature can prove, or the trusted clients.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Principal {
    /// The node with this key.
    Node(NodeId),
    /// The holder of a certificate for this name, from an authority that the transport trusts.
    Name(Box<str>),
    /// A process of this user, over a Unix socket.
    Uid(u32),
    /// A process with this primary group, over a Unix socket.
    Gid(u32),
    /// Any [trusted](Access::Trusted) client.
    Trusted,
}

/// Lets a client subscribe to a fanout topic as a member of one group, although
/// [`TopicConfig::subscribe`] does not list it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub struct GroupPermission {
    /// The client.
    pub client: Principal,
    /// The name of the group. Wildcards have no meaning in it.
    pub group: Box<str>,
}

impl GroupPermission {
    /// Returns the permission of a client for a group.
    pub fn new(client: Principal, group: &str) -> Self {
        Self { client, group: group.into() }
    }
}

impl TopicConfig {
    /// Returns the configuration of a queue that drops no message that it has accepted for lack of
    /// room: while it is full, its publishers wait.
    pub fn queue() -> Self {
        Self { routing: Routing::Queue, ..Self::default() }
    }

    /// Returns after how many deliveries a message of a queue is parked or given up.
    pub(crate) fn deliveries(&self) -> u16 {
        let with_all_delays = u16::try_from(self.backoff.delays().len() + 1).unwrap_or(u16::MAX);
        match self.max_deliveries {
            0 => with_all_delays.max(DEFAULT_DELIVERIES),
            max => max.into(),
        }
    }

    /// Returns the policy that applies, which is never [`OverflowPolicy::Auto`].
    pub fn effective_policy(&self) -> OverflowPolicy {
        match (self.policy, self.routing) {
            (OverflowPolicy::Auto, Routing::Fanout) => OverflowPolicy::DropOldest,
            (OverflowPolicy::Auto, Routing::Queue) => OverflowPolicy::Block,
            (chosen, _) => chosen,
        }
    }
}

impl Limits {
    /// Returns the length of the longest frame between a broker and its clients, in bytes. The
    /// transports at which it listens have to carry frames of this length.
    pub fn max_frame(&self) -> usize {
        self.initial_credit().saturating_add(MAX_HEADER_LEN)
    }

    /// Returns the bytes that topics may take that clients create by naming them.
    pub(crate) fn topic_memory(&self) -> usize {
        self.memory / 4
    }

    /// Returns the bytes that subscriptions to patterns, of groups and of NATS clients may take.
    pub(crate) fn subscription_memory(&self) -> usize {
        let share = self.memory - self.topic_memory();
        // An operator who has lowered the memory has a small machine.
        if self.memory < DEFAULT_MEMORY { share } else { share.max(MIN_SUBSCRIPTION_MEMORY) }
    }

    /// Returns the bytes of blocks that a conn may publish to a topic before it gets more credit.
    /// One message of the maximum length always fits.
    pub(crate) fn initial_credit(&self) -> usize {
        encoded_len(self.publish_window)
    }
}

impl Access {
    /// Returns whether a client with these proven identities is admitted by any broker. Whether a client is
    /// [trusted](Self::Trusted) depends on more than these.
    pub fn admits(&self, proofs: &[PeerIdentity]) -> bool {
        self.admits_client(proofs, false)
    }

    pub(crate) fn admits_client(&self, proofs: &[PeerIdentity], is_trusted: bool) -> bool {
        match self {
            Self::All(each) => each.iter().all(|access| access.admits_client(proofs, is_trusted)),
            Self::Anybody => true,
            Self::Only(listed) => listed
                .iter()
                .any(|who| is_trusted && *who == Principal::Trusted || who.is_proven_by(proofs)),
            Self::Trusted => is_trusted,
        }
    }

    /// Returns whether it matters here that a client is trusted.
    #[doc(hidden)]
    pub fn depends_on_trust(&self) -> bool {
        match self {
            Self::All(each) => each.iter().any(Self::depends_on_trust),
            Self::Anybody => false,
            Self::Only(listed) => listed.contains(&Principal::Trusted),
            Self::Trusted => true,
        }
    }
}

impl Principal {
    fn is_proven_by(&self, proofs: &[PeerIdentity]) -> bool {
        proofs.iter().any(|proof| match (self, proof) {
            (Self::Node(wanted), PeerIdentity::Node(node)) => wanted == node,
            (Self::Name(wanted), PeerIdentity::Name(name)) => wanted.eq_ignore_ascii_case(name),
            (Self::Uid(wanted), PeerIdentity::Process { uid, .. }) => wanted == uid,
            (Self::Gid(wanted), PeerIdentity::Process { gid, .. }) => wanted == gid,
            _ => false,
        })
    }
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            max_conns: 65_536,
            max_subscriptions: 1_000_000,
            memory: DEFAULT_MEMORY,
            idle: Duration::from_secs(30),
            handshake: Duration::from_secs(5),
            publish_window: 1 << 20,
            channel_capacity: 4_096,
            batch_size: 8_192,
            flush_interval: Duration::ZERO,
        }
    }
}

impl Default for TopicConfig {
    fn default() -> Self {
        Self {
            routing: Routing::default(),
            max_messages: 65_536,
            max_bytes: 16 << 20,
            max_message_size: 1 << 20,
            policy: OverflowPolicy::default(),
            block_timeout: Duration::from_secs(5),
            ack_timeout: Duration::from_secs(30),
            max_deliveries: 0,
            dead_letter: None,
            backoff: Backoff::default(),
            retention: Retention::default(),
            allow_unacked: false,
            publish: Access::default(),
            subscribe: Access::default(),
            groups: Vec::new(),
        }
    }
}

const DEFAULT_DELIVERIES: u16 = 5;
const DEFAULT_MEMORY: usize = 256 << 20;
/// Room for a million subscriptions with names of up to 100 bytes.
const MIN_SUBSCRIPTION_MEMORY: usize = 1_280 << 20;
/// An upper bound for what comes before the block of a frame, in bytes.
const MAX_HEADER_LEN: usize = 512;
