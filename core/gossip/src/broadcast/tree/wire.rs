//! Encoding and decoding of the messages of the tree. They carry no updates.

use bytes::{Buf, BufMut, Bytes, BytesMut};
use rumormill_endpoint::flow::Flow;
use rumormill_primitives::cursor::array;

use crate::{
    broadcast::{
        topics::marker::Marker,
        tree::{compressed::Expanded, summary::Summary},
    },
    encoding::{Malformed, end},
    message::lists::{DigestEntry, ListItem, Watermark, put_all, read_all},
    signed::{
        accusation::ShortId,
        batch::{FORWARD_OVERHEAD, RawBatch, Sequence},
        rumor::MAX_RUMORS_MESSAGE,
    },
};

/// A message of the tree. `B` is a batch: its bytes to encode, and a [`RawBatch`] when decoded.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum TreeMessage<B> {
    /// The receiver is to pass the batch to the members behind it, up to the position `bound`, and to
    /// ack it unless the token is 0.
    Forward { token: u32, bound: u64, batch: B },
    /// The same for those of the members that are in the receiver's zone.
    ZoneForward { token: u32, bound: u64, batch: B },
    /// Confirms the forward with this token.
    Ack { token: u32 },
    /// Asks for the batches with these numbers, as far as the receiver has them.
    Request(Vec<WantedRange>),
    /// Carries requested batches.
    Batches(Vec<B>),
    /// Replies that the long batches with these first numbers are under way, to the receiver or its forwarder.
    Pending(Vec<WantedRange>),
    /// States which topic messages the sender has, and asks for a reply if the receiver has others.
    Digest(Vec<DigestEntry>),
    /// States which topic messages the sender has, in reply to a digest.
    DigestReply(Vec<DigestEntry>),
    /// Asks for the digest entries in which the receiver differs from the sender.
    Summary(Summary),
    /// Asks how far the topic messages of each origin have come.
    WatermarksRequest,
    /// Carries those watermarks, and the number of pages that follow.
    Watermarks { pages_left: u16, watermarks: Vec<Watermark> },
    /// Asks for the watermarks at a time of the receiver's monotonic clock, or with 0 for that clock.
    DatedRequest { nanos: u64 },
    /// Carries the sender's monotonic clock.
    Clock { nanos: u64 },
}

/// Numbers of an origin that a node requests, including both ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct WantedRange {
    pub(crate) sequence: Sequence,
    pub(crate) by: ShortId,
    pub(crate) epoch: u64,
    pub(crate) from: u64,
    pub(crate) to: u64,
}

pub(crate) const FORWARDS: Flow = Flow::named(b"forwards");
const REPAIR: Flow = Flow::named(b"repair");

pub(super) const FORMAT: u8 = 1;
pub(super) const FORWARD: u8 = 48;
const ACK: u8 = 49;
const REQUEST: u8 = 50;
pub(super) const BATCHES: u8 = 51;
const DIGEST: u8 = 52;
const DIGEST_REPLY: u8 = 53;
const WATERMARKS_REQUEST: u8 = 54;
const WATERMARKS: u8 = 55;
pub(super) const ZONE_FORWARD: u8 = 56;
const PENDING: u8 = 57;
const DATED_REQUEST: u8 = 58;
const CLOCK: u8 = 59;
const SUMMARY: u8 = 60;
/// Precedes another kind, in a message whose batches are [compressed](super::compressed).
pub(super) const COMPRESSED: u8 = 61;

pub(crate) fn is_tree_message(whole: &[u8]) -> bool {
    matches!(whole, [FORMAT, FORWARD..=COMPRESSED, ..])
}

/// The flow of a message. Membership and acks do not wait behind batches, nor repair behind new ones.
pub(crate) fn flow_of(whole: &[u8]) -> Flow {
    match whole {
        [FORMAT, FORWARD | ZONE_FORWARD, ..] | [FORMAT, COMPRESSED, FORWARD | ZONE_FORWARD, ..] => {
            FORWARDS
        }
        [FORMAT, BATCHES, ..] | [FORMAT, COMPRESSED, BATCHES, ..] => REPAIR,
        _ => Flow::DEFAULT,
    }
}

