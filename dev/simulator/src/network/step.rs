//! One step of the network: a message arrives or a timer fires, and the core's outputs are handled.

use std::{cmp::Reverse, time::Duration};

use bytes::Bytes;
use rumormill_gossip::{Event, MemberStatus, Output, Time, Via};
use rumormill_transport_api::NodeId;

use crate::{
    network::{
        conns::with_receipt,
        host::Host,
        in_flight::InFlightMessage,
        invariants::{MAX_DEPTH, Observation},
        keys::{host_index, id},
        link::{PartitionKind, happens},
        net::{LoggedEvent, Net},
        traffic::SEAL,
    },
    transition::transition,
};

/// The number of messages that wait in the socket of a paused host.
pub(super) const MAX_SOCKET_QUEUE: usize = 2048;
/// The maximum number of records that are kept for replays.
const MAX_RECORDS: usize = 4096;
/// The maximum number and length of the messages that are kept for replays.
const MAX_CAPTURED: usize = 10_000;
const MAX_CAPTURED_LEN: usize = 4096;
/// The maximum number of messages in flight, for each host. More violate an invariant.
const MAX_IN_FLIGHT: usize = 2 * MAX_SOCKET_QUEUE;
/// The further wakes in a second of a host under a lasting load, where each batch and each unacked forward has a timer.
const MAX_WAKES_FOR_LOAD: u64 = 1000;
const LEAVE_ACK: u8 = 7;
/// The kinds of the messages that carry batches.
const BATCH_KINDS: [u8; 3] = [48, 51, 56];

impl Net {
    /// Handles the next arrival or timer, if it is due by `end`; returns whether there was one.
    pub(super) fn step(&mut self, end: Time) -> bool {
        let arrival = self.in_flight.peek().map(|Reverse(message)| message.arrives);
        let timer = self.deadlines.first().map(|(at, _)| *at);
        let next = [arrival, self.uplinks_due, timer].into_iter().flatten().min();
        let Some(next) = next.filter(|next| *next <= end) else {
            return false;
        };
        self.now = self.now.max(next);
        if arrival == Some(next) {
            self.in_flight.pop().into_iter().for_each(|Reverse(message)| self.deliver(message));
        } else if self.uplinks_due == Some(next) {
            self.run_uplinks();
        } else if let Some((_, at)) = self.deadlines.first().copied() {
            self.wake(at);
        }
        true
    }

    fn wake(&mut self, at: usize) {
        match self.hosts[at].share {
            Some(share) => self.run_turn(at, share),
            None if self.hosts[at].processor.is_some() => self.run_processor(at),
            None => self.wake_core(at),
        }
    }

    pub(super) fn wake_core(&mut self, at: usize) {
        self.wakes += 1;
        let times = self.hosts[at].count_wake(self.now);
        let for_load = if self.hosts[at].processor.is_some() { MAX_WAKES_FOR_LOAD } else { 0 };
        let limit = max_wakes_per_second(self.hosts.len()) + for_load;
        self.see(Observation::Woken { host: at, times, limit });
        let time = self.call_time(at);
        self.hosts[at].swim.wake(time, &mut self.rng);
        self.drain(at);
    }

    fn deliver(&mut self, message: InFlightMessage) {
        if !self.is_acked(message.from, message.to) {
            self.miss_ack(message.from, message.to);
        }
        let is_blocked = self.is_blocked(&message);
        if is_blocked || !self.hosts[message.to].is_up {
            if is_blocked {
                self.hosts[message.to].conns.with(message.from, |conn| conn.session = None);
            }
            self.undelivered += 1;
            return;
        }
        if message.is_packet && 0.0 < self.link.reorder {
            let latest = self.latest.entry((message.from, message.to)).or_default();
            self.coverage.add("overtaken", u64::from(message.number < *latest));
            *latest = message.number.max(*latest);
        }
        let InFlightMessage { to, from, is_packet, depth, bytes, .. } = message;
        if self.hosts[from].is_up {
            self.connect(from, to, is_packet);
        }
        if let Some(processor) = &mut self.hosts[to].processor {
            self.undelivered += u64::from(!processor.push(from, is_packet, &bytes));
            return self.reschedule(to);
        }
        let is_busy = self.hosts[to].share.is_some();
        match &mut self.hosts[to].paused {
            Some(waiting) if waiting.len() < MAX_SOCKET_QUEUE => waiting.push((from, bytes)),
            Some(_) => self.undelivered += 1,
            None if is_busy => self.queue_for_turn(to, from, bytes),
            None => {
                self.depth = depth + 1;
                self.receive(to, from, bytes);
                self.depth = 0;
            }
        }
    }

