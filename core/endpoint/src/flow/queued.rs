//! Messages as a queue holds them, and as a conn takes them out.

use bytes::Bytes;

use super::receipt::Receipt;
use crate::frame::{PAYLOAD_HEAD, Payload, encoded_payloads::EncodedPayloads};

/// One or several messages that follow each other in a queue.
#[derive(Debug)]
pub(crate) enum Queued {
    /// Short bulk messages.
    Encoded(EncodedPayloads),
    Single(Payload, Option<Receipt>),
}

impl Queued {
    /// Returns the message, if it was not copied.
    pub(crate) fn single(&self) -> Option<&Bytes> {
        match self {
            Self::Encoded(_) => None,
            Self::Single(payload, _) => Some(&payload.bytes),
        }
    }

    /// Returns the number of messages.
    pub(crate) fn count(&self) -> usize {
        match self {
            Self::Encoded(encoded) => encoded.count(),
            Self::Single(..) => 1,
        }
    }

    /// Returns the length of the messages with their heads, in bytes.
    pub(crate) fn len(&self) -> usize {
        match self {
            Self::Encoded(encoded) => encoded.len(),
            Self::Single(payload, _) => PAYLOAD_HEAD + payload.bytes.len(),
        }
    }
}