/// Decodes a message of the tree, and encodes it again. For fuzz targets.
pub fn recode_tree_message(whole: &[u8]) -> Option<Bytes> {
    // Other parts expand to the same message, so a compressed one need only be decoded.
    if let Ok(expanded) = Expanded::new(whole) {
        return expanded.read().ok().map(|_| Bytes::copy_from_slice(whole));
    }
    let message = TreeMessage::read(whole).ok()?;
    if let TreeMessage::Batches(batches) = &message {
        // Markers are passed on as they are, so they need only be decoded.
        batches.iter().for_each(|batch| _ = Marker::read(batch.whole));
    }
    Some(message.encode())
}

impl<B: AsRef<[u8]>> TreeMessage<B> {
    pub(crate) fn encode(&self) -> Bytes {
        let (kind, len) = match self {
            Self::Forward { batch, .. } => (FORWARD, batch.as_ref().len()),
            Self::ZoneForward { batch, .. } => (ZONE_FORWARD, batch.as_ref().len()),
            Self::Ack { .. } => (ACK, 0),
            Self::Request(_) => (REQUEST, 0),
            Self::Batches(batches) => (BATCHES, batches.iter().map(|it| it.as_ref().len()).sum()),
            Self::Pending(_) => (PENDING, 0),
            Self::Digest(_) => (DIGEST, 0),
            Self::DigestReply(_) => (DIGEST_REPLY, 0),
            Self::Summary(_) => (SUMMARY, 0),
            Self::WatermarksRequest => (WATERMARKS_REQUEST, 0),
            Self::Watermarks { .. } => (WATERMARKS, 0),
            Self::DatedRequest { .. } => (DATED_REQUEST, 0),
            Self::Clock { .. } => (CLOCK, 0),
        };
        let mut buf = BytesMut::with_capacity(2 + FORWARD_OVERHEAD + len);
        buf.put_slice(&[FORMAT, kind]);
        match self {
            Self::Forward { token, bound, batch } | Self::ZoneForward { token, bound, batch } => {
                buf.put_u32(*token);
                buf.put_u64(*bound);
                buf.put_slice(batch.as_ref());
            }
            Self::Ack { token } => buf.put_u32(*token),
            Self::Request(ranges) | Self::Pending(ranges) => put_all(&mut buf, ranges),
            Self::Batches(batches) => batches.iter().for_each(|it| buf.put_slice(it.as_ref())),
            Self::Digest(entries) | Self::DigestReply(entries) => put_all(&mut buf, entries),
            Self::Summary(summary) => summary.put(&mut buf),
            Self::WatermarksRequest => (),
            Self::DatedRequest { nanos } | Self::Clock { nanos } => buf.put_u64(*nanos),
            Self::Watermarks { pages_left, watermarks } => {
                buf.put_u16(*pages_left);
                put_all(&mut buf, watermarks);
            }
        }
        buf.freeze()
    }
}

impl<'a> TreeMessage<RawBatch<'a>> {
    pub(crate) fn read(mut whole: &'a [u8]) -> Result<Self, Malformed> {
        if whole.len() > MAX_RUMORS_MESSAGE {
            return Err(Malformed::Long);
        }
        let rest = &mut whole;
        if rest.try_get_u8()? != FORMAT {
            return Err(Malformed::Version);
        }
        let message = match rest.try_get_u8()? {
            FORWARD => Self::Forward {
                token: rest.try_get_u32()?,
                bound: rest.try_get_u64()?,
                batch: RawBatch::read(rest)?,
            },
            ZONE_FORWARD => Self::ZoneForward {
                token: rest.try_get_u32()?,
                bound: rest.try_get_u64()?,
                batch: RawBatch::read(rest)?,
            },
            ACK => Self::Ack { token: rest.try_get_u32()? },
            REQUEST => Self::Request(read_all(rest)?),
            BATCHES => {
                let mut batches = Vec::new();
                while !rest.is_empty() {
                    batches.push(RawBatch::read(rest)?);
                }
                Self::Batches(batches)
            }
            PENDING => Self::Pending(read_all(rest)?),
            DIGEST => Self::Digest(read_all(rest)?),
            DIGEST_REPLY => Self::DigestReply(read_all(rest)?),
            SUMMARY => Self::Summary(Summary::read(rest)?),
            WATERMARKS_REQUEST => Self::WatermarksRequest,
            WATERMARKS => {
                Self::Watermarks { pages_left: rest.try_get_u16()?, watermarks: read_all(rest)? }
            }
            DATED_REQUEST => Self::DatedRequest { nanos: rest.try_get_u64()? },
            CLOCK => Self::Clock { nanos: rest.try_get_u64()? },
            _ => return Err(Malformed::Unknown),
        };
        end(rest).map(|()| message)
    }
}

