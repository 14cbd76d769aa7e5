//! The checks that the driver runs for crash detection, and what follows from their results.
//!
//! A firewall that rejects looks like the crash of every member behind it. So a refusal counts only if a
//! *witness*, which is another member, accepts a new dial. Without one, the network is at fault: this node
//! accuses no member for a refusal, and checks again later.

use std::collections::BTreeMap;

use rand::Rng;
use rumormill_endpoint::{Evidence, Identify};
use rumormill_transport_api::{Delivery, NodeId};
use tracing::debug;

use super::{Confirmation, Crashes};
use crate::{
    encoding::FEATURES,
    members::member::Member,
    output::Via,
    signed::{
        record::{Record, Version},
        signer::Signer,
    },
    swim::Swim,
    time::Time,
};

/// A check of a member that may have crashed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Check {
    pub(crate) node: NodeId,
    /// The version of its record when the check began.
    pub(crate) version: Version,
    /// Whether the member has refused before, and fails if it does so again.
    pub(crate) is_last: bool,
    pub(crate) identify: Identify,
    pub(crate) witnesses: Witnesses,
}

/// What shows that the network lets dials pass.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Witnesses {
    /// One of these members accepts a dial.
    Members(Vec<NodeId>),
    /// No member is left for that, and this node's own addresses do not refuse.
    OwnAddresses,
}

/// The result of a [`Check`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Finding {
    /// The member has answered on a conn of this kind.
    Answers(Delivery),
    /// It refuses dials, and a witness accepts one.
    Refuses(Evidence),
    /// The same in its last check.
    StillRefuses,
    /// It refuses dials, and no witness accepts one.
    Unwitnessed(Evidence),
    /// It is silent, or something accepts dials at its address.
    Unknown,
}

/// The refusals that do not count yet, since one of them had no witness.
#[derive(Debug, Default)]
pub(super) struct Deferred {
    /// Only the first refusal of an address is evidence, so that is kept for the next check.
    refusals: BTreeMap<NodeId, (Version, Evidence)>,
    /// Until when no refusal counts. Firewalls do not all open at the same moment.
    held_until: Time,
    /// Whether the members have to be checked again then.
    needs_checks: bool,
}

/// The random neighbors that may be witnesses, besides the members that were heard last.
const RANDOM_WITNESSES: usize = 3;
/// For how many probe intervals no refusal counts after one without a witness.
const HOLD_INTERVALS: u32 = 2;
/// For how many probe intervals a member at the address of another one may be its successor.
const SUCCESSOR_INTERVALS: u32 = 5;

impl<S: Signer + ?Sized> Swim<S> {
    /// Returns a check to begin, of a member that is not being checked.
    pub(crate) fn next_check(
        &mut self,
        is_running: impl Fn(NodeId) -> bool,
        now: Time,
        rng: &mut dyn Rng,
    ) -> Option<Check> {
        let node = *self.crashes.wanted.keys().find(|node| !is_running(**node))?;
        let version = self.crashes.wanted.remove(&node)?;
        let alert = self.crashes.alerts.get(&node);
        let is_last = alert.is_some_and(|alert| alert.confirmation == Confirmation::Requested);
        let identify = if self.shares_address(node, now) {
            Identify::Never
        } else if alert.is_some() || self.crashes.deferred.has(node) {
            Identify::Always
        } else {
            Identify::AfterEnd
        };
        Some(Check { node, version, is_last, identify, witnesses: self.dial_witnesses(node, rng) })
    }

    /// Has the members checked again whose address a new member may have taken over since their alert.
    pub(in crate::swim) fn check_predecessors(&mut self, node: NodeId) {
        let Some(new) = self.table.get(node) else { return };
        for (suspect, alert) in &self.crashes.alerts {
            if self.table.get(*suspect).is_some_and(|old| share_address(&old.record, &new.record)) {
                debug!(%suspect, %node, "a new member has the address of a suspect; checking it");
                self.crashes.wanted.insert(*suspect, alert.version);
            }
        }
        // The endpoint may have reported these before their successor was known.
        let records = self.table.iter().map(|member| &member.record);
        let is_replaced =
            |old: &&Record| share_address(old, &new.record) && self.conns.is_replaced(old.node);
        let replaced: Vec<_> = records.filter(is_replaced).map(|old| old.node).collect();
        replaced.into_iter().for_each(|old| self.on_lost(old));
    }

    /// Whether a later process has the name and an address of a member, as after a restart with a new key.
    pub(super) fn has_successor(&self, node: NodeId) -> bool {
        let Some(old) = self.table.get(node).map(|member| &member.record) else { return false };
        self.table.iter().map(|member| &member.record).chain([&self.own]).any(|new| {
            new.version.epoch > old.version.epoch && new.name == old.name && share_address(old, new)
        })
    }

