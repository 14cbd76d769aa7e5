//! The messages by which states spread. docs/reference/wire.md specifies them, with test vectors.

mod large;

use bytes::{Buf, BufMut, Bytes};
use rumormill_identity::{PublicKey, Purpose, SIGNATURE_LEN};
use rumormill_transport_api::NodeId;

use crate::member_state::{MAX_SMALL, MemberState, Readiness};

pub(crate) use large::{Changes, DIGEST_KEY, DIGEST_LEN, Digest, MAX_PUSHED};

/// A request, or the reply to one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Message {
    /// A new version, which the receiver passes on to the members before `bound`.
    Push { bound: NodeId, head: Head, contents: Contents },
    /// The sum of the fingerprints of all heads.
    Sum(u64),
    /// The sender's versions in some ranges, which are the bits of `ranges`.
    Versions { ranges: u64, versions: Vec<(NodeId, Version)> },
    /// Asks for the states of these members.
    Fetch(Vec<NodeId>),
    /// A push of the summary of a large state, with the changes of that state.
    LargePush { changes: Changes, push: Box<Self> },
    /// Asks for the changes of a large state since a revision, in a reply of at most `max_len` bytes.
    Pull { node: NodeId, oldest: Version, since: u64, max_len: u32 },
    /// Nothing is left to do.
    Done,
    /// The delta does not fit what the receiver has, or it still waits for the version of a pull.
    Behind,
    /// The receiver cannot pass the version on, or has none for a pull.
    Declined,
    /// The sum of each range.
    Ranges(Box<[u64; RANGES]>),
    /// Whole states. `has_more` says that others did not fit.
    States { has_more: bool, states: Vec<(Head, Bytes)> },
    /// A version of a large state: what its member has signed, and the changes that lead to it.
    Pulled { head: Head, signed: Bytes, changes: Changes },
    /// The reply to a pull would be longer than that allows.
    TooLong,
}

/// What a member signs: the result of its changes, not the changes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Head {
    pub(crate) node: NodeId,
    pub(crate) version: Version,
    pub(crate) len: u16,
    pub(crate) hash: [u8; 32],
    pub(crate) signature: [u8; SIGNATURE_LEN],
}

/// The order of a member's states: by start first, then by number.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Version {
    pub(crate) epoch: u64,
    pub(crate) number: u64,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Contents {
    Whole(Bytes),
    /// The changes since the previous version.
    Delta(Bytes),
}

impl Version {
    /// Returns the next version, and the state to sign with it.
    ///
    /// Nodes refuse a head for a state beyond [`MAX_SMALL`]. So a readiness that does not fit is in the number.
    pub(crate) fn next(self, state: &MemberState) -> (Self, MemberState) {
        let fits = state.encoded_len() <= MAX_SMALL;
        if fits && self.number & HAS_READINESS == 0 {
            return (Self { number: self.number + 1, ..self }, state.clone());
        }
        let number = (self.number | HAS_READINESS | READINESS_BITS) + 1;
        if fits {
            return (Self { number, ..self }, state.clone());
        }
        let bits = if state.readiness() == Readiness::Draining { DRAINING } else { STARTING };
        (Self { number: number | bits, ..self }, state.with_readiness(Readiness::Ready))
    }

    /// Returns the state that the member had when it signed `signed` with this version.
    pub(crate) fn restore(self, signed: &MemberState) -> MemberState {
        match self.number & READINESS_BITS {
            bits if bits == 0 || self.number & HAS_READINESS == 0 => signed.clone(),
            DRAINING => signed.with_readiness(Readiness::Draining),
            _ => signed.with_readiness(Readiness::Starting),
        }
    }
}

impl Head {
    /// Returns a head whose signature is still to be set.
    pub(crate) fn unsigned(node: NodeId, version: Version, state: &MemberState) -> Self {
        let len = state.encoded_len() as u16;
        let hash = blake3::hash(&state.encoded()).into();
        Self { node, version, len, hash, signature: [0; SIGNATURE_LEN] }
    }

    /// Returns what is signed. Its context differs from that of records, which have the same purpose.
    pub(crate) fn digest(&self, cluster: &str) -> [u8; 32] {
        let mut signed = Vec::new();
        self.encode(&mut signed);
        signed.truncate(signed.len() - SIGNATURE_LEN);
        signed.put_slice(cluster.as_bytes());
        blake3::derive_key("rumormill state head 1", &signed)
    }

    pub(crate) fn is_genuine(&self, cluster: &str) -> bool {
        PublicKey::of(self.node)
            .is_some_and(|key| key.verifies(PURPOSE, &self.digest(cluster), &self.signature))
    }

