//! Signatures of nodes, each for one purpose.
//!
//! ed25519-dalek signs and verifies. Unoptimised it is 30 times slower than ring, so ring verifies in
//! debug builds; both accept the same signatures. Encodings of a key that are not canonical are
//! refused, or one key could be two nodes.

use std::array;

use ed25519_dalek::{Signature, Signer, Verifier, VerifyingKey};
use ring::signature::{ED25519, UnparsedPublicKey};
use rumormill_transport_api::NodeId;

use crate::SecretKey;

/// What a signature is for. A signature for one purpose is invalid for any other.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum Purpose {
    /// An accusation: a member suspects another one, or has declared it failed.
    Accusation,
    /// The identity of an end of a conn between a broker and its client.
    Broker,
    /// A frame between two nodes.
    Frame,
    /// The record of a member.
    Record,
    /// The revocation of tickets.
    Revocation,
    /// A rumor, which a member sends to all others.
    Rumor,
    /// A ticket, by which a node may be a member.
    Ticket,
}

/// A side of a conn, which signs the session keys that both agree on. No signature of one side is
/// valid for the other.
// Complete: a connection has two ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Side {
    /// The node that has dialled.
    Dialer,
    /// The node that was dialled.
    Listener,
}

/// Bytes of a signature (Ed25519, RFC 8032).
pub const SIGNATURE_LEN: usize = 64;

impl SecretKey {
    /// Signs a digest, for this purpose and no other.
    ///
    /// Only a purpose and a digest are ever signed. So an attacker cannot obtain a signature that
    /// is valid in another protocol, for example in a TLS handshake.
    pub fn sign(&self, purpose: Purpose, digest: &[u8; 32]) -> [u8; SIGNATURE_LEN] {
        self.signing_key().sign(&signed_bytes(purpose.tag(), digest)).to_bytes()
    }

    /// Signs the transcript of an exchange of session keys, for one side of the conn. Such a
    /// signature is valid for no [`Purpose`].
    pub fn sign_session(&self, side: Side, transcript: &[u8; 32]) -> [u8; SIGNATURE_LEN] {
        self.signing_key().sign(&signed_bytes(side.tag(), transcript)).to_bytes()
    }
}

/// The public key of a node, for verifying signatures.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PublicKey(VerifyingKey);

impl PublicKey {
    /// Returns the key that a node id stands for. Returns `None` if the id is no key, if the key is
    /// of small order, so that valid signatures can be made without a secret key, or if the id is
    /// not the canonical encoding, so that no key stands for two nodes.
    pub fn of(node: NodeId) -> Option<Self> {
        let key = VerifyingKey::from_bytes(&node.0).ok()?;
        // The highest bit is the sign of x. It can be wrong only if x is 0, and such a key is of small order.
        let y = [number_at(&node.0, 16) & (u128::MAX >> 1), number_at(&node.0, 0)];
        let is_canonical = y < FIELD_ORDER;
        (is_canonical && !key.is_weak()).then_some(Self(key))
    }

    /// The id of the node.
    pub fn node(&self) -> NodeId {
        NodeId(self.0.to_bytes())
    }

    /// Whether the node has signed this digest for this purpose.
    ///
    /// It accepts exactly one form of each signature: malleable signatures and points of small order
    /// are refused, so that all nodes agree.
    #[must_use]
    pub fn verifies(
        &self,
        purpose: Purpose,
        digest: &[u8; 32],
        signature: &[u8; SIGNATURE_LEN],
    ) -> bool {
        self.verify_message(&signed_bytes(purpose.tag(), digest), signature)
    }

    /// Whether the node has signed the transcript of an exchange of session keys, for this side of
    /// the conn. As strict as [`verifies`](Self::verifies).
    #[must_use]
    pub fn verifies_session(
        &self,
        side: Side,
        transcript: &[u8; 32],
        signature: &[u8; SIGNATURE_LEN],
    ) -> bool {
        self.verify_message(&signed_bytes(side.tag(), transcript), signature)
    }

