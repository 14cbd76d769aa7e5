//! Batches: consecutive rumors or topic messages of one origin, under one signature.
//!
//! A batch has a head, its entries and a signature. That of a single rumor has the bare payload in place of entries.

use bytes::{Buf, BufMut, Bytes, BytesMut};
use rumormill_compression::Compression;
use rumormill_identity::{Purpose, SIGNATURE_LEN};
use rumormill_primitives::cursor::{array, slice};
use rumormill_transport_api::NodeId;

use crate::{
    encoding::{Malformed, short_slice},
    signed::{
        accusation::{ShortId, short_id},
        parts,
        rumor::{FORMAT, HEAD, MAX_RUMOR, RUMOR_OVERHEAD, Rumor},
        signer::{ClusterSigner, Signer},
    },
};

/// What an origin numbers apart.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Sequence {
    Rumors,
    Topics,
}

/// The id of a batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct BatchId {
    pub(crate) sequence: Sequence,
    pub(crate) origin: NodeId,
    pub(crate) epoch: u64,
    /// The number of its first entry; at least 1.
    pub(crate) first: u64,
}

/// A batch whose origin is proved.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Batch {
    pub(crate) id: BatchId,
    /// The number of its last entry.
    pub(crate) last: u64,
    /// Its encoding.
    pub(crate) whole: Bytes,
    /// The shorter [parts] that expand to its encoding, if its origin has compressed it.
    pub(crate) parts: Option<Bytes>,
    pub(crate) proof: Proof,
}

/// What shows that a batch is of its origin.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Proof {
    /// Its signature, which convinces other members, too.
    Signature,
    /// The origin itself has sent it. The signature has to be verified before the batch leaves this node.
    Session,
}

/// A batch as it was received, before its origin is resolved.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct RawBatch<'a> {
    pub(crate) by: ShortId,
    pub(crate) last: u64,
    pub(crate) whole: &'a [u8],
    /// The [parts] in which it has arrived, if it was compressed.
    pub(crate) parts: Option<&'a [u8]>,
    kind: Kind,
    epoch: u64,
    first: u64,
}

/// A message in a batch. The topic of a rumor is empty.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    pub(crate) topic: Bytes,
    pub(crate) payload: Bytes,
    pub(crate) compression: Compression,
}

/// A topic message as it is encoded in a batch.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RawEntry<'a> {
    pub(crate) topic: &'a [u8],
    pub(crate) payload: &'a [u8],
    pub(crate) whole: &'a [u8],
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
enum Kind {
    Single = 3,
    Rumors = 16,
    Topics = 17,
}

/// Bytes of the name of a topic, at most.
pub const MAX_TOPIC_NAME: usize = 64;
/// Bytes that a forward has more than a message with the same rumor.
pub(crate) const FORWARD_OVERHEAD: usize = 4 + 8;
/// Entries of a batch, at most.
pub(crate) const MAX_ENTRIES: usize = 1024;

impl Sequence {
    pub(crate) fn read(rest: &mut &[u8]) -> Result<Self, Malformed> {
        match rest.try_get_u8()? {
            0 => Ok(Self::Rumors),
            1 => Ok(Self::Topics),
            _ => Err(Malformed::Unknown),
        }
    }
}

