//! Estimates how many origins share the processors of the members with this one. Pure.

/// The recent work that the batches of this node and of all others have caused, in bytes.
#[derive(Debug, Default)]
pub(super) struct Share {
    own: usize,
    others: usize,
    members: usize,
    /// The most origins since members have last acked without congestion. If all begin at once, the batches of the
    /// others are still queued, and each origin would take itself for the only one.
    min_origins: u32,
}

impl Share {
    /// Notes a batch of this node, for so many other members.
    pub(super) fn add_own(&mut self, len: usize, members: usize) {
        self.members = members;
        self.own = self.own - self.own / 8 + BATCH_COST + len;
        self.others = (self.others - self.others / 8).min(self.own.saturating_mul(members));
        self.min_origins = self.origins();
    }

    pub(super) fn add_other(&mut self, len: usize) {
        self.others = self.others.saturating_add(BATCH_COST + len);
    }

    pub(super) fn end_congestion(&mut self) {
        self.min_origins = 0;
    }

    pub(super) fn members(&self) -> usize {
        self.members
    }

    /// Returns how many origins like this one would cause the work of all.
    pub(super) fn origins(&self) -> u32 {
        self.min_origins.max(1 + (self.others / self.own.max(1)).min(self.members) as u32)
    }
}

/// The bytes that cost a member about as much as one more batch does.
pub(super) const BATCH_COST: usize = 8 << 10;
