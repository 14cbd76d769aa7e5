//! Sums over ranges of ids, by which two large tables are compared before fingerprints are sent.

use bytes::{Buf, BufMut, Bytes, BytesMut};
use rumormill_transport_api::NodeId;

use crate::{
    encoding::malformed::Malformed,
    swim::push_pull::{LocalState, own_fingerprint, requests, requests_between},
};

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
    /// Returns the sums of a table and its own node.
    pub(crate) fn of(state: LocalState<'_>) -> Self {
        let mut sums = state.table.range_sums().clone();
        sums.add(state.own.node, own_fingerprint(state.own));
        sums
    }

    pub(crate) fn add(&mut self, node: NodeId, fingerprint: u64) {
        let sum = &mut self.0[usize::from(node.0[0]) / RANGE_WIDTH];
        *sum = sum.wrapping_add(fingerprint);
    }

    pub(crate) fn remove(&mut self, node: NodeId, fingerprint: u64) {
        self.add(node, fingerprint.wrapping_neg());
    }

    /// Returns the requests for the ranges in which another node's sums differ from `state`.
    pub(crate) fn requests(&self, state: LocalState<'_>) -> Vec<Bytes> {
        let ours = Self::of(state);
        let differing: Vec<usize> = (0..RANGES).filter(|it| self.0[*it] != ours.0[*it]).collect();
        if differing.len() > RANGES / 2 {
            return requests(state);
        }
        let of_run = |run: &[usize]| {
            let (mut first, mut last) = ([0; 32], [255; 32]);
            first[0] = (run[0] * RANGE_WIDTH) as u8;
            last[0] = ((run[0] + run.len()) * RANGE_WIDTH - 1) as u8;
            requests_between(state, NodeId(first), NodeId(last))
        };
        differing.chunk_by(|one, next| one + 1 == *next).flat_map(of_run).collect()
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