impl AsRef<[u8]> for RawBatch<'_> {
    fn as_ref(&self) -> &[u8] {
        self.whole
    }
}

impl ListItem for WantedRange {
    const MAX_COUNT: usize = 32;
    const LEN: usize = 33;

    fn put(self, buf: &mut BytesMut) {
        buf.put_u8(self.sequence as u8);
        buf.put_slice(&self.by);
        buf.put_u64(self.epoch);
        buf.put_u64(self.from);
        buf.put_u64(self.to);
    }

    fn read(rest: &mut &[u8]) -> Result<Self, Malformed> {
        let sequence = Sequence::read(rest)?;
        let by = array(rest)?;
        let epoch = rest.try_get_u64()?;
        Ok(Self { sequence, by, epoch, from: rest.try_get_u64()?, to: rest.try_get_u64()? })
    }
}

#[cfg(test)]
mod tests {
    use rumormill_identity::SecretKey;

    use super::*;
    use crate::broadcast::tree::summary::SummaryHead;
    use crate::signed::{
        accusation::short_id,
        batch::{Batch, BatchId, Entry},
        signer::ClusterSigner,
    };

    /// The messages of docs/reference/wire.md, "The tree".
    fn vectors() -> Vec<(&'static str, Bytes)> {
        let signer = ClusterSigner::new(SecretKey::from_bytes(&[1; 32]), "test");
        let (origin, epoch) = (signer.node(), 0x0102);
        let entries = ["a", "bc"].map(|text| Entry::new("t".into(), text.into()));
        let batch = |sequence| {
            Batch::sign(BatchId { sequence, origin, epoch, first: 3 }, &entries, &signer).whole
        };
        let marker = |marker: Marker, first| {
            let id = BatchId { sequence: Sequence::Topics, origin, epoch, first };
            let whole = Batch::sign(id, &[marker.entry()], &signer).whole;
            assert_eq!(Marker::read(&whole), Some(marker));
            TreeMessage::Batches(vec![whole])
        };
        let by = short_id(origin);
        let inquiry = vec![DigestEntry { by, epoch: 0, prefix: 0, highest: 0 }];
        let wanted = WantedRange { sequence: Sequence::Topics, by, epoch, from: 3, to: 4 };
        let digest = vec![DigestEntry { by, epoch, prefix: 2, highest: 4 }];
        let watermarks = vec![Watermark { by, epoch, highest: 4 }];
        let head =
            SummaryHead { sequence: Sequence::Topics, is_over_stream: false, age_ms: 9, salt: 7 };
        let summary = Summary::pages(head, digest.iter().copied(), 1000).remove(0);
        let messages = [
            (
                "forward",
                TreeMessage::Forward { token: 7, bound: 9, batch: batch(Sequence::Rumors) },
            ),
            (
                "zone forward",
                TreeMessage::ZoneForward { token: 7, bound: 9, batch: batch(Sequence::Rumors) },
            ),
            ("forward ack", TreeMessage::Ack { token: 7 }),
            ("batch request", TreeMessage::Request(vec![wanted])),
            ("batches", TreeMessage::Batches(vec![batch(Sequence::Topics)])),
            ("topic digest", TreeMessage::Digest(digest.clone())),
            ("topic digest reply", TreeMessage::DigestReply(digest)),
            ("topic watermarks request", TreeMessage::WatermarksRequest),
            ("topic watermarks", TreeMessage::Watermarks { pages_left: 0, watermarks }),
            ("end marker", marker(Marker::End, 5)),
            ("moved marker", marker(Marker::Moved { epoch: 0x0101, last: 4 }, 1)),
            ("topic inquiry", TreeMessage::Digest(inquiry)),
            ("pending batches", TreeMessage::Pending(vec![WantedRange { to: 3, ..wanted }])),
            ("dated watermarks request", TreeMessage::DatedRequest { nanos: 7 }),
            ("topic clock", TreeMessage::Clock { nanos: 9 }),
            ("topic summary", TreeMessage::Summary(summary)),
        ];
        messages.into_iter().map(|(name, message)| (name, message.encode())).collect()
    }

