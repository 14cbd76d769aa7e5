//! The state of a member, as this node sees it.

use blake3::Hasher;
use bytes::Bytes;
use rumormill_transport_api::{Addr, NodeId};

use crate::{
    detector::suspicion::Suspicion,
    members::names::{ClaimBasis, NameClaim},
    signed::{
        accusation::{Accusation, AccusationKind},
        record::{Record, RecordState, Version},
        signer::Grant,
    },
    time::Time,
};

/// A member as this node sees it.
#[derive(Debug)]
pub struct Member {
    pub(crate) record: Record,
    pub(crate) standing: MemberStatus,
    pub(crate) since: Time,
    /// The suspicion, while it is suspected.
    pub(crate) suspicion: Option<Box<Suspicion>>,
    /// The accusation by which it was declared failed; only a suspicion while this node withholds the failure.
    pub(crate) failure: Option<Box<Accusation>>,
    /// Whether an event has announced it to the user. Members that had failed or left before this
    /// node joined are known without an event, so that this node looks for them and does not take
    /// them for new.
    pub(crate) is_announced: bool,
    /// The first epoch in which this node has known it.
    pub(crate) first_epoch: u64,
    /// Whether this node has known it in another epoch.
    pub(crate) has_restarted: bool,
    /// The latest of those epochs that has ended without a leave.
    pub(crate) crashed_epoch: Option<u64>,
    /// What its claim to its name is based on.
    pub(crate) name_basis: ClaimBasis,
    /// Its part in digests and state exchanges.
    pub(crate) fingerprint: u64,
}

/// The status of a member.
// Complete: these are the states of SWIM, and a leave.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum MemberStatus {
    /// It answers probes.
    Alive,
    /// It did not answer another member, and has not refuted that yet.
    Suspected,
    /// It is gone without having left.
    Failed,
    /// It has left.
    Left,
}

/// A member, as this node sees it.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct MemberInfo {
    /// Its id.
    pub node: NodeId,
    /// Its name; may be empty.
    pub name: Box<str>,
    /// The addresses that it advertises. Those that this version cannot parse are left out.
    pub addresses: Vec<Addr>,
    /// Its [`status`](Self::status).
    pub standing: MemberStatus,
    /// Its metadata; `None` until the first ones have arrived. After a change, these are the former
    /// ones until [`Event::Described`](crate::Event::Described) reports the new ones.
    pub metadata: Option<Bytes>,
    /// The version of its record.
    pub version: Version,
}

impl MemberStatus {
    /// Whether the member is alive or suspected.
    #[must_use]
    pub fn is_live(self) -> bool {
        matches!(self, Self::Alive | Self::Suspected)
    }
}

impl Member {
    pub(crate) fn new(record: Record, grant: &Grant, now: Time) -> Self {
        let standing = match record.state {
            RecordState::Alive => MemberStatus::Alive,
            RecordState::Leaving => MemberStatus::Left,
        };
        Self {
            fingerprint: fingerprint(&record, standing),
            first_epoch: record.version.epoch,
            name_basis: ClaimBasis::for_name(&record.name, grant),
            record,
            standing,
            since: now,
            suspicion: None,
            failure: None,
            has_restarted: false,
            crashed_epoch: None,
            is_announced: standing == MemberStatus::Alive,
        }
    }

    /// Takes over what is known of the earlier starts of its node, from the entry that it replaces.
    pub(crate) fn succeed(&mut self, previous: &Self) {
        let epoch = previous.record.version.epoch;
        let has_crashed = previous.record.session != self.record.session
            && previous.standing != MemberStatus::Left
            && previous.is_announced;
        self.first_epoch = previous.first_epoch;
        self.has_restarted = previous.has_restarted || epoch != self.record.version.epoch;
        self.crashed_epoch = if has_crashed { Some(epoch) } else { previous.crashed_epoch };
    }

    /// Whether this node has declared it failed while it may have been cut off itself.
    pub(crate) fn has_withheld_failure(&self) -> bool {
        self.failure.as_ref().is_some_and(|failure| failure.kind == AccusationKind::Suspect)
    }

    /// Its latest record.
    pub fn record(&self) -> &Record {
        &self.record
    }

    /// Its status.
    pub fn status(&self) -> MemberStatus {
        self.standing
    }

    /// When its status changed last.
    pub fn since(&self) -> Time {
        self.since
    }

    /// Its claim to its name.
    pub(crate) fn name_claim(&self) -> NameClaim {
        let Record { node, version, .. } = &self.record;
        NameClaim { basis: self.name_basis, epoch: version.epoch, node: *node }
    }

    /// Changes its status, and the fingerprint with it.
    pub(crate) fn set_status(&mut self, standing: MemberStatus, now: Time) {
        self.standing = standing;
        self.since = now;
        self.fingerprint = fingerprint(&self.record, standing);
    }
}

impl MemberInfo {
    /// Creates one from its fields, as a client gets them.
    #[doc(hidden)]
    #[must_use]
    pub fn new(
        node: NodeId,
        name: Box<str>,
        addresses: Vec<Addr>,
        standing: MemberStatus,
        metadata: Option<Bytes>,
        version: Version,
    ) -> Self {
        Self { node, name, addresses, standing, metadata, version }
    }

    /// Its status: whether it is alive, suspected, failed or has left.
    #[must_use]
    pub fn status(&self) -> MemberStatus {
        self.standing
    }
}

/// Hashes what two nodes should agree on about a member: its version, and whether it is live,
/// failed or left. A suspicion is not part of it.
pub(crate) fn fingerprint(record: &Record, standing: MemberStatus) -> u64 {
    let class = match standing {
        MemberStatus::Alive | MemberStatus::Suspected => 0,
        MemberStatus::Failed => 1,
        MemberStatus::Left => 2,
    };
    let mut hasher = Hasher::new();
    hasher.update(&record.node.0).update(&record.version.epoch.to_be_bytes());
    hasher.update(&record.version.n.to_be_bytes()).update(&[class]);
    let hash = hasher.finalize();
    u64::from_be_bytes(*hash.as_bytes().first_chunk().expect("invariant: 8 is less than 32"))
}
