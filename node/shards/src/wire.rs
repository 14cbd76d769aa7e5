//! The messages of shards. docs/reference/wire.md specifies them.

use std::sync::Arc;

use bytes::{Buf, BufMut, Bytes};
use rumormill_transport_api::NodeId;

use crate::{
    history::{History, Origin},
    store::DueKey,
    tokens::{Answer, OfferId, Question},
};

/// What a call has before its encoded request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct CallHead<'a> {
    /// Whether the caller has followed all hints in vain, so that the owner has to ask the members.
    pub(crate) is_lost: bool,
    pub(crate) key: &'a str,
}

/// The first byte of the reply to a call. The error of a handler is an error of the protocol instead.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Status {
    /// The encoded reply follows.
    Replied = 0,
    /// The id of a member follows that may have the key. Without one, the caller tries again soon.
    NotHere = 1,
    /// The texts of these errors follow.
    LoadFailed = 2,
    InvalidRequest = 3,
    InvalidReply = 4,
    Busy = 5,
    NotSaved = 6,
}

/// What an offer has before its partitions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct OfferHead {
    /// The number of partitions of the placement.
    pub(crate) partitions: u32,
    pub(crate) id: OfferId,
    /// The start of the receiver for which the offer is meant.
    pub(crate) receiver_epoch: u64,
}

/// The version of the protocol of offers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Version {
    /// That of 0.14, which has neither sides, nor origins, nor times, nor rejected keys.
    V2 = 2,
    V3 = 3,
}

/// The answer to an offer.
pub(crate) struct Taken<'a> {
    pub(crate) partitions: Vec<u32>,
    /// The keys whose values the receiver cannot decode. It has not taken their partitions.
    pub(crate) rejected: Vec<&'a str>,
    /// What the sender should warn of.
    pub(crate) problem: &'a str,
}

/// A partition of an offer, with its values encoded or not.
pub(crate) struct Offered<'a, V> {
    pub(crate) partition: u32,
    pub(crate) generation: u64,
    pub(crate) notes: Notes,
    pub(crate) keys: Vec<(&'a str, V, Option<Origin>)>,
}

/// What the sender knows of an offered partition.
pub(crate) struct Notes {
    /// Whether the store has all its values.
    pub(crate) is_saved: bool,
    pub(crate) is_doubted: bool,
    pub(crate) history: History,
    /// The keys that have a timer and come without a value, and when the receiver has to load each.
    pub(crate) unloaded: Vec<(Arc<str>, u64)>,
}

impl<'a> CallHead<'a> {
    pub(crate) fn put(self, bytes: &mut Vec<u8>) {
        bytes.put_u8(self.is_lost.into());
        put_bytes(bytes, self.key.as_bytes());
    }

    fn encode(self) -> Vec<u8> {
        let mut bytes = Vec::new();
        self.put(&mut bytes);
        bytes
    }

    /// Returns the head and the request.
    pub(crate) fn decode(mut rest: &'a [u8]) -> Option<(Self, &'a [u8])> {
        let is_lost = rest.try_get_u8().ok().filter(|flag| *flag <= 1)? == 1;
        let key = get_text(&mut rest)?;
        Some((Self { is_lost, key }, rest))
    }
}

impl Status {
    pub(crate) fn with_body(self, body: &[u8]) -> Bytes {
        [&[self as u8], body].concat().into()
    }

    /// Returns the status with room for a short body.
    pub(crate) fn head(self) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(64);
        bytes.put_u8(self as u8);
        bytes
    }

    pub(crate) fn not_here(hint: Option<NodeId>) -> Bytes {
        Self::NotHere.with_body(hint.as_ref().map_or(&[], |hint| &hint.0))
    }

    /// Returns the status of a reply and its body.
    pub(crate) fn decode(reply: &[u8]) -> Option<(Self, &[u8])> {
        let (number, body) = reply.split_first()?;
        let all = [
            Self::Replied,
            Self::NotHere,
            Self::LoadFailed,
            Self::InvalidRequest,
            Self::InvalidReply,
            Self::Busy,
            Self::NotSaved,
        ];
        Some((*all.get(usize::from(*number))?, body))
    }
}

