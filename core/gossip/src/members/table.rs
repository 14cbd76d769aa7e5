//! The known members, and the rules by which records and accusations change them.
//!
//! Only a higher version of its own record improves a member's status. A leaving record is final
//! for its epoch. Accusations count for one version. Everything that can be rejected without
//! verifying a signature is rejected before.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use rumormill_transport_api::NodeId;

use crate::{
    config::Config,
    detector::suspicion::{Suspicion, Timing},
    members::{
        member::{Member, MemberStatus},
        names::Names,
        ranges::RangeSums,
        tombstones::{Removal, Tombstone, Tombstones},
    },
    signed::{
        accusation::{Accusation, AccusationKind, ShortId, short_id},
        record::{Record, RecordState, Version},
        signer::Grant,
    },
    time::Time,
};

/// All known members, except this node.
#[derive(Debug)]
pub(crate) struct MemberTable {
    /// Boxed, since the nodes of a B-tree are half empty.
    members: BTreeMap<NodeId, Box<Member>>,
    tombstones: Tombstones,
    names: Names,
    /// When each suspicion ends.
    suspicion_deadlines: BTreeSet<(Time, NodeId)>,
    failed: BTreeSet<NodeId>,
    /// Members that left recently: they may be restarted.
    left: BTreeSet<NodeId>,
    live_count: usize,
    /// The highest number of live members so far.
    peak_live_count: usize,
    /// The sum of the fingerprints of the live members.
    digest: u64,
    range_sums: RangeSums,
    members_max: usize,
    record_age_max: Duration,
}

/// Why a record was rejected before its signature was verified.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum RecordRejection {
    /// It is not newer than the known record, or than the tombstone.
    Stale,
    /// Its subject is unknown, and it is too old or from the future.
    Undated,
    /// The table is full of live members.
    Full,
}

/// What shows that the record of an unknown member is no replay.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Freshness {
    /// Its date, against the system time in seconds since 1970, and that no tombstone is newer.
    Date(u64),
    /// The member has authenticated itself in the session of the record, and is connected. A node
    /// that has ended cannot do that, whatever clocks and tombstones say.
    LiveSession,
}

/// What a record has changed about its subject.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum MemberChange {
    /// It was unknown.
    Joined,
    /// It was suspected and has refuted that.
    Cleared,
    /// It had failed or left and is alive again, or it was restarted.
    Returned,
    /// Its record has new content.
    Updated,
    /// It has left.
    Left,
    /// Nothing that is reported as an event.
    Noted,
}

impl MemberTable {
    pub(crate) fn new(config: &Config) -> Self {
        Self {
            members: BTreeMap::new(),
            tombstones: Tombstones::new(config.tombstones_max),
            names: Names::default(),
            suspicion_deadlines: BTreeSet::new(),
            failed: BTreeSet::new(),
            left: BTreeSet::new(),
            live_count: 0,
            peak_live_count: 0,
            digest: 0,
            range_sums: RangeSums::default(),
            members_max: config.members_max,
            record_age_max: config.record_age_max,
        }
    }

    pub(crate) fn get(&self, node: NodeId) -> Option<&Member> {
        self.members.get(&node).map(Box::as_ref)
    }

    pub(crate) fn is_live(&self, node: NodeId) -> bool {
        self.get(node).is_some_and(|member| member.standing.is_live())
    }

    pub(crate) fn is_alive(&self, node: NodeId) -> bool {
        self.get(node).is_some_and(|member| member.standing == MemberStatus::Alive)
    }

