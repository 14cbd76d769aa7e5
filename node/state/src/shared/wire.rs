//! The messages by which shared values spread. docs/reference/wire.md specifies them, with test vectors.

use bytes::{Buf, BufMut, Bytes};
use rumormill_transport_api::NodeId;

use super::journal::{Change, ChangeId, MAX_CHANGES, MAX_SOURCES, Progress, Summary};
use crate::wire::{array, list};

/// A request, or the reply to one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Message {
    /// A change, which the receiver passes on to the holders before `bound`.
    Push { bound: NodeId, change: Change },
    /// Asks whether the receiver wants the push of a long change.
    Offer { bound: NodeId, id: ChangeId },
    /// The digest of the sender's summary.
    Probe([u8; 32]),
    /// Asks for the changes that the sender lacks.
    Pull(Summary),
    /// Changes that are not passed on.
    Changes(Vec<Change>),
    /// Asks whether the same changes have led to the same value.
    Check { digest: [u8; 32], hash: [u8; 32] },
    /// Asks for a snapshot.
    Fetch,
    /// A whole value, with the changes that it includes.
    Snapshot { is_synced: bool, summary: Summary, value: Bytes },
    /// Nothing is left to do. It is empty.
    Done,
    /// The offered change is wanted, or the checked value differs.
    Wanted,
    /// The receiver cannot tell yet, since changes are on their way.
    Busy,
    /// The reply to a probe.
    Status(Status),
}

/// What a holder has.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Status {
    pub(super) is_synced: bool,
    /// Whether it is receiving something long, which may be all that it lacks.
    pub(super) is_busy: bool,
    /// Whether it is handing the value over, so that it may not pass on what it gets from now on.
    pub(super) is_leaving: bool,
    /// Its summary, unless that has the digest of the probe.
    pub(super) summary: Option<Summary>,
}

impl Message {
    pub(super) fn encode(&self) -> Bytes {
        let mut bytes = Vec::from_iter(self.kind());
        match self {
            Self::Push { bound, change } => {
                bytes.put_slice(&bound.0);
                encode_id(change.id, &mut bytes);
                bytes.put_slice(&change.bytes);
            }
            Self::Probe(digest) => bytes.put_slice(digest),
            Self::Offer { bound, id } => {
                bytes.put_slice(&bound.0);
                encode_id(*id, &mut bytes);
            }
            Self::Pull(summary) => encode_summary(summary, &mut bytes),
            Self::Changes(changes) => {
                for change in changes {
                    encode_id(change.id, &mut bytes);
                    bytes.put_u32(change.bytes.len() as u32);
                    bytes.put_slice(&change.bytes);
                }
            }
            Self::Check { digest, hash } => bytes.extend(digest.iter().chain(hash)),
            Self::Snapshot { is_synced, summary, value } => {
                bytes.put_u8(u8::from(*is_synced));
                encode_summary(summary, &mut bytes);
                bytes.put_slice(value);
            }
            Self::Status(Status { is_synced, is_busy, is_leaving, summary }) => {
                bytes.put_slice(&[*is_synced, *is_busy, *is_leaving].map(u8::from));
                summary.iter().for_each(|summary| encode_summary(summary, &mut bytes));
            }
            Self::Fetch | Self::Done | Self::Wanted | Self::Busy => (),
        }
        bytes.into()
    }

    pub(super) fn decode(mut bytes: Bytes) -> Option<Self> {
        let from = &mut bytes;
        let Ok(kind) = from.try_get_u8() else { return Some(Self::Done) };
        let message = match kind {
            3 => Self::Push {
                bound: NodeId(array(from)?),
                change: Change { id: decode_id(from)?, bytes: std::mem::take(from) },
            },
            4 => Self::Offer { bound: NodeId(array(from)?), id: decode_id(from)? },
            5 => Self::Probe(array(from)?),
            6 => Self::Pull(decode_summary(from)?),
            7 => Self::Changes(list(from, MAX_CHANGES, decode_change)?),
            8 => Self::Check { digest: array(from)?, hash: array(from)? },
            9 => Self::Fetch,
            10 => Self::Snapshot {
                is_synced: decode_flag(from)?,
                summary: decode_summary(from)?,
                value: std::mem::take(from),
            },
            0x80 => Self::Wanted,
            0x81 => Self::Busy,
            0x82 => Self::Status(Status {
                is_synced: decode_flag(from)?,
                is_busy: decode_flag(from)?,
                is_leaving: decode_flag(from)?,
                summary: if from.is_empty() { None } else { Some(decode_summary(from)?) },
            }),
            _ => return None,
        };
        bytes.is_empty().then_some(message)
    }