impl Batch {
    /// Signs 1 to [`MAX_ENTRIES`] entries. The id is of the signer's node.
    pub(crate) fn sign(
        id: BatchId,
        entries: &[Entry],
        signer: &ClusterSigner<impl Signer + ?Sized>,
    ) -> Self {
        let kind = match (id.sequence, entries) {
            (Sequence::Rumors, [_]) => Kind::Single,
            (Sequence::Rumors, _) => Kind::Rumors,
            (Sequence::Topics, _) => Kind::Topics,
        };
        let mut body = BytesMut::with_capacity(entries.iter().map(Entry::max_len).sum());
        for Entry { topic, payload, .. } in entries {
            if kind == Kind::Topics {
                body.put_u8(topic.len() as u8);
                body.put_slice(topic);
            }
            if kind != Kind::Single {
                body.put_u32(payload.len() as u32);
            }
            body.put_slice(payload);
        }
        let mut whole = BytesMut::with_capacity(RUMOR_OVERHEAD + body.len());
        whole.put_u8(kind as u8);
        whole.put_slice(&short_id(id.origin));
        whole.put_u64(id.epoch);
        whole.put_u64(id.first);
        whole.put_u32(body.len() as u32);
        whole.put_slice(&body);
        whole.put_slice(&signer.sign(Purpose::Rumor, &signed_bytes(kind, id, &body)));
        let last = id.first + entries.len() as u64 - 1;
        let parts = (kind == Kind::Topics).then(|| parts::compress(&whole, entries)).flatten();
        Self { id, last, whole: whole.freeze(), parts, proof: Proof::Signature }
    }

    /// Whether its signature is valid. This verifies it, whatever the proof is.
    pub(crate) fn is_genuine(&self, signer: &ClusterSigner<impl Signer + ?Sized>) -> bool {
        is_signed(self.kind(), self.id, &self.whole, signer)
    }

    pub(crate) fn count(&self) -> u64 {
        self.last - self.id.first + 1
    }

    /// Its entries in order, each with its topic.
    pub(crate) fn entries(&self) -> impl Iterator<Item = (Bytes, Rumor)> {
        let kind = self.kind();
        let mut rest = body(&self.whole);
        let BatchId { origin, epoch, first, .. } = self.id;
        (first..=self.last).map_while(move |number| {
            let (topic, payload) = read_entry(kind, &mut rest).ok()?;
            let bytes = self.whole.slice_ref(payload);
            Some((self.whole.slice_ref(topic), Rumor { origin, epoch, number, bytes }))
        })
    }

    /// Its encoded topic messages with numbers above `after`.
    pub(crate) fn body_after(&self, after: u64) -> &[u8] {
        let body = body(&self.whole);
        let skipped = after.saturating_sub(self.id.first - 1).min(self.count());
        let entries = topic_entries(body).take(skipped as usize);
        &body[entries.map(|entry| entry.whole.len()).sum()..]
    }

    fn kind(&self) -> Kind {
        let kind = self.whole.first().and_then(|byte| Kind::read(*byte).ok());
        kind.expect("invariant: a batch was signed here, or decoded")
    }
}

impl AsRef<[u8]> for Batch {
    fn as_ref(&self) -> &[u8] {
        &self.whole
    }
}

impl<'a> RawBatch<'a> {
    /// Reads a batch without verifying it.
    pub(crate) fn read(rest: &mut &'a [u8]) -> Result<Self, Malformed> {
        let start = *rest;
        let kind = Kind::read(rest.try_get_u8()?)?;
        let by = array(rest)?;
        let epoch = rest.try_get_u64()?;
        let first = rest.try_get_u64()?;
        let len = usize::try_from(rest.try_get_u32()?).unwrap_or(usize::MAX);
        if len > MAX_RUMOR {
            return Err(Malformed::Long);
        }
        let count = count_entries(kind, slice(rest, len)?)?;
        slice(rest, SIGNATURE_LEN)?;
        // The number after the last one exists, too.
        let end = first.checked_add(count).filter(|_| first > 0).ok_or(Malformed::Unknown)?;
        let whole = &start[..start.len() - rest.len()];
        Ok(Self { by, last: end - 1, whole, parts: None, kind, epoch, first })
    }

    pub(crate) fn id(&self, origin: NodeId) -> BatchId {
        let sequence = if self.kind == Kind::Topics { Sequence::Topics } else { Sequence::Rumors };
        BatchId { sequence, origin, epoch: self.epoch, first: self.first }
    }

    /// Returns a copy of the batch, if this origin has signed it.
    pub(crate) fn verify(
        &self,
        origin: NodeId,
        signer: &ClusterSigner<impl Signer + ?Sized>,
    ) -> Option<Batch> {
        let is_genuine = is_signed(self.kind, self.id(origin), self.whole, signer);
        is_genuine.then(|| self.to_batch(origin, Proof::Signature))
    }

