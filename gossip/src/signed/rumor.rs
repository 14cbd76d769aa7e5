//! Rumors: messages from one member to all, signed by their origin, so that members that pass them
//! on cannot alter them.
//!
//! On the wire, a rumor names its origin by the first eight bytes of its id, which the receiver
//! knows in full. The signature covers the whole id.

use std::time::Duration;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use rumormill_identity::{Purpose, SIGNATURE_LEN};
use rumormill_transport_api::{
    NodeId,
    cursor::{array, slice},
};

use crate::{
    encoding::Malformed,
    signed::{
        accusation::{ShortId, short_id},
        signer::{ClusterSigner, Signer},
    },
};

/// A message from one member to all.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Rumor {
    /// The member that broadcast it.
    pub origin: NodeId,
    /// The start of the origin, as milliseconds since 1970.
    pub epoch: u64,
    /// Its number within that start, counted from 1.
    pub number: u64,
    /// The payload.
    pub bytes: Bytes,
    /// The update that carries it, including the signature; only the payload if it is from a batch.
    whole: Bytes,
}

/// The id of a rumor, which is unique.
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
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, thiserror::Error)]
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

/// A rumor as it was received, before its origin is resolved.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct RawRumor {
    pub(crate) by: ShortId,
    pub(crate) epoch: u64,
    pub(crate) number: u64,
    whole: Bytes,
}

/// The announcement that its sender has a rumor.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Announcement {
    pub(crate) by: ShortId,
    pub(crate) epoch: u64,
    pub(crate) number: u64,
}

/// Bytes of a rumor's payload, at most.
pub const MAX_RUMOR: usize = 256 << 10;
/// Bytes of an update with a rumor, besides the payload.
pub(crate) const RUMOR_OVERHEAD: usize = HEAD + SIGNATURE_LEN;

/// The update's kind, the origin's short id, epoch, number and length.
pub(super) const HEAD: usize = 1 + 8 + 8 + 8 + 4;
pub(super) const FORMAT: u8 = 1;
pub(crate) const RUMOR_UPDATE: u8 = 3;
pub(crate) const ANNOUNCEMENT_UPDATE: u8 = 4;

/// Bytes of a message with rumors, at most; any single rumor fits.
#[doc(hidden)]
pub const MAX_RUMORS_MESSAGE: usize = 2 + RUMOR_OVERHEAD + MAX_RUMOR;

impl Rumor {
    pub(crate) fn sign(
        epoch: u64,
        number: u64,
        bytes: &[u8],
        signer: &ClusterSigner<impl Signer + ?Sized>,
    ) -> Self {
        let id = RumorId { origin: signer.node(), epoch, number };
        let signature = signer.sign(Purpose::Rumor, &signed_bytes(id, bytes));
        let mut whole = BytesMut::with_capacity(RUMOR_OVERHEAD + bytes.len());
        whole.put_u8(RUMOR_UPDATE);
        whole.put_slice(&short_id(id.origin));
        whole.put_u64(epoch);
        whole.put_u64(number);
        whole.put_u32(bytes.len() as u32);
        whole.put_slice(bytes);
        whole.put_slice(&signature);
        Self::new(id, whole.freeze())
    }

    /// Its id.
    #[must_use]
    pub fn id(&self) -> RumorId {
        RumorId { origin: self.origin, epoch: self.epoch, number: self.number }
    }

    pub(crate) fn is_genuine(&self, signer: &ClusterSigner<impl Signer + ?Sized>) -> bool {
        let Some(signature) = self.whole.last_chunk() else { return false };
        signer.verifies(
            self.origin,
            Purpose::Rumor,
            &signed_bytes(self.id(), &self.bytes),
            signature,
        )
    }

    /// The update that carries it.
    pub(crate) fn whole(&self) -> &Bytes {
        &self.whole
    }

    /// The update that announces it.
    pub(crate) fn announcement(&self) -> Bytes {
        let mut buf = BytesMut::with_capacity(HEAD);
        buf.put_u8(ANNOUNCEMENT_UPDATE);
        buf.put_slice(&short_id(self.origin));
        buf.put_u64(self.epoch);
        buf.put_u64(self.number);
        buf.freeze()
    }

    /// Returns a rumor of a batch, which has no signature of its own.
    pub(crate) fn unsigned(RumorId { origin, epoch, number }: RumorId, bytes: Bytes) -> Self {
        Self { origin, epoch, number, whole: bytes.clone(), bytes }
    }

    pub(super) fn new(RumorId { origin, epoch, number }: RumorId, whole: Bytes) -> Self {
        let end = whole.len().saturating_sub(SIGNATURE_LEN).max(HEAD);
        Self { origin, epoch, number, bytes: whole.slice(HEAD..end), whole }
    }
}

impl RawRumor {
    /// Reads a rumor, after its kind, without verifying it.
    pub(crate) fn read(rest: &mut &[u8]) -> Result<Self, Malformed> {
        let start = *rest;
        let by = array(rest)?;
        let epoch = rest.try_get_u64()?;
        let number = rest.try_get_u64()?;
        let len = usize::try_from(rest.try_get_u32()?).unwrap_or(usize::MAX);
        if len > MAX_RUMOR {
            return Err(Malformed::Long);
        }
        slice(rest, len + SIGNATURE_LEN)?;
        let read = start.len() - rest.len();
        let mut whole = BytesMut::with_capacity(1 + read);
        whole.put_u8(RUMOR_UPDATE);
        whole.put_slice(start.get(..read).ok_or(Malformed::Short)?);
        Ok(Self { by, epoch, number, whole: whole.freeze() })
    }

