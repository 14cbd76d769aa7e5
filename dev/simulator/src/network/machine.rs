//! What happens to the machine of a host: its clocks are set, it sleeps, or it is busy with other work.

use std::time::Duration;

use bytes::Bytes;
use rand::RngExt;
use rumormill_gossip::{Input, Time, Version};

use crate::network::{
    host::{Asleep, Share},
    keys::id,
    net::Net,
    step::MAX_SOCKET_QUEUE,
};

impl Net {
    /// Sets the system clock of a host. If its process runs, it goes on; the next start begins with
    /// this time.
    pub fn set_clock(&mut self, at: usize, by_seconds: i64) {
        self.hosts[at].clock.set(by_seconds);
        self.coverage.add("clocks set", 1);
    }

    /// Lets the clocks of a host go too fast by so many millionths.
    pub fn set_drift(&mut self, at: usize, millionths: i32) {
        self.hosts[at].clock.set_drift(millionths, self.now);
        self.coverage.add("drifted", 1);
        self.reschedule(at);
    }

    /// Lets the machine of a host sleep until [`resume`](Self::resume). Its conns end.
    pub fn sleep(&mut self, at: usize, monotonic: Asleep) {
        self.pause(at);
        self.hosts[at].asleep = Some((self.now, monotonic));
        self.coverage.add("slept", 1);
    }

    /// Adjusts the clocks of a host that wakes up.
    pub(super) fn wake_machine(&mut self, at: usize) {
        if let Some((since, monotonic)) = self.hosts[at].asleep.take() {
            if monotonic == Asleep::StandsStill {
                let slept = self.now.since(since);
                self.hosts[at].clock.stand_still(slept, self.now);
            }
            self.disconnect(at);
        }
    }

    /// Lets all machines sleep for the same time, as a rack that is switched off. No message arrives
    /// that was on its way.
    pub fn sleep_all(&mut self, slept: Duration) {
        self.in_flight.clear();
        for at in 0..self.hosts.len() {
            let monotonic = self.random_sleep_clock();
            let clock = &mut self.hosts[at].clock;
            match monotonic {
                Asleep::GoesOn => clock.advance(slept),
                Asleep::StandsStill => clock.set(slept.as_secs() as i64),
            }
            self.disconnect(at);
            self.reschedule(at);
        }
        self.coverage.add("slept", 1);
    }

    pub(super) fn random_sleep_clock(&mut self) -> Asleep {
        if self.rng.random() { Asleep::GoesOn } else { Asleep::StandsStill }
    }

    /// Gives a host a share of its machine; `None` gives it the whole machine.
    pub fn set_share(&mut self, at: usize, share: Option<Share>) {
        self.hosts[at].share = share;
        self.hosts[at].next_turn = self.now;
        self.reschedule(at);
        if share.is_none() {
            let waiting = std::mem::take(&mut self.hosts[at].queue);
            waiting.into_iter().for_each(|(from, bytes)| self.receive(at, from, bytes));
        }
    }

    /// Queues a message until a busy host's next turn.
    pub(super) fn queue_for_turn(&mut self, at: usize, from: usize, bytes: Bytes) {
        if MAX_SOCKET_QUEUE <= self.hosts[at].queue.len() {
            self.undelivered += 1;
            return;
        }
        self.hosts[at].queue.push_back((from, bytes));
        self.reschedule(at);
    }

    /// Lets a busy host run: it handles what has arrived, then what is due.
    pub(super) fn run_turn(&mut self, at: usize, share: Share) {
        let wait = share.wait.mul_f64(2.0 * self.rng.random::<f64>());
        self.hosts[at].next_turn = self.now + wait.max(Duration::from_micros(1));
        self.coverage.add("turns", 1);
        for _ in 0..share.messages {
            let Some((from, bytes)) = self.hosts[at].queue.pop_front() else { break };
            self.receive(at, from, bytes);
        }
        let time = self.hosts[at].clock.monotonic(self.now);
        if self.hosts[at].swim.deadline().is_some_and(|due| due <= time) {
            self.wake_core(at);
        }
        self.reschedule(at);
    }

    /// Returns the time of a host's monotonic clock, for a call of its core. Tells the core first if
    /// the system clock was set, as the driver does.
    pub(super) fn call_time(&mut self, at: usize) -> Time {
        let host = &mut self.hosts[at];
        let time = host.clock.monotonic(self.now);
        {
            let mut conns = host.conns.0.lock();
            conns.now = self.now;
            conns.has_datagrams = self.stream_loss > 0.0;
            conns.round_trip = 2 * self.link.delay;
        }
        if host.clock.take_change() {
            host.swim.clock_changed(time);
        }
        time
    }

    /// Lets a running host send the records of another one to all, up to a version and in the order of
    /// their versions, with a gap after each. They may be of earlier starts.
    pub fn replay_records(&mut self, of: usize, by: usize, newest: Version, gap: Duration) {
        let records = self.records.range((of, Version::default())..=(of, newest));
        let records: Vec<Bytes> = records.map(|(_, record)| record.clone()).collect();
        for record in records.iter().rev().take(MAX_REPLAYED).rev() {
            let message = [&GOSSIP_WITH_RECORD, &(record.len() as u16).to_be_bytes()[..], record];
            let message = Bytes::from(message.concat());
            for at in (0..self.hosts.len()).filter(|at| *at != by) {
                if self.hosts[at].is_running() {
                    let input = Input::Received { from: id(by), bytes: message.clone() };
                    self.input(at, input);
                    self.coverage.add("replayed", 1);
                }
            }
            self.run(gap);
        }
    }
}

/// The beginning of a message of gossip with a record: docs/reference/wire.md, "gossip".
const GOSSIP_WITH_RECORD: [u8; 3] = [1, 5, 1];
/// The records of one host that are replayed at a time.
const MAX_REPLAYED: usize = 12;
