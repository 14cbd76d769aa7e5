//! Topics with serde types.

use std::{fmt, marker::PhantomData};

use rumormill_codec::Codec;
use serde::{Serialize, de::DeserializeOwned};

use crate::{Subscription, Topic, TopicError, driver::subscription::Decode};

/// A [`Topic`] whose messages are values of one type.
///
/// Its [codec](Self::codec) decides how the type may change; any other change needs a new version in the name
/// of the topic. A subscriber gets a [gap](crate::GapCause::Undecodable) for a message that it cannot
/// decode, and logs the cause.
pub struct TypedTopic<T> {
    topic: Topic,
    codec: Codec,
    max_depth: u16,
    value: PhantomData<fn(T) -> T>,
}

impl Topic {
    /// Returns this topic for values of the type `T`, as in `node.topic("prices/1")?.typed::<Price>()`.
    pub fn typed<T: Serialize + DeserializeOwned>(self) -> TypedTopic<T> {
        TypedTopic {
            topic: self,
            codec: Codec::default(),
            max_depth: Codec::DEFAULT_MAX_DEPTH,
            value: PhantomData,
        }
    }
}

impl<T: Serialize + DeserializeOwned> TypedTopic<T> {
    /// Sets the encoding of the values. All members have to choose the same.
    #[must_use]
    pub fn codec(mut self, codec: Codec) -> Self {
        self.codec = codec;
        self
    }

    /// Sets how many [levels](Codec#limits) a value may have; 128 by default. More levels need a larger stack.
    #[must_use]
    pub fn max_depth(mut self, max_depth: u16) -> Self {
        self.max_depth = max_depth;
        self
    }

    /// Its name.
    pub fn name(&self) -> &str {
        self.topic.name()
    }

    /// Publishes a value, as [`Topic::publish`] does.
    ///
    /// # Errors
    /// [`TopicError::Encode`], and those of [`Topic::publish`].
    pub async fn publish(&self, value: &T) -> Result<(), TopicError> {
        let bytes = self
            .codec
            .with_max_depth(self.max_depth)
            .encode(value, Vec::new())
            .map_err(|error| TopicError::Encode { reason: error.to_string().into() })?;
        self.topic.publish(bytes).await
    }

    /// Subscribes to the values that arrive from now on.
    pub fn subscribe(&self) -> Subscription<T> {
        let decode: Decode<T> = match self.codec {
            Codec::Json => |bytes, max_depth| decode(Codec::Json, max_depth, &bytes),
            Codec::MessagePack => |bytes, max_depth| decode(Codec::MessagePack, max_depth, &bytes),
            Codec::Postcard => |bytes, max_depth| decode(Codec::Postcard, max_depth, &bytes),
            _ => |bytes, max_depth| decode(Codec::MarkedMessagePack, max_depth, &bytes),
        };
        self.topic.subscribe_with(decode, self.max_depth)
    }
}

impl<T> Clone for TypedTopic<T> {
    fn clone(&self) -> Self {
        Self { topic: self.topic.clone(), ..*self }
    }
}

impl<T> fmt::Debug for TypedTopic<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("TypedTopic").field(&self.topic.name()).finish()
    }
}

#[inline]
fn decode<T: DeserializeOwned>(codec: Codec, max_depth: u16, bytes: &[u8]) -> Result<T, String> {
    codec.with_max_depth(max_depth).decode(bytes).map_err(|error| error.to_string())
}