    /// Bytes of its payload.
    pub(crate) fn len(&self) -> usize {
        self.whole.len().saturating_sub(RUMOR_OVERHEAD)
    }

    pub(crate) fn id(&self, origin: NodeId) -> RumorId {
        RumorId { origin, epoch: self.epoch, number: self.number }
    }

    /// Returns the rumor of this origin.
    pub(crate) fn resolve(&self, origin: NodeId) -> Rumor {
        Rumor::new(self.id(origin), self.whole.clone())
    }
}

impl Announcement {
    /// Reads an announcement, after its kind.
    pub(crate) fn read(rest: &mut &[u8]) -> Result<Self, Malformed> {
        Ok(Self { by: array(rest)?, epoch: rest.try_get_u64()?, number: rest.try_get_u64()? })
    }

    pub(crate) fn id(&self, origin: NodeId) -> RumorId {
        RumorId { origin, epoch: self.epoch, number: self.number }
    }
}

fn signed_bytes(id: RumorId, bytes: &[u8]) -> BytesMut {
    let mut signed = BytesMut::with_capacity(49 + bytes.len());
    signed.put_u8(FORMAT);
    signed.put_slice(&id.origin.0);
    signed.put_u64(id.epoch);
    signed.put_u64(id.number);
    signed.put_slice(bytes);
    signed
}

#[cfg(test)]
pub(crate) mod tests {
    use rumormill_identity::SecretKey;

    use super::*;
    use crate::{
        encoding::{end, tests::for_each_corruption},
        signed::signer::TestSigner,
    };

    /// A rumor of node `by`, signed by [`TestSigner`].
    pub(crate) fn rumor(by: u8, epoch: u64, number: u64, bytes: &[u8]) -> Rumor {
        Rumor::sign(epoch, number, bytes, &ClusterSigner::new(TestSigner(NodeId([by; 32])), "test"))
    }

    fn signer(seed: u8) -> ClusterSigner<SecretKey> {
        ClusterSigner::new(SecretKey::from_bytes(&[seed; 32]), "test")
    }

    fn read(whole: &[u8]) -> Result<RawRumor, Malformed> {
        let mut rest = whole;
        rest.try_get_u8()?;
        let raw = RawRumor::read(&mut rest)?;
        end(rest).map(|()| raw)
    }

    #[test]
    fn a_rumor_is_these_bytes() {
        let rumor = Rumor::sign(0x0102, 3, b"rumor", &signer(1));
        let hex: String = rumor.whole()[1..].iter().map(|byte| format!("{byte:02x}")).collect();
        assert_eq!(hex, include_str!("../../tests/rumor.hex").trim());
        assert_eq!((&rumor.bytes[..], rumor.whole().len()), (&b"rumor"[..], RUMOR_OVERHEAD + 5));
        let raw = read(rumor.whole()).unwrap();
        assert_eq!((raw.resolve(signer(1).node()), raw.len()), (rumor, 5));
    }

    #[test]
    fn no_bit_of_a_rumor_can_change() {
        let (by, rumor) = (signer(1).node(), Rumor::sign(1, 2, b"a", &signer(1)));
        assert!(rumor.is_genuine(&signer(2)));
        for_each_corruption(rumor.whole(), |bytes| {
            let raw = read(bytes).ok().filter(|raw| raw.by == short_id(by));
            let is_genuine = raw.is_some_and(|raw| raw.resolve(by).is_genuine(&signer(2)));
            assert!(!is_genuine || bytes[1..] == rumor.whole()[1..], "{bytes:?}");
        });
    }

    #[test]
    fn the_signature_covers_all_of_the_origin_and_the_cluster() {
        let (rumor, mut twin) = (Rumor::sign(1, 2, b"", &signer(1)), signer(1).node());
        twin.0[31] ^= 1;
        let raw = read(rumor.whole()).unwrap();
        assert!(!raw.resolve(twin).is_genuine(&signer(2)));
        let elsewhere = ClusterSigner::new(SecretKey::from_bytes(&[2; 32]), "elsewhere");
        assert!(rumor.is_genuine(&signer(2)) && !rumor.is_genuine(&elsewhere));
    }

    #[test]
    fn lengths_above_the_limit_are_refused_before_reading() {
        let mut whole = rumor(1, 1, 1, b"").whole().to_vec();
        whole[25..29].copy_from_slice(&(MAX_RUMOR as u32 + 1).to_be_bytes());
        assert_eq!(read(&whole), Err(Malformed::Long));
        whole[25..29].copy_from_slice(&(MAX_RUMOR as u32).to_be_bytes());
        assert_eq!(read(&whole), Err(Malformed::Short));
    }

    #[test]
    fn an_announcement_comes_back_as_it_was() {
        let rumor = rumor(1, 5, 6, b"long");
        let bytes = rumor.announcement();
        let announcement = Announcement::read(&mut &bytes[1..]).unwrap();
        assert_eq!((bytes[0], announcement.id(rumor.origin)), (ANNOUNCEMENT_UPDATE, rumor.id()));
    }
}
