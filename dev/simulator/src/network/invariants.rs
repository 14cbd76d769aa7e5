//! Invariants of what hosts report, send and know, checked at every step.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use rumormill_gossip::{Event, LeaveReport, MemberStatus, RecordState, Version, Via};
use rumormill_transport_api::NodeId;

use crate::{
    network::keys::{host_index, id},
    transition::transition,
};

/// Something that the checker is shown about a host.
#[derive(Clone, Debug)]
pub enum Observation {
    /// A host has reported an event about a member.
    Event {
        /// The host that reported it.
        host: usize,
        /// The event.
        event: Event,
        /// What the host knows of the member after the event.
        member: Option<MemberView>,
        /// Whether the faults ended long ago and the member runs, so that it must not be suspected.
        is_calm: bool,
    },
    /// The state of a member, as a host knows it.
    Member {
        /// The host that knows it.
        host: usize,
        /// What it knows.
        member: MemberView,
    },
    /// Long after the faults have ended, a host reports a member as live that does not run.
    Revived {
        /// The host that reported it.
        host: usize,
        /// The member.
        node: NodeId,
    },
    /// A host has forgotten a node. What it shows of the node later is the first again, in any version:
    /// a node that proves its session is accepted whatever its clock is.
    Forgotten {
        /// The host.
        host: usize,
        /// The node.
        node: NodeId,
    },
    /// A host reports that two processes have one key.
    KeyConflict {
        /// The host that reported it.
        host: usize,
    },
    /// A host's own record.
    Own {
        /// The host.
        host: usize,
        /// The version of the record.
        version: Version,
        /// Whether the record says that the host leaves.
        state: RecordState,
        /// Whether the host was told to leave.
        is_leaving: bool,
    },
    /// A host sends a message.
    Sent {
        /// The sender.
        host: usize,
        /// How it is sent.
        via: Via,
        /// The length in bytes, sealed.
        len: usize,
        /// The maximum length of a packet in bytes.
        limit: usize,
    },
    /// A message is about to be put in flight.
    InFlight {
        /// The sender.
        host: usize,
        /// The number of messages that led to it, each in reply to the one before.
        depth: usize,
        /// The number of messages that are in flight already, between all hosts.
        messages: usize,
        /// The maximum number of messages in flight.
        limit: usize,
    },
    /// A host's core was woken at its deadline.
    Woken {
        /// The host.
        host: usize,
        /// The number of wakes in this second, this one included.
        times: u64,
        /// The maximum number of wakes in a second.
        limit: u64,
    },
    /// The size of a host's member table.
    Table {
        /// The host.
        host: usize,
        /// The number of members.
        members: usize,
        /// The maximum number of members.
        limit: usize,
        /// The number of messages that the core had no room for.
        unsent: u64,
    },
    /// A host confirms the leave of another one.
    LeaveConfirmed {
        /// The host that confirms it.
        host: usize,
        /// The node that leaves.
        leaver: NodeId,
        /// The epoch in which it leaves.
        epoch: u64,
        /// Whether the host knows of that leave.
        knows: bool,
    },
    /// A host has left.
    Left {
        /// The host.
        host: usize,
        /// The epoch in which it left.
        epoch: u64,
        /// The confirmations that it reports.
        report: LeaveReport,
    },
    /// The broadcasts that a host knows of long after all faults have ended.
    Broadcasts {
        /// The host.
        host: usize,
        /// How many it should know of.
        owed: u64,
        /// How many it has received or reported in gaps.
        known: u64,
    },
    /// The members that a host lists long after all faults have ended.
    FinalMembers {
        /// The host.
        host: usize,
        /// The hosts that it lists as live members.
        listed: BTreeSet<usize>,
        /// The hosts that run, except itself.
        running: BTreeSet<usize>,
    },
}

/// What a host knows of a member.
#[derive(Clone, Debug)]
pub struct MemberView {
    /// The member.
    pub node: NodeId,
    /// Its status.
    pub standing: MemberStatus,
    /// The version of its record.
    pub version: Version,
    /// The session of its record.
    pub session: u64,
    /// The bytes of its record.
    pub bytes: Bytes,
}

