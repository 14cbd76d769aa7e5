//! Detects a process that has ended on a machine that runs on, without waiting for silence.
//!
//! A node whose dials are refused at an address that has worked suspects the member, and floods an
//! *alert*. Each receiver dials for itself, and only its own refusal shortens its suspicion. A member that
//! lives still has the streams that it has dialled to its successors in the ring of ids. It gets the
//! suspicion there, and its refutation follows the paths of the alert.

pub(crate) mod check;
mod mass_failure;

use std::{collections::BTreeMap, time::Duration};

use rand::Rng;
use rumormill_endpoint::{Evidence, Features};
use rumormill_transport_api::NodeId;
use tracing::debug;

use self::{check::Deferred, mass_failure::RecentCrashes};
use crate::{
    encoding::{remove_features, unpack_features},
    members::member::MemberStatus,
    message::{Body, encode_body, encode_record},
    output::Via,
    signed::{
        record::{Profile, Record, RecordState, Version},
        signer::Signer,
    },
    swim::Swim,
    time::Time,
};

/// The members that may have crashed. No map has more entries than there are members.
#[derive(Debug, Default)]
pub(super) struct Crashes {
    is_off: bool,
    /// The members to check, with the version of their record.
    wanted: BTreeMap<NodeId, Version>,
    alerts: BTreeMap<NodeId, Alert>,
    /// The members that have refuted an alert: in which session, and when it or the last refusal came.
    refuted: BTreeMap<NodeId, (u64, Time)>,
    deferred: Deferred,
    recent: RecentCrashes,
    /// The sender of the latest message, which is the likeliest witness.
    last_sender: Option<NodeId>,
}

/// The report that a suspected member refuses dials.
#[derive(Debug)]
struct Alert {
    version: Version,
    session: u64,
    since: Time,
    /// Whether the member's side has closed a stream of its own accord.
    is_closed: bool,
    /// When this node's own dials were refused.
    refused_at: Option<Time>,
    /// Until when the decision is put off.
    postponed: Option<Time>,
    confirmation: Confirmation,
    /// The members with which this node has exchanged the alert, and which get the refutation.
    informed: Vec<(NodeId, Via)>,
}

/// The last dial before a member is declared failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Confirmation {
    None,
    Requested,
    /// The member has refused it at this time, after a witness had accepted one.
    Refused(Time),
}

/// The members to which a node keeps a stream, and so those that keep one to it.
const WATCHED: usize = 2;
/// The random neighbors that get an alert, besides the successors.
const ALERT_FANOUT: usize = 3;
/// How long a member that has refuted an alert gets the full suspicion. A liar cannot have it dialled by
/// all more often.
const REFUTED_TIMEOUT: Duration = Duration::from_secs(60);

impl<S: Signer + ?Sized> Swim<S> {
    /// Sets whether this node takes part. If not, its record lacks the feature, so that other members
    /// do not shorten their suspicions of it either.
    pub(crate) fn set_crash_detection(&mut self, is_on: bool, now: Time) {
        if self.crashes.is_off == is_on && self.own.state == RecordState::Alive {
            self.crashes = Crashes { is_off: !is_on, ..Crashes::default() };
            self.reissue(RecordState::Alive, now);
        }
    }

    /// Returns the members to which this node keeps a stream.
    pub(crate) fn watched(&self) -> Vec<NodeId> {
        if !detects_crashes(&self.own) {
            return Vec::new();
        }
        self.ring_from(self.node()).take(WATCHED).collect()
    }

    /// Handles the report of the endpoint that the process of a member may have ended.
    pub(crate) fn on_lost(&mut self, node: NodeId) {
        // A member that has only moved needs a moment to advertise its new address, and a check would accuse it.
        if self.conns.is_replaced(node) && !self.has_successor(node) {
            debug!(%node, "another node has the address of a member; leaving that to the probes");
        } else {
            self.request_check(node);
        }
    }

    /// Has a member checked whose process may have ended.
    pub(crate) fn request_check(&mut self, node: NodeId) {
        if let Some(record) = self.checkable(node).filter(|_| !self.refuses_dials(node)) {
            self.crashes.wanted.insert(node, record.version);
        }
    }

