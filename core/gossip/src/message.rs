//! Encoding and decoding of the messages between members.
//!
//! The endpoint proves the sender of a message, and that it is no replay. Updates are signed
//! besides, because members pass them on.

pub(crate) mod lists;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use rumormill_primitives::cursor::{array, slice};
use rumormill_transport_api::NodeId;

use crate::{
    encoding::Malformed,
    members::{
        forget::{FORGOTTEN_UPDATE, Forgotten},
        ranges::RangeSums,
    },
    message::lists::{DigestEntry, Watermark, put_all, read_all},
    output::Via,
    signed::{
        accusation::{Accusation, RawAccusation},
        record::{MAX_METADATA, MAX_RECORD, Record, Version},
    },
};

/// A received message. Its updates are not verified yet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Message {
    pub(crate) body: Body,
    pub(crate) updates: Vec<Update>,
}

/// The body of a message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Body {
    /// Asks for an ack with the same number, over the same kind of route.
    Ping { number: u32, via: Via },
    /// Confirms a ping; with a digest of the members that its sender knows.
    Ack { number: u32, digest: u64 },
    /// Asks the receiver to ping `target`, and to pass the ack on.
    PingRequest { number: u32, target: NodeId },
    /// Reports that a requested ping has no ack yet.
    Nack { number: u32 },
    /// Reports that `node` refuses dials, and whether its side has closed a stream of its own accord.
    Refused { node: NodeId, is_closed: bool },
    /// Asks for a [`CheckAck`](Self::CheckAck) with the same number.
    Check { number: u32 },
    /// Confirms a check, and says whether its sender has trouble with other members.
    CheckAck { number: u32, has_trouble: bool },
    /// Carries updates only.
    Gossip,
    /// Asks the receiver to pass the record of `node`, which is the update, to the members behind it up to the
    /// position `bound`.
    Join { node: NodeId, bound: u64 },
    /// Asks for a [`LeaveAck`](Self::LeaveAck) with the version of the sender's record, which is
    /// the update.
    Leave,
    /// Confirms the leaving record with this version.
    LeaveAck { version: Version },
    /// Asks for the members that the receiver knows and the sender does not.
    StateRequest(StateRequest),
    /// Asks for a [`StateRequest`] of each range of ids in which the receiver has another sum.
    RangeSums(RangeSums),
    /// Carries members as updates, and asks for those in the receiver's request that the sender
    /// does not know.
    State { wanted: Vec<u64> },
    /// Asks for the metadata of a member with this hash.
    MetadataRequest { about: NodeId, hash: [u8; 16] },
    /// Carries the metadata of a member.
    Metadata { about: NodeId, bytes: Bytes },
    /// Tells which rumors the sender has, and asks for a reply if the receiver has more.
    RumorDigest(Vec<DigestEntry>),
    /// Tells which rumors the sender has, in reply to a digest.
    RumorDigestReply(Vec<DigestEntry>),
    /// Asks for the watermarks of all origins.
    WatermarksRequest,
    /// Carries watermarks, and the number of pages that follow.
    Watermarks { watermarks: Vec<Watermark>, pages_left: u16 },
    /// Carries the statements that members were forgotten, as updates.
    Forget,
}

/// The fingerprints of all members that the sender knows in a range of ids, including both ends.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct StateRequest {
    pub(crate) first: NodeId,
    pub(crate) last: NodeId,
    pub(crate) fingerprints: Vec<u64>,
}

/// An update that members pass on.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Update {
    Record(Record),
    Accusation(RawAccusation),
    Forgotten(Forgotten),
}

/// Bytes of a message, at most. One of the tree may have [`MAX_RUMORS_MESSAGE`](crate::MAX_RUMORS_MESSAGE).
pub const MAX_MESSAGE: usize = 64 << 10;
/// Bytes of a message that several records share, at most. Sealed, it fits into a datagram.
pub(crate) const MAX_PAGE: usize = 60 << 10;
/// Fingerprints in a message, at most.
pub(crate) const MAX_FINGERPRINTS: usize = 4096;

const FORMAT: u8 = 1;
const RECORD_UPDATE: u8 = 1;
const ACCUSATION_UPDATE: u8 = 2;

/// The kind of the message of the feature `ranges`.
const RANGE_SUMS: u8 = 30;
/// The kinds of the feature `crashes`.
const REFUSED: u8 = 31;
const REFUSED_AND_CLOSED: u8 = 32;

/// The kinds of the messages of the feature `checks`.
const CHECK: u8 = 36;
const CHECK_ACK: u8 = 37;
const TROUBLED_CHECK_ACK: u8 = 38;

