//! Rumors: messages from one member to all, signed by their origin, so that members that pass them
//! on cannot alter them.
//!
//! On the wire, a rumor names its origin by the first eight bytes of its id, which the receiver
//! knows in full. The signature covers the whole id.

use std::time::Duration;

use bytes::Bytes;
use rumormill_identity::SIGNATURE_LEN;
use rumormill_transport_api::NodeId;

/// A message from one member to all.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Rumor {
    /// The member that broadcast it.
    pub origin: NodeId,
    /// The start of the origin, as milliseconds since 1970.
    pub epoch: u64,
    /// Its number within that start, counted from 1.
    pub number: u64,
    /// The payload.
    pub bytes: Bytes,
}

/// The id of a rumor, which is unique.
// Complete: these three make a rumor unique.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct RumorId {
    /// The member that broadcast it.
    pub origin: NodeId,
    /// The start of the origin, as milliseconds since 1970.
    pub epoch: u64,
    /// Its number within that start, counted from 1.
    pub number: u64,
}

/// Rumors of an origin that exist and will never be delivered here.
// Complete: it is a range of ids.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Gap {
    /// The origin.
    pub origin: NodeId,
    /// The start of the origin, as milliseconds since 1970.
    pub epoch: u64,
    /// The number of the first one.
    pub from: u64,
    /// The number of the last one.
    pub to: u64,
}

/// Why a rumor was not broadcast. Nothing was sent.
#[derive(Clone, Copy, PartialEq, Eq, Hash, thiserror::Error)]
#[non_exhaustive]
pub enum BroadcastError {
    /// This node has broadcast as much as [`Dissemination`](crate::Dissemination) allows, or as the members take.
    #[error("this node has broadcast its share; try again in {wait:?}")]
    Full {
        /// How long to wait, if nothing else is broadcast before.
        wait: Duration,
    },
    /// Membership has ended or is about to, because this node leaves or another process uses its
    /// key. Or the cluster [does not admit](crate::Exclusion) this node, which lasts until it does again.
    #[error(
        "membership has ended: this node has left, was removed, or is not admitted; its log has the reason"
    )]
    Over,
    /// The rumor is too long.
    #[error("a rumor of {len} bytes, {most} are the limit; send it in parts, or send its address")]
    TooLong {
        /// The bytes of the rumor.
        len: usize,
        /// The limit.
        most: usize,
    },
}

rumormill_primitives::readable_debug!(BroadcastError);

/// Bytes of a rumor's payload, at most.
pub const MAX_RUMOR: usize = 256 << 10;
/// Bytes of a batch with a single rumor, besides the payload.
pub(crate) const RUMOR_OVERHEAD: usize = HEAD + SIGNATURE_LEN;

/// The batch's kind, the origin's short id, epoch, number and length.
pub(super) const HEAD: usize = 1 + 8 + 8 + 8 + 4;
pub(super) const FORMAT: u8 = 1;

/// Bytes of a message with rumors, at most; any single rumor fits.
pub const MAX_RUMORS_MESSAGE: usize = 2 + RUMOR_OVERHEAD + MAX_RUMOR;

impl Rumor {
    /// Its id.
    #[must_use]
    pub fn id(&self) -> RumorId {
        RumorId { origin: self.origin, epoch: self.epoch, number: self.number }
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use rumormill_identity::SecretKey;

    use super::*;
    use crate::{
        encoding::{Malformed, end, tests::for_each_corruption},
        signed::{
            accusation::short_id,
            batch::{Batch, BatchId, Entry, RawBatch, Sequence},
            signer::{ClusterSigner, Signer, TestSigner},
        },
    };

    /// A single rumor of node `by`, signed by [`TestSigner`].
    pub(crate) fn rumor(by: u8, epoch: u64, number: u64, bytes: &[u8]) -> Batch {
        sign(epoch, number, bytes, &ClusterSigner::new(TestSigner(NodeId([by; 32])), "test"))
    }

    pub(crate) fn sign(
        epoch: u64,
        first: u64,
        bytes: &[u8],
        signer: &ClusterSigner<impl Signer>,
    ) -> Batch {
        let id = BatchId { sequence: Sequence::Rumors, origin: signer.node(), epoch, first };
        Batch::sign(id, &[Entry::new(Bytes::new(), Bytes::copy_from_slice(bytes))], signer)
    }

    fn signer(seed: u8) -> ClusterSigner<SecretKey> {
        ClusterSigner::new(SecretKey::from_bytes(&[seed; 32]), "test")
    }

    fn read(mut whole: &[u8]) -> Result<RawBatch<'_>, Malformed> {
        let raw = RawBatch::read(&mut whole)?;
        end(whole).map(|()| raw)
    }

    #[test]
    fn a_rumor_is_these_bytes() {
        let batch = sign(0x0102, 3, b"rumor", &signer(1));
        let hex: String = batch.whole[1..].iter().map(|byte| format!("{byte:02x}")).collect();
        assert_eq!(hex, include_str!("../../tests/rumor.hex").trim());
        assert_eq!((batch.whole[0], batch.whole.len()), (3, RUMOR_OVERHEAD + 5));
        let origin = signer(1).node();
        let verified = read(&batch.whole).unwrap().verify(origin, &signer(2)).unwrap();
        let rumors: Vec<Rumor> = verified.entries().map(|(_, rumor)| rumor).collect();
        assert_eq!(rumors, [Rumor { origin, epoch: 0x0102, number: 3, bytes: "rumor".into() }]);
    }

    #[test]
    fn no_bit_of_a_rumor_can_change() {
        let by = signer(1).node();
        let whole = sign(1, 2, b"a", &signer(1)).whole;
        for_each_corruption(&whole, |bytes| {
            let raw = read(bytes).ok().filter(|raw| raw.by == short_id(by));
            let is_genuine = raw.is_some_and(|raw| raw.verify(by, &signer(2)).is_some());
            assert_eq!(is_genuine, *bytes == *whole, "{bytes:?}");
        });
    }

    #[test]
    fn the_signature_covers_all_of_the_origin_and_the_cluster() {
        let batch = sign(1, 2, b"", &signer(1));
        let mut twin = signer(1).node();
        twin.0[31] ^= 1;
        assert_eq!(read(&batch.whole).unwrap().verify(twin, &signer(2)), None);
        let elsewhere = ClusterSigner::new(SecretKey::from_bytes(&[2; 32]), "elsewhere");
        assert!(batch.is_genuine(&signer(2)) && !batch.is_genuine(&elsewhere));
    }

    #[test]
    fn lengths_above_the_limit_are_refused_before_reading() {
        let mut whole = rumor(1, 1, 1, b"").whole.to_vec();
        whole[25..29].copy_from_slice(&(MAX_RUMOR as u32 + 1).to_be_bytes());
        assert_eq!(read(&whole), Err(Malformed::Long));
        whole[25..29].copy_from_slice(&(MAX_RUMOR as u32).to_be_bytes());
        assert_eq!(read(&whole), Err(Malformed::Short));
    }
}
