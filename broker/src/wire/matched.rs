//! What subscriptions to patterns and of groups exchange beside the frames of topics.

use std::sync::Arc;

use bytes::{Buf, BufMut, Bytes, BytesMut};

use super::{
    Malformed,
    client_frame::{KIND, put_name},
    cursor::name,
};
use crate::TopicName;

// Complete: the wire format fixes it.
/// A frame of a topic for a subscription to a pattern or of a group. Only clients that have such a
/// subscription get it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Matched<'a> {
    /// The subscription, as the Subscribe named it.
    pub subscription: &'a str,
    /// A Deliver or a Gap, which names the topic.
    pub frame: Bytes,
}

impl<'a> Matched<'a> {
    /// Returns whether a frame is one of these.
    pub fn is_kind_of(frame: &[u8]) -> bool {
        frame.first() == Some(&MATCHED)
    }

    /// Decodes a frame. The inner one is not copied, and not decoded.
    ///
    /// # Errors
    /// [`Malformed`].
    pub fn decode(frame: &'a Bytes) -> Result<Self, Malformed> {
        let mut rest = frame.clone();
        match rest.try_get_u8()? {
            MATCHED => Ok(Self { subscription: name(frame, &mut rest)?, frame: rest }),
            value => Err(Malformed::Value { what: KIND, value }),
        }
    }

    /// Encodes the frame.
    pub fn encode(&self) -> Bytes {
        [&*Self::head(self.subscription), &*self.frame].concat().into()
    }

    /// Returns what comes before the inner frame.
    pub fn head(subscription: &str) -> Bytes {
        let mut into = BytesMut::with_capacity(2 + subscription.len());
        into.put_u8(MATCHED);
        put_name(subscription, &mut into);
        into.freeze()
    }
}

// Complete: the wire format fixes it.
/// The name of a subscription to a pattern or of a group, where frames have the name of a topic: the
/// pattern, and the group after a space.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SubscriptionName<'a> {
    /// The whole name.
    pub text: &'a str,
    /// The pattern, or the name of a topic.
    pub pattern: TopicName,
    /// The group.
    pub group: Option<&'a str>,
}

impl<'a> SubscriptionName<'a> {
    /// Parses a name. Returns `None` for the plain name of a topic, and for invalid ones.
    pub fn parse(text: &'a str) -> Option<Self> {
        let (pattern, group) =
            text.split_once(' ').map_or((text, None), |(pattern, group)| (pattern, Some(group)));
        let pattern: TopicName = pattern.parse().ok()?;
        // Groups are named as topics are.
        let is_valid = match group {
            Some(group) => group.parse::<TopicName>().is_ok(),
            None => pattern.is_pattern(),
        };
        is_valid.then_some(Self { text, pattern, group })
    }

    /// Returns the whole name, which shares its memory with the pattern if it has no more than that.
    pub(crate) fn shared_text(&self) -> Arc<str> {
        if self.text == self.pattern.as_str() {
            self.pattern.shared_text()
        } else {
            self.text.into()
        }
    }

    /// Returns whether a text is no plain name of a topic, valid or not.
    pub(crate) fn is_like(text: &str) -> bool {
        text.split(['.', ' ']).any(|level| matches!(level, "*" | ">")) || text.contains(' ')
    }
}

const MATCHED: u8 = 0x8a;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn patterns_and_groups_are_no_plain_names() {
        for (text, group) in [("a.*", None), ("a.> g", Some("g")), ("a g.h", Some("g.h"))] {
            let name = SubscriptionName::parse(text).expect("a name");
            assert_eq!((name.text, name.group), (text, group));
        }
        for text in ["a", "a.b", "", " ", "a ", " g", "a  g", "a b c", "a.>.b"] {
            assert_eq!(SubscriptionName::parse(text), None, "{text:?}");
        }
    }
}