    /// Has a doubtful member checked if this node watches it. The node that has raised the doubt
    /// may never have dialled it, and a stream over QUIC does not end with its process.
    pub(super) fn check_if_watched(&mut self, node: NodeId) {
        if self.checkable(node).is_some() && self.watched().contains(&node) {
            self.request_check(node);
        }
    }

    /// Returns the target and the number of the current probe, while it has no ack and a refusal would count.
    pub(crate) fn unacked_probe(&self) -> Option<(NodeId, u32)> {
        let probe = self.prober.current.as_ref().filter(|probe| !probe.is_acked)?;
        self.checkable(probe.target).map(|_| (probe.target, probe.number))
    }

    /// How long a conn has to answer in a check.
    pub(crate) fn check_timeout(&self) -> Duration {
        self.config.probe_timeout / 5
    }

    /// Whether a suspected member has refused this node's own dials.
    pub(super) fn refuses_dials(&self, node: NodeId) -> bool {
        self.crashes.alerts.get(&node).is_some_and(|alert| alert.refused_at.is_some())
    }

    pub(crate) fn has_alert(&self, node: NodeId) -> bool {
        self.crashes.alerts.contains_key(&node)
    }

    /// Sends a member the suspicion if there is an alert about it, so that it refutes at once.
    pub(crate) fn inform_alerted(&mut self, node: NodeId, via: Via) {
        if self.has_alert(node) {
            let number = self.prober.new_number();
            self.send_with_suspicion(node, via, &Body::Ping { number, via }, node);
        }
    }

    /// Handles a refusal that is not the network's.
    fn on_refused(&mut self, node: NodeId, evidence: Evidence, now: Time, rng: &mut dyn Rng) {
        debug!(%node, ?evidence, "a member refuses dials");
        if evidence != Evidence::None {
            if !self.table.is_suspected(node) {
                self.accuse(node, now);
            }
            self.raise_alert(node, evidence == Evidence::Closed, None, now, rng);
        }
        if let Some(alert) = self.crashes.alerts.get_mut(&node) {
            alert.refused_at = Some(now);
            alert.confirmation = Confirmation::None;
        } else if !self.table.is_suspected(node) && !self.watched().contains(&node) {
            // Its watchers have dialled it before, and can tell what a refusal means.
            let watchers: Vec<_> = self.ring_from(node).rev().take(WATCHED).collect();
            let request = encode_body(&Body::Refused { node, is_closed: false }).freeze();
            watchers.into_iter().for_each(|to| self.outbox.push(to, Via::Packet, request.clone()));
        }
    }

    /// Handles the report of another member that `node` refuses dials.
    pub(super) fn handle_refused(
        &mut self,
        from: NodeId,
        node: NodeId,
        is_closed: bool,
        now: Time,
        rng: &mut dyn Rng,
    ) {
        if !self.table.is_live(from) {
            return;
        }
        // The sender may drop the member before gossip brings it a refutation or a leave.
        if let Some(member) = self.table.get(node)
            && matches!(member.status(), MemberStatus::Alive | MemberStatus::Left)
        {
            self.outbox.send_record(from, Via::Packet, &Body::Gossip, &member.record);
        }
        match (self.table.is_suspected(node), self.has_refuted(node, now)) {
            (true, false) => {
                if self.raise_alert(node, is_closed, Some(from), now, rng) {
                    self.request_check(node);
                }
            }
            // The sender may drop the member soon, so it needs the refutation at once.
            (true, true) => {
                self.raise_alert(node, is_closed, Some(from), now, rng);
                if self.conns.live_session(node).is_some() {
                    self.inform_alerted(node, Via::Stream);
                }
            }
            (false, false) => self.check_if_watched(node),
            (false, true) => (),
        }
    }

    /// Acts on the alert that this node may have missed about a member that has failed elsewhere. That member has
    /// had its time to refute, so the shorter wait applies.
    pub(super) fn assume_alert(&mut self, node: NodeId, now: Time) {
        if let Some(record) = self.checkable(node).filter(|_| !self.has_alert(node)) {
            debug!(%node, "a member has failed about when this node joined; checking it");
            self.crashes.alerts.insert(node, Alert::new(record, true, now));
            self.request_check(node);
        }
    }