    pub(crate) fn describes(&self, state: &MemberState) -> bool {
        state.encoded_len() == usize::from(self.len) && blake3::hash(&state.encoded()) == self.hash
    }

    /// The first 8 bytes of the hash of its member and version.
    pub(crate) fn fingerprint(&self) -> u64 {
        let mut bytes = Vec::new();
        encode_version(self.node, self.version, &mut bytes);
        blake3::hash(&bytes).as_bytes().as_slice().get_u64()
    }

    fn encode(&self, into: &mut Vec<u8>) {
        encode_version(self.node, self.version, into);
        into.put_u16(self.len);
        into.put_slice(&self.hash);
        into.put_slice(&self.signature);
    }

    fn decode(from: &mut Bytes) -> Option<Self> {
        let (node, version) = decode_version(from)?;
        let len = from.try_get_u16().ok().filter(|len| usize::from(*len) <= MAX_SMALL)?;
        Some(Self { node, version, len, hash: array(from)?, signature: array(from)? })
    }
}

impl Message {
    pub(crate) fn encode(&self) -> Bytes {
        let mut bytes = vec![self.kind()];
        match self {
            Self::Push { bound, head, contents } => {
                bytes.put_slice(&bound.0);
                head.encode(&mut bytes);
                let (Contents::Whole(contents) | Contents::Delta(contents)) = contents;
                bytes.put_slice(contents);
            }
            Self::Sum(sum) => bytes.put_u64(*sum),
            Self::Versions { ranges, versions } => {
                bytes.put_u64(*ranges);
                versions.iter().for_each(|(node, at)| encode_version(*node, *at, &mut bytes));
            }
            Self::Fetch(nodes) => nodes.iter().for_each(|node| bytes.put_slice(&node.0)),
            Self::LargePush { changes, push } => {
                changes.encode(&mut bytes);
                bytes.put_slice(&push.encode());
            }
            Self::Pull { node, oldest, since, max_len } => {
                encode_version(*node, *oldest, &mut bytes);
                bytes.put_u64(*since);
                bytes.put_u32(*max_len);
            }
            Self::Pulled { head, signed, changes } => {
                head.encode(&mut bytes);
                bytes.put_slice(signed);
                changes.encode(&mut bytes);
            }
            Self::Done | Self::Behind | Self::Declined | Self::TooLong => (),
            Self::Ranges(sums) => sums.iter().for_each(|sum| bytes.put_u64(*sum)),
            Self::States { has_more, states } => {
                bytes.put_u8(u8::from(*has_more));
                for (head, state) in states {
                    head.encode(&mut bytes);
                    bytes.put_slice(state);
                }
            }
        }
        bytes.into()
    }

    pub(crate) fn decode(mut bytes: Bytes) -> Option<Self> {
        let from = &mut bytes;
        let message = match from.try_get_u8().ok()? {
            kind @ (0 | 1) => decode_push(from, kind)?,
            2 => Self::Sum(from.try_get_u64().ok()?),
            3 => {
                let ranges = from.try_get_u64().ok()?;
                Self::Versions { ranges, versions: list(from, MAX_VERSIONS, decode_version)? }
            }
            4 => Self::Fetch(list(from, MAX_STATES, |from| array(from).map(NodeId))?),
            5 => {
                let changes = Changes::decode(from, MAX_PUSHED)?;
                let kind = from.try_get_u8().ok()?;
                Self::LargePush { changes, push: decode_push(from, kind)?.into() }
            }
            6 => {
                let (node, oldest) = decode_version(from)?;
                let since = from.try_get_u64().ok()?;
                Self::Pull { node, oldest, since, max_len: from.try_get_u32().ok()? }
            }
            0x80 => Self::Done,
            0x81 => Self::Behind,
            0x82 => Self::Declined,
            0x83 => {
                let sums = list(from, RANGES, |from| from.try_get_u64().ok())?;
                Self::Ranges(sums.into_boxed_slice().try_into().ok()?)
            }
            0x84 => {
                let has_more = from.try_get_u8().ok().filter(|flag| *flag <= 1)? == 1;
                Self::States { has_more, states: list(from, MAX_STATES, decode_state)? }
            }
            0x85 => {
                let (head, signed) = decode_state(from)?;
                Self::Pulled { head, signed, changes: Changes::decode(from, usize::MAX)? }
            }
            0x86 => Self::TooLong,
            _ => return None,
        };
        bytes.is_empty().then_some(message)
    }

