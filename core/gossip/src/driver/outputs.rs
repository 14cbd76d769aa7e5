//! Carries out the outputs of the state machine.

use std::{collections::BTreeSet, mem, sync::atomic::Ordering::Relaxed, time::Duration};

use bytes::Bytes;
use rumormill_endpoint::{
    Class, Endpoint,
    flow::{Arriving, FlowStatus, Receipt},
};
use rumormill_transport_api::NodeId;
use tracing::{trace, warn};

use crate::{
    Conns, Event, Member, MemberStatus, Output, Time, Via,
    broadcast::tree::wire::{FORWARDS, flow_of},
    driver::{
        Driver, KeyConflict, RumorEvent,
        member_list::{unpack_all, update_own},
    },
    unpack,
};

/// What the outputs of one turn say of the members.
struct Changes {
    changed: BTreeSet<NodeId>,
    events: Vec<Event>,
}

impl Driver {
    /// Carries out the outputs, and publishes all that may have changed.
    pub(super) fn handle_outputs(&mut self, now: Time) {
        let changes = self.carry_out(now);
        self.publish_members(changes, now);
        self.publish_counters();
    }

    /// Carries out the outputs of a broadcast that was sent or received, which changes no member.
    pub(super) fn handle_broadcast_outputs(&mut self, now: Time) {
        let Changes { changed, events } = self.carry_out(now);
        debug_assert!(
            changed.is_empty() && events.is_empty(),
            "invariant: broadcasts change no member"
        );
        self.publish_counters();
    }

    fn carry_out(&mut self, now: Time) -> Changes {
        let mut changed = BTreeSet::new();
        let mut events = Vec::new();
        while let Some((output, receipt)) = self.swim.poll_with_receipt() {
            match output {
                Output::Send { to, via, bytes } => self.send(to, via, bytes, receipt),
                Output::Learn { node, addresses, .. } => {
                    self.set_advertised_addrs(node, &addresses);
                    self.update_peer(node);
                    changed.insert(node);
                }
                Output::Forget(node) => {
                    self.endpoint.remove_peer(node);
                    changed.insert(node);
                }
                Output::Noted(node) => {
                    self.update_peer(node);
                    changed.insert(node);
                }
                Output::Event(event) => {
                    if let Event::Suspected { node, .. }
                    | Event::Failed { node, .. }
                    | Event::Left(node) = event
                    {
                        self.update_peer(node);
                    }
                    changed.extend(event.member());
                    events.push(event);
                }
                Output::Rumor(rumor) => self.rumor_sender.send(RumorEvent::Rumor(rumor)),
                Output::Gap(gap) => self.rumor_sender.send(RumorEvent::Gap(gap)),
                Output::Left(report) => {
                    let has_undelivered = self.swim.has_undelivered_topics();
                    self.broadcasts.hub.has_undelivered.store(has_undelivered, Relaxed);
                    if let Some(reply) = self.leave_reply.take() {
                        reply.send(report).ok();
                    }
                }
            }
        }
        self.deliver_topics(now);
        Changes { changed, events }
    }

    fn publish_members(&mut self, Changes { changed, events }: Changes, now: Time) {
        // In this order, a degraded member that returns or fails is never shown as ready.
        self.add_degraded(&changed);
        self.member_list.update(&self.swim, &changed, now);
        self.remove_degraded();
        if let Some(reach) = self.swim.take_new_reach() {
            self.member_list.reach.send_replace(reach);
        }
        update_own(&self.own_member_sender, &self.swim);
        if let Some(record) = self.swim.successor() {
            let addresses = unpack_all(&record.addresses);
            let session = record.session;
            self.key_conflict_sender.send_replace(Some(KeyConflict { addresses, session }));
        }
        // After the members, so that a receiver of an event finds its member there. An error would
        // mean that there is no receiver.
        events.into_iter().for_each(|event| drop(self.events.send(event)));
        self.incidents_sender.send_if_modified(|published| {
            let incidents = self.swim.incidents();
            mem::replace(published, incidents) != incidents
        });
    }

    fn publish_counters(&self) {
        self.counters_sender.send_if_modified(|published| {
            let counters = self.swim.counters();
            mem::replace(published, counters) != counters
        });
    }

    pub(super) fn send(&mut self, to: NodeId, via: Via, bytes: Bytes, receipt: Option<Receipt>) {
        self.restore_peer(to);
        let former = self.swim.member(to).map(Member::status).filter(|status| !status.is_live());
        // A message over a stream answers the member, or follows the dial that has reached it.
        if former.is_some() && via != Via::Stream && self.endpoint.live_session(to).is_none() {
            let has_failed = former == Some(MemberStatus::Failed);
            if via == Via::Anew || (has_failed && self.former_members.has_room_for_gossip()) {
                self.former_members.dial(&self.endpoint, to);
            }
            return;
        }
        if via == Via::Anew {
            self.endpoint.internals().reset_backoff(to);
        }
        let sent = match via {
            Via::Packet => self.endpoint.send(to, Class::Control, bytes),
            Via::Stream | Via::Anew => {
                self.endpoint.internals().send_in_flow(to, flow_of(&bytes), bytes, receipt)
            }
        };
        if let Err(error) = sent {
            trace!(%to, ?via, %error, "the endpoint did not accept a message");
            self.unsent.fetch_add(1, Relaxed);
        }
    }

    fn set_advertised_addrs(&mut self, node: NodeId, addresses: &[Bytes]) {
        match self.endpoint.internals().set_advertised_addrs(node, unpack_all(addresses)) {
            Ok(excluded) => self.report_excluded(node, &excluded),
            Err(error) => warn!(%node, %error, "a member cannot be reached"),
        }
    }
}

impl Conns for Endpoint {
    fn live_session(&self, peer: NodeId) -> Option<u64> {
        self.internals().live_session(peer)
    }

    fn silence(&self, peer: NodeId) -> Option<Duration> {
        self.peer_status(peer)?.last_heard
    }

    fn is_responsive(&self, peer: NodeId) -> bool {
        self.internals().peer_report(peer).is_responsive()
    }

    fn is_checked_at(&self, peer: NodeId, address: &Bytes) -> bool {
        unpack(address).is_ok_and(|addr| self.internals().is_checked_at(peer, &addr))
    }

    fn is_replaced(&self, peer: NodeId) -> bool {
        self.internals().peer_report(peer).is_replaced()
    }

    fn forwards_to(&self, peer: NodeId) -> Option<FlowStatus> {
        self.internals().peer_report(peer).gossip(FORWARDS)
    }

    fn min_round_trip(&self, peer: NodeId) -> Option<Duration> {
        self.internals().peer_report(peer).min_round_trip()
    }

    fn since_backlog_moved(&self, peer: NodeId) -> Option<Duration> {
        self.internals().peer_report(peer).since_backlog_moved()
    }

    fn arriving(&self) -> Option<Arriving> {
        self.internals().gossip_arriving()
    }

    fn max_message(&self) -> usize {
        Self::max_message(self)
    }

    fn keeps_receipts(&self) -> bool {
        true
    }
}
