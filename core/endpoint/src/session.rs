//! Session keys: two nodes agree on them when they meet, and encrypt their frames with them.
//!
//! The [`exchange`] authenticates both nodes and has a [`SessionKey`] as its result, which belongs
//! to this pair of sessions and serves all conns between them. Nothing here does I/O, and time is
//! an argument. Only the ephemeral keys come from the system's randomness, never from a seed.
//! docs/reference/wire.md specifies the messages, with test vectors. dev/handshake/ has a model of the
//! exchange, which has to change with it.

pub mod exchange;
mod key;
mod ring;
mod schedule;
mod sequence;

pub use key::{EncryptedHead, SessionKey};
pub(crate) use ring::{CachedKey, KeyRing, RENEWAL_INTERVAL};
pub use schedule::Cipher;
pub use sequence::{Position, Sequence};

pub use crate::clock::Moment;
