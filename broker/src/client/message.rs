//! Messages with headers and a topic for replies.

use std::borrow::Cow;

use bytes::Bytes;

use super::headers::{HeaderError, Headers};
use crate::{TopicName, wire::Block};

/// A message for any topic, with headers and a topic for replies.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Message {
    pub(super) topic: TopicName,
    pub(super) reply_to: Option<TopicName>,
    pub(super) headers: Headers,
    pub(super) payload: Bytes,
}

impl Message {
    /// Creates a message without headers.
    pub fn new(topic: TopicName, payload: impl Into<Bytes>) -> Self {
        Self { topic, reply_to: None, headers: Headers::default(), payload: payload.into() }
    }

    /// Appends a header.
    ///
    /// # Errors
    /// [`HeaderError`].
    pub fn with_header(mut self, name: &str, value: &str) -> Result<Self, HeaderError> {
        self.headers.push(name, value)?;
        Ok(self)
    }

    /// Replaces the headers.
    pub fn with_headers(self, headers: Headers) -> Self {
        Self { headers, ..self }
    }

    /// Sets the topic to which subscribers may reply.
    pub fn with_reply_to(self, topic: TopicName) -> Self {
        Self { reply_to: Some(topic), ..self }
    }

    /// Returns the name that the frame has, and its block.
    pub(super) fn encode(&self) -> (Cow<'_, str>, Block) {
        let Self { topic, reply_to, headers, payload } = self;
        if reply_to.is_none() && headers.is_empty() {
            return (topic.as_str().into(), Block::of(payload));
        }
        let reply_to = reply_to.as_ref().map_or("", TopicName::as_str);
        (format!("{topic} {reply_to}").into(), Block::with_headers(headers.as_bytes(), payload))
    }
}