/// An invariant that does not hold.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum InvariantViolation {
    /// Long after all faults have ended, a host reports a running member as suspected or failed.
    FalseSuspicion,
    /// Long after all faults have ended, a replayed record has brought back a member that does not
    /// run.
    DeadRevived,
    /// A host reports that two processes have one key, but each key has one.
    FalseKeyConflict,
    /// Long after all faults have ended, a host does not list a member that runs.
    MemberMissing,
    /// Long after all faults have ended, a host has neither a broadcast nor a gap for it.
    BroadcastMissing,
    /// A core was woken more often than its timers can explain.
    TooManyWakes,
    /// More messages are in flight than the hosts have reasons to send.
    TooManyMessages,
    /// Cores reply to each other's replies for longer than any exchange of the protocol takes.
    EndlessExchange,
    /// A host has confirmed a leave that it does not know of.
    UnknownLeaveConfirmed,
    /// A version has decreased.
    VersionDecreased,
    /// A core has more members than it may have, or had no room for a message.
    TableOverflow,
    /// A host reports itself as another member, or its own record says that it leaves although it
    /// was not told to.
    ReportedItself,
    /// A packet is longer than the maximum.
    PacketTooLong,
    /// A leave report has more confirmations than members confirmed, or than were asked.
    LeaveReportOverstated,
    /// A member is live again in the version in which it had failed or left.
    RevivedInSameVersion,
    /// An event cannot follow the one before it.
    IllegalTransition,
    /// A host knows a node that does not exist.
    UnknownNode,
    /// Two records of one start have the same version.
    ConflictingRecords,
    /// Long after all faults have ended, a host lists a member that has crashed or left.
    FailureUndetected,
    /// A member has failed in a version that no host suspected before.
    FailedWithoutSuspicion,
}

/// Changes or drops what the checker is shown, to test that the checker detects it.
pub type Tamper = Box<dyn FnMut(Observation) -> Option<Observation>>;

/// Checks the invariants of a network. It remembers what each host has shown.
#[derive(Debug, Default)]
pub struct InvariantChecker {
    views: Vec<View>,
    /// The record of each session and version. Two starts whose clocks are behind choose the same
    /// version if they replace the same record.
    records: BTreeMap<(NodeId, u64, Version), Bytes>,
    suspected: BTreeSet<(NodeId, Version)>,
    /// The hosts that confirmed a leave, by leaver and epoch.
    confirmers: BTreeMap<(NodeId, u64), BTreeSet<usize>>,
}

/// What one host has shown, by member.
#[derive(Debug, Default)]
struct View {
    reported: Vec<Option<(MemberStatus, Version)>>,
    observed: Vec<Option<(MemberStatus, Version)>>,
    own: Version,
}

/// The maximum number of replies in a row. More are an [`InvariantViolation::EndlessExchange`].
/// Members with wrong clocks contact each other one after the other, which takes three for each.
pub(super) const MAX_DEPTH: usize = 64;

impl InvariantChecker {
    /// Forgets what a host has shown, because it starts again.
    pub fn restart(&mut self, host: usize) {
        *self.view(host) = View::default();
    }

    /// Checks one observation.
    ///
    /// # Errors
    /// The invariant that it violates.
    pub fn check(&mut self, observation: Observation) -> Result<(), InvariantViolation> {
        match observation {
            Observation::Event { host, event, member, is_calm } => {
                self.check_event(host, &event, member, is_calm)
            }
            Observation::Member { host, member } => self.check_member(host, member),
            Observation::Forgotten { host, node } => {
                let view = self.view(host);
                if let Some(at) = host_index(node) {
                    *entry(&mut view.reported, at) = None;
                    *entry(&mut view.observed, at) = None;
                }
                Ok(())
            }
            Observation::Revived { .. } => Err(InvariantViolation::DeadRevived),
            Observation::KeyConflict { .. } => Err(InvariantViolation::FalseKeyConflict),
            Observation::Own { host, version, state, is_leaving } => {
                let before = std::mem::replace(&mut self.view(host).own, version);
                let is_dead = state == RecordState::Leaving && !is_leaving;
                ensure(!is_dead, InvariantViolation::ReportedItself)?;
                ensure(before <= version, InvariantViolation::VersionDecreased)
            }
            Observation::Sent { via, len, limit, .. } => {
                ensure(via != Via::Packet || len <= limit, InvariantViolation::PacketTooLong)
            }
            Observation::InFlight { depth, messages, limit, .. } => {
                ensure(depth <= MAX_DEPTH, InvariantViolation::EndlessExchange)?;
                ensure(messages < limit, InvariantViolation::TooManyMessages)
            }
            Observation::Woken { times, limit, .. } => {
                ensure(times <= limit, InvariantViolation::TooManyWakes)
            }
            Observation::Table { members, limit, unsent, .. } => {
                ensure(members <= limit && unsent == 0, InvariantViolation::TableOverflow)
            }
            Observation::LeaveConfirmed { host, leaver, epoch, knows } => {
                self.confirmers.entry((leaver, epoch)).or_default().insert(host);
                ensure(knows, InvariantViolation::UnknownLeaveConfirmed)
            }
            Observation::Left { host, epoch, report } => {
                let known = self.confirmers.get(&(id(host), epoch)).map_or(0, BTreeSet::len);
                let is_true = report.confirmed <= known.min(report.asked);
                ensure(
                    is_true && report.asked <= report.live,
                    InvariantViolation::LeaveReportOverstated,
                )
            }
            Observation::Broadcasts { owed, known, .. } => {
                ensure(known >= owed, InvariantViolation::BroadcastMissing)
            }
            Observation::FinalMembers { listed, running, .. } => {
                ensure(listed.is_subset(&running), InvariantViolation::FailureUndetected)?;
                ensure(running.is_subset(&listed), InvariantViolation::MemberMissing)
            }
        }
    }

