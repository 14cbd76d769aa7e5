//! Topics of the cluster: named broadcasts that arrive in order.

use std::{
    fmt,
    sync::{Arc, atomic::Ordering::Relaxed},
};

use bytes::Bytes;
use rumormill_compression::Compression;
use rumormill_transport_api::excerpt;

use crate::{
    Exclusion, Gossip,
    driver::{
        internals::GossipInternals,
        subscription::{Decode, Subscription},
        topic_hub::TopicHub,
    },
    signed::batch::{Entry, MAX_TOPIC_NAME},
};

/// A topic of the cluster: what a member publishes reaches the subscribers on all members, its own
/// included.
///
/// The messages of each origin arrive in the order in which it published them, at most once. A
/// subscriber that misses some gets a [gap](crate::TopicGap) in their place.
///
/// The handle is cheap to clone, and does not keep the node running.
///
/// ```
/// # mod rumormill { pub use rumormill_gossip::{Topic, TopicEvent}; }
/// use rumormill::{Topic, TopicEvent};
///
/// # async fn example(topic: Topic) -> Result<(), Box<dyn std::error::Error>> {
/// let mut subscription = topic.subscribe();
/// topic.publish("user/42").await?;
/// while let Some(event) = subscription.recv().await {
///     match event {
///         TopicEvent::Message(message) => println!("{}: {:?}", message.origin, message.value),
///         TopicEvent::Gap(gap) => println!("{} messages were missed", gap.count),
///     }
/// }
/// # Ok(())
/// # }
/// ```
#[derive(Clone)]
pub struct Topic {
    name: Bytes,
    hub: Arc<TopicHub>,
    compression: Compression,
}

/// Why a topic cannot be used, or a message was not published. Nothing was sent.
#[derive(Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum TopicError {
    /// The value has no encoding.
    #[error("the value cannot be encoded: {reason}")]
    Encode {
        /// What the encoder reported.
        reason: Box<str>,
    },
    /// Membership has ended or is about to: the node was dropped, it leaves, or another process uses
    /// its key.
    #[error("membership has ended; start it again")]
    Ended,
    /// The cluster does not admit this node, so no member would get the message.
    #[error(transparent)]
    Excluded(Exclusion),
    /// The name is not allowed.
    #[error(
        "'{name}' is no name of a topic; write 1 to {MAX_TOPIC_NAME} ASCII characters without spaces, \
         as in 'invalidate/1'"
    )]
    InvalidName {
        /// The name, shortened and escaped.
        name: Box<str>,
    },
    /// The message is too long.
    #[error("a message of {len} bytes, {max} are the limit; send it in parts, or send its address")]
    TooLong {
        /// The bytes of the message.
        len: usize,
        /// The limit.
        max: usize,
    },
}

rumormill_primitives::readable_debug!(TopicError);

impl Gossip {
    /// Returns the topic with this name.
    ///
    /// # Errors
    /// [`TopicError::InvalidName`].
    pub fn topic(&self, name: &str) -> Result<Topic, TopicError> {
        let is_valid = (1..=MAX_TOPIC_NAME).contains(&name.len())
            && name.bytes().all(|byte| byte.is_ascii_graphic());
        if !is_valid {
            return Err(TopicError::InvalidName { name: excerpt(name).into() });
        }
        let name = Bytes::copy_from_slice(name.as_bytes());
        Ok(Topic { name, hub: Arc::clone(&self.topics), compression: Compression::Off })
    }

    /// Waits until this node knows how far the topics of the members that it has joined have come, for a
    /// few seconds at most. From then on, a subscription gets each message that is published, or a gap.
    /// Cancel-safe.
    pub async fn topics_ready(&self) {
        self.topics.watermarks_settled().await;
        self.topics.is_promised.store(true, Relaxed);
    }
}

impl GossipInternals<'_> {
    /// Whether a [leave](Gossip::leave) has reached its timeout before the members confirmed all topic
    /// messages of this node. It is false until the leave has ended.
    pub fn has_undelivered_topics(&self) -> bool {
        self.topics.has_undelivered.load(Relaxed)
    }
}

impl Topic {
    /// Its name.
    pub fn name(&self) -> &str {
        str::from_utf8(&self.name).expect("invariant: the name is ASCII")
    }

    /// Sets whether the messages that this handle publishes are compressed. Subscribers and forwarders need no
    /// setting. [`Compression`] says why it is off by default.
    ///
    /// ```
    /// # mod rumormill { pub use rumormill_gossip::Compression; }
    /// # #[cfg(feature = "compression")]
    /// # async fn example(node: rumormill_gossip::Gossip) -> Result<(), Box<dyn std::error::Error>> {
    /// use rumormill::Compression;
    ///
    /// let reports = node.topic("reports/1")?.compression(Compression::Lz4);
    /// reports.publish("all is well\n".repeat(1000)).await?;
    /// # Ok(())
    /// # }
    /// ```
    #[must_use]
    pub fn compression(mut self, compression: Compression) -> Self {
        self.compression = compression;
        self
    }

    /// Publishes a message. Waits while the node has used up its quota, which all its topics share, and
    /// while its uplink is full: the links to all members that it sends to have a backlog. It never waits for
    /// a subscriber. For a single member that cannot keep up, it waits for up to 16 round trips, since that
    /// member may only be far away.
    ///
    /// # Errors
    /// [`TopicError::Ended`], [`TopicError::Excluded`] and [`TopicError::TooLong`].
    ///
    /// # Cancel safety
    /// Dropping the future leaves open whether the message was published.
    pub async fn publish(&self, message: impl Into<Bytes>) -> Result<(), TopicError> {
        let Self { name, hub, compression } = self;
        hub.queue
            .push(Entry { topic: name.clone(), payload: message.into(), compression: *compression })
            .await
    }

    /// Subscribes to the messages that arrive from now on.
    pub fn subscribe(&self) -> Subscription {
        self.subscribe_with(|bytes, _| Ok(bytes), 0)
    }

    pub(super) fn subscribe_with<T>(&self, decode: Decode<T>, max_depth: u16) -> Subscription<T> {
        let queue = self.hub.subscribe(self.name.clone());
        Subscription::new(queue, Arc::clone(&self.hub), decode, max_depth)
    }
}

impl fmt::Debug for Topic {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Topic").field(&self.name()).finish()
    }
}
