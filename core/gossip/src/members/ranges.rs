//! Sums over ranges of ids, by which two large tables are compared before fingerprints are sent.

use bytes::{Buf, BufMut, BytesMut};
use rumormill_transport_api::NodeId;

use crate::encoding::Malformed;

/// The sum of the fingerprints of all known members in each range. The first six bits of an id
/// are the number of its range.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct RangeSums(Box<[u64; RANGES]>);

const RANGES: usize = 64;

/// The values of an id's first byte that one range has.
const RANGE_WIDTH: usize = 256 / RANGES;

/// From how many members on sums are sent. The fingerprints of fewer are hardly longer.
pub(crate) const MIN_MEMBERS: usize = 2 * RANGES;

impl Default for RangeSums {
    fn default() -> Self {
        Self(Box::new([0; RANGES]))
    }
}

impl RangeSums {
    pub(crate) fn add(&mut self, node: NodeId, fingerprint: u64) {
        let sum = &mut self.0[usize::from(node.0[0]) / RANGE_WIDTH];
        *sum = sum.wrapping_add(fingerprint);
    }

    pub(crate) fn remove(&mut self, node: NodeId, fingerprint: u64) {
        self.add(node, fingerprint.wrapping_neg());
    }

    /// Returns the first and the last id of each run of ranges whose sums differ; `None` if most do.
    pub(crate) fn differing(&self, other: &Self) -> Option<Vec<(NodeId, NodeId)>> {
        let differing: Vec<usize> = (0..RANGES).filter(|it| self.0[*it] != other.0[*it]).collect();
        if differing.len() > RANGES / 2 {
            return None;
        }
        let ends = |run: &[usize]| {
            let mut first = [0; 32];
            let mut last = [255; 32];
            first[0] = (run[0] * RANGE_WIDTH) as u8;
            last[0] = ((run[0] + run.len()) * RANGE_WIDTH - 1) as u8;
            (NodeId(first), NodeId(last))
        };
        Some(differing.chunk_by(|one, next| one + 1 == *next).map(ends).collect())
    }

    pub(crate) fn put(&self, buf: &mut BytesMut) {
        self.0.iter().for_each(|sum| buf.put_u64(*sum));
    }

    pub(crate) fn read(rest: &mut &[u8]) -> Result<Self, Malformed> {
        let mut sums = Self::default();
        for sum in sums.0.iter_mut() {
            *sum = rest.try_get_u64()?;
        }
        Ok(sums)
    }
}