/// The kind of the message of the feature `joins`.
const JOIN: u8 = 39;

/// Encodes a message without updates, which can be appended.
pub(crate) fn encode_body(body: &Body) -> BytesMut {
    let mut buf = BytesMut::with_capacity(64);
    buf.put_u8(FORMAT);
    match body {
        Body::Ping { number, via: Via::Packet } => put(&mut buf, 1, *number),
        Body::Ping { number, .. } => put(&mut buf, 10, *number),
        Body::Ack { number, digest } => {
            put(&mut buf, 2, *number);
            buf.put_u64(*digest);
        }
        Body::PingRequest { number, target } => {
            put(&mut buf, 3, *number);
            buf.put_slice(&target.0);
        }
        Body::Nack { number } => put(&mut buf, 4, *number),
        Body::Refused { node, is_closed } => {
            buf.put_u8(if *is_closed { REFUSED_AND_CLOSED } else { REFUSED });
            buf.put_slice(&node.0);
        }
        Body::Check { number } => put(&mut buf, CHECK, *number),
        Body::CheckAck { number, has_trouble: false } => put(&mut buf, CHECK_ACK, *number),
        Body::CheckAck { number, has_trouble: true } => put(&mut buf, TROUBLED_CHECK_ACK, *number),
        Body::Gossip => buf.put_u8(5),
        Body::Join { node, bound } => {
            buf.put_u8(JOIN);
            buf.put_slice(&node.0);
            buf.put_u64(*bound);
        }
        Body::Leave => buf.put_u8(6),
        Body::LeaveAck { version } => {
            buf.put_u8(7);
            buf.put_u64(version.epoch);
            buf.put_u32(version.n);
        }
        Body::StateRequest(StateRequest { first, last, fingerprints }) => {
            buf.put_u8(8);
            buf.put_slice(&first.0);
            buf.put_slice(&last.0);
            put_fingerprints(&mut buf, fingerprints);
        }
        Body::RangeSums(sums) => {
            buf.put_u8(RANGE_SUMS);
            sums.put(&mut buf);
        }
        Body::State { wanted } => {
            buf.put_u8(9);
            put_fingerprints(&mut buf, wanted);
        }
        Body::MetadataRequest { about, hash } => {
            buf.put_u8(11);
            buf.put_slice(&about.0);
            buf.put_slice(hash);
        }
        Body::Metadata { about, bytes } => {
            buf.put_u8(12);
            buf.put_slice(&about.0);
            buf.put_u16(bytes.len() as u16);
            buf.put_slice(bytes);
        }
        Body::Forget => buf.put_u8(FORGET),
        _ => put_rumor_body(&mut buf, body),
    }
    buf
}

/// Kinds of messages about rumors.
const RUMOR_DIGEST: u8 = 13;
const RUMOR_DIGEST_REPLY: u8 = 14;
const WATERMARKS_REQUEST: u8 = 17;
const WATERMARKS: u8 = 18;
const FORGET: u8 = 19;

fn put_rumor_body(buf: &mut BytesMut, body: &Body) {
    match body {
        Body::RumorDigest(entries) => {
            buf.put_u8(RUMOR_DIGEST);
            put_all(buf, entries);
        }
        Body::RumorDigestReply(entries) => {
            buf.put_u8(RUMOR_DIGEST_REPLY);
            put_all(buf, entries);
        }
        Body::WatermarksRequest => buf.put_u8(WATERMARKS_REQUEST),
        Body::Watermarks { watermarks, pages_left } => {
            buf.put_u8(WATERMARKS);
            buf.put_u16(*pages_left);
            put_all(buf, watermarks);
        }
        _ => (),
    }
}

fn put(buf: &mut BytesMut, kind: u8, number: u32) {
    buf.put_u8(kind);
    buf.put_u32(number);
}

fn put_fingerprints(buf: &mut BytesMut, fingerprints: &[u64]) {
    let fingerprints = &fingerprints[..fingerprints.len().min(MAX_FINGERPRINTS)];
    buf.put_u16(fingerprints.len() as u16);
    fingerprints.iter().for_each(|fingerprint| buf.put_u64(*fingerprint));
}

pub(crate) fn encode_record(record: &Record) -> Bytes {
    let mut buf = BytesMut::with_capacity(3 + record.whole().len());
    buf.put_u8(RECORD_UPDATE);
    buf.put_u16(record.whole().len() as u16);
    buf.put_slice(record.whole());
    buf.freeze()
}