impl OfferHead {
    pub(crate) fn encode(self) -> Vec<u8> {
        let mut bytes = Vec::new();
        bytes.put_u32(self.partitions);
        bytes.put_u64(self.id.epoch);
        bytes.put_u64(self.id.serial);
        bytes.put_u64(self.receiver_epoch);
        bytes
    }
}

impl Version {
    pub(crate) fn protocol_name(self, placement: &str) -> String {
        format!("rumormill/offers/{}/{placement}", self as u8)
    }

    /// Begins a partition of an offer. So many keys follow with [`put_key`](Self::put_key).
    pub(crate) fn put_partition(
        self,
        bytes: &mut Vec<u8>,
        partition: u32,
        generation: u64,
        Notes { is_saved, is_doubted, history, unloaded }: &Notes,
        keys: usize,
    ) {
        bytes.put_u32(partition);
        bytes.put_u64(generation);
        bytes.put_u8(
            u8::from(*is_saved) | u8::from(*is_doubted) << 1 | u8::from(history.is_tied) << 2,
        );
        bytes.put_u64(history.made_at);
        if self == Self::V3 {
            bytes.put_u32(history.side);
        }
        bytes.put_u32(history.removed.len() as u32);
        history.removed.iter().for_each(|hash| bytes.put_u64(*hash));
        if self == Self::V3 {
            bytes.put_u32(unloaded.len() as u32);
            for (key, time) in unloaded {
                put_bytes(bytes, key.as_bytes());
                bytes.put_u64(*time);
            }
            return bytes.put_u32(keys as u32);
        }
        // A receiver of 0.14 loads a key with an empty value, but only in a saved partition.
        let unloaded = if *is_saved { &unloaded[..] } else { &[] };
        bytes.put_u32((unloaded.len() + keys) as u32);
        unloaded.iter().for_each(|(key, _)| self.put_key(bytes, key, &[], None));
    }

    pub(crate) fn put_key(
        self,
        bytes: &mut Vec<u8>,
        key: &str,
        value: &[u8],
        origin: Option<Origin>,
    ) {
        put_bytes(bytes, key.as_bytes());
        put_bytes(bytes, value);
        if self == Self::V3 {
            bytes.put_u8(origin.map_or(0, |origin| 1 + u8::from(origin.is_changed)));
            origin.inspect(|origin| bytes.put_u64(origin.hash));
        }
    }

    pub(crate) fn decode_offer(
        self,
        mut rest: &[u8],
    ) -> Option<(OfferHead, Vec<Offered<'_, &[u8]>>)> {
        let partitions = rest.try_get_u32().ok()?;
        let id = OfferId { epoch: rest.try_get_u64().ok()?, serial: rest.try_get_u64().ok()? };
        let head = OfferHead { partitions, id, receiver_epoch: rest.try_get_u64().ok()? };
        let mut offered = Vec::new();
        while !rest.is_empty() {
            let partition = rest.try_get_u32().ok().filter(|partition| *partition < partitions)?;
            let generation = rest.try_get_u64().ok()?;
            let notes = self.get_notes(&mut rest)?;
            let mut keys = Vec::new();
            for _ in 0..rest.try_get_u32().ok()? {
                let key = get_text(&mut rest)?;
                let value = get_bytes(&mut rest)?;
                let origin = match if self == Self::V3 { rest.try_get_u8().ok()? } else { 0 } {
                    0 => None,
                    kind @ (1 | 2) => {
                        Some(Origin { hash: rest.try_get_u64().ok()?, is_changed: kind == 2 })
                    }
                    _ => return None,
                };
                keys.push((key, value, origin));
            }
            offered.push(Offered { partition, generation, notes, keys });
        }
        Some((head, offered))
    }

