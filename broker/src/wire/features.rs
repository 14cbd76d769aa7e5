//! The features that a client or a broker names in the nonce of its first frame.

use super::NONCE;

/// Sets the bit of a feature in a random nonce.
pub(super) fn add(nonce: &mut [u8; NONCE], feature: u8) {
    nonce[MARK.len()] = of(nonce) | feature;
    nonce[..MARK.len()].copy_from_slice(MARK);
}

/// Returns the bits of the features in a nonce.
pub(super) fn of(nonce: &[u8; NONCE]) -> u8 {
    if nonce.starts_with(MARK) { nonce[MARK.len()] } else { 0 }
}

/// What a nonce begins with whose next byte has a bit for each feature.
const MARK: &[u8; 7] = b"rmbfeat";
