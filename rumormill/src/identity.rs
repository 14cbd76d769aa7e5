//! The identity of a node: its Ed25519 key, the file that contains it, and the messages that it signs.
//!
//! A node is identified by its key, so a new key is a new node.
//!
//! ```
//! use rumormill::identity::{SecretKey, SignedMessage};
//!
//! let key = SecretKey::generate();
//! let signed = key.sign_message("my-protocol/1", b"hello");
//! assert_eq!(SignedMessage::verify("my-protocol/1", &signed)?.signer, key.node());
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```

#[cfg(feature = "identity")]
pub mod tls;

pub use rumormill_identity::{
    ClockDifference, Error, PkiFiles, PublicKey, Purpose, Result, SecretKey, Side, SignedMessage,
    Timestamp, VerifyError,
};
