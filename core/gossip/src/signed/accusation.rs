//! An accusation: the signed statement that a member is suspected or failed.
//!
//! An accusation is signed by its accuser, and is about one version of its subject's record. Only a
//! higher version refutes it. On the wire it names both by the first eight bytes of their ids,
//! which its receiver knows in full, so that a dozen accusations fit into a packet. The signature
//! covers both ids in full.

use bytes::{Buf, BufMut, BytesMut};
use rumormill_identity::{Purpose, SIGNATURE_LEN};
use rumormill_primitives::cursor::array;
use rumormill_transport_api::NodeId;

use crate::{
    encoding::Malformed,
    signed::{
        record::Version,
        signer::{ClusterSigner, Signer},
    },
};

/// An accusation whose parties are known.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Accusation {
    pub(crate) kind: AccusationKind,
    pub(crate) about: NodeId,
    pub(crate) version: Version,
    pub(crate) by: NodeId,
    signature: [u8; SIGNATURE_LEN],
}

/// An accusation as it was received, before its parties are resolved.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct RawAccusation {
    pub(crate) kind: AccusationKind,
    pub(crate) about: ShortId,
    pub(crate) version: Version,
    pub(crate) by: ShortId,
    signature: [u8; SIGNATURE_LEN],
}

/// What an accusation claims about its subject.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) enum AccusationKind {
    Suspect,
    Failed,
}

/// The first bytes of a node id.
pub(crate) type ShortId = [u8; 8];

/// Bytes of an accusation.
pub(crate) const ACCUSATION_LEN: usize = 1 + 8 + 8 + 4 + 8 + SIGNATURE_LEN;

const FORMAT: u8 = 1;

pub(crate) fn short_id(node: NodeId) -> ShortId {
    *node.0.first_chunk().expect("invariant: 8 is less than 32")
}

impl AccusationKind {
    fn byte(self) -> u8 {
        match self {
            Self::Suspect => 1,
            Self::Failed => 2,
        }
    }
}

impl Accusation {
    pub(crate) fn sign(
        kind: AccusationKind,
        about: NodeId,
        version: Version,
        signer: &ClusterSigner<impl Signer + ?Sized>,
    ) -> Self {
        let signed = signed_bytes(kind, about, version, signer.node());
        let signature = signer.sign(Purpose::Accusation, &signed);
        Self { kind, about, version, by: signer.node(), signature }
    }

    pub(crate) fn is_genuine(&self, signer: &ClusterSigner<impl Signer + ?Sized>) -> bool {
        let signed = signed_bytes(self.kind, self.about, self.version, self.by);
        signer.verifies(self.by, Purpose::Accusation, &signed, &self.signature)
    }

    pub(crate) fn put(&self, buf: &mut BytesMut) {
        buf.put_u8(self.kind.byte());
        buf.put_slice(&short_id(self.about));
        buf.put_u64(self.version.epoch);
        buf.put_u32(self.version.n);
        buf.put_slice(&short_id(self.by));
        buf.put_slice(&self.signature);
    }
}

impl RawAccusation {
    pub(crate) fn read(rest: &mut &[u8]) -> Result<Self, Malformed> {
        let kind = match rest.try_get_u8()? {
            1 => AccusationKind::Suspect,
            2 => AccusationKind::Failed,
            _ => return Err(Malformed::Unknown),
        };
        let about = array(rest)?;
        let version = Version { epoch: rest.try_get_u64()?, n: rest.try_get_u32()? };
        Ok(Self { kind, about, version, by: array(rest)?, signature: array(rest)? })
    }

    /// Returns the accusation between these parties.
    pub(crate) fn resolve(&self, about: NodeId, by: NodeId) -> Accusation {
        let Self { kind, version, signature, .. } = *self;
        Accusation { kind, about, version, by, signature }
    }
}

fn signed_bytes(kind: AccusationKind, about: NodeId, version: Version, by: NodeId) -> BytesMut {
    let mut signed = BytesMut::with_capacity(78);
    signed.put_u8(FORMAT);
    signed.put_u8(kind.byte());
    signed.put_slice(&about.0);
    signed.put_u64(version.epoch);
    signed.put_u32(version.n);
    signed.put_slice(&by.0);
    signed
}

#[cfg(test)]
mod tests {
    use rumormill_identity::SecretKey;

    use super::*;
    use crate::encoding::tests::for_each_corruption;

    const ABOUT: NodeId = NodeId([9; 32]);
    const VERSION: Version = Version { epoch: 0x0102, n: 3 };

    fn signer(seed: u8) -> ClusterSigner<SecretKey> {
        ClusterSigner::new(SecretKey::from_bytes(&[seed; 32]), "test")
    }

    fn whole(accusation: &Accusation) -> BytesMut {
        let mut buf = BytesMut::new();
        accusation.put(&mut buf);
        buf
    }

    #[test]
    fn an_accusation_is_these_bytes() {
        let accusation = Accusation::sign(AccusationKind::Failed, ABOUT, VERSION, &signer(1));
        let whole = whole(&accusation);
        let hex: String = whole.iter().map(|byte| format!("{byte:02x}")).collect();
        assert_eq!(
            (whole.len(), hex.as_str()),
            (ACCUSATION_LEN, include_str!("../../tests/accusation.hex").trim())
        );
        let raw = RawAccusation::read(&mut &whole[..]).unwrap();
        assert_eq!(raw.resolve(ABOUT, signer(1).node()), accusation);
    }

    #[test]
    fn no_bit_of_an_accusation_can_change() {
        let by = signer(1).node();
        let accusation = Accusation::sign(AccusationKind::Suspect, ABOUT, VERSION, &signer(1));
        assert!(accusation.is_genuine(&signer(2)));
        let is_same = |raw: &RawAccusation| (raw.about, raw.by) == (short_id(ABOUT), short_id(by));
        for_each_corruption(&whole(&accusation), |bytes| {
            let raw = RawAccusation::read(&mut &bytes[..]).ok().filter(is_same);
            let genuine = raw.is_some_and(|raw| raw.resolve(ABOUT, by).is_genuine(&signer(2)));
            assert!(!genuine || bytes.len() == ACCUSATION_LEN + 1, "{bytes:?}");
        });
    }

    #[test]
    fn the_signature_covers_all_of_both_ids() {
        let accusation = Accusation::sign(AccusationKind::Suspect, ABOUT, VERSION, &signer(1));
        let mut twin = ABOUT;
        twin.0[31] ^= 1;
        let raw = RawAccusation::read(&mut &whole(&accusation)[..]).unwrap();
        assert!(!raw.resolve(twin, signer(1).node()).is_genuine(&signer(2)));
        assert!(!raw.resolve(ABOUT, signer(2).node()).is_genuine(&signer(2)));
    }
}
