//! Files with keys and certificates in PEM.

use std::io::Write;

use rumormill_identity::{SecretKey, read_certificate_key, read_certificates};
use tempfile::NamedTempFile;

use crate::addresses::check_text;

/// Reads a file as the key of a node, as certificates, and as the key of a certificate.
///
/// # Panics
/// If an error could control a terminal.
pub fn key_files(input: &[u8]) {
    let mut file = NamedTempFile::new().expect("invariant: there is room for a temporary file");
    file.write_all(input).expect("invariant: there is room for a temporary file");
    let errors = [
        SecretKey::load(file.path()).err(),
        read_certificates(file.path()).err(),
        read_certificate_key(file.path()).err(),
    ];
    errors.into_iter().flatten().for_each(|error| check_text(&error.to_string()));
}
