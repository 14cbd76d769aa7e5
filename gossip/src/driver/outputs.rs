//! Carries out the outputs of the state machine.

use std::{mem, sync::atomic::Ordering::Relaxed};

use bytes::Bytes;
use rumormill_endpoint::Class;
use rumormill_transport_api::{Addr, NodeId};
use tracing::{trace, warn};

use crate::{
    Event, Member, Output, Via,
    driver::{Driver, KeyConflict, MemberInfo, RumorEvent},
    unpack, unpack_broker,
};

impl Driver {
    pub(super) fn handle_outputs(&mut self) {
        let (mut has_changed, mut events) = (false, Vec::new());
        while let Some(output) = self.swim.poll() {
            match output {
                Output::Send { to, via, bytes } => self.send(to, via, bytes),
                Output::Learn { node, addresses, .. } => {
                    self.set_advertised_addrs(node, &addresses);
                    self.update_peer(node);
                    has_changed = true;
                }
                Output::Forget(node) => {
                    self.endpoint.remove_peer(node);
                    has_changed = true;
                }
                Output::Noted(node) => {
                    self.update_peer(node);
                    has_changed = true;
                }
                Output::Event(event) => {
                    if let Event::Failed { node, .. } | Event::Left(node) = event {
                        self.update_peer(node);
                    }
                    events.push(event);
                }
                Output::Rumor(rumor) => self.rumor_sender.send(RumorEvent::Rumor(rumor)),
                Output::Gap(gap) => self.rumor_sender.send(RumorEvent::Gap(gap)),
                Output::Left(report) => {
                    if let Some(reply) = self.leave_reply.take() {
                        reply.send(report).ok();
                    }
                }
            }
        }
        if has_changed || !events.is_empty() {
            let times = self.swim.members().map(|member| (member.record().node, member.since()));
            self.status_times_sender.send_replace(times.collect());
            self.members_sender
                .send_replace(self.swim.members().map(|member| self.info(member)).collect());
            self.publish_brokers();
        }
        if let Some(record) = self.swim.successor() {
            let (addresses, session) = (unpack_all(&record.addresses), record.session);
            self.key_conflict_sender.send_replace(Some(KeyConflict { addresses, session }));
        }
        // After the members, so that a receiver of an event finds its member there. An error would
        // mean that there is no receiver.
        events.into_iter().for_each(|event| drop(self.events.send(event)));
        self.counters_sender.send_if_modified(|published| {
            let counters = self.swim.counters();
            mem::replace(published, counters) != counters
        });
    }

    fn send(&self, to: NodeId, via: Via, bytes: Bytes) {
        self.restore_peer(to);
        if via == Via::Anew {
            self.endpoint.reset_backoff(to);
        }
        let sent = match via {
            Via::Packet => self.endpoint.send(to, Class::Control, bytes),
            Via::Stream | Via::Anew => self.endpoint.send_over_stream(to, Class::Gossip, bytes),
        };
        if let Err(error) = sent {
            trace!(%to, ?via, %error, "the endpoint did not accept a message");
            self.unsent.fetch_add(1, Relaxed);
        }
    }

    fn set_advertised_addrs(&mut self, node: NodeId, addresses: &[Bytes]) {
        match self.endpoint.set_advertised_addrs(node, unpack_all(addresses)) {
            Ok(excluded) => self.report_excluded(node, &excluded),
            Err(error) => warn!(%node, %error, "a member cannot be reached"),
        }
    }

    fn publish_brokers(&self) {
        let live = self.swim.members().filter(|member| member.status().is_live());
        let brokers = live.map(Member::record).flat_map(|record| {
            record.addresses.iter().filter_map(|it| Some((record.node, unpack_broker(it).ok()?)))
        });
        let brokers: Vec<_> = brokers.collect();
        if *self.brokers_sender.borrow() != brokers {
            self.brokers_sender.send_replace(brokers);
        }
    }

    fn info(&self, member: &Member) -> MemberInfo {
        let record = member.record();
        MemberInfo {
            node: record.node,
            name: record.name.clone(),
            addresses: unpack_all(&record.addresses),
            standing: member.status(),
            metadata: self.swim.metadata(record.node),
            version: record.version,
        }
    }
}

/// Returns the addresses that this version can read.
fn unpack_all(addresses: &[Bytes]) -> Vec<Addr> {
    addresses.iter().filter_map(|bytes| unpack(bytes).ok()).collect()
}
