//! Credentials from the files of a certificate authority.

#[cfg(feature = "tls")]
mod load;

use std::path::PathBuf;

#[cfg(feature = "tls")]
pub use self::load::{
    SYSTEM_AUTHORITIES, read_authorities, read_certificate_key, read_certificates,
};

/// The files of a public key infrastructure, in PEM. With them, peers are verified by names that an
/// authority has certified, not by their nodes' keys.
// Complete: TLS needs these three files, and programs name them all.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PkiFiles {
    /// The certificates of the authorities that may have issued peers' certificates.
    pub ca: PathBuf,
    /// The certificate of this side, followed by those between it and the authority. Peers look for
    /// the name that they dial in it, and for any DNS name if this side dials.
    pub cert: PathBuf,
    /// The secret key of this side; only its owner may access the file.
    pub key: PathBuf,
}