    fn kind(&self) -> Option<u8> {
        Some(match self {
            Self::Push { .. } => 3,
            Self::Offer { .. } => 4,
            Self::Probe(_) => 5,
            Self::Pull(_) => 6,
            Self::Changes(_) => 7,
            Self::Check { .. } => 8,
            Self::Fetch => 9,
            Self::Snapshot { .. } => 10,
            Self::Done => return None,
            Self::Wanted => 0x80,
            Self::Busy => 0x81,
            Self::Status(_) => 0x82,
        })
    }
}

/// Decodes the input as a message of a shared value, and encodes it again. For the fuzzer.
pub fn recode_shared(input: &Bytes) -> Option<Bytes> {
    Message::decode(input.clone()).as_ref().map(Message::encode)
}

fn encode_id(id: ChangeId, into: &mut Vec<u8>) {
    into.put_u64(id.source);
    into.put_u64(id.number);
}

fn decode_id(from: &mut Bytes) -> Option<ChangeId> {
    let source = from.try_get_u64().ok()?;
    Some(ChangeId { source, number: from.try_get_u64().ok().filter(|number| *number > 0)? })
}

fn encode_summary(summary: &Summary, into: &mut Vec<u8>) {
    into.put_u16(summary.0.len() as u16);
    for progress in &summary.0 {
        encode_id(progress.last, into);
        into.put_u16(progress.seconds_left);
    }
}

fn decode_summary(from: &mut Bytes) -> Option<Summary> {
    let len = usize::from(from.try_get_u16().ok()?);
    let sources = list(from, len.min(MAX_SOURCES), |from| {
        Some(Progress { last: decode_id(from)?, seconds_left: from.try_get_u16().ok()? })
    })?;
    let is_sorted = sources.is_sorted_by(|a, b| a.last.source < b.last.source);
    (sources.len() == len && is_sorted).then_some(Summary(sources))
}

fn decode_change(from: &mut Bytes) -> Option<Change> {
    let id = decode_id(from)?;
    let len = from.try_get_u32().ok()? as usize;
    (from.len() >= len).then(|| Change { id, bytes: from.split_to(len) })
}

fn decode_flag(from: &mut Bytes) -> Option<bool> {
    from.try_get_u8().ok().filter(|flag| *flag <= 1).map(|flag| flag == 1)
}

#[cfg(test)]
mod tests {
    use super::*;

    const ID: ChangeId = ChangeId { source: 7, number: 2 };

    fn summary(sources: impl IntoIterator<Item = u64>) -> Summary {
        let progress = |source| Progress { last: ChangeId { source, ..ID }, seconds_left: 3600 };
        Summary(sources.into_iter().map(progress).collect())
    }

    #[test]
    fn the_page_has_a_vector_of_each_message() {
        let bound = NodeId([2; 32]);
        let value = Bytes::from_static(b"\x2a");
        let change = Change { id: ID, bytes: value.clone() };
        let digest = summary([7]).digest();
        let hash = blake3::hash(&value).into();
        let status = Status {
            is_synced: true,
            is_busy: false,
            is_leaving: false,
            summary: Some(summary([7])),
        };
        let vectors = [
            ("push", Message::Push { bound, change: change.clone() }),
            ("offer", Message::Offer { bound, id: ID }),
            ("probe", Message::Probe(digest)),
            ("pull", Message::Pull(summary([7]))),
            ("changes", Message::Changes(vec![change])),
            ("check", Message::Check { digest, hash }),
            ("fetch", Message::Fetch),
            ("snapshot", Message::Snapshot { is_synced: true, summary: summary([7]), value }),
            ("wanted", Message::Wanted),
            ("busy", Message::Busy),
            ("status", Message::Status(status)),
        ];
        let page = include_str!("../../../../docs/reference/wire.md");
        let mut missing = String::new();
        for (name, message) in vectors {
            let hex: String = message.encode().iter().map(|byte| format!("{byte:02x}")).collect();
            let line = format!("shared {name}: {hex}\n");
            missing.extend((!page.contains(line.trim_end())).then_some(line));
            assert_eq!(Message::decode(message.encode()), Some(message));
        }
        assert!(missing.is_empty(), "the page lacks:\n{missing}");
    }

    #[test]
    fn a_summary_is_sorted_bounded_and_whole() {
        let pull = |summary| Message::Pull(summary).encode();
        assert!(Message::decode(pull(summary(0..MAX_SOURCES as u64))).is_some());
        assert_eq!(Message::decode(pull(summary(0..=MAX_SOURCES as u64))), None);
        assert_eq!(Message::decode(pull(summary([1, 1]))), None);
        assert_eq!(Message::decode(pull(summary([1, 2])).slice(..21)), None);
    }
}