    /// Whether the member has lately proved that it lives although its dials are refused.
    fn has_refuted(&self, node: NodeId, now: Time) -> bool {
        let refuted = self.crashes.refuted.get(&node).zip(self.checkable(node));
        refuted.is_some_and(|((session, at), record)| {
            *session == record.session && now.since(*at) < REFUTED_TIMEOUT
        })
    }

    /// Notes an alert about a suspected member, and passes it on if it is news. Returns whether it was.
    fn raise_alert(
        &mut self,
        node: NodeId,
        is_closed: bool,
        from: Option<NodeId>,
        now: Time,
        rng: &mut dyn Rng,
    ) -> bool {
        let known = self.crashes.alerts.get(&node);
        let is_news = known.is_none_or(|known| is_closed && !known.is_closed);
        let Some(record) = self.checkable(node).filter(|_| is_news) else { return false };
        let new = Alert::new(record, is_closed, now);
        let targets = self.alert_targets(node, from, rng);
        for (to, via) in &targets {
            self.send_with_suspicion(*to, *via, &Body::Refused { node, is_closed }, node);
        }
        self.crashes.recent.note(node, Evidence::Refused, now);
        let alert = self.crashes.alerts.entry(node).or_insert(new);
        alert.is_closed = is_closed;
        alert.informed.extend(targets.into_iter().chain(from.map(|from| (from, Via::Packet))));
        true
    }

    /// Returns who gets an alert. The ring reaches every member, and the random neighbors make it fast. The
    /// first node also alerts the successors of the member, to which that has streams if it lives.
    fn alert_targets(
        &self,
        about: NodeId,
        from: Option<NodeId>,
        rng: &mut dyn Rng,
    ) -> BTreeMap<NodeId, Via> {
        let successors = |node| {
            let is_up = |other: &NodeId| *other != about && !self.table.is_suspected(*other);
            self.ring_from(node).filter(is_up).take(WATCHED)
        };
        let of_member = successors(about).filter(|_| from.is_none());
        let ring = successors(self.node()).chain(of_member).map(|to| (to, Via::Stream));
        let random = self.membership().packet_targets(ALERT_FANOUT, about, rng).into_iter();
        let random = random.filter(|to| self.checkable(*to).is_some() && Some(*to) != from);
        random.map(|to| (to, Via::Packet)).chain(ring).collect()
    }

    /// Ends the alerts that a message has settled, and passes refutations on.
    pub(super) fn review_alerts(&mut self, from: NodeId, now: Time) {
        self.crashes.last_sender = Some(from);
        let alerts = std::mem::take(&mut self.crashes.alerts);
        let is_settled = |(node, alert): &(NodeId, Alert)| {
            self.table.get(*node).is_none_or(|member| {
                member.status() != MemberStatus::Suspected || member.record.version != alert.version
            })
        };
        let (settled, open) = alerts.into_iter().partition(is_settled);
        self.crashes.alerts = open;
        for (node, alert) in settled {
            let member = self.table.get(node).filter(|it| it.record.version != alert.version);
            let Some(record) = member.map(|member| encode_record(&member.record)) else { continue };
            self.crashes.refuted.retain(|_, (_, at)| now.since(*at) < REFUTED_TIMEOUT);
            self.crashes.refuted.insert(node, (alert.session, now));
            self.crashes.recent.remove(node);
            for (to, via) in alert.informed {
                self.outbox.send_updates(to, via, &Body::Gossip, &record);
            }
        }
    }

    pub(super) fn next_alert_due(&self) -> Option<Time> {
        let alerts = self.crashes.alerts.iter().filter_map(|(node, alert)| self.due(*node, alert));
        alerts.chain(self.crashes.deferred.next_due()).min()
    }