    /// Whether a partition stops a message.
    fn is_blocked(&mut self, message: &InFlightMessage) -> bool {
        let (from, to) = (self.hosts[message.from].partition, self.hosts[message.to].partition);
        match self.partition_kind {
            _ if from == to => return false,
            PartitionKind::OneWay(partition) if message.is_packet && to != partition => {
                return false;
            }
            PartitionKind::OneWay(_) => self.coverage.add("deafened", 1),
            PartitionKind::Full => self.coverage.add("parted", 1),
        }
        true
    }

    /// Handles all outputs of a core, then observes its state.
    pub(super) fn drain(&mut self, at: usize) {
        self.charge_signatures(at);
        while let Some((output, receipt)) = self.hosts[at].swim.poll_with_receipt() {
            match output {
                Output::Send { to, via, bytes } => {
                    self.send(at, to, via, with_receipt(bytes, receipt))
                }
                Output::Event(event) => self.log_event(at, event),
                Output::Left(report) => {
                    let epoch = self.hosts[at].swim.own().version.epoch;
                    self.see(Observation::Left { host: at, epoch, report });
                    self.coverage.add("left", u64::from(report.is_success()));
                    (self.hosts[at].left, self.hosts[at].is_up) = (Some(report), false);
                    self.disconnect(at);
                }
                Output::Rumor(rumor) => {
                    let before = self.hosts[at].rumors.insert(rumor.id(), self.now);
                    assert!(before.is_none(), "{at} has heard {:?} twice", rumor.id());
                }
                Output::Gap(gap) => self.hosts[at].gaps.push(gap),
                Output::Forget(node) => self.see(Observation::Forgotten { host: at, node }),
                Output::Learn { .. } | Output::Noted(_) => (),
            }
        }
        self.observe_state(at);
        self.reschedule(at);
    }

    /// Observes a host's own record and what it knows of one other host, the next at each call.
    fn observe_state(&mut self, at: usize) {
        self.see(self.hosts[at].own(at));
        let own = self.hosts[at].swim.own();
        if self.records.len() < MAX_RECORDS {
            let record = self.records.entry((at, own.version));
            record.or_insert_with(|| own.whole().clone());
        }
        self.hosts[at].next += 1;
        if self.hosts.len() <= self.hosts[at].next {
            self.hosts[at].next = 0;
            let swim = &self.hosts[at].swim;
            let (members, unsent) = (swim.members().count(), swim.counters().unsent);
            let limit = self.config.members_max;
            self.see(Observation::Table { host: at, members, limit, unsent });
        }
        let host = &self.hosts[at];
        if let Some(member) = host.member_view(id(host.next)) {
            self.see(Observation::Member { host: at, member });
        }
    }

    fn log_event(&mut self, at: usize, event: Event) {
        if let Some((node, _, after)) = transition(&event) {
            self.coverage.add("suspected", u64::from(after == MemberStatus::Suspected));
            self.coverage.add("failed", u64::from(after == MemberStatus::Failed));
            let is_running = host_index(node).is_some_and(|of| self.is_running(of));
            let (member, is_calm) = (self.hosts[at].member_view(node), self.is_calm && is_running);
            self.see(Observation::Event { host: at, event: event.clone(), member, is_calm });
            if self.is_calm && !is_running && after.is_live() {
                self.see(Observation::Revived { host: at, node });
            }
        }
        if is_key_conflict(&event) {
            self.see(Observation::KeyConflict { host: at });
        }
        self.log.push(LoggedEvent { time: self.now, host: at, event });
    }

    fn is_running(&self, at: usize) -> bool {
        self.hosts.get(at).is_some_and(Host::is_running)
    }

    fn send(&mut self, from: usize, to: NodeId, via: Via, bytes: Bytes) {
        let has_batches = bytes.get(1).is_some_and(|it| BATCH_KINDS.contains(it));
        if self.hosts[from].withholds && has_batches {
            return;
        }
        if let Some(processor) = &mut self.hosts[from].processor {
            processor.charge_message(bytes.len(), self.now);
        }
        self.traffic.add(&bytes);
        self.see(Observation::Sent {
            host: from,
            via,
            len: bytes.len() + SEAL,
            limit: self.config.packet,
        });
        self.observe_leave_ack(from, to, &bytes);
        let Some(to) = host_index(to).filter(|at| *at < self.hosts.len()) else {
            self.undelivered += 1;
            return;
        };
        let is_packet = via == Via::Packet;
        let loss = if is_packet { self.link.loss } else { self.stream_loss };
        if happens(loss, &mut self.rng) {
            self.undelivered += 1;
            self.coverage.add("lost", 1);
            return;
        }
        if self.captured.len() < MAX_CAPTURED && bytes.len() <= MAX_CAPTURED_LEN {
            // A message counts as under way for as long as its own bytes exist.
            self.captured.push((from, Bytes::copy_from_slice(&bytes)));
        }
        if has_batches && !is_packet && self.hosts[from].uplink.is_some() {
            return self.queue_for_uplink(from, to, bytes);
        }
        if is_packet && happens(self.link.duplicate, &mut self.rng) {
            self.coverage.add("doubled", 1);
            self.put_in_flight(from, to, is_packet, bytes.clone());
        }
        self.put_in_flight(from, to, is_packet, bytes);
    }