    fn kind(&self) -> u8 {
        match self {
            Self::Push { contents: Contents::Whole(_), .. } => 0,
            Self::Push { contents: Contents::Delta(_), .. } => 1,
            Self::Sum(_) => 2,
            Self::Versions { .. } => 3,
            Self::Fetch(_) => 4,
            Self::LargePush { .. } => 5,
            Self::Pull { .. } => 6,
            Self::Done => 0x80,
            Self::Behind => 0x81,
            Self::Declined => 0x82,
            Self::Ranges(_) => 0x83,
            Self::States { .. } => 0x84,
            Self::Pulled { .. } => 0x85,
            Self::TooLong => 0x86,
        }
    }
}

/// Decodes the input as a message and as a state, and encodes each again. It also applies the changes in
/// the message. For the fuzzer.
pub fn recode(input: &Bytes) -> [Option<Bytes>; 2] {
    let message = Message::decode(input.clone());
    if let Some(Message::LargePush { changes, .. } | Message::Pulled { changes, .. }) = &message {
        let base = MemberState::default().edited(&[("a", Some(b"1")), ("key", Some(b""))]);
        changes.apply(&base, &Digest::of(&base));
    }
    let state = MemberState::decode(input);
    state.as_ref().and_then(Digest::find);
    [message.as_ref().map(Message::encode), state.map(|state| state.encoded().into())]
}

/// Returns the range of a member: the first six bits of its id.
pub(crate) fn range_of(node: NodeId) -> usize {
    usize::from(node.0[0] >> 2)
}

fn encode_version(node: NodeId, version: Version, into: &mut Vec<u8>) {
    into.put_slice(&node.0);
    into.put_u64(version.epoch);
    into.put_u64(version.number);
}

fn decode_version(from: &mut Bytes) -> Option<(NodeId, Version)> {
    let node = NodeId(array(from)?);
    Some((node, Version { epoch: from.try_get_u64().ok()?, number: from.try_get_u64().ok()? }))
}

fn decode_push(from: &mut Bytes, kind: u8) -> Option<Message> {
    let contents = match kind {
        0 => Contents::Whole,
        1 => Contents::Delta,
        _ => return None,
    };
    let bound = NodeId(array(from)?);
    let head = Head::decode(from)?;
    let rest = (from.len() <= usize::from(head.len)).then(|| std::mem::take(from))?;
    Some(Message::Push { bound, head, contents: contents(rest) })
}

fn decode_state(from: &mut Bytes) -> Option<(Head, Bytes)> {
    let head = Head::decode(from)?;
    let len = usize::from(head.len);
    (from.len() >= len).then(|| (head, from.split_to(len)))
}

/// Decodes items up to the end, or until there are `max` of them.
pub(crate) fn list<T>(
    from: &mut Bytes,
    max: usize,
    item: fn(&mut Bytes) -> Option<T>,
) -> Option<Vec<T>> {
    let mut items = Vec::new();
    while !from.is_empty() && items.len() < max {
        items.push(item(from)?);
    }
    Some(items)
}

pub(crate) fn array<const N: usize>(from: &mut Bytes) -> Option<[u8; N]> {
    let mut array = [0; N];
    from.try_copy_to_slice(&mut array).ok().map(|()| array)
}

/// Heads share the purpose of records, as version 0.12 expects, with a digest that no record has.
pub(crate) const PURPOSE: Purpose = Purpose::Record;
/// The bytes of a reply to a pull, beside what is signed and the changes.
pub(crate) const PULLED_LEN: usize = 1 + 48 + 2 + 32 + SIGNATURE_LEN + 8 + 4;
pub(crate) const RANGES: usize = 64;
/// The states in one message, each of which costs its receiver the check of a signature.
pub(crate) const MAX_STATES: usize = 128;
/// The versions in one message. A node that has more compares its ranges in several rounds.
pub(crate) const MAX_VERSIONS: usize = 4096;
/// The bit of a version's number which says that its lowest bits are a readiness.
const HAS_READINESS: u64 = 1 << 63;
const READINESS_BITS: u64 = 3;
const STARTING: u64 = 1;
const DRAINING: u64 = 2;

#[cfg(test)]
mod tests {
    use rumormill_identity::SecretKey;

    use super::*;