    #[test]
    fn messages_are_those_of_the_reference() {
        let page = include_str!("../../../../../docs/reference/wire.md");
        let mut lacking = Vec::new();
        for (name, whole) in vectors() {
            let hex: String = whole.iter().map(|byte| format!("{byte:02x}")).collect();
            let line = format!("{name}: {hex}");
            if !page.lines().any(|it| it == line) {
                lacking.push(line);
            }
            assert!(is_tree_message(&whole));
            assert_eq!(recode_tree_message(&whole), Some(whole));
        }
        assert!(lacking.is_empty(), "the page lacks {lacking:#?}");
    }

    #[test]
    fn the_compressed_forward_of_the_reference_expands_to_a_forward() {
        let signer = ClusterSigner::new(SecretKey::from_bytes(&[1; 32]), "test");
        let id =
            BatchId { sequence: Sequence::Topics, origin: signer.node(), epoch: 0x0102, first: 3 };
        let batch =
            Batch::sign(id, &[Entry::new("t".into(), "a".repeat(26).into())], &signer).whole;
        let (head, rest) = batch.split_at(29);
        let body = b"\0\0\0\x20\x7f\x01t\0\0\0\x1aa\x01\0\x01\x50aaaaa";
        let plain = TreeMessage::Forward { token: 7, bound: 9, batch: &batch }.encode();
        let mut whole = [&[FORMAT, COMPRESSED], &plain[1..2 + FORWARD_OVERHEAD]].concat();
        for (kind, part) in [(0, head), (1, body), (0, &rest[32..])] {
            whole.put_u8(kind);
            whole.put_u32(part.len() as u32);
            whole.put_slice(part);
        }
        assert_eq!(Expanded::new(&whole).unwrap().whole, plain);
        assert_eq!(flow_of(&whole), FORWARDS);
        let hex: String = whole.iter().map(|byte| format!("{byte:02x}")).collect();
        let page = include_str!("../../../../../docs/reference/wire.md");
        assert!(page.contains(&format!("compressed forward: {hex}\n")), "{hex}");
    }

    #[test]
    fn no_altered_batch_is_accepted() {
        let signer = ClusterSigner::new(SecretKey::from_bytes(&[1; 32]), "test");
        let whole = vectors().swap_remove(4).1.split_off(2).to_vec();
        let verify = |mut bytes: &[u8]| {
            let raw = RawBatch::read(&mut bytes).ok()?;
            raw.verify(signer.node(), &signer).filter(|_| raw.by == short_id(signer.node()))
        };
        let entries: Vec<_> = verify(&whole).unwrap().entries().collect();
        let (topic, second) = &entries[1];
        assert_eq!((&**topic, second.number, &*second.bytes), (&b"t"[..], 4, &b"bc"[..]));
        for index in 0..whole.len() {
            let mut altered = whole.clone();
            altered[index] ^= 1;
            assert_eq!((verify(&altered), verify(&whole[..index])), (None, None), "byte {index}");
        }
    }
}
