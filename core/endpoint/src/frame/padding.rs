//! The padding of probes.
//!
//! A wrapper or a tunnel may compress. Zeros would then pass a narrow path as a small packet.

/// Returns bytes that do not compress. The probes of a conn need different seeds, since a compressor may remember
/// earlier messages.
pub(crate) fn padding(seed: u64, len: usize) -> Vec<u8> {
    let mut bytes = vec![0; len];
    if len > 0 {
        blake3::Hasher::new().update(&seed.to_be_bytes()).finalize_xof().fill(&mut bytes);
    }
    bytes
}