    /// Has the members dialled again that have refused this node's dials and had time to refute, and
    /// declares those failed that still refuse.
    pub(super) fn on_alert_timer(&mut self, now: Time) {
        self.check_all_if_many_crash(now);
        self.crashes.deferred.take_due(now).into_iter().for_each(|node| self.request_check(node));
        let is_due = |node, alert| self.due(node, alert).is_some_and(|due| due <= now);
        let due = self.crashes.alerts.iter().filter(|(node, alert)| is_due(**node, alert));
        for node in due.map(|(node, _)| *node).collect::<Vec<_>>() {
            let Some(mut alert) = self.crashes.alerts.remove(&node) else { continue };
            if !self.table.is_suspected(node) {
                continue;
            }
            let refused_for = now.since(alert.refused_at.unwrap_or(now));
            // A node that wakes late may have the refutation in its queues.
            let is_confirmed = matches!(
                alert.confirmation,
                Confirmation::Refused(at) if now.since(at) <= self.check_timeout()
            );
            if self.conns.silence(node).is_some_and(|silence| silence < refused_for) {
                alert.withdraw_refusal();
            } else if is_confirmed {
                self.declare_failed(node, now);
                self.broadcaster.note_crash(node, now);
                continue;
            } else {
                alert.confirmation = Confirmation::Requested;
            }
            self.crashes.wanted.insert(node, alert.version);
            self.crashes.alerts.insert(node, alert);
        }
    }

    /// Returns when the suspicion of an alert ends, unless that waits for a check.
    fn due(&self, node: NodeId, alert: &Alert) -> Option<Time> {
        if alert.confirmation == Confirmation::Requested {
            return None;
        }
        let mut due = alert.refused_at?;
        // With a wait, a crash loop would always leave a dead member listed. But that another node answers at the
        // address is not enough, since a running member may have moved.
        let has_ended =
            self.conns.is_replaced(node) && (alert.is_closed || self.has_successor(node));
        if !has_ended {
            due = due.max(alert.since + self.time_to_refute(alert.is_closed));
        }
        Some(due.max(alert.postponed.unwrap_or(due)).max(self.crashes.deferred.held_until()))
    }

    /// A member whose stream was closed dials out at once. Any other learns of the suspicion with its next
    /// probe.
    fn time_to_refute(&self, is_closed: bool) -> Duration {
        let time = if is_closed {
            self.config.probe_timeout
        } else {
            self.config.probe_interval.saturating_add(self.check_timeout())
        };
        // Helpers that have crashed raise the score of a node that is not slow.
        if self.is_mass_failure() { time } else { self.awareness.stretch(time) }
    }

    /// Returns the record of a live member, if both it and this node detect crashes.
    fn checkable(&self, node: NodeId) -> Option<&Record> {
        let member = self.table.get(node).filter(|member| member.status().is_live())?;
        let is_on = !self.is_over && detects_crashes(&self.own) && detects_crashes(&member.record);
        is_on.then_some(&member.record)
    }

    /// Returns the other live members that detect crashes, by id, beginning behind `node`.
    fn ring_from(&self, node: NodeId) -> impl DoubleEndedIterator<Item = NodeId> {
        let behind = self.table.range(node, NodeId([u8::MAX; 32]));
        let ring = behind.chain(self.table.range(NodeId([0; 32]), node));
        let ring = ring.filter(|it| it.status().is_live() && detects_crashes(&it.record));
        ring.map(|member| member.record.node).filter(move |other| *other != node)
    }
}

impl Alert {
    fn new(record: &Record, is_closed: bool, now: Time) -> Self {
        Self {
            version: record.version,
            session: record.session,
            since: now,
            is_closed,
            refused_at: None,
            postponed: None,
            confirmation: Confirmation::None,
            informed: Vec::new(),
        }
    }

    /// Leaves the member to the ordinary suspicion, until it refuses again.
    fn withdraw_refusal(&mut self) {
        self.refused_at = None;
        self.confirmation = Confirmation::None;
    }
}

impl Crashes {
    /// Returns the profile for a record, which lacks the feature if this node takes no part.
    pub(super) fn advertised(&self, mut profile: Profile) -> Profile {
        if self.is_off {
            remove_features(&mut profile.addresses, Features::CRASHES);
        }
        profile
    }

    /// Removes what is kept of a member that has failed or is forgotten.
    pub(super) fn forget(&mut self, node: NodeId) {
        self.wanted.remove(&node);
        self.alerts.remove(&node);
        self.refuted.remove(&node);
        self.deferred.take(node);
    }
}

fn detects_crashes(record: &Record) -> bool {
    record.state == RecordState::Alive
        && unpack_features(&record.addresses).contains(Features::CRASHES)
}
