//! The features of a node: the parts of the protocol that it understands.

use std::fmt;

use rumormill_transport_api::NodeId;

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
/// ```
/// # mod rumormill { pub use rumormill_endpoint as endpoint; }
/// use rumormill::endpoint::Features;
///
/// assert!(Features::SUPPORTED.contains(Features::PIECES));
/// assert_eq!(Features::PIECES.union(Features::SEQUENCE).to_string(), "pieces, sequence");
/// ```
#[derive(Clone, Copy, Default, PartialEq, Eq, Hash)]
#[doc(hidden)]
pub struct Features(u64);

/// A peer lacks features that a call needs. Nothing was sent.
#[derive(Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("{node} runs a version that does not support: {missing}; update it")]
#[non_exhaustive]
#[doc(hidden)]
pub struct Unsupported {
    /// The peer.
    pub node: NodeId,
    /// The features that it lacks.
    pub missing: Features,
}

rumormill_primitives::readable_debug!(Unsupported);

impl Features {
    /// No feature.
    pub const NONE: Self = Self(0);
    /// Long messages travel in pieces.
    pub const PIECES: Self = Self(1 << 0);
    /// The encrypted frames of a stream are a sequence, and each key numbers its nonces itself.
    pub const SEQUENCE: Self = Self(1 << 1);
    /// Named protocols: calls and streams.
    pub const PROTOCOLS: Self = Self(1 << 2);
    /// Rumors over a computed tree, in batches, and topics.
    pub const TREE: Self = Self(1 << 3);
    /// State exchanges that compare ranges of members by their sums first.
    pub const RANGES: Self = Self(1 << 4);
    /// The state of members: signed keys and values, and tags.
    pub const STATE: Self = Self(1 << 5);
    /// Forwards within a zone, and batches from their origin at any rate that its quota allows.
    pub const FAN_OUT: Self = Self(1 << 6);
    /// Origins of topic messages announce their last number, and members reply to inquiries about it.
    pub const TOPIC_ENDS: Self = Self(1 << 7);
    /// The member keeps streams to others and passes alerts on, so that crashes are known at once.
    pub const CRASHES: Self = Self(1 << 8);
    /// Checks, by which a member finds out whether it is degraded.
    pub const CHECKS: Self = Self(1 << 9);
    /// Requests of named protocols carry metadata.
    pub const METADATA: Self = Self(1 << 10);
    /// A listener answers a path probe during the handshake of a stream.
    pub const PATH_PROBES: Self = Self(1 << 11);
    /// The peer is a client, which only calls the members. This is a role, so it is not among
    /// [`SUPPORTED`](Self::SUPPORTED).
    pub const IS_CLIENT: Self = Self(1 << 12);
    /// Clients can follow the members through this one.
    pub const CLIENTS: Self = Self(1 << 13);
    /// States beyond 56 KiB: their changes are pushed with a signed summary, or pulled.
    pub const LARGE_STATE: Self = Self(1 << 14);
    /// Acks say when their latest frame has arrived, and idle streams give their window back.
    pub const WINDOWS: Self = Self(1 << 15);
    /// A call may ask not to be queued, and its handler may reply that it is unavailable.
    pub const BALANCING: Self = Self(1 << 16);
    /// The member accepts topic messages at the default quota.
    pub const HIGH_QUOTA: Self = Self(1 << 17);
    /// A handshake may name a channel, so that several conns of one kind serve a pair of nodes.
    pub const CHANNELS: Self = Self(1 << 18);
    /// The member can say how far the topics had come at an earlier time.
    pub const DATED_WATERMARKS: Self = Self(1 << 19);
    /// In the list that a client gets, the member has found itself degraded. This is a condition, so it is not
    /// among [`SUPPORTED`](Self::SUPPORTED).
    #[doc(hidden)]
    pub const IS_DEGRADED: Self = Self(1 << 20);
    /// The member passes the record of a joiner on over the tree.
    pub const JOINS: Self = Self(1 << 21);
    /// The member replies to a summary of broadcasts with all that its sender lacks.
    pub const SUMMARIES: Self = Self(1 << 22);
    /// The node begins a long message again if its receiver refuses the rest.
    pub const REWINDS: Self = Self(1 << 23);
    /// The node sends no plain frames on this connection, whose transport is not secure.
    /// This describes one connection, so it is not among [`SUPPORTED`](Self::SUPPORTED).
    #[doc(hidden)]
    pub const NO_PLAIN_FRAMES: Self = Self(1 << 24);
    /// Acks of datagrams name ranges of frames, so thousands of single packets can be in flight.
    pub const ACK_RANGES: Self = Self(1 << 25);
    /// A listener echoes probes during the handshake of datagrams.
    pub const DATAGRAM_PROBES: Self = Self(1 << 26);
    /// A frame that is sent again in datagrams may arrive in fragments, so the packet size can follow the path.
    pub const FRAGMENTS: Self = Self(1 << 27);
    /// The node has the default codec of version 0.13, whose payloads begin with a mark.
    pub const MARKED_CODEC: Self = Self(1 << 28);
    /// The node expands compressed calls, replies, items and batches, whichever cargo features it has.
    pub const COMPRESSION: Self = Self(1 << 29);
    /// A listener answers the path probe of a stream whatever its padding is, so that need not compress.
    pub const PROBE_PADDING: Self = Self(1 << 30);
    /// The node says whether it has an inbox, so that a transfer to one without fails.
    pub const INBOX_CHECKS: Self = Self(1 << 31);
    /// The node resets an unknown stream only for a probe, so the data of a stream may follow its open at once.
    pub const EARLY_DATA: Self = Self(1 << 32);
    /// A relay says in the acks that it passes on whether a conn may be faster than the base rate.
    pub const RELAY_HEADROOM: Self = Self(1 << 33);
    /// All features of this version.
    pub const SUPPORTED: Self = Self::KNOWN
        .difference(Self::IS_CLIENT.union(Self::IS_DEGRADED).union(Self::NO_PLAIN_FRAMES));
    /// The features of version 0.12. A handshake refuses a peer that lacks one of them.
    ///
    /// Each offer of that version has them, whatever its options are. A record may have fewer.
    pub const REQUIRED: Self = Self(0x2eef_efff);
    const KNOWN: Self = {
        let mut all = Self::NONE;
        let mut index = 0;
        while index < NAMES.len() {
            all = all.union(NAMES[index].0);
            index += 1;
        }
        all
    };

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

impl fmt::Display for Features {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let names = NAMES.iter().filter(|(feature, _)| self.contains(*feature));
        let names: Vec<_> = names.map(|(_, name)| *name).collect();
        if names.is_empty() { f.write_str("none") } else { f.write_str(&names.join(", ")) }
    }
}