pub(crate) fn encode_accusation(accusation: &Accusation) -> Bytes {
    let mut buf = BytesMut::with_capacity(1 + crate::signed::accusation::ACCUSATION_LEN);
    buf.put_u8(ACCUSATION_UPDATE);
    accusation.put(&mut buf);
    buf.freeze()
}

impl Message {
    pub(crate) fn read(whole: &[u8]) -> Result<Self, Malformed> {
        if whole.len() > MAX_MESSAGE {
            return Err(Malformed::Long);
        }
        let mut rest = whole;
        if rest.try_get_u8()? != FORMAT {
            return Err(Malformed::Version);
        }
        let body = Body::read(&mut rest)?;
        let mut updates = Vec::new();
        while !rest.is_empty() {
            updates.push(Update::read(&mut rest)?);
        }
        Ok(Self { body, updates })
    }
}

impl Body {
    fn read(rest: &mut &[u8]) -> Result<Self, Malformed> {
        Ok(match rest.try_get_u8()? {
            1 => Self::Ping { number: rest.try_get_u32()?, via: Via::Packet },
            2 => Self::Ack { number: rest.try_get_u32()?, digest: rest.try_get_u64()? },
            3 => Self::PingRequest { number: rest.try_get_u32()?, target: NodeId(array(rest)?) },
            4 => Self::Nack { number: rest.try_get_u32()? },
            5 => Self::Gossip,
            JOIN => Self::Join { node: NodeId(array(rest)?), bound: rest.try_get_u64()? },
            6 => Self::Leave,
            7 => Self::LeaveAck {
                version: Version { epoch: rest.try_get_u64()?, n: rest.try_get_u32()? },
            },
            8 => Self::StateRequest(StateRequest {
                first: NodeId(array(rest)?),
                last: NodeId(array(rest)?),
                fingerprints: read_fingerprints(rest)?,
            }),
            RANGE_SUMS => Self::RangeSums(RangeSums::read(rest)?),
            REFUSED => Self::Refused { node: NodeId(array(rest)?), is_closed: false },
            REFUSED_AND_CLOSED => Self::Refused { node: NodeId(array(rest)?), is_closed: true },
            9 => Self::State { wanted: read_fingerprints(rest)? },
            10 => Self::Ping { number: rest.try_get_u32()?, via: Via::Stream },
            11 => Self::MetadataRequest { about: NodeId(array(rest)?), hash: array(rest)? },
            12 => Self::Metadata { about: NodeId(array(rest)?), bytes: read_metadata(rest)? },
            RUMOR_DIGEST => Self::RumorDigest(read_all(rest)?),
            RUMOR_DIGEST_REPLY => Self::RumorDigestReply(read_all(rest)?),
            WATERMARKS_REQUEST => Self::WatermarksRequest,
            WATERMARKS => {
                let pages_left = rest.try_get_u16()?;
                Self::Watermarks { watermarks: read_all(rest)?, pages_left }
            }
            FORGET => Self::Forget,
            CHECK => Self::Check { number: rest.try_get_u32()? },
            CHECK_ACK => Self::CheckAck { number: rest.try_get_u32()?, has_trouble: false },
            TROUBLED_CHECK_ACK => Self::CheckAck { number: rest.try_get_u32()?, has_trouble: true },
            _ => return Err(Malformed::Unknown),
        })
    }
}

fn read_fingerprints(rest: &mut &[u8]) -> Result<Vec<u64>, Malformed> {
    let count = usize::from(rest.try_get_u16()?);
    if count > MAX_FINGERPRINTS {
        return Err(Malformed::Long);
    }
    let (fingerprints, []) = slice(rest, 8 * count)?.as_chunks() else {
        return Err(Malformed::Short);
    };
    Ok(fingerprints.iter().map(|fingerprint| u64::from_be_bytes(*fingerprint)).collect())
}

fn read_metadata(rest: &mut &[u8]) -> Result<Bytes, Malformed> {
    let len = usize::from(rest.try_get_u16()?);
    if len <= MAX_METADATA {
        Ok(Bytes::copy_from_slice(slice(rest, len)?))
    } else {
        Err(Malformed::Long)
    }
}

