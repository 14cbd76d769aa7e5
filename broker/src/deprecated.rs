//! Names of earlier releases, for programs that were written with them.

use rumormill_transport_api::NodeId;

use crate::{
    AckPolicy, Client, ConnectAttemptError, Delivery, DisconnectReason, OverflowPolicy,
    PublishAckFuture, Side, Stats, SubscribeError, SubscribeOptions, Subscription,
    SubscriptionEvent, TopicConfig, TopicName, Undelivered, UndeliveredRange, UndeliveredState,
    proof_digest,
    wire::{NONCE, RefusedWhy, StartAt},
};

/// [`ConnectAttemptError`].
#[doc(hidden)]
#[deprecated(note = "renamed to `ConnectAttemptError`")]
pub type GreetError = ConnectAttemptError;

/// [`SubscriptionEvent`].
#[doc(hidden)]
#[deprecated(note = "renamed to `SubscriptionEvent`")]
pub type Incoming = SubscriptionEvent;

/// [`UndeliveredRange`].
#[doc(hidden)]
#[deprecated(note = "renamed to `UndeliveredRange`")]
pub type Left = UndeliveredRange;

/// [`UndeliveredState`].
#[doc(hidden)]
#[deprecated(note = "renamed to `UndeliveredState`")]
pub type LeftState = UndeliveredState;

/// [`DisconnectReason`].
#[doc(hidden)]
#[deprecated(note = "renamed to `DisconnectReason`")]
pub type Lost = DisconnectReason;

/// [`OverflowPolicy`].
#[doc(hidden)]
#[deprecated(note = "renamed to `OverflowPolicy`")]
pub type Policy = OverflowPolicy;

/// [`Undelivered`].
#[doc(hidden)]
#[deprecated(note = "renamed to `Undelivered`")]
pub type Remainder = Undelivered;

/// [`AckPolicy`].
#[doc(hidden)]
#[deprecated(note = "renamed to `AckPolicy`")]
pub type Settle = AckPolicy;

/// [`PublishAckFuture`].
#[doc(hidden)]
#[deprecated(note = "renamed to `PublishAckFuture`")]
pub type Submitted = PublishAckFuture;

/// [`TopicConfig`].
#[doc(hidden)]
#[deprecated(note = "renamed to `TopicConfig`")]
pub type Topic = TopicConfig;

/// [`proof_digest`].
#[doc(hidden)]
#[deprecated(note = "renamed to `proof_digest`")]
pub fn proof(
    side: Side,
    client: Option<NodeId>,
    client_nonce: &[u8; NONCE],
    broker: Option<NodeId>,
    broker_nonce: &[u8; NONCE],
) -> [u8; 32] {
    proof_digest(side, client, client_nonce, broker, broker_nonce)
}

impl Client {
    /// [`subscribe_to`](Self::subscribe_to).
    ///
    /// # Errors
    /// [`SubscribeError`].
    #[doc(hidden)]
    #[deprecated(note = "use `subscribe_to(topic)`")]
    pub async fn subscribe(
        &self,
        topic: TopicName,
        options: SubscribeOptions,
    ) -> Result<Subscription, SubscribeError> {
        self.open_subscription(topic, None, None, options).await
    }

    /// [`subscribe_to`](Self::subscribe_to) with a [`start`](crate::SubscribeBuilder::start).
    ///
    /// # Errors
    /// [`SubscribeError`]. Patterns are refused: they begin with new messages.
    #[doc(hidden)]
    #[deprecated(note = "use `subscribe_to(topic).start(start)`")]
    pub async fn subscribe_from(
        &self,
        topic: TopicName,
        start: StartAt,
        options: SubscribeOptions,
    ) -> Result<Subscription, SubscribeError> {
        if topic.is_pattern() {
            return Err(SubscribeError::Refused(RefusedWhy::BadName));
        }
        self.open_subscription(topic, None, Some(start), options).await
    }

    /// [`subscribe_to`](Self::subscribe_to) with a [`group`](crate::SubscribeBuilder::group).
    ///
    /// # Errors
    /// [`SubscribeError`].
    #[doc(hidden)]
    #[deprecated(note = "use `subscribe_to(topic).group(group)`")]
    pub async fn subscribe_group(
        &self,
        topic: TopicName,
        group: TopicName,
        options: SubscribeOptions,
    ) -> Result<Subscription, SubscribeError> {
        self.open_subscription(topic, Some(&group), None, options).await
    }
}

impl Subscription {
    /// [`ack`](Self::ack).
    #[doc(hidden)]
    #[deprecated(note = "renamed to `ack`")]
    pub fn done(&mut self, delivery: &Delivery) {
        self.ack(delivery);
    }

    /// [`nack`](Self::nack).
    #[doc(hidden)]
    #[deprecated(note = "renamed to `nack`")]
    pub fn give_back(&mut self, delivery: &Delivery) {
        self.nack(delivery);
    }
}

impl Stats {
    /// [`SAMPLE_INTERVAL`](Self::SAMPLE_INTERVAL).
    #[doc(hidden)]
    #[deprecated(note = "renamed to `SAMPLE_INTERVAL`")]
    pub const SAMPLED: u32 = Self::SAMPLE_INTERVAL;
}

impl TopicName {
    /// [`MAX_LEN`](Self::MAX_LEN).
    #[doc(hidden)]
    #[deprecated(note = "renamed to `MAX_LEN`")]
    pub const LONGEST: usize = Self::MAX_LEN;
}

/// What [`wire`](crate::wire) had under other names.
pub(crate) mod wire {
    use crate::wire::{AckKind, BlockBuilder, BrokerFrame, ClientFrame};

    /// [`BrokerFrame`].
    #[doc(hidden)]
    #[deprecated(note = "renamed to `BrokerFrame`")]
    pub type Answer<'a> = BrokerFrame<'a>;

    /// [`BlockBuilder`].
    #[doc(hidden)]
    #[deprecated(note = "renamed to `BlockBuilder`")]
    pub type Blocks = BlockBuilder;

    /// [`ClientFrame`].
    #[doc(hidden)]
    #[deprecated(note = "renamed to `ClientFrame`")]
    pub type Request<'a> = ClientFrame<'a>;

    /// [`AckKind`].
    #[doc(hidden)]
    #[deprecated(note = "renamed to `AckKind`")]
    pub type Verdict = AckKind;

    /// [`LENGTH_PREFIX_LEN`](crate::wire::LENGTH_PREFIX_LEN).
    #[doc(hidden)]
    #[deprecated(note = "renamed to `LENGTH_PREFIX_LEN`")]
    pub const LENGTH: usize = crate::wire::LENGTH_PREFIX_LEN;

    /// [`MAX_TEXT_LEN`](crate::wire::MAX_TEXT_LEN).
    #[doc(hidden)]
    #[deprecated(note = "renamed to `MAX_TEXT_LEN`")]
    pub const LONGEST_TEXT: usize = crate::wire::MAX_TEXT_LEN;

    impl ClientFrame<'_> {
        /// [`MAX_RUNS`](Self::MAX_RUNS).
        #[doc(hidden)]
        #[deprecated(note = "renamed to `MAX_RUNS`")]
        pub const MOST_RUNS: usize = Self::MAX_RUNS;
    }
}
