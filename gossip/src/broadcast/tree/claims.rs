//! What peers claim to have and this node lacks. It is requested after a delay, since it is often on
//! its way through the tree.

use std::collections::{BTreeMap, VecDeque};

use rumormill_transport_api::NodeId;

use crate::{signed::batch::Sequence, time::Time};

/// The claims that wait, oldest first.
#[derive(Debug, Default)]
pub(crate) struct Claims {
    waiting: BTreeMap<ClaimKey, Claim>,
    due: VecDeque<(Time, ClaimKey)>,
}

/// That a peer has the messages of an origin up to a number.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Claim {
    pub(crate) peer: NodeId,
    pub(crate) sequence: Sequence,
    pub(crate) origin: NodeId,
    pub(crate) epoch: u64,
    pub(crate) highest: u64,
}

/// Each peer has claims of its own, so that a false one displaces no other.
type ClaimKey = (NodeId, Sequence, NodeId);

/// Claims that wait, at most. Further ones are dropped and counted; the next digest repeats them.
const MAX_CLAIMS: usize = 4096;

impl Claims {
    /// Adds a claim, in place of an earlier one of that peer. Returns whether there was room.
    pub(crate) fn insert(&mut self, claim: Claim, due: Time) -> bool {
        let (key, has_room) =
            ((claim.peer, claim.sequence, claim.origin), self.due.len() < MAX_CLAIMS);
        if has_room && self.waiting.insert(key, claim).is_none() {
            self.due.push_back((due, key));
        }
        has_room
    }

    pub(crate) fn next_due(&self) -> Option<Time> {
        self.due.front().map(|(due, _)| *due)
    }

    pub(crate) fn take_due(&mut self, now: Time) -> Option<Claim> {
        self.next_due().filter(|due| *due <= now)?;
        self.waiting.remove(&self.due.pop_front()?.1)
    }
}