    /// Handles the result of a check, which began when the member had this version.
    pub(crate) fn on_checked(
        &mut self,
        node: NodeId,
        version: Version,
        finding: Finding,
        now: Time,
        rng: &mut dyn Rng,
    ) {
        let earlier = self.crashes.deferred.take(node).filter(|(earlier, _)| *earlier == version);
        if self.checkable(node).is_none_or(|record| record.version != version) {
            return;
        }
        if let Some(alert) = self.crashes.alerts.get_mut(&node) {
            match finding {
                Finding::StillRefuses => alert.confirmation = Confirmation::Refused(now),
                Finding::Refuses(_) => (),
                Finding::Answers(_) | Finding::Unwitnessed(_) | Finding::Unknown => {
                    alert.withdraw_refusal();
                }
            }
        }
        if matches!(finding, Finding::Unwitnessed(_)) {
            debug!(%node, "a member refuses dials, and no other accepts one");
            let hold = self.config.probe_interval.saturating_mul(HOLD_INTERVALS);
            self.crashes.deferred.held_until = now + hold;
            self.crashes.defer_counted_refusals();
        }
        let earlier = earlier.map(|(_, evidence)| evidence);
        match finding {
            Finding::Answers(Delivery::Stream) => self.inform_alerted(node, Via::Stream),
            Finding::Answers(Delivery::Datagram) => self.inform_alerted(node, Via::Packet),
            Finding::Refuses(evidence) | Finding::Unwitnessed(evidence) => {
                self.weigh_refusal(node, version, evidence, earlier, now, rng);
            }
            // The refusal was deferred while this check ran, so it is not the last one.
            Finding::StillRefuses if earlier.is_some() => {
                self.weigh_refusal(node, version, Evidence::None, earlier, now, rng);
            }
            Finding::StillRefuses | Finding::Unknown => (),
        }
    }

    /// Lets a refusal count, or defers it. `earlier` is the evidence of one that was deferred.
    fn weigh_refusal(
        &mut self,
        node: NodeId,
        version: Version,
        evidence: Evidence,
        earlier: Option<Evidence>,
        now: Time,
        rng: &mut dyn Rng,
    ) {
        self.crashes.wanted.remove(&node);
        if self.has_refuted(node, now) {
            // The cause may last, as forged resets do, and each short suspicion would risk the member.
            self.crashes.refuted.entry(node).and_modify(|(_, at)| *at = now);
            self.crashes.alerts.entry(node).and_modify(|alert| alert.withdraw_refusal());
            return;
        }
        let evidence = evidence.max(earlier.unwrap_or(Evidence::None));
        if evidence != Evidence::None {
            self.crashes.recent.note(node, evidence, now);
        }
        if now < self.crashes.deferred.held_until {
            self.crashes.alerts.entry(node).and_modify(|alert| alert.withdraw_refusal());
            if evidence != Evidence::None || self.has_alert(node) || self.is_mass_failure() {
                self.crashes.deferred.refusals.insert(node, (version, evidence));
                self.crashes.deferred.needs_checks = true;
            }
            return;
        }
        // The members that have dialled this one before may have crashed with it.
        let least = if self.is_mass_failure() { Evidence::Refused } else { Evidence::None };
        self.on_refused(node, evidence.max(least), now, rng);
        // The member could not refute while the network was at fault.
        let postponed = earlier.map(|_| now + self.time_to_refute(false));
        if let Some(alert) = self.crashes.alerts.get_mut(&node) {
            alert.postponed = alert.postponed.max(postponed);
        }
    }

    fn dial_witnesses(&self, about: NodeId, rng: &mut dyn Rng) -> Witnesses {
        if self.live() == 1 || self.is_last_survivor() {
            return Witnesses::OwnAddresses;
        }
        let heard = [self.crashes.last_sender, self.sweeper.last_acked].into_iter().flatten();
        let mut witnesses = Vec::new();
        for node in heard.chain(self.prober.random_members(RANDOM_WITNESSES, about, rng)) {
            if node != about && self.table.is_live(node) && !witnesses.contains(&node) {
                witnesses.push(node);
            }
        }
        Witnesses::Members(witnesses)
    }

    /// Whether a member has long advertised an address together with another one, as behind a load balancer.
    fn shares_address(&self, node: NodeId, now: Time) -> bool {
        let Some(member) = self.table.get(node) else { return false };
        let min_age = self.config.probe_interval.saturating_mul(SUCCESSOR_INTERVALS);
        let is_settled = |other: &&Member| {
            other.record.node != node
                && other.status().is_live()
                && now.since(other.since) >= min_age
        };
        let is_shared = |address| {
            let mut others = self.table.iter().filter(is_settled);
            others.any(|other| other.record.addresses.contains(address))
        };
        let mut addresses = member.record.addresses.iter().filter(|it| !it.starts_with(&FEATURES));
        // All hosts may have the same address on a bridge, which no check dials.
        addresses.any(|address| is_shared(address) && self.conns.is_checked_at(node, address))
    }
}

impl Crashes {
    /// Defers the refusals that have had a witness, whose firewall may just have closed later. Their members cannot
    /// refute meanwhile, and would fail as soon as the first firewall opens.
    fn defer_counted_refusals(&mut self) {
        for (node, alert) in self.alerts.iter_mut().filter(|(_, alert)| alert.refused_at.is_some())
        {
            alert.withdraw_refusal();
            // Only another node may have seen a close, so that is no evidence of this one.
            self.deferred.refusals.insert(*node, (alert.version, Evidence::Refused));
            self.deferred.needs_checks = true;
        }
    }
}

impl Deferred {
    pub(super) fn held_until(&self) -> Time {
        self.held_until
    }

    pub(super) fn has(&self, node: NodeId) -> bool {
        self.refusals.contains_key(&node)
    }

    pub(super) fn next_due(&self) -> Option<Time> {
        self.needs_checks.then_some(self.held_until)
    }

    /// Returns the members to check again, once for each hold.
    pub(super) fn take_due(&mut self, now: Time) -> Vec<NodeId> {
        if self.next_due().is_none_or(|due| now < due) {
            return Vec::new();
        }
        self.needs_checks = false;
        self.refusals.keys().copied().collect()
    }

    pub(super) fn take(&mut self, node: NodeId) -> Option<(Version, Evidence)> {
        self.refusals.remove(&node)
    }
}

fn share_address(one: &Record, other: &Record) -> bool {
    let mut addresses = one.addresses.iter().filter(|entry| !entry.starts_with(&FEATURES));
    addresses.any(|address| other.addresses.contains(address))
}
