//! The frames in which a member sends its list to a client. docs/reference/wire.md specifies them, with test
//! vectors.

use bytes::{Buf, BufMut, Bytes};
use rumormill_endpoint::Features;
use rumormill_gossip::{
    MAX_ADDRESSES, MAX_METADATA, MemberInfo, MemberStatus, Version, pack, unpack,
};
use rumormill_state::{MemberState, Mirror};
use rumormill_transport_api::NodeId;

/// What a member sends to a client that follows it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Frame {
    /// A member is new in the list, or has changed.
    Member(Box<Entry>),
    /// A member is not listed any more.
    Removed(NodeId),
    /// The frames so far make a whole list.
    Commit,
    /// The reply to a ping.
    Pong,
    /// The member has as many followers as it takes, and sends no changes.
    Full,
    /// The member has not joined its cluster yet, so it has no list.
    NotJoined,
    /// A kind of a later version, which is skipped.
    Unknown(u8),
}

/// All that a client knows of a member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Entry {
    pub(super) info: MemberInfo,
    pub(super) session: u64,
    pub(super) features: Features,
    pub(super) ticket: Bytes,
    /// Its tags and its readiness; `None` if the sender of the list does not have them.
    pub(super) summary: Option<MemberState>,
}

impl Frame {
    /// Returns the frame behind its length.
    pub(super) fn encode(&self) -> Bytes {
        let mut bytes = vec![0; LEN_BYTES];
        match self {
            Self::Member(entry) => {
                bytes.put_u8(0);
                entry.encode(&mut bytes);
            }
            Self::Removed(node) => {
                bytes.put_u8(1);
                bytes.put_slice(&node.0);
            }
            Self::Commit => bytes.put_u8(2),
            Self::Pong => bytes.put_u8(3),
            Self::Full => bytes.put_u8(4),
            Self::NotJoined => bytes.put_u8(5),
            Self::Unknown(kind) => bytes.put_u8(*kind),
        }
        let len = (bytes.len() - LEN_BYTES) as u32;
        bytes[..LEN_BYTES].copy_from_slice(&len.to_be_bytes());
        bytes.into()
    }

    /// Returns the length of the frame at the start of `bytes`, its own field included, once that has arrived.
    pub(super) fn len_of_first(bytes: &[u8]) -> Option<usize> {
        let len = u32::from_be_bytes(*bytes.first_chunk()?);
        Some((len as usize).saturating_add(LEN_BYTES))
    }

    /// Decodes a frame with its length. Bytes behind the known fields are for later versions.
    pub(super) fn decode(mut bytes: Bytes) -> Option<Self> {
        Self::len_of_first(&bytes).filter(|len| *len == bytes.len() && *len <= MAX_FRAME)?;
        bytes.advance(LEN_BYTES);
        let from = &mut bytes;
        Some(match from.try_get_u8().ok()? {
            0 => Self::Member(Entry::decode(from)?.into()),
            1 => Self::Removed(node(from)?),
            2 => Self::Commit,
            3 => Self::Pong,
            4 => Self::Full,
            5 => Self::NotJoined,
            kind => Self::Unknown(kind),
        })
    }
}

impl Entry {
    fn encode(&self, into: &mut Vec<u8>) {
        let MemberInfo { node, name, addresses, standing, metadata, version, .. } = &self.info;
        into.put_slice(&node.0);
        into.put_u8(match standing {
            MemberStatus::Alive => 0,
            MemberStatus::Suspected => 1,
            MemberStatus::Failed => 2,
            MemberStatus::Left => 3,
        });
        into.put_u64(version.epoch);
        into.put_u32(version.n);
        into.put_u64(self.session);
        put_short(&self.features.to_bytes(), into);
        put_short(name.as_bytes(), into);
        put_short(&self.ticket, into);
        let addresses: Vec<_> = addresses.iter().filter_map(pack).take(MAX_ADDRESSES).collect();
        into.put_u8(addresses.len() as u8);
        addresses.iter().for_each(|addr| put_short(addr, into));
        put_optional(metadata.as_deref(), into);
        put_optional(self.summary.as_ref().map(Mirror::encode_summary).as_deref(), into);
    }

    fn decode(from: &mut Bytes) -> Option<Self> {
        let node = node(from)?;
        let standing = match from.try_get_u8().ok()? {
            0 => MemberStatus::Alive,
            1 => MemberStatus::Suspected,
            2 => MemberStatus::Failed,
            3 => MemberStatus::Left,
            _ => return None,
        };
        let version = Version { epoch: from.try_get_u64().ok()?, n: from.try_get_u32().ok()? };
        let session = from.try_get_u64().ok()?;
        let features = Features::from_bytes(&short(from)?);
        let name = str::from_utf8(&short(from)?).ok()?.into();
        let ticket = short(from)?;
        let count = from.try_get_u8().ok().filter(|count| usize::from(*count) <= MAX_ADDRESSES)?;
        let packed = (0..count).map(|_| short(from)).collect::<Option<Vec<_>>>()?;
        let addresses = packed.iter().filter_map(|addr| unpack(addr).ok()).collect();
        let metadata = optional(from, MAX_METADATA)?;
        let summary = match optional(from, MAX_FRAME)? {
            Some(bytes) => Some(Mirror::decode_summary(&bytes)?),
            None => None,
        };
        let info = MemberInfo::new(node, name, addresses, standing, metadata, version);
        Some(Self { info, session, features, ticket, summary })
    }
}