    #[test]
    fn the_page_has_a_vector_of_each_message() {
        let (key, state) = (SecretKey::from_bytes(&[1; 32]), &b"\x08tag/role\0\x02db"[..]);
        let (node, version) = (key.node(), Version { epoch: 7, number: 2 });
        let mut head = Head::unsigned(node, version, &MemberState::decode(state).unwrap());
        head.signature = key.sign(PURPOSE, &head.digest("docs"));
        assert!(head.is_genuine("docs") && !head.is_genuine("other"));
        let push =
            |contents| Message::Push { bound: NodeId([2; 32]), head: head.clone(), contents };
        let vectors = [
            ("push", push(Contents::Whole(state.into()))),
            ("delta", push(Contents::Delta(Bytes::from_static(b"\x01a\xff\xff")))),
            ("sum", Message::Sum(head.fingerprint())),
            ("versions", Message::Versions { ranges: 1 << 34, versions: vec![(node, version)] }),
            ("fetch", Message::Fetch(vec![node])),
            ("done", Message::Done),
            ("behind", Message::Behind),
            ("declined", Message::Declined),
            (
                "states",
                Message::States { has_more: false, states: vec![(head.clone(), state.into())] },
            ),
        ];
        assert_vectors(vectors);
    }

    #[test]
    fn the_page_has_a_vector_of_each_message_for_large_states() {
        let key = SecretKey::from_bytes(&[1; 32]);
        let mut edit = crate::Edit::default();
        (0..40).for_each(|key| _ = edit.set(&format!("k{key:02}"), [key; 1500]));
        let old = edit.set_tag("role", "db").apply(&MemberState::default()).unwrap();
        let new = old.edited(&[("k07", None), ("k20", Some(b"hi"))]);
        let signed = Digest::of(&new).add_to(&new.summary());
        let oldest = Version { epoch: 7, number: 2 };
        let mut head = Head::unsigned(key.node(), oldest, &signed);
        head.signature = key.sign(PURPOSE, &head.digest("docs"));
        let changes = Changes::of(&new, 1, MAX_PUSHED).unwrap();
        assert_eq!(changes.apply(&old, &Digest::find(&signed).unwrap()), Some(new));
        let signed = Bytes::from(signed.encoded());
        let contents = Contents::Whole(signed.clone());
        let push = Message::Push { bound: NodeId([2; 32]), head: head.clone(), contents }.into();
        let pulled = Message::Pulled { head, signed: signed.clone(), changes: changes.clone() };
        assert_eq!(pulled.encode().len(), PULLED_LEN + signed.len() + 26);
        assert_vectors([
            ("large push", Message::LargePush { changes, push }),
            ("pull", Message::Pull { node: key.node(), oldest, since: 1, max_len: 16 << 10 }),
            ("pulled", pulled),
            ("too long", Message::TooLong),
        ]);
    }

    #[test]
    fn changes_have_one_encoding_and_no_claimed_length() {
        let decode = |changes: &[u8], len: usize| {
            let bytes = [&[0; 8][..], &(len as u32).to_be_bytes(), changes].concat();
            Changes::decode(&mut bytes.into(), usize::MAX)
        };
        let valid = b"\0\xff\xff\xff\xff\x01a\0\0\0\x011";
        assert!(decode(valid, valid.len()).is_some() && decode(valid, 1 << 30).is_none());
        let wrong: [&[u8]; 4] = [
            b"\x01a\0\0\0\0\x01a\0\0\0\0",
            b"\0\0\0\0\0",
            b"\x01\xff\0\0\0\0",
            b"\x01a\x7f\0\0\x001",
        ];
        wrong.iter().for_each(|bytes| assert_eq!(decode(bytes, bytes.len()), None, "{bytes:?}"));
    }

    fn assert_vectors(vectors: impl IntoIterator<Item = (&'static str, Message)>) {
        let (page, mut missing) = (include_str!("../../../docs/reference/wire.md"), String::new());
        for (name, message) in vectors {
            let hex: String = message.encode().iter().map(|byte| format!("{byte:02x}")).collect();
            let line = format!("state {name}: {hex}\n");
            missing.extend((!page.contains(line.trim_end())).then_some(line));
            assert_eq!(Message::decode(message.encode()), Some(message));
        }
        assert!(missing.is_empty(), "the page lacks:\n{missing}");
    }

    #[test]
    fn lists_are_bounded_and_whole() {
        let fetch = |len| Message::Fetch(vec![NodeId([1; 32]); len]).encode();
        assert!(Message::decode(fetch(MAX_STATES)).is_some());
        assert_eq!(Message::decode(fetch(MAX_STATES + 1)), None);
        assert_eq!(Message::decode(fetch(2).slice(..40)), None);
        let ranges = Message::Ranges(Box::new([7; RANGES]));
        assert_eq!(Message::decode(ranges.encode().slice(..505)), None);
        assert_eq!(Message::decode(ranges.encode()), Some(ranges));
    }
}
