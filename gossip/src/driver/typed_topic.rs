//! Topics with serde types, encoded by postcard.

use std::{fmt, marker::PhantomData};

use bytes::Bytes;
use serde::{Serialize, de::DeserializeOwned};

use crate::{Subscription, Topic, TopicError};

/// A [`Topic`] whose messages are values of one type.
///
/// The encoding is postcard, which has no names of fields. So a changed type needs a new version in the
/// name of the topic. A subscriber gets a [gap](crate::GapCause::Undecodable) for a message that it
/// cannot decode.
pub struct TypedTopic<T> {
    topic: Topic,
    value: PhantomData<fn(T) -> T>,
}

impl Topic {
    /// Returns this topic for values of the type `T`, as in `node.topic("prices/1")?.typed::<Price>()`.
    pub fn typed<T: Serialize + DeserializeOwned>(self) -> TypedTopic<T> {
        TypedTopic { topic: self, value: PhantomData }
    }
}

impl<T: Serialize + DeserializeOwned> TypedTopic<T> {
    /// Its name.
    pub fn name(&self) -> &str {
        self.topic.name()
    }

    /// Publishes a value, as [`Topic::publish`] does.
    ///
    /// # Errors
    /// [`TopicError::Encode`], and those of [`Topic::publish`].
    pub async fn publish(&self, value: &T) -> Result<(), TopicError> {
        let bytes = postcard::to_allocvec(value)
            .map_err(|error| TopicError::Encode { reason: error.to_string().into() })?;
        self.topic.publish(bytes).await
    }

    /// Subscribes to the values that arrive from now on.
    pub fn subscribe(&self) -> Subscription<T> {
        self.topic.subscribe_with(decode)
    }
}

impl<T> Clone for TypedTopic<T> {
    fn clone(&self) -> Self {
        Self { topic: self.topic.clone(), value: PhantomData }
    }
}

impl<T> fmt::Debug for TypedTopic<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("TypedTopic").field(&self.topic.name()).finish()
    }
}

/// Refuses bytes behind the value, which show that the origin has another type.
fn decode<T: DeserializeOwned>(bytes: Bytes) -> Option<T> {
    let (value, rest) = postcard::take_from_bytes(&bytes).ok()?;
    rest.is_empty().then_some(value)
}