    fn view(&mut self, host: usize) -> &mut View {
        if self.views.len() <= host {
            self.views.resize_with(host + 1, View::default);
        }
        &mut self.views[host]
    }

    fn check_event(
        &mut self,
        host: usize,
        event: &Event,
        member: Option<MemberView>,
        is_calm: bool,
    ) -> Result<(), InvariantViolation> {
        let Some((node, before, after)) = transition(event) else { return Ok(()) };
        ensure(node != id(host), InvariantViolation::ReportedItself)?;
        let is_accused = matches!(after, MemberStatus::Suspected | MemberStatus::Failed);
        ensure(!is_calm || !is_accused, InvariantViolation::FalseSuspicion)?;
        let (at, member) = host_index(node).zip(member).ok_or(InvariantViolation::UnknownNode)?;
        let known = entry(&mut self.view(host).reported, at).replace((after, member.version));
        let standing = known.map(|(standing, _)| standing);
        ensure(before.contains(&standing), InvariantViolation::IllegalTransition)?;
        if let Some((_, known)) = known {
            check_versions(event, standing, known, member.version)?;
        }
        match after {
            MemberStatus::Suspected => _ = self.suspected.insert((node, member.version)),
            MemberStatus::Failed => {
                let is_suspected = self.suspected.contains(&(node, member.version));
                ensure(is_suspected, InvariantViolation::FailedWithoutSuspicion)?;
            }
            MemberStatus::Alive | MemberStatus::Left => (),
        }
        Ok(())
    }

    /// Checks that the version of a member does not decrease, that a member that was gone is live
    /// again only in a higher version, and that each version of a start has one record.
    fn check_member(&mut self, host: usize, member: MemberView) -> Result<(), InvariantViolation> {
        let MemberView { node, standing, version, session, bytes } = member;
        ensure(node != id(host), InvariantViolation::ReportedItself)?;
        let at = host_index(node).ok_or(InvariantViolation::UnknownNode)?;
        if let Some((before, known)) =
            entry(&mut self.view(host).observed, at).replace((standing, version))
        {
            ensure(known <= version, InvariantViolation::VersionDecreased)?;
            let is_revived = known == version && !before.is_live() && standing.is_live();
            ensure(!is_revived, InvariantViolation::RevivedInSameVersion)?;
        }
        let known = self.records.entry((node, session, version)).or_insert_with(|| bytes.clone());
        ensure(*known == bytes, InvariantViolation::ConflictingRecords)
    }
}

fn ensure(holds: bool, violation: InvariantViolation) -> Result<(), InvariantViolation> {
    if holds { Ok(()) } else { Err(violation) }
}

fn entry(
    all: &mut Vec<Option<(MemberStatus, Version)>>,
    at: usize,
) -> &mut Option<(MemberStatus, Version)> {
    if all.len() <= at {
        all.resize(at + 1, None);
    }
    &mut all[at]
}

/// Checks that versions rise with the events of a member. A version can also rise without an event,
/// but not while the member is suspected.
fn check_versions(
    event: &Event,
    before: Option<MemberStatus>,
    known: Version,
    now: Version,
) -> Result<(), InvariantViolation> {
    let holds = match (event, before) {
        (Event::Failed { .. }, Some(MemberStatus::Suspected)) => now == known,
        (Event::Suspected { .. } | Event::Failed { .. }, _) => known <= now,
        (Event::Returned(_), _) => {
            return ensure(known < now, InvariantViolation::RevivedInSameVersion);
        }
        _ => known < now,
    };
    ensure(holds, InvariantViolation::VersionDecreased)
}