    pub(super) fn put_in_flight(&mut self, from: usize, to: usize, is_packet: bool, bytes: Bytes) {
        let (depth, messages) = (self.depth, self.in_flight.len());
        let limit = MAX_IN_FLIGHT * self.hosts.len();
        self.see(Observation::InFlight { host: from, depth, messages, limit });
        // A run has to end also if its violations are only collected.
        if limit <= messages || MAX_DEPTH < depth {
            self.undelivered += 1;
            return;
        }
        let extra =
            if is_packet { self.link.sample_reorder_delay(&mut self.rng) } else { Duration::ZERO };
        let processor = self.hosts[from].processor.as_ref();
        let leaves = processor.map_or(self.now, |processor| processor.busy_until.max(self.now));
        let arrives = leaves + self.link.sample_delay(&mut self.rng) + extra;
        self.sends += 1;
        let number = self.sends;
        self.in_flight.push(Reverse(InFlightMessage {
            arrives,
            number,
            to,
            from,
            is_packet,
            depth,
            bytes,
        }));
    }

    /// Observes a confirmation of a leave, if the message is one.
    fn observe_leave_ack(&mut self, host: usize, leaver: NodeId, bytes: &[u8]) {
        let Some((&[_, LEAVE_ACK], rest)) = bytes.split_first_chunk() else { return };
        let epoch = rest.first_chunk().map_or(0, |epoch| u64::from_be_bytes(*epoch));
        let member = self.hosts[host].swim.member(leaver);
        let knows = member.is_some_and(|member| {
            member.status() == MemberStatus::Left && member.record().version.epoch == epoch
        });
        self.see(Observation::LeaveConfirmed { host, leaver, epoch, knows });
    }

    /// Updates the deadline at which a core is woken.
    pub(super) fn reschedule(&mut self, at: usize) {
        let host = &mut self.hosts[at];
        if let Some(deadline) = host.deadline.take() {
            self.deadlines.remove(&(deadline, at));
        }
        let due = host.swim.deadline().map(|due| host.clock.network_time(due));
        let due = match host.share {
            None => host.processor.as_ref().map_or(due, |processor| processor.next_due(due)),
            Some(_) if host.queue.is_empty() => due.map(|due| due.max(host.next_turn)),
            Some(_) => Some(host.next_turn),
        };
        host.deadline = due.filter(|_| host.is_running());
        self.deadlines.extend(host.deadline.map(|deadline| (deadline, at)));
    }
}

/// Whether an event says that two processes have one key.
fn is_key_conflict(event: &Event) -> bool {
    match event {
        Event::IdentityConflict { .. } => true,
        Event::NameConflict { holder, rival, .. } => holder == rival,
        _ => false,
    }
}

/// Returns how often a core may be woken in a second, where the shortest interval is 100 ms: for
/// its own timers, and for each host that can send it requests or be suspected by it.
fn max_wakes_per_second(hosts: usize) -> u64 {
    64 + 4 * hosts as u64
}

#[cfg(test)]
mod tests {
    use rumormill_gossip::Config;

    use super::*;

    #[test]
    fn partitions_block_what_their_kind_says() {
        let check = |kind, expected: [bool; 2]| {
            let mut net = Net::settled(1, 2, Config::lan());
            (net.hosts[1].partition, net.partition_kind) = (1, kind);
            let message = |from, to, is_packet| {
                let (arrives, bytes) = (Time::default(), Bytes::new());
                InFlightMessage { arrives, number: 0, to, from, is_packet, depth: 0, bytes }
            };
            let blocked = [(1, 0, true), (0, 1, true)]
                .map(|(from, to, is_packet)| net.is_blocked(&message(from, to, is_packet)));
            assert_eq!(blocked, expected, "{kind:?}");
            assert!(net.is_blocked(&message(0, 1, false)) && net.is_blocked(&message(1, 0, false)));
            assert!(!net.is_blocked(&message(1, 1, true)));
        };
        check(PartitionKind::Full, [true, true]);
        check(PartitionKind::OneWay(1), [false, true]);
    }
}
