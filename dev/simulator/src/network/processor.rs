//! Processors of limited speed: each message and each signature takes time, and further messages queue.
//!
//! Timers and packets pass the messages of streams, and the messages of the program take turns with them, as in
//! the driver.

use std::{collections::VecDeque, time::Duration};

use bytes::Bytes;
use rumormill_gossip::{Entry, Time};

use crate::network::{burst::MessageKind, net::Net};

/// The part of a core that a host has, and the work that waits for it.
pub(super) struct Processor {
    hosts_per_core: u32,
    pub(super) busy_until: Time,
    /// Since when it has found a further message after each one.
    backlog_since: Option<Time>,
    /// The signatures of batches that are paid for.
    signatures: u64,
    /// With their senders.
    packets: VecDeque<(usize, Bytes)>,
    streams: VecDeque<(usize, Bytes)>,
    /// The messages of the program that wait for the core.
    pub(super) offered: Vec<MessageKind>,
    /// Those for which the core had no room.
    pub(super) refused: u64,
}

impl Net {
    /// Gives a host the speed of a core that so many hosts share, until its process ends.
    pub fn set_processor(&mut self, at: usize, hosts_per_core: u32) {
        let signatures = self.signatures(at);
        let processor = self.hosts[at].processor.get_or_insert_with(|| Processor {
            hosts_per_core,
            busy_until: self.now,
            backlog_since: None,
            signatures,
            packets: VecDeque::new(),
            streams: VecDeque::new(),
            offered: Vec::new(),
            refused: 0,
        });
        processor.hosts_per_core = hosts_per_core;
    }

    /// Lets a processor that has become free do its next work.
    pub(super) fn run_processor(&mut self, at: usize) {
        let now = self.now;
        let backlog_since = self.processor(at).backlog_since.unwrap_or(now);
        let host = &mut self.hosts[at];
        let due = host.swim.deadline().map(|due| host.clock.network_time(due));
        if let Some(due) = due.filter(|due| *due <= now) {
            host.swim.on_own_wait(now.since(due), now.since(backlog_since));
            self.wake_core(at);
        }
        if let Some((from, bytes)) = self.processor(at).take(now) {
            self.receive(at, from, bytes);
        }
        self.send_offered(at);
    }

    pub(super) fn processor(&mut self, at: usize) -> &mut Processor {
        self.hosts[at].processor.as_mut().expect("invariant: the host was given a processor")
    }

    fn send_offered(&mut self, at: usize) {
        let mut offered = std::mem::take(&mut self.processor(at).offered);
        if offered.is_empty() {
            return;
        }
        let time = self.call_time(at);
        let swim = &mut self.hosts[at].swim;
        let mut entries = Vec::new();
        let mut refused = 0;
        let room = swim.uplink_room(time) / PAYLOAD.len();
        // The time of a batch has to pass before the next rumor.
        let signed = swim.counters().batches_signed;
        while swim.counters().batches_signed == signed
            && let Some(kind) = offered.pop()
        {
            match kind {
                MessageKind::Rumor => {
                    refused += u64::from(swim.broadcast(time, PAYLOAD.into()).is_err())
                }
                MessageKind::Topic if entries.len() < room => {
                    entries.push(Entry::new("topic".into(), PAYLOAD.into()))
                }
                MessageKind::Topic => refused += 1,
            }
        }
        swim.publish(time, entries).expect("invariant: no host leaves during a load");
        self.processor(at).offered = offered;
        self.processor(at).refused += refused;
        self.drain(at);
    }

    /// Charges a host for the batches that it has signed or verified since the last call.
    pub(super) fn charge_signatures(&mut self, at: usize) {
        let signatures = self.signatures(at);
        if let Some(processor) = &mut self.hosts[at].processor {
            processor.charge(SIGNATURE_TIME * (signatures - processor.signatures) as u32, self.now);
            processor.signatures = signatures;
        }
    }

    fn signatures(&self, at: usize) -> u64 {
        let counters = self.hosts[at].swim.counters();
        counters.batches_signed + counters.batches_verified
    }
}

impl Processor {
    /// Queues a message that has arrived. Returns whether there was room.
    pub(super) fn push(&mut self, from: usize, is_packet: bool, bytes: &[u8]) -> bool {
        let queue = if is_packet { &mut self.packets } else { &mut self.streams };
        let has_room = queue.len() < MAX_QUEUED;
        if has_room {
            // An endpoint acks what is in its inbox, so the bytes of the sender are no longer under way.
            queue.push_back((from, Bytes::copy_from_slice(bytes)));
        }
        has_room
    }

    /// Returns when it does its next work, if the next timer is due at this time.
    pub(super) fn next_due(&self, timer: Option<Time>) -> Option<Time> {
        if self.packets.is_empty() && self.streams.is_empty() && self.offered.is_empty() {
            timer.map(|timer| timer.max(self.busy_until))
        } else {
            Some(self.busy_until)
        }
    }

    /// Charges it for a message that is sent or received.
    pub(super) fn charge_message(&mut self, len: usize, now: Time) {
        self.charge(MESSAGE_TIME + BYTE_TIME * len as u32, now);
    }

    fn take(&mut self, now: Time) -> Option<(usize, Bytes)> {
        let (from, bytes) = self.packets.pop_front().or_else(|| self.streams.pop_front())?;
        self.charge_message(bytes.len(), now);
        self.backlog_since = self.backlog_since.or(Some(now)).filter(|_| !self.streams.is_empty());
        Some((from, bytes))
    }

    fn charge(&mut self, time: Duration, now: Time) {
        self.busy_until = self.busy_until.max(now) + time * self.hosts_per_core;
    }
}

/// The times of a whole core, roughly as those of real nodes. Both ends pay for a message and its bytes.
const MESSAGE_TIME: Duration = Duration::from_micros(50);
const BYTE_TIME: Duration = Duration::from_nanos(8);
const SIGNATURE_TIME: Duration = Duration::from_micros(80);
const PAYLOAD: &[u8] = &[7; 256];
/// The messages in each queue, at most. Further ones are lost.
const MAX_QUEUED: usize = 4096;