    pub(crate) fn encode_taken(self, taken: &Taken<'_>) -> Vec<u8> {
        let mut bytes = Vec::new();
        put_list(&mut bytes, &taken.partitions);
        if self == Self::V3 {
            bytes.put_u32(taken.rejected.len() as u32);
            taken.rejected.iter().for_each(|key| put_bytes(&mut bytes, key.as_bytes()));
        }
        bytes.put_slice(taken.problem.as_bytes());
        bytes
    }

    pub(crate) fn decode_taken(self, mut rest: &[u8]) -> Option<Taken<'_>> {
        let partitions = get_list(&mut rest)?;
        let count = if self == Self::V3 { rest.try_get_u32().ok()? } else { 0 };
        let rejected = (0..count).map(|_| get_text(&mut rest)).collect::<Option<_>>()?;
        Some(Taken { partitions, rejected, problem: str::from_utf8(rest).ok()? })
    }

    fn get_notes(self, rest: &mut &[u8]) -> Option<Notes> {
        let flags = rest.try_get_u8().ok().filter(|flags| *flags < 8)?;
        let made_at = rest.try_get_u64().ok()?;
        let side = if self == Self::V3 { rest.try_get_u32().ok()? } else { 0 };
        let count = rest.try_get_u32().ok()?;
        let removed = (0..count).map(|_| rest.try_get_u64().ok()).collect::<Option<Vec<_>>>();
        let removed =
            removed.filter(|hashes| hashes.is_sorted_by(|a, b| a < b))?.into_iter().collect();
        let history = History { made_at, is_tied: flags & 4 != 0, side, removed };
        let count = if self == Self::V3 { rest.try_get_u32().ok()? } else { 0 };
        let unloaded = (0..count).map(|_| Some((get_text(rest)?.into(), rest.try_get_u64().ok()?)));
        let unloaded = unloaded.collect::<Option<_>>()?;
        Some(Notes { is_saved: flags & 1 != 0, is_doubted: flags & 2 != 0, history, unloaded })
    }
}

/// Encodes a question of a member whose placement has so many partitions.
pub(crate) fn encode_question(partitions: u32, question: &Question) -> Vec<u8> {
    let mut bytes = Vec::new();
    bytes.put_u32(partitions);
    bytes.put_u128(question.members);
    put_list(&mut bytes, &question.partitions);
    question.copies.iter().for_each(|generation| bytes.put_u64(*generation));
    bytes
}

pub(crate) fn decode_question(mut rest: &[u8]) -> Option<(u32, Question)> {
    let count = rest.try_get_u32().ok()?;
    let members = rest.try_get_u128().ok()?;
    let partitions =
        get_list(&mut rest).filter(|list| list.iter().all(|partition| *partition < count))?;
    let copies = partitions.iter().map_while(|_| rest.try_get_u64().ok()).collect();
    Some((count, Question { members, partitions, copies }))
}

pub(crate) fn encode_answer(answer: &Answer) -> Vec<u8> {
    let mut bytes = Vec::new();
    bytes.put_u64(answer.generations);
    put_list(&mut bytes, &answer.held);
    put_list(&mut bytes, &answer.pending);
    bytes
}

pub(crate) fn decode_answer(mut rest: &[u8]) -> Option<Answer> {
    let generations = rest.try_get_u64().ok()?;
    Some(Answer { generations, held: get_list(&mut rest)?, pending: get_list(&mut rest)? })
}

pub(crate) fn encode_wake(row: &DueKey) -> Vec<u8> {
    let mut bytes = Vec::new();
    put_bytes(&mut bytes, row.key.as_bytes());
    bytes.put_i64(row.due_ms);
    bytes.put_i64(row.version);
    bytes
}

pub(crate) fn decode_wake(mut rest: &[u8]) -> Option<DueKey> {
    let key = get_text(&mut rest)?.into();
    Some(DueKey { key, due_ms: rest.try_get_i64().ok()?, version: rest.try_get_i64().ok()? })
}

