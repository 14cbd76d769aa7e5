//! The identity of a node: its Ed25519 key, the files that contain it, and the certificates that
//! prove it.
//!
//! A node is identified by its key: [`SecretKey::node`] returns the
//! [`NodeId`](rumormill_transport_api::NodeId) that other nodes know it by. A new key is a new
//! node.
//!
//! ```
//! # mod rumormill { pub use rumormill_identity as identity; }
//! use rumormill::identity::SecretKey;
//!
//! # fn main() -> Result<(), Box<dyn std::error::Error>> {
//! # let dir = tempfile::tempdir()?;
//! # let path = dir.path().join("node.key");
//! let key = SecretKey::generate();
//! key.save(&path)?; // readable by its owner alone; an existing file is never overwritten
//! assert_eq!(SecretKey::load(&path)?.node(), key.node());
//! # Ok(())
//! # }
//! ```
//!
//! A program signs messages of its own with [`SecretKey::sign_message`], and verifies them with
//! [`SignedMessage::verify`].
//!
//! The feature `tls` adds what encrypting transports need: credentials that are loaded from the
//! files of a certificate authority, and the module `tls`, with which both sides of a handshake
//! verify each other. Without the feature, no TLS code is compiled. With it, you also need a crypto
//! provider: the feature `ring`, which is the default, or `aws-lc-rs`.
#![cfg_attr(docsrs, feature(doc_cfg))]

#[doc(hidden)]
pub mod ml_kem;
mod secret_key;
mod signature;
mod signed_message;
mod timestamp;

mod error;
mod file_watch;
mod key_file;
mod private_file;
#[cfg(any(windows, test))]
mod sddl;
#[cfg(windows)]
#[doc(hidden)]
pub mod windows_access;

mod certificate;
mod expiry;
mod pki;
#[cfg(feature = "tls")]
pub mod tls;
#[doc(hidden)]
pub mod x509;

pub use error::{Error, Result};
pub use pki::PkiFiles;
#[cfg(feature = "tls")]
pub use pki::{SYSTEM_AUTHORITIES, read_authorities, read_certificate_key, read_certificates};
pub use secret_key::SecretKey;
pub use signature::{PublicKey, Purpose, SIGNATURE_LEN, Side};
pub use signed_message::{SignedMessage, VerifyError};
pub use timestamp::{ClockDifference, Timestamp};

// For the other crates of rumormill.
#[doc(hidden)]
pub use self::{
    expiry::{Expiring, ExpiryMonitor, ExpiryWarning, Validity},
    file_watch::{FileVersion, FileWatch},
    key_file::read_secret_text,
};
