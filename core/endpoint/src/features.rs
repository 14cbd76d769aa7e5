//! The features of a node: the parts of the protocol that it understands.

use std::fmt;

/// A set of features.
///
/// Nodes of several versions form one cluster, and an older node refuses a whole frame for one payload
/// that it does not know. So a node sends a new kind of message only to a peer that has its feature,
/// and accepts it from all.
///
/// The handshake owns this fact: both nodes state their features in it, under their signatures, and
/// each connection follows what its own handshake says. A member's record has a copy, for decisions
/// about members to which there is no connection.
///
/// A new feature needs a constant with the next bit, a place in [`SUPPORTED`](Self::SUPPORTED), and a row in
/// docs/reference/wire.md. Handshakes and records then carry it. A bit is never used again.
#[derive(Clone, Copy, Default, PartialEq, Eq, Hash)]
pub struct Features(u64);

impl Features {
    /// No feature.
    pub const NONE: Self = Self(0);
    /// The member keeps streams to others and passes alerts on, so that crashes are known at once. A member that
    /// has turned that off leaves this out of its record.
    pub const CRASHES: Self = Self(1 << 8);
    /// The peer is a client, which only calls the members. This is a role, so it is not among
    /// [`SUPPORTED`](Self::SUPPORTED).
    pub const IS_CLIENT: Self = Self(1 << 12);
    /// The member accepts topic messages at the default quota. One with a lower quota leaves this out of its record.
    pub const HIGH_QUOTA: Self = Self(1 << 17);
    /// In the list that a client gets, the member has found itself degraded. This is a condition, so it is not
    /// among [`SUPPORTED`](Self::SUPPORTED).
    pub const IS_DEGRADED: Self = Self(1 << 20);
    /// The node adds ML-KEM-768 to the exchange of a session key.
    pub const POST_QUANTUM: Self = Self(1 << 35);
    /// The node has conns only with peers that have shown a certificate, so it relays for no others. This is a
    /// setting, so it is not among [`SUPPORTED`](Self::SUPPORTED).
    pub const REQUIRES_MUTUAL_TLS: Self = Self(1 << 36);
    /// The features that each offer of version 0.14 has, whatever its options are. A handshake refuses a peer that
    /// lacks one of them. A record may have fewer.
    pub const REQUIRED: Self = Self(0x7_feef_efff);
    /// All features of this version.
    pub const SUPPORTED: Self = Self::REQUIRED.union(Self::POST_QUANTUM);
    const KNOWN: Self = Self::SUPPORTED
        .union(Self::IS_CLIENT)
        .union(Self::IS_DEGRADED)
        .union(Self::REQUIRES_MUTUAL_TLS);

    /// Whether the set has all of `other`.
    #[must_use]
    pub const fn contains(self, other: Self) -> bool {
        self.0 & other.0 == other.0
    }

    /// Returns the features that are in either set.
    #[must_use]
    pub const fn union(self, other: Self) -> Self {
        Self(self.0 | other.0)
    }

    /// Returns the features that are not in `other`.
    #[must_use]
    pub const fn difference(self, other: Self) -> Self {
        Self(self.0 & !other.0)
    }

    pub(crate) const fn bits(self) -> u64 {
        self.0
    }

    pub(crate) const fn from_bits(bits: u64) -> Self {
        Self(bits)
    }

    /// Encodes the set in as few bytes as possible. The first byte has the bits 0 to 7.
    pub fn to_bytes(self) -> Vec<u8> {
        let len = (u64::BITS - self.0.leading_zeros()).div_ceil(8);
        self.0.to_le_bytes()[..len as usize].to_vec()
    }

    /// Decodes a set of any length. Bits that this version does not know are ignored.
    pub fn from_bytes(bytes: &[u8]) -> Self {
        let mut bits = [0; 8];
        bits.iter_mut().zip(bytes).for_each(|(into, byte)| *into = *byte);
        Self(u64::from_le_bytes(bits) & Self::KNOWN.0)
    }
}

impl fmt::Debug for Features {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Features({:#x})", self.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_set_is_as_short_as_possible_and_unknown_bits_are_ignored() {
        assert_eq!(Features::NONE.to_bytes(), [0; 0]);
        assert_eq!(Features(33).to_bytes(), [33]);
        assert_eq!(Features(1 << 8).to_bytes(), [0, 1]);
        assert_eq!(Features::from_bytes(&[]), Features::NONE);
        assert_eq!(Features::from_bytes(&[1, 0, 0, 0, 0, 0, 0, 0x80, 0xff]), Features(1));
        assert_eq!(Features::from_bytes(&[0xff; 100]), Features::KNOWN);
    }

    #[test]
    fn this_version_has_the_required_features() {
        assert!(Features::SUPPORTED.contains(Features::REQUIRED));
    }
}