/// Returns the encoding of each message that the input can be decoded as. Each is a prefix of the input.
pub fn recode(input: &[u8]) -> Vec<Vec<u8>> {
    let offer = |version: Version| {
        let (head, offered) = version.decode_offer(input)?;
        let mut bytes = head.encode();
        for Offered { partition, generation, notes, keys } in offered {
            version.put_partition(&mut bytes, partition, generation, &notes, keys.len());
            for (key, value, origin) in keys {
                version.put_key(&mut bytes, key, value, origin);
            }
        }
        Some(bytes)
    };
    let taken = |version: Version| Some(version.encode_taken(&version.decode_taken(input)?));
    let all = [
        offer(Version::V2),
        offer(Version::V3),
        taken(Version::V2),
        taken(Version::V3),
        CallHead::decode(input).map(|(head, _)| head.encode()),
        Status::decode(input).map(|(status, body)| status.with_body(body).into()),
        decode_question(input).map(|(count, question)| encode_question(count, &question)),
        decode_answer(input).map(|answer| encode_answer(&answer)),
        decode_wake(input).map(|row| encode_wake(&row)),
    ];
    all.into_iter().flatten().collect()
}

fn put_bytes(bytes: &mut Vec<u8>, item: &[u8]) {
    bytes.put_u32(item.len() as u32);
    bytes.put_slice(item);
}

fn get_bytes<'a>(rest: &mut &'a [u8]) -> Option<&'a [u8]> {
    let len = rest.try_get_u32().ok()?;
    rest.split_off(..len as usize)
}

fn get_text<'a>(rest: &mut &'a [u8]) -> Option<&'a str> {
    str::from_utf8(get_bytes(rest)?).ok()
}

fn put_list(bytes: &mut Vec<u8>, partitions: &[u32]) {
    bytes.put_u32(partitions.len() as u32);
    partitions.iter().for_each(|partition| bytes.put_u32(*partition));
}

fn get_list(rest: &mut &[u8]) -> Option<Vec<u32>> {
    (0..rest.try_get_u32().ok()?).map(|_| rest.try_get_u32().ok()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_vectors_in_the_docs_are_current() {
        let id = OfferId { epoch: 1, serial: 2 };
        let mut history = History { made_at: 4, side: 6, ..History::default() };
        history.on_removed("r", 64);
        let unloaded = vec![("t".into(), 8)];
        let notes = Notes { is_saved: false, is_doubted: true, history, unloaded };
        let offer = |version: Version| {
            let mut offer = OfferHead { partitions: 64, id, receiver_epoch: 3 }.encode();
            version.put_partition(&mut offer, 7, 5, &notes, 1);
            let origin = Origin { is_changed: true, ..Origin::new(b"r") };
            version.put_key(&mut offer, "k", b"v", Some(origin));
            offer
        };
        let taken = Taken { partitions: vec![7], rejected: vec!["k"], problem: "" };
        let question = Question { members: 9, partitions: vec![7, 8], copies: Vec::new() };
        let answer = Answer { generations: 1, held: vec![7], pending: vec![8] };
        let page = include_str!("../../../docs/reference/wire.md");
        let mut missing = String::new();
        for (name, bytes) in [
            ("shard call", CallHead { is_lost: false, key: "k" }.encode()),
            ("shard offer", offer(Version::V3)),
            ("shard offer of version 2", offer(Version::V2)),
            ("shard taken", Version::V3.encode_taken(&taken)),
            ("shard taken of version 2", Version::V2.encode_taken(&taken)),
            ("shard question", encode_question(64, &question)),
            ("shard answer", encode_answer(&answer)),
            ("shard wake", encode_wake(&DueKey { key: "k".into(), due_ms: 2, version: 3 })),
        ] {
            assert!(recode(&bytes).contains(&bytes), "{name}");
            let hex = String::from_iter(bytes.iter().map(|byte| format!("{byte:02x}")));
            let row = format!("{name}: {hex}\n");
            missing.extend((!page.lines().any(|line| line == row.trim_end())).then_some(row));
        }
        assert!(missing.is_empty(), "docs/reference/wire.md should say:\n{missing}");
    }
}
