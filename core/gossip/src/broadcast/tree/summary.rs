//! Summaries: how far a node has come with all origins, in four bytes for each.
//!
//! A packet holds a digest of only about 33 origins, but a summary of 260. A summary cannot be read, only checked:
//! its receiver finds those of its own digest entries that the sender does not have.

use std::{ops::RangeInclusive, time::Duration};

use bytes::{Buf, BufMut, BytesMut};

use crate::{
    encoding::Malformed,
    message::lists::{DigestEntry, ListItem, put_all, read_all},
    signed::batch::Sequence,
};

/// One page of a summary. It is complete for its range, so it is of use without the other pages.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Summary {
    pub(crate) head: SummaryHead,
    range: RangeInclusive<u32>,
    /// In ascending order. A sender that breaks this only gets entries that it has.
    hashes: Vec<u32>,
}

/// What all pages of a summary share.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct SummaryHead {
    pub(crate) sequence: Sequence,
    /// Whether the reply is to take a stream, as the summary has.
    pub(crate) is_over_stream: bool,
    /// The milliseconds since the sender's process began. It is owed nothing that is older.
    pub(crate) age_ms: u64,
    /// Drawn for each summary, so that a collision of hashes hides an origin only once.
    pub(crate) salt: u32,
}

/// The bytes of a message with a summary, without its hashes.
const HEAD_LEN: usize = 2 + 1 + 1 + 8 + 4 + 8 + 2;

impl Summary {
    /// Returns the summary of a node's digest entries, in at least one page of up to `room` bytes.
    pub(crate) fn pages(
        head: SummaryHead,
        entries: impl Iterator<Item = DigestEntry>,
        room: usize,
    ) -> Vec<Self> {
        // The prefix of a start that has ended is no number of a message.
        let mut hashes: Vec<u32> =
            entries.map(|entry| head.hash(entry, entry.prefix.min(entry.highest))).collect();
        hashes.sort_unstable();
        hashes.dedup();
        let max_count = (room.saturating_sub(HEAD_LEN) / u32::LEN).clamp(1, u32::MAX_COUNT);
        let mut pages = Vec::new();
        let mut first = 0;
        while let Some(&next) = hashes.get(max_count) {
            let hashes = hashes.drain(..max_count).collect();
            pages.push(Self { head, range: first..=next - 1, hashes });
            first = next;
        }
        pages.push(Self { head, range: first..=u32::MAX, hashes });
        pages
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.hashes.is_empty()
    }

    pub(crate) fn age(&self) -> Duration {
        Duration::from_millis(self.head.age_ms)
    }

    /// Whether this page shows that its sender has other messages of a start than all up to the entry's highest.
    pub(crate) fn lacks(&self, entry: DigestEntry) -> bool {
        let hash = self.head.hash(entry, entry.highest);
        self.range.contains(&hash) && self.hashes.binary_search(&hash).is_err()
    }

    pub(crate) fn put(&self, buf: &mut BytesMut) {
        buf.put_u8(self.head.sequence as u8);
        buf.put_u8(self.head.is_over_stream.into());
        buf.put_u64(self.head.age_ms);
        buf.put_u32(self.head.salt);
        buf.put_u32(*self.range.start());
        buf.put_u32(*self.range.end());
        put_all(buf, &self.hashes);
    }

    pub(crate) fn read(rest: &mut &[u8]) -> Result<Self, Malformed> {
        let head = SummaryHead {
            sequence: Sequence::read(rest)?,
            is_over_stream: match rest.try_get_u8()? {
                0 => false,
                1 => true,
                _ => return Err(Malformed::Unknown),
            },
            age_ms: rest.try_get_u64()?,
            salt: rest.try_get_u32()?,
        };
        let range = rest.try_get_u32()?..=rest.try_get_u32()?;
        Ok(Self { head, range, hashes: read_all(rest)? })
    }
}

impl SummaryHead {
    fn hash(self, entry: DigestEntry, number: u64) -> u32 {
        let mut hasher = blake3::Hasher::new();
        hasher.update(&self.salt.to_be_bytes());
        hasher.update(&entry.by);
        hasher.update(&entry.epoch.to_be_bytes());
        hasher.update(&number.to_be_bytes());
        hasher.finalize().as_bytes().as_slice().get_u32()
    }
}

impl ListItem for u32 {
    const MAX_COUNT: usize = 1024;
    const LEN: usize = 4;

    fn put(self, buf: &mut BytesMut) {
        buf.put_u32(self);
    }

    fn read(rest: &mut &[u8]) -> Result<Self, Malformed> {
        Ok(rest.try_get_u32()?)
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;
    use crate::broadcast::tree::wire::TreeMessage;

    #[test]
    fn exactly_one_page_shows_each_origin_that_differs() {
        let head =
            SummaryHead { sequence: Sequence::Topics, is_over_stream: false, age_ms: 0, salt: 7 };
        let entry = |by: u64, prefix, highest| DigestEntry {
            by: by.to_be_bytes(),
            epoch: 1,
            prefix,
            highest,
        };
        // Of the first origins, the sender has all, all of a start that has ended, and not the second message.
        let prefixes = [3, u64::MAX, 1];
        let entries = (0..900).map(|by| entry(by, prefixes[by as usize % 3], 3));
        let pages = Summary::pages(head, entries, 1072);
        assert_eq!(pages.len(), 4);
        assert_eq!(TreeMessage::<Bytes>::Summary(pages[0].clone()).encode().len(), 1070);
        let lacking = |entry| pages.iter().filter(|page| page.lacks(entry)).count();
        for by in 0..1000 {
            assert_eq!(lacking(entry(by, 3, 3)), usize::from(by >= 900 || by % 3 == 2), "{by}");
            assert_eq!(lacking(entry(by, 4, 4)), 1, "{by}");
        }
    }
}