impl fmt::Debug for Features {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Features({self})")
    }
}

/// The features of this version. A new one needs a constant with the next bit, a row here, and a row
/// in docs/reference/wire.md. Handshakes and records then carry it. A bit is never used again.
const NAMES: &[(Features, &str)] = &[
    (Features::PIECES, "pieces"),
    (Features::SEQUENCE, "sequence"),
    (Features::PROTOCOLS, "protocols"),
    (Features::TREE, "tree"),
    (Features::RANGES, "ranges"),
    (Features::STATE, "state"),
    (Features::FAN_OUT, "fan-out"),
    (Features::TOPIC_ENDS, "topic-ends"),
    (Features::CRASHES, "crashes"),
    (Features::CHECKS, "checks"),
    (Features::METADATA, "metadata"),
    (Features::PATH_PROBES, "path-probes"),
    (Features::IS_CLIENT, "is-client"),
    (Features::CLIENTS, "clients"),
    (Features::LARGE_STATE, "large-state"),
    (Features::WINDOWS, "windows"),
    (Features::BALANCING, "balancing"),
    (Features::HIGH_QUOTA, "high-quota"),
    (Features::CHANNELS, "channels"),
    (Features::DATED_WATERMARKS, "dated-watermarks"),
    (Features::IS_DEGRADED, "is-degraded"),
    (Features::JOINS, "joins"),
    (Features::SUMMARIES, "summaries"),
    (Features::REWINDS, "rewinds"),
    (Features::NO_PLAIN_FRAMES, "no-plain-frames"),
    (Features::ACK_RANGES, "ack-ranges"),
    (Features::DATAGRAM_PROBES, "datagram-probes"),
    (Features::FRAGMENTS, "fragments"),
    (Features::MARKED_CODEC, "marked-codec"),
    (Features::COMPRESSION, "compression"),
    (Features::PROBE_PADDING, "probe-padding"),
    (Features::INBOX_CHECKS, "inbox-checks"),
    (Features::EARLY_DATA, "early-data"),
    (Features::RELAY_HEADROOM, "relay-headroom"),
];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_set_is_as_short_as_possible_and_unknown_bits_are_ignored() {
        assert_eq!(Features::NONE.to_bytes(), [0; 0]);
        assert_eq!(Features::PIECES.union(Features::STATE).to_bytes(), [33]);
        assert_eq!(Features(1 << 8).to_bytes(), [0, 1]);
        assert_eq!(Features::from_bytes(&[]), Features::NONE);
        assert_eq!(Features::from_bytes(&[1, 0, 0, 0, 0, 0, 0, 0x80, 0xff]), Features::PIECES);
        assert_eq!(Features::from_bytes(&[0xff; 100]), Features::KNOWN);
    }

    #[test]
    fn this_version_has_the_required_features() {
        assert!(Features::SUPPORTED.contains(Features::REQUIRED));
    }

    #[test]
    fn each_feature_has_its_own_bit() {
        assert_eq!(Features::KNOWN.0.count_ones() as usize, NAMES.len());
    }
}
