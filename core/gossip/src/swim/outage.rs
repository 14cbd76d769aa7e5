//! The accusations of a node that may itself be the one that is cut off.
//!
//! If neither the target of a probe nor any helper replies, nothing shows that the target is at fault. The node suspects
//! it and declares it failed as usual, but *withholds* these accusations from all other members. Even one that was sent
//! during the outage would wait in a queue, and arrive afterwards.
//!
//! When the node hears a member again, it sends each accused member a suspicion, which a live one refutes. No other
//! member suspects it meanwhile. What is not refuted in time becomes an ordinary accusation.

use std::{collections::BTreeMap, time::Duration};

use rumormill_transport_api::NodeId;
use tracing::debug;

use crate::{
    detector::{probe::Probe, suspicion::Timing},
    members::member::Member,
    message::{Body, encode_accusation},
    outbox::queue::UpdateKey,
    output::Via,
    signed::{accusation::AccusationKind, record::Record, signer::Signer},
    swim::Swim,
    time::Time,
};

/// Whether this node hears members, and which accusations it withholds.
#[derive(Debug, Default)]
pub(super) struct Outage {
    /// When the first probe without any reply began, unless a message has arrived since.
    since: Option<Time>,
    /// The accused members, each with the end of its time to refute. That time begins with the next message.
    withheld: BTreeMap<NodeId, Option<Time>>,
}

/// For how many of the shortest suspicions a failure stays withheld. Its member has to be dialled first.
const FAILURE_SUSPICIONS: u32 = 4;

impl Outage {
    /// Notes that a member has a new record, or is forgotten.
    pub(super) fn forget(&mut self, node: NodeId) {
        self.withheld.remove(&node);
    }
}

impl<S: Signer + ?Sized> Swim<S> {
    /// Whether a probe without an ack says nothing of its target, since no helper has replied either.
    pub(super) fn is_unwitnessed(&self, probe: &Probe) -> bool {
        let (asked, silent) = probe.helper_counts();
        // Helpers send nacks only with Lifeguard.
        self.config.lifeguard.probe && silent == asked && (asked > 0 || self.outage.since.is_some())
    }

    /// Suspects the target of such a probe.
    pub(super) fn suspect_unwitnessed(&mut self, node: NodeId, now: Time) {
        self.outage.since.get_or_insert(self.timers.probe_began);
        if self.withholds_suspicion(node) {
            return;
        }
        // A confirmation makes no member suspected that is not already.
        let is_first = self.table.is_alive(node);
        self.accuse(node, now);
        if is_first {
            debug!(%node, "no helper has replied either, so the suspicion is withheld");
            self.outbox.updates.remove(UpdateKey::Accusation { about: node, by: self.node() });
            self.outage.withheld.insert(node, None);
        }
    }

    pub(super) fn withholds_suspicion(&self, node: NodeId) -> bool {
        self.outage.withheld.contains_key(&node) && self.table.is_suspected(node)
    }

    /// Notes that other members learn of a suspicion. If it was withheld, the refutation needs time from now on.
    pub(super) fn stop_withholding(&mut self, node: NodeId, now: Time) {
        if self.outage.withheld.remove(&node).is_some() {
            self.table.keep_suspicion_until(node, now + self.shortest_suspicion());
        }
    }

    /// Whether a member whose suspicion has ended may have refuted it in vain, or never have heard of it.
    pub(super) fn is_failure_unwitnessed(&self, node: NodeId) -> bool {
        self.outage.since.is_some() || self.withholds_suspicion(node)
    }

    /// Declares such a member failed, for this node alone.
    pub(super) fn fail_unwitnessed(&mut self, node: NodeId, now: Time) {
        let Some(suspicion) = self.accusation(AccusationKind::Suspect, node) else { return };
        debug!(%node, "this node may be cut off, so the failure is withheld");
        self.fail(suspicion, now);
        self.outbox.updates.forget(node);
        self.outage.withheld.insert(node, None);
    }

    /// Handles that a message has arrived: the accused members get their time to refute, or have had it.
    pub(super) fn review_withheld(&mut self, now: Time) {
        let since = self.outage.since.take();
        if self.outage.withheld.is_empty() {
            return;
        }
        let was_long = since.is_some_and(|since| now.since(since) >= self.shortest_suspicion());
        if was_long {
            // Its ping has got lost in the outage, when there may have been no helper left to ask.
            self.prober.current = None;
        }
        let withheld = self.outage.withheld.iter();
        let due = withheld.filter(|(_, end)| was_long || end.is_none_or(|end| end <= now));
        for (node, end) in Vec::from_iter(due.map(|(node, end)| (*node, *end))) {
            if was_long || end.is_none() {
                self.await_refutation(node, was_long, now);
            } else {
                self.disclose(node, now);
            }
        }
    }

    /// Handles the record of a member that is live for another node. If its failure is withheld, it is dialled.
    pub(super) fn recall_if_withheld(&mut self, record: &Record) {
        let is_withheld = |it: &Member| it.has_withheld_failure() && it.record == *record;
        if self.table.get(record.node).is_some_and(is_withheld) {
            self.send_suspicion(record.node, Via::Anew);
        }
    }

    fn await_refutation(&mut self, node: NodeId, was_long: bool, now: Time) {
        let shortest = self.shortest_suspicion();
        let time = if self.table.is_suspected(node) {
            // The second half is for a refutation by gossip, if the member cannot be reached directly.
            self.table.keep_suspicion_until(node, now + shortest.saturating_mul(2));
            shortest
        } else {
            shortest.saturating_mul(FAILURE_SUSPICIONS)
        };
        self.outage.withheld.insert(node, Some(now + time));
        self.send_suspicion(node, Via::Packet);
        if was_long {
            // Its dials have failed for so long that the next one would come too late.
            self.send_suspicion(node, Via::Anew);
        }
    }

    /// Makes an ordinary accusation of one that was not refuted.
    fn disclose(&mut self, node: NodeId, now: Time) {
        debug!(%node, "a withheld accusation was not refuted");
        if self.table.is_suspected(node) {
            self.accuse(node, now);
        } else if let Some(member) = self.table.get(node).filter(|it| it.has_withheld_failure())
            && let Some(failure) = self.accusation(AccusationKind::Failed, node)
        {
            self.table.fail(failure, member.since);
        }
        self.outage.forget(node);
    }

    fn send_suspicion(&mut self, to: NodeId, via: Via) {
        if let Some(suspicion) = self.accusation(AccusationKind::Suspect, to) {
            self.outbox.send_updates(to, via, &Body::Gossip, &encode_accusation(&suspicion));
        }
    }

    fn shortest_suspicion(&self) -> Duration {
        Timing::new(&self.config, self.size()).shortest()
    }
}
