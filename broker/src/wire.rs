//! The frames between broker and client. Each message of a conn is one frame.
//!
//! docs/reference/wire.md has the layouts and test vectors. All numbers are big-endian. A name is one byte of
//! length and that many bytes of UTF-8. A *block* is a sequence of messages, each with four bytes
//! of length before it. Publishers make the blocks, and subscribers get them whole or split between
//! messages.
//!
//! Frames name topics by name. Numbers would save a few bytes in a frame of many messages, but
//! every client would need a table that a reload changes.

mod block;
mod broker_frame;
mod client_frame;
mod cursor;
mod features;
mod handover;
mod matched;
mod pull;
mod reason;

#[cfg(feature = "nats")]
pub(crate) use self::block::Original;
pub(crate) use self::block::{Annotation, encoded_len, fitting, lengths, message_at};
pub(crate) use self::handover::{Continue, MOVED, Succession};
pub use self::{
    block::{Block, BlockBuilder},
    broker_frame::{BrokerFrame, Deliver, Subscribed, Welcome},
    client_frame::{AckKind, ClientFrame, Hello, Publish, Resume, StartAt, Subscribe},
    cursor::Malformed,
    matched::{Matched, SubscriptionName},
    pull::{InProgress, Pull, PullStart, PullState, Recall},
    reason::{EndReason, GapReason, RefusedWhy},
};

/// The first four bytes of a Hello: the protocol and its version.
pub const MAGIC: [u8; 4] = *b"rmb1";

/// The length in bytes of a nonce, of a node id, and of half a signature.
pub const NONCE: usize = 32;

/// Bytes of the length before each message of a block.
pub const LENGTH_PREFIX_LEN: usize = 4;

/// The maximum length in bytes of a text for people. Longer ones are cut.
pub const MAX_TEXT_LEN: usize = 256;

/// How many publish windows of blocks with receipts a conn may have in flight to a topic. With the
/// default window, that is more than TCP has by default, so it does not slow a long path down.
pub(crate) const MAX_RECEIPT_WINDOWS: u64 = 8;