    /// Whether the key has signed a message of another protocol, such as the nonce of a NATS server.
    /// The verifier has to choose that message, so that it is none of ours.
    #[must_use]
    pub fn verifies_foreign(&self, message: &[u8], signature: &[u8; SIGNATURE_LEN]) -> bool {
        self.verify_message(message, signature)
    }

    pub(crate) fn verify_message(&self, message: &[u8], signature: &[u8; SIGNATURE_LEN]) -> bool {
        if cfg!(debug_assertions) {
            self.verify_by_ring(message, signature)
        } else {
            self.verify_by_dalek(message, signature)
        }
    }

    /// ring refuses an `S` that is not below the order of the group, and an `R` in another encoding than
    /// the canonical one. It checks the order of no point; that of the key was checked before.
    fn verify_by_ring(&self, message: &[u8], signature: &[u8; SIGNATURE_LEN]) -> bool {
        let key = UnparsedPublicKey::new(&ED25519, self.0.as_bytes());
        !has_small_r(signature) && key.verify(message, signature).is_ok()
    }

    /// `S` is checked here, since any crate of a program can switch that off in ed25519-dalek, with the
    /// feature `legacy_compatibility`. Its `verify_strict` would decompress `R`, and check the key again.
    fn verify_by_dalek(&self, message: &[u8], signature: &[u8; SIGNATURE_LEN]) -> bool {
        [number_at(signature, 48), number_at(signature, 32)] < GROUP_ORDER
            && !has_small_r(signature)
            && self.0.verify(message, &Signature::from_bytes(signature)).is_ok()
    }
}

impl Purpose {
    fn tag(self) -> &'static [u8; 15] {
        match self {
            Self::Accusation => b"rumormill.accus",
            Self::Broker => b"rumormill.brokr",
            Self::Frame => b"rumormill.frame",
            Self::Record => b"rumormill.recrd",
            Self::Revocation => b"rumormill.revok",
            Self::Rumor => b"rumormill.rumor",
            Self::Ticket => b"rumormill.tickt",
        }
    }
}

impl Side {
    fn tag(self) -> &'static [u8; 15] {
        match self {
            Self::Dialer => b"rumormill.dialr",
            Self::Listener => b"rumormill.listn",
        }
    }
}

/// Returns the 47 bytes to sign. With the prefix that Ed25519 adds, they fill exactly one block of
/// its hash.
pub(crate) fn signed_bytes(tag: &[u8; 15], digest: &[u8; 32]) -> [u8; 47] {
    let mut message = [0; 47];
    message[..15].copy_from_slice(tag);
    message[15..].copy_from_slice(digest);
    message
}

/// Whether a signature begins with the canonical encoding of a point of small order.
fn has_small_r(signature: &[u8; SIGNATURE_LEN]) -> bool {
    // The highest bit is the sign of x. A point and its negative have the same order.
    SMALL_ORDER.contains(&[number_at(signature, 0), number_at(signature, 16) & (u128::MAX >> 1)])
}

/// Reads 16 bytes as a number, the lowest first.
fn number_at(bytes: &[u8], at: usize) -> u128 {
    u128::from_le_bytes(array::from_fn(|index| bytes[at + index]))
}

/// The order of the field (p of RFC 8032), upper half first.
const FIELD_ORDER: [u128; 2] = [u128::MAX >> 1, u128::MAX - 18];

/// The order of the group (L of RFC 8032), upper half first.
const GROUP_ORDER: [u128; 2] = [1 << 124, 0x14def9de_a2f79cd6_5812631a_5cf5d3ed];

/// The y of all points of small order, lower half first: 1 (order 1), -1 (order 2), 0 (order 4), and two of
/// order 8.
const SMALL_ORDER: [[u128; 2]; 5] = [
    [1, 0],
    [0xffffffff_ffffffff_ffffffff_ffffffec, 0x7fffffff_ffffffff_ffffffff_ffffffff],
    [0, 0],
    [0xf098eff2_89f4c345_b027b2c2_8f95e826, 0x5fc536d_880238b1_3933c6d3_05acdfd5],
    [0xf67100d_760b3cba_4fd84d3d_706a17c7, 0x7a03ac92_77fdc74e_c6cc392c_fa53202a],
];

#[cfg(test)]
mod tests;