impl Update {
    fn read(rest: &mut &[u8]) -> Result<Self, Malformed> {
        match rest.try_get_u8()? {
            RECORD_UPDATE => {
                let len = usize::from(rest.try_get_u16()?);
                if len > MAX_RECORD {
                    return Err(Malformed::Long);
                }
                Record::read(slice(rest, len)?).map(Self::Record)
            }
            ACCUSATION_UPDATE => RawAccusation::read(rest).map(Self::Accusation),
            FORGOTTEN_UPDATE => Forgotten::read(rest).map(Self::Forgotten),
            _ => Err(Malformed::Unknown),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        encoding::tests::for_each_corruption,
        signed::{
            accusation::AccusationKind,
            record::tests::record,
            signer::{ClusterSigner, TestSigner},
        },
    };

    fn updates() -> Vec<Bytes> {
        let signer = ClusterSigner::new(TestSigner(NodeId([1; 32])), "test");
        let version = Version { epoch: 5, n: 6 };
        let accusation =
            Accusation::sign(AccusationKind::Suspect, NodeId([2; 32]), version, &signer);
        let forgotten = Forgotten { node: NodeId([4; 32]), version };
        vec![encode_record(&record(1, 2, 3)), encode_accusation(&accusation), forgotten.encode()]
    }

    fn check(body: Body) {
        let mut whole = encode_body(&body);
        let bare = Message::read(&whole).unwrap();
        assert_eq!(bare, Message { body: body.clone(), updates: vec![] });
        updates().iter().for_each(|update| whole.put_slice(update));
        let message = Message::read(&whole).unwrap();
        assert_eq!((&message.body, message.updates.len()), (&body, 3));
        for_each_corruption(&whole, |bytes| drop(Message::read(bytes)));
    }

    #[test]
    fn messages_come_back_as_they_were() {
        let version = Version { epoch: 1, n: 2 };
        let (first, last) = (NodeId([0; 32]), NodeId([255; 32]));
        check(Body::Ping { number: 7, via: Via::Packet });
        check(Body::Ping { number: 7, via: Via::Stream });
        check(Body::Ack { number: 7, digest: u64::MAX });
        check(Body::PingRequest { number: 7, target: last });
        check(Body::Nack { number: 7 });
        check(Body::Refused { node: last, is_closed: false });
        check(Body::Refused { node: last, is_closed: true });
        let alert = encode_body(&Body::Refused { node: NodeId([4; 32]), is_closed: true });
        assert_eq!(alert[..], [&[1, 0x20], &[4; 32][..]].concat());
        check(Body::Gossip);
        check(Body::Join { node: last, bound: u64::MAX });
        let join = encode_body(&Body::Join { node: NodeId([4; 32]), bound: 9 });
        assert_eq!(join[..], [&[1, 0x27], &[4; 32][..], &[0; 7], &[9]].concat());
        check(Body::Leave);
        check(Body::LeaveAck { version });
        check(Body::StateRequest(StateRequest { first, last, fingerprints: vec![1, 2] }));
        check(Body::State { wanted: vec![3] });
        let mut sums = RangeSums::default();
        sums.add(last, 7);
        check(Body::RangeSums(sums));
        check(Body::MetadataRequest { about: first, hash: [7; 16] });
        check(Body::Metadata { about: last, bytes: vec![1; MAX_METADATA].into() });
        let (by, epoch, highest) = ([1; 8], 2, 4);
        check(Body::RumorDigest(vec![DigestEntry { by, epoch, prefix: 3, highest }]));
        check(Body::RumorDigestReply(vec![DigestEntry { by, epoch, prefix: 3, highest }; 64]));
        check(Body::WatermarksRequest);
        check(Body::Forget);
        check(Body::Watermarks {
            watermarks: vec![Watermark { by, epoch, highest }; 2],
            pages_left: 7,
        });
    }

    #[test]
    fn lists_that_are_too_long_are_refused() {
        for (kind, max) in [(RUMOR_DIGEST, 64), (RUMOR_DIGEST_REPLY, 64)] {
            let mut whole = vec![FORMAT, kind, 0, max + 1];
            whole.resize(4 + 32 * 65, 0);
            assert_eq!(Message::read(&whole), Err(Malformed::Long), "{kind}");
        }
        assert_eq!(Message::read(&[FORMAT, WATERMARKS, 0, 0, 0xff, 0xff]), Err(Malformed::Long));
    }

    #[test]
    fn lengths_above_the_limit_are_refused_before_reading() {
        assert_eq!(Message::read(&vec![FORMAT; MAX_MESSAGE + 1]), Err(Malformed::Long));
        assert_eq!(Message::read(&[FORMAT, 9, 0xff, 0xff]), Err(Malformed::Long));
        let metadata = [&[FORMAT, 12][..], &[0; 32], &[0xff, 0xff]].concat();
        assert_eq!(Message::read(&metadata), Err(Malformed::Long));
        assert_eq!(Message::read(&[FORMAT, 5, RECORD_UPDATE, 0xff, 0xff]), Err(Malformed::Long));
        assert_eq!(Message::read(&[2, 5]), Err(Malformed::Version));
    }
}
