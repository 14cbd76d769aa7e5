//! What stands for a large state in its signed summary, and the changes that bring its keys.

use std::iter;

use bytes::{Buf, BufMut, Bytes};

use crate::{
    member_state::MemberState,
    pages::{Action, Change},
};

/// Identifies a state that is too large to be signed as it is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Digest {
    pub(crate) revision: u64,
    pub(crate) len: usize,
    hash: [u8; 32],
}

/// The changes of a large state since a revision. The revision 0 is the empty state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Changes {
    pub(crate) since: u64,
    /// Valid changes in the order of their keys.
    encoded: Bytes,
}

impl Digest {
    pub(crate) fn of(state: &MemberState) -> Self {
        let pages = state.pages();
        Self { revision: pages.revision(), len: state.encoded_len(), hash: pages.hash() }
    }

    /// Returns the digest in what a member has signed; `None` if that is its whole state.
    pub(crate) fn find(signed: &MemberState) -> Option<Self> {
        let mut value = signed.get(DIGEST_KEY)?;
        let revision = value.try_get_u64().ok()?;
        let len = value.try_get_u32().ok()? as usize;
        Some(Self { revision, len, hash: *value.first_chunk()? })
    }

    /// Returns what a member signs for its large state.
    pub(crate) fn add_to(&self, summary: &MemberState) -> MemberState {
        let mut value = Vec::new();
        value.put_u64(self.revision);
        value.put_u32(self.len as u32);
        value.put_slice(&self.hash);
        summary.edited(&[(DIGEST_KEY, Some(&value))])
    }
}

impl Changes {
    /// Returns the changes of a state since a revision, unless they take more than `max_len` bytes.
    pub(crate) fn of(state: &MemberState, since: u64, max_len: usize) -> Option<Self> {
        let mut encoded = Vec::new();
        for Change { key, action, clears } in state.pages().changes_since(since) {
            let (len, value) = match action {
                Action::Set(value) => (value.len() as u32, value),
                Action::Keep | Action::Remove => (KEEPS, &[][..]),
            };
            if encoded.len() + 5 + key.len() + value.len() > max_len {
                return None;
            }
            encoded.put_u8(key.len() as u8);
            encoded.put_slice(key.as_bytes());
            encoded.put_u32(if clears { len | CLEARS } else { len });
            encoded.put_slice(value);
        }
        Some(Self { since, encoded: encoded.into() })
    }

    /// Applies the changes, and returns the result if it has the digest.
    pub(crate) fn apply(&self, base: &MemberState, digest: &Digest) -> Option<MemberState> {
        let mut rest = &self.encoded[..];
        let changes = iter::from_fn(|| decode_change(&mut rest));
        let state = MemberState::of(base.pages().changed(changes, digest.revision));
        (Digest::of(&state) == *digest).then_some(state)
    }

    pub(crate) fn len(&self) -> usize {
        self.encoded.len()
    }

    /// Returns a copy that does not keep the frame in which the changes have arrived.
    pub(crate) fn detached(&self) -> Self {
        Self { since: self.since, encoded: Bytes::copy_from_slice(&self.encoded) }
    }

    pub(super) fn encode(&self, into: &mut Vec<u8>) {
        into.put_u64(self.since);
        into.put_u32(self.encoded.len() as u32);
        into.put_slice(&self.encoded);
    }

    pub(super) fn decode(from: &mut Bytes, max_len: usize) -> Option<Self> {
        let since = from.try_get_u64().ok()?;
        let len = from.try_get_u32().ok()? as usize;
        let encoded = (len <= from.len().min(max_len)).then(|| from.split_to(len))?;
        let mut rest = &encoded[..];
        let mut previous = None;
        while !rest.is_empty() {
            previous = Some(decode_change(&mut rest).filter(|next| Some(next.key) > previous)?.key);
        }
        Some(Self { since, encoded })
    }
}

fn decode_change<'a>(from: &mut &'a [u8]) -> Option<Change<'a>> {
    let key_len = usize::from(*from.split_off_first()?);
    let key = str::from_utf8(from.split_off(..key_len)?).ok()?;
    let field = from.try_get_u32().ok()?;
    let action = match field & !CLEARS {
        KEEPS => Action::Keep,
        _ if key.is_empty() => return None,
        len => Action::Set(from.split_off(..len as usize)?),
    };
    Some(Change { key, action, clears: field & CLEARS != 0 })
}

pub(crate) const DIGEST_KEY: &str = "rumormill/digest";
/// The length of the entry of a digest.
pub(crate) const DIGEST_LEN: usize = 3 + DIGEST_KEY.len() + 8 + 4 + 32;
/// The longest changes that are pushed. Members pull longer ones.
pub(crate) const MAX_PUSHED: usize = 16 << 10;
/// The bit in the length of a value which says that the keys up to the next change are removed.
const CLEARS: u32 = 1 << 31;
/// The length of the value of a key that stays as it is.
const KEEPS: u32 = !CLEARS;