    pub(crate) fn is_suspected(&self, node: NodeId) -> bool {
        self.get(node).is_some_and(|member| member.suspicion.is_some())
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &Member> {
        self.members.values().map(Box::as_ref)
    }

    pub(crate) fn range(
        &self,
        first: NodeId,
        last: NodeId,
    ) -> impl DoubleEndedIterator<Item = &Member> {
        // A range that ends before it begins panics.
        let last = last.max(first);
        self.members.range(first..=last).map(|(_, member)| &**member)
    }

    /// The number of members that are alive or suspected.
    pub(crate) fn live_count(&self) -> usize {
        self.live_count
    }

    /// The number of members that are suspected.
    pub(crate) fn suspected_count(&self) -> usize {
        self.suspicion_deadlines.len()
    }

    pub(crate) fn digest(&self) -> u64 {
        self.digest
    }

    pub(crate) fn range_sums(&self) -> &RangeSums {
        &self.range_sums
    }

    pub(crate) fn names(&self) -> &Names {
        &self.names
    }

    pub(crate) fn failed(&self) -> &BTreeSet<NodeId> {
        &self.failed
    }

    /// Members that left, until [`forget_left`](Self::forget_left) is called in time.
    pub(crate) fn left(&self) -> &BTreeSet<NodeId> {
        &self.left
    }

    /// Stops looking for members that left more than `age` ago.
    pub(crate) fn forget_left(&mut self, now: Time, age: Duration) {
        let Self { left, members, .. } = self;
        left.retain(|node| members.get(node).is_some_and(|member| now.since(member.since) < age));
    }

    /// The members that a short id may stand for. There are several only if a node made an id with
    /// the same prefix as another.
    pub(crate) fn matching(&self, id: ShortId) -> impl Iterator<Item = NodeId> {
        let mut first = [0; 32];
        first[..8].copy_from_slice(&id);
        let from = self.members.range(NodeId(first)..).map(|(node, _)| *node);
        from.take_while(move |node| short_id(*node) == id).take(MAX_MATCHES)
    }

    /// Checks whether a record would change anything, if its signature is valid. `freshness` says
    /// whether the record of an unknown member may be a replay.
    pub(crate) fn precheck(
        &self,
        record: &Record,
        freshness: Freshness,
    ) -> Result<(), RecordRejection> {
        let Some(known) = self.members.get(&record.node) else {
            return self.precheck_new(record, freshness);
        };
        let known = &known.record;
        let has_left =
            known.state == RecordState::Leaving && known.version.epoch == record.version.epoch;
        if record.version <= known.version || has_left {
            Err(RecordRejection::Stale)
        } else {
            Ok(())
        }
    }

    fn precheck_new(&self, record: &Record, by: Freshness) -> Result<(), RecordRejection> {
        let is_dead = self.tombstones.get(record.node, record.version).is_some();
        let is_full = self.members_max <= self.members.len();
        match by {
            Freshness::Date(_) if is_dead => return Err(RecordRejection::Stale),
            // A node that was forgotten while it leaves need not be known again.
            Freshness::LiveSession if is_dead && record.state == RecordState::Leaving => {
                return Err(RecordRejection::Stale);
            }
            Freshness::Date(now) if self.record_age_max.as_secs() < now.abs_diff(record.issued) => {
                return Err(RecordRejection::Undated);
            }
            Freshness::Date(_) | Freshness::LiveSession => (),
        }
        match () {
            () if is_full && self.members.len() == self.live_count => Err(RecordRejection::Full),
            () => Ok(()),
        }
    }

    /// Adds a record that passed [`precheck`](Self::precheck) and was verified. Also returns the
    /// member that was evicted for it.
    pub(crate) fn admit(
        &mut self,
        record: Record,
        grant: &Grant,
        now: Time,
    ) -> (MemberChange, Option<NodeId>) {
        let evicted = self.make_room(record.node, now);
        let previous = self.take(record.node);
        self.tombstones.remove(record.node);
        let mut member = Member::new(record, grant, now);
        if let Some(previous) = &previous {
            member.succeed(previous);
        }
        let was_announced = previous.as_ref().is_some_and(|previous| previous.is_announced);
        let is_same_start = previous
            .as_ref()
            .is_some_and(|previous| previous.record.session == member.record.session);
        // A member that signs its record again has the same status as before.
        let alive_since = previous.as_ref().and_then(|previous| {
            (is_same_start && previous.standing == MemberStatus::Alive).then_some(previous.since)
        });
        let is_same = previous
            .as_ref()
            .is_some_and(|previous| previous.record.has_same_content(&member.record));
        let change = match (previous.map(|previous| previous.standing), member.standing) {
            (None | Some(MemberStatus::Left), MemberStatus::Left) => MemberChange::Noted,
            (Some(_), MemberStatus::Left) if was_announced => MemberChange::Left,
            (Some(_), MemberStatus::Left) => MemberChange::Noted,
            (Some(MemberStatus::Alive), _) if is_same => MemberChange::Noted,
            (Some(MemberStatus::Alive), _) if is_same_start => MemberChange::Updated,
            (Some(MemberStatus::Suspected), _) if is_same_start => MemberChange::Cleared,
            (Some(_), _) if was_announced => MemberChange::Returned,
            _ => MemberChange::Joined,
        };
        member.is_announced |= was_announced;
        if let Some(since) = alive_since.filter(|_| member.standing == MemberStatus::Alive) {
            member.since = since;
        }
        self.put(member);
        (change, evicted)
    }

    /// Adds a verified record of a member that has already failed, and is unknown or has failed here, too.
    /// Returns the member that was evicted for it.
    pub(crate) fn admit_failed(
        &mut self,
        record: Record,
        grant: &Grant,
        failure: Accusation,
        now: Time,
    ) -> Option<NodeId> {
        let evicted = self.make_room(record.node, now);
        let mut member = Member::new(record, grant, now);
        member.set_status(MemberStatus::Failed, now);
        member.failure = Some(Box::new(failure));
        member.is_announced = false;
        if let Some(previous) = self.take(member.record.node) {
            member.succeed(&previous);
            member.is_announced = previous.is_announced;
            member.since = previous.since;
        }
        self.put(member);
        evicted
    }

    /// Whether an accusation would change anything, if its signature is valid.
    pub(crate) fn wants(&self, accusation: &Accusation) -> bool {
        let Some(member) = self.members.get(&accusation.about) else { return false };
        let is_current = accusation.version == member.record.version;
        let counts = match &member.suspicion {
            Some(suspicion) => suspicion.wants(accusation.kind, accusation.by),
            None => member.standing == MemberStatus::Alive,
        };
        is_current && counts
    }

    /// Adds a suspicion from an accusation that is wanted and verified. Returns whether it is the
    /// first one of this member.
    pub(crate) fn suspect(&mut self, accusation: &Accusation, now: Time, timing: Timing) -> bool {
        let Some(mut member) = self.take(accusation.about) else { return false };
        let is_first = member.suspicion.is_none();
        match &mut member.suspicion {
            Some(suspicion) => suspicion.confirm(accusation.by),
            none => {
                *none = Some(Box::new(Suspicion::new(accusation.by, now, timing)));
                member.set_status(MemberStatus::Suspected, now);
            }
        }
        if accusation.kind == AccusationKind::Failed {
            member.suspicion.iter_mut().for_each(|suspicion| suspicion.hasten());
        }
        self.put(member);
        is_first
    }

    /// Marks a member as failed, by an accusation that is wanted and verified.
    pub(crate) fn fail(&mut self, accusation: Accusation, now: Time) {
        let Some(mut member) = self.take(accusation.about) else { return };
        member.set_status(MemberStatus::Failed, now);
        member.suspicion = None;
        member.failure = Some(Box::new(accusation));
        self.put(member);
    }

    /// When the next suspicion ends.
    pub(crate) fn next_due(&self) -> Option<Time> {
        self.suspicion_deadlines.first().map(|(due, _)| *due)
    }

    /// Returns a member whose suspicion has ended.
    pub(crate) fn expired_suspicion(&self, now: Time) -> Option<NodeId> {
        self.suspicion_deadlines.first().filter(|(due, _)| *due <= now).map(|(_, node)| *node)
    }

    /// [Extends](Suspicion::extend) the suspicion of a member. Returns whether it goes on.
    pub(crate) fn extend_suspicion(
        &mut self,
        node: NodeId,
        since_progress: Duration,
        now: Time,
    ) -> bool {
        self.change_suspicion(node, |it| it.extend(since_progress, now)).unwrap_or(false)
    }

    /// [Stretches](Suspicion::stretch) the suspicion of a member. Returns whether it goes on.
    pub(crate) fn stretch(&mut self, node: NodeId, timeout: Duration, now: Time) -> bool {
        self.change_suspicion(node, |it| it.stretch(timeout, now)).unwrap_or(false)
    }

    /// Keeps the suspicion of a member from ending before this time.
    pub(crate) fn keep_suspicion_until(&mut self, node: NodeId, end: Time) {
        self.change_suspicion(node, |it| it.keep_until(end));
    }

    /// [Hastens](Suspicion::hasten) the suspicion of this version of a member, if there is one.
    pub(crate) fn hasten(&mut self, node: NodeId, version: Version) {
        if self.get(node).is_some_and(|member| member.record.version == version) {
            self.change_suspicion(node, Suspicion::hasten);
        }
    }

    fn change_suspicion<T>(
        &mut self,
        node: NodeId,
        change: impl FnOnce(&mut Suspicion) -> T,
    ) -> Option<T> {
        let mut member = self.take(node)?;
        let result = member.suspicion.as_deref_mut().map(change);
        self.put(member);
        result
    }

    /// Extends all suspicions.
    pub(crate) fn postpone(&mut self, by: Duration) {
        let suspected: Vec<NodeId> =
            self.suspicion_deadlines.iter().map(|(_, node)| *node).collect();
        for node in suspected {
            let Some(mut member) = self.take(node) else { continue };
            member.suspicion.iter_mut().for_each(|suspicion| suspicion.postpone(by));
            self.put(member);
        }
    }

    /// Removes members that failed or left more than `retention` ago, and keeps their versions as
    /// tombstones. Returns their ids.
    pub(crate) fn expire(
        &mut self,
        now: Time,
        retention: Duration,
        tombstone_retention: Duration,
    ) -> Vec<NodeId> {
        self.tombstones.expire(now, tombstone_retention);
        let is_old =
            |member: &&Member| !member.standing.is_live() && retention <= now.since(member.since);
        let old: Vec<NodeId> =
            self.iter().filter(is_old).map(|member| member.record.node).collect();
        old.iter().for_each(|node| self.forget(*node, Removal::Expired, now));
        old
    }

    /// Removes the oldest members that have failed, and those that have left, beyond the number that
    /// is kept of each. Their versions stay as tombstones. Returns their ids.
    ///
    /// Each joiner gets and verifies all records, so nodes that come and go would make joins ever more
    /// expensive. As many are kept as were ever live at once: a partition makes no more fail.
    pub(crate) fn trim_former(&mut self, now: Time) -> Vec<NodeId> {
        let kept = self.peak_live_count.max(MIN_FORMER_KEPT);
        let failed = self.failed.len();
        let left = self.members.len() - self.live_count - failed;
        let mut surplus = Vec::new();
        for (status, count) in [(MemberStatus::Failed, failed), (MemberStatus::Left, left)] {
            if count > kept {
                let mut former: Vec<_> = self.iter().filter(|it| it.standing == status).collect();
                // A joiner learns of many at the same time.
                former.sort_by_key(|member| (member.since, member.record.issued));
                surplus.extend(former[..count - kept].iter().map(|member| member.record.node));
            }
        }
        surplus.iter().for_each(|node| self.forget(*node, Removal::Expired, now));
        surplus
    }

    /// Keeps the version of a node that is not in the table, if there is room: a node that was never a
    /// member here does not displace the tombstone of one that was.
    pub(crate) fn add_tombstone(&mut self, record: &Record, now: Time) {
        let is_new = self.tombstones.get(record.node, record.version).is_none();
        if is_new && self.tombstones.has_room_for(record.node) {
            self.tombstones.insert(record, Removal::Expired, now);
        }
    }

    /// Removes a member that is not admitted any more. A live one gets no tombstone, so that its record
    /// counts if it is admitted again.
    pub(crate) fn remove_denied(&mut self, node: NodeId, now: Time) {
        if let Some(member) = self.take(node).filter(|member| !member.standing.is_live()) {
            self.tombstones.insert(&member.record, Removal::Expired, now);
        }
    }

    /// Removes a member because a user asked for it.
    pub(crate) fn forget_on_request(&mut self, node: NodeId, now: Time) {
        self.forget(node, Removal::Requested, now);
    }

    /// Notes that a user asked to forget a member that is not in the table any more. Returns its
    /// last version, if that is known.
    pub(crate) fn request_forget(&mut self, node: NodeId) -> Option<Version> {
        self.tombstones.request(node)
    }

    pub(crate) fn is_forgotten_on_request(&self, node: NodeId) -> bool {
        self.tombstones
            .get(node, Version::default())
            .is_some_and(|it| it.cause == Removal::Requested)
    }

    /// The tombstone of a member that was forgotten on request, if this record is not newer.
    pub(crate) fn requested_forget(&self, record: &Record) -> Option<&Tombstone> {
        let tombstone = self.tombstones.get(record.node, record.version);
        tombstone.filter(|tombstone| tombstone.cause == Removal::Requested)
    }

    fn forget(&mut self, node: NodeId, cause: Removal, now: Time) {
        if let Some(member) = self.take(node) {
            self.tombstones.insert(&member.record, cause, now);
        }
    }

    /// Evicts the member that failed or left first, if the table is full.
    fn make_room(&mut self, newcomer: NodeId, now: Time) -> Option<NodeId> {
        if self.members.len() < self.members_max || self.members.contains_key(&newcomer) {
            return None;
        }
        let former = self.iter().filter(|member| !member.standing.is_live());
        let oldest = former.min_by_key(|member| member.since)?.record.node;
        self.forget(oldest, Removal::Expired, now);
        Some(oldest)
    }

    fn put(&mut self, member: Member) {
        let record = &member.record;
        if member.standing.is_live() {
            self.live_count += 1;
            self.peak_live_count = self.peak_live_count.max(self.live_count);
            self.digest = self.digest.wrapping_add(member.fingerprint);
            self.names.add(&record.name, member.name_claim());
        }
        if let Some(suspicion) = &member.suspicion {
            self.suspicion_deadlines.insert((suspicion.deadline(), record.node));
        }
        if member.standing == MemberStatus::Failed {
            self.failed.insert(record.node);
        }
        if member.standing == MemberStatus::Left {
            self.left.insert(record.node);
        }
        self.range_sums.add(record.node, member.fingerprint);
        self.members.insert(record.node, Box::new(member));
    }

    /// Removes a member, and everything that was derived from it.
    fn take(&mut self, node: NodeId) -> Option<Member> {
        let member = *self.members.remove(&node)?;
        self.range_sums.remove(node, member.fingerprint);
        let record = &member.record;
        if member.standing.is_live() {
            self.live_count -= 1;
            self.digest = self.digest.wrapping_sub(member.fingerprint);
            self.names.remove(&record.name, member.name_claim());
        }
        if let Some(suspicion) = &member.suspicion {
            self.suspicion_deadlines.remove(&(suspicion.deadline(), node));
        }
        self.failed.remove(&node);
        self.left.remove(&node);
        Some(member)
    }
}

/// How many members that have failed are kept even in a small cluster, and how many that have left.
const MIN_FORMER_KEPT: usize = 64;
/// How many members are tried for a short id, at most.
const MAX_MATCHES: usize = 4;

#[cfg(test)]
mod tests;