    /// Returns a copy of the batch, whose origin the caller has proved.
    pub(crate) fn to_batch(self, origin: NodeId, proof: Proof) -> Batch {
        let whole = Bytes::copy_from_slice(self.whole);
        let parts = self.parts.map(Bytes::copy_from_slice);
        Batch { id: self.id(origin), last: self.last, whole, parts, proof }
    }
}

impl Entry {
    /// Creates a message of a topic whose name was checked.
    pub fn new(topic: Bytes, payload: Bytes) -> Self {
        Self { topic, payload, compression: Compression::Off }
    }

    /// Its bytes in a batch, at most.
    pub(crate) fn max_len(&self) -> usize {
        1 + self.topic.len() + 4 + self.payload.len()
    }
}

impl Kind {
    fn read(byte: u8) -> Result<Self, Malformed> {
        let mut kinds = [Self::Single, Self::Rumors, Self::Topics].into_iter();
        kinds.find(|kind| *kind as u8 == byte).ok_or(Malformed::Unknown)
    }
}

/// Reads the encoded topic messages of a batch that was accepted.
pub(crate) fn topic_entries(mut rest: &[u8]) -> impl Iterator<Item = RawEntry<'_>> {
    std::iter::from_fn(move || {
        let start = rest;
        let (topic, payload) = read_entry(Kind::Topics, &mut rest).ok()?;
        Some(RawEntry { topic, payload, whole: &start[..start.len() - rest.len()] })
    })
}

/// Returns the payload of an encoded batch whose only entry is a topic message without a topic.
pub(crate) fn unnamed_payload(whole: &[u8]) -> Option<&[u8]> {
    let mut rest = body(whole);
    let (topic, payload) = read_entry(Kind::Topics, &mut rest).ok()?;
    let is_topics = whole.first() == Some(&(Kind::Topics as u8));
    (is_topics && topic.is_empty() && rest.is_empty()).then_some(payload)
}

fn is_signed(
    kind: Kind,
    id: BatchId,
    whole: &[u8],
    signer: &ClusterSigner<impl Signer + ?Sized>,
) -> bool {
    let signed = signed_bytes(kind, id, body(whole));
    let verifies = |signature| signer.verifies(id.origin, Purpose::Rumor, &signed, signature);
    whole.last_chunk().is_some_and(verifies)
}

fn body(whole: &[u8]) -> &[u8] {
    whole.get(HEAD..whole.len().saturating_sub(SIGNATURE_LEN)).unwrap_or_default()
}

fn count_entries(kind: Kind, mut body: &[u8]) -> Result<u64, Malformed> {
    for count in 1..=MAX_ENTRIES as u64 {
        read_entry(kind, &mut body)?;
        if body.is_empty() {
            return Ok(count);
        }
    }
    Err(Malformed::Long)
}

fn read_entry<'a>(kind: Kind, rest: &mut &'a [u8]) -> Result<(&'a [u8], &'a [u8]), Malformed> {
    if kind == Kind::Single {
        return Ok((&[], std::mem::take(rest)));
    }
    let topic = if kind == Kind::Topics { short_slice(rest, MAX_TOPIC_NAME)? } else { &[] };
    let len = usize::try_from(rest.try_get_u32()?).unwrap_or(usize::MAX);
    Ok((topic, slice(rest, len)?))
}

/// The first byte differs for each kind, so no signature is valid for another one.
fn signed_bytes(kind: Kind, id: BatchId, body: &[u8]) -> BytesMut {
    let mut signed = BytesMut::with_capacity(49 + body.len());
    signed.put_u8(if kind == Kind::Single { FORMAT } else { kind as u8 });
    signed.put_slice(&id.origin.0);
    signed.put_u64(id.epoch);
    signed.put_u64(id.first);
    signed.put_slice(body);
    signed
}
