//! Why a change of the state or a selector is refused.

use rumormill_gossip::Exclusion;

use crate::member_state::{MAX_KEY, MAX_TAG_NAME, MAX_TAG_VALUE};

/// Why the state of this node was not changed. None of the changes of the call has been applied.
#[derive(Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum StateError {
    /// The node has left.
    #[error("the node has left")]
    Closed,
    /// The cluster does not admit this node, so no member would get the change.
    #[error(transparent)]
    Excluded(Exclusion),
    /// The key is empty, too long or reserved.
    #[error(
        "'{key}' is no key of a state; write 1 to {MAX_KEY} bytes that do not begin with 'rumormill/'"
    )]
    InvalidKey {
        /// The key, shortened and escaped.
        key: Box<str>,
    },
    /// The name or the value of a tag is not allowed.
    #[error(
        "'{tag}' is no tag; write NAME=VALUE, with a name of 1 to {MAX_TAG_NAME} letters, digits and \
         '_-./', and a value of up to {MAX_TAG_VALUE} bytes without control characters"
    )]
    InvalidTag {
        /// The tag, shortened and escaped.
        tag: Box<str>,
    },
    /// The state would be larger than `state.max_size`, which is [`MAX_STATE`](crate::MAX_STATE) by default,
    /// or its tags would exceed 56 KiB.
    #[error(
        "the state would take {len} bytes, and the limits are 56 KiB for its tags and state.max_size (4 MiB \
         by default) for its other keys; remove some, or serve large data by a call or a stream"
    )]
    TooLarge {
        /// The bytes of all keys and values, and three more for each key.
        len: usize,
    },
}

rumormill_primitives::readable_debug!(StateError);

/// A text is no [`Selector`](crate::Selector).
#[derive(Clone, PartialEq, Eq, thiserror::Error)]
#[error(
    "'{term}' is no term of a selector; write NAME=VALUE, NAME!=VALUE, NAME or !NAME, with commas \
     between terms"
)]
#[non_exhaustive]
pub struct SelectorError {
    /// The term, shortened and escaped.
    pub term: Box<str>,
}

rumormill_primitives::readable_debug!(SelectorError);
