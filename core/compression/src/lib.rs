//! The compression of calls, items and topics. See [`Compression`].
//!
//! A compressed payload consists of its decompressed length in four bytes, followed by one LZ4
//! block.
#![cfg_attr(docsrs, feature(doc_cfg))]

#[cfg(feature = "compression")]
mod encoder;

mod decoder;

pub use decoder::{ExpandError, expand, expanded_len};

/// Whether a node compresses what it sends in a protocol or a topic.
///
/// A `Call` or a `StreamCall` chooses it with its constant `COMPRESSION`. `Protocols::set_compression` chooses it by a
/// name, and `Topic::compression` for a topic. It pays on links that are slower than the processor, for text and other
/// repetitive data.
///
/// # Why it is off by default
///
/// Encryption does not hide the length of a message, and a compressed message is shorter the more its parts
/// resemble each other. An attacker who sees the traffic, and can get text into a message that also holds a secret,
/// can guess that secret piece by piece, as in the attacks CRIME and BREACH. So leave it off where secrets and
/// text from outside share a message. Consecutive messages of a topic are compressed together, and count as one here.
///
/// # What is compressed
///
/// Each request, reply and item is compressed by itself. It is sent as it is if it has less than 256 bytes, looks
/// random, or would not shrink by an eighth. Metadata, streams of bytes and the request of a `StreamCall` are never
/// compressed.
///
/// The size of a message and the quota of topics count the expanded bytes, so no larger message passes. Queues of
/// calls, send queues and flow-control windows count the compressed ones.
///
/// # Mixed clusters
///
/// Only the sender chooses, so nodes can turn it on and off in any order. Each node expands what it receives,
/// even if it was built without the cargo feature `compression`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum Compression {
    /// LZ4, which is fast, and typically shrinks JSON to a third. It needs the cargo feature `compression`.
    #[cfg(feature = "compression")]
    Lz4,
    /// No compression.
    #[default]
    Off,
}

impl Compression {
    /// Returns `head`, followed by the compressed `bytes`; `None` if they are better sent as they are.
    #[doc(hidden)]
    #[cfg_attr(not(feature = "compression"), expect(unused_variables, reason = "it is always off"))]
    pub fn compress(self, head: &[u8], bytes: &[u8]) -> Option<Vec<u8>> {
        match self {
            #[cfg(feature = "compression")]
            Self::Lz4 => encoder::compress(head, bytes),
            Self::Off => None,
        }
    }
}