/// Decodes the input as a frame, and encodes that again. For the fuzzer.
pub fn recode_client_frame(input: Bytes) -> Option<Bytes> {
    Frame::decode(input).as_ref().map(Frame::encode)
}

/// Appends a field of a record, all of which are shorter than 256 bytes.
fn put_short(bytes: &[u8], into: &mut Vec<u8>) {
    let len = u8::try_from(bytes.len()).unwrap_or_default();
    into.put_u8(len);
    into.put_slice(&bytes[..len.into()]);
}

fn put_optional(bytes: Option<&[u8]>, into: &mut Vec<u8>) {
    into.put_u32(bytes.map_or(ABSENT, |bytes| bytes.len() as u32));
    into.put_slice(bytes.unwrap_or_default());
}

fn node(from: &mut Bytes) -> Option<NodeId> {
    let mut id = [0; 32];
    from.try_copy_to_slice(&mut id).ok().map(|()| NodeId(id))
}

fn short(from: &mut Bytes) -> Option<Bytes> {
    let len = from.try_get_u8().ok()?;
    take(from, len.into())
}

fn optional(from: &mut Bytes, max: usize) -> Option<Option<Bytes>> {
    match from.try_get_u32().ok()? {
        ABSENT => Some(None),
        len if len as usize > max => None,
        len => take(from, len as usize).map(Some),
    }
}

/// Copies the field, since it may be kept for much longer than the buffer of the stream.
fn take(from: &mut Bytes, len: usize) -> Option<Bytes> {
    (from.len() >= len).then(|| Bytes::copy_from_slice(&from.split_to(len)))
}

/// The protocol of streams by which a client follows a member.
pub(super) const PROTOCOL: &str = "rumormill/members/1";
/// What a client sends. A member replies to any bytes.
pub(super) const PING: &[u8] = &[0];
/// The longest frame. That of a member with as many tags as its state holds is shorter.
pub(super) const MAX_FRAME: usize = 128 << 10;
const LEN_BYTES: usize = 4;
const ABSENT: u32 = u32::MAX;

#[cfg(test)]
pub(super) mod tests {
    use super::*;

    pub(in crate::client) fn entry(id: u8, standing: MemberStatus) -> Entry {
        let info = MemberInfo::new(
            NodeId([id; 32]),
            "db".into(),
            vec!["tcp://10.0.0.1:7946".parse().unwrap()],
            standing,
            None,
            Version { epoch: 7, n: 2 },
        );
        let summary = Mirror::decode_summary(b"\0\x08tag/role\0\x02db");
        let features = Features::from_bytes(&[1 << 2]);
        Entry { info, session: 9, features, ticket: Bytes::new(), summary }
    }

    #[test]
    fn the_page_has_a_vector_of_each_frame() {
        let vectors = [
            ("member", Frame::Member(entry(1, MemberStatus::Suspected).into())),
            ("removed", Frame::Removed(NodeId([1; 32]))),
            ("commit", Frame::Commit),
            ("pong", Frame::Pong),
            ("full", Frame::Full),
            ("not joined", Frame::NotJoined),
        ];
        let page = include_str!("../../../../docs/reference/wire.md");
        let mut missing = String::new();
        for (name, frame) in vectors {
            let hex: String = frame.encode().iter().map(|byte| format!("{byte:02x}")).collect();
            let line = format!("list {name}: {hex}\n");
            missing.extend((!page.contains(line.trim_end())).then_some(line));
            assert_eq!(Frame::decode(frame.encode()), Some(frame));
        }
        assert!(missing.is_empty(), "the page lacks:\n{missing}");
    }

    #[test]
    fn a_cut_frame_is_refused_and_later_fields_and_kinds_are_skipped() {
        let frame = Frame::Member(entry(1, MemberStatus::Alive).into());
        let body = frame.encode().slice(LEN_BYTES..);
        let decode =
            |body: &[u8]| Frame::decode([&(body.len() as u32).to_be_bytes(), body].concat().into());
        (0..body.len()).for_each(|len| assert_eq!(decode(&body[..len]), None, "{len}"));
        assert_eq!(decode(&[&body[..], b"later"].concat()), Some(frame));
        assert_eq!(decode(b"\x77later"), Some(Frame::Unknown(0x77)));
        assert_eq!(decode(&vec![0x77; MAX_FRAME]), None);
    }
}
