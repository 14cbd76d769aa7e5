//! Shares the uplinks and downlinks of hosts among their conns.
//!
//! Streams flow at max-min fair rates, which is what TCP approaches. When a message has passed therefore
//! depends on later messages of other conns, so it enters its link only then. There is no task: each use of
//! the shaper first catches up with the clock, and a reader wakes when its next message can have passed.
//! Datagrams wait in one bounded queue for each port.

use std::{collections::BTreeMap, fmt, num::NonZeroU64, sync::Arc, time::Duration};

use tokio::time::Instant;

/// The ports of all hosts, and the streams that have something to send through them.
///
/// Lock order: its lock comes after those of the network's tables, and before those of links.
#[derive(Debug, Default)]
pub(crate) struct Shaper {
    hosts: BTreeMap<Box<str>, Ports>,
    ports: Vec<Port>,
    /// The ports at which datagrams wait.
    queueing: Vec<usize>,
    flows: Vec<Flow>,
    /// The time up to which bytes have passed.
    clock: Option<Instant>,
}

/// The indices of an uplink and a downlink: those of one host, or those that a link crosses.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Ports {
    pub(crate) up: usize,
    pub(crate) down: usize,
}

/// The unsent messages of a stream.
pub(crate) trait SendBuffer: Send + Sync {
    /// Sends the first message over its link. Returns the length of the next one.
    fn send_first(self: Arc<Self>, at: Instant) -> Option<usize>;
    /// Returns whether its link lets no message pass, and notes since when.
    fn stall_if_blocked(&self) -> bool;
    /// Makes the reader compute its wait again.
    fn wake(&self);
}

/// An uplink or a downlink. Rates are in bytes per second.
#[derive(Clone, Debug, Default)]
struct Port {
    limit: Option<NonZeroU64>,
    datagram_bytes: f64,
    /// When the latest datagram has passed.
    last_datagram: Option<Instant>,
    /// The rate that is neither given to streams nor reserved for datagrams.
    spare: f64,
    /// The streams that still need a rate, while rates are assigned.
    claims: u32,
}

struct Flow {
    buffer: Arc<dyn SendBuffer>,
    ports: Ports,
    /// The bytes of its first message that have not passed yet.
    remaining: f64,
    /// `None` while its link is blocked.
    rate: Option<f64>,
}

impl Shaper {
    /// Returns the ports of a host, which have no limit at first.
    pub(crate) fn host(&mut self, host: &str) -> Ports {
        *self.hosts.entry(host.into()).or_insert_with(|| {
            let up = self.ports.len();
            self.ports.resize(up + 2, Port::default());
            Ports { up, down: up + 1 }
        })
    }

    /// Returns the ports between two hosts, if one of them has a limit.
    pub(crate) fn between(&mut self, from: &str, to: &str) -> Option<Ports> {
        let up = self.hosts.get(from).and_then(|host| self.ports[host.up].limit);
        let down = self.hosts.get(to).and_then(|host| self.ports[host.down].limit);
        let is_limited = from != to && up.or(down).is_some();
        is_limited.then(|| Ports { up: self.host(from).up, down: self.host(to).down })
    }

    pub(crate) fn set_limit(&mut self, port: usize, limit: Option<NonZeroU64>) {
        self.ports[port].limit = limit;
        self.refresh();
    }

    /// Takes note that a limit or a link has changed.
    pub(crate) fn refresh(&mut self) {
        for flow in &mut self.flows {
            flow.rate = (!flow.buffer.stall_if_blocked()).then_some(0.0);
            flow.buffer.wake();
        }
        self.assign_rates();
    }

    /// Adds a stream whose buffer was empty, and now begins with a message of `len` bytes.
    pub(crate) fn add(&mut self, buffer: Arc<dyn SendBuffer>, ports: Ports, len: usize) {
        let rate = (!buffer.stall_if_blocked()).then_some(0.0);
        buffer.wake();
        self.flows.push(Flow { buffer, ports, remaining: len as f64, rate });
        self.assign_rates();
    }

    pub(crate) fn remove(&mut self, buffer: &dyn SendBuffer) {
        self.flows.retain(|flow| !flow.is_of(buffer));
        self.assign_rates();
    }

    /// Returns when the reader of a stream wakes next: when its first message would have passed if it had its
    /// ports to itself, or with the next packet. A socket shows the progress of a long message that way.
    pub(crate) fn next_wake(&self, buffer: &dyn SendBuffer) -> Option<Instant> {
        let flow = self.flows.iter().find(|flow| flow.is_of(buffer))?;
        let packet = duration(PACKET_BYTES / flow.rate?).max(MIN_PACKET_INTERVAL);
        let rate = self.ports[flow.ports.up].rate().min(self.ports[flow.ports.down].rate());
        Some(self.clock? + duration(flow.remaining / rate).clamp(Duration::from_nanos(1), packet))
    }

    /// Queues a datagram at a port. Returns how long it takes to pass, or `None` if the queue is full.
    pub(crate) fn queue_datagram(&mut self, index: usize, len: usize) -> Option<Duration> {
        let now = self.clock?;
        let port = &mut self.ports[index];
        if port.limit.is_none() {
            return Some(Duration::ZERO);
        }
        if port.datagram_bytes > (port.rate() * QUEUE_TIME.as_secs_f64()).max(MIN_QUEUE_BYTES) {
            return None;
        }
        port.datagram_bytes += len as f64;
        if !self.queueing.contains(&index) {
            self.queueing.push(index);
            self.assign_rates();
        }
        let port = &mut self.ports[index];
        let passed = now + duration(port.datagram_bytes / port.datagram_rate());
        port.last_datagram = port.last_datagram.max(Some(passed));
        port.last_datagram.map(|passed| passed - now)
    }

    /// Lets bytes pass up to `now`, and sends each message at the time at which its last byte has passed.
    pub(crate) fn advance(&mut self, now: Instant) {
        let mut clock = self.clock.unwrap_or(now);
        while let Some(next) = self.next_event() {
            let step = next.min(now.saturating_duration_since(clock));
            clock += step;
            self.pass(step.as_secs_f64(), clock);
            if step < next {
                break;
            }
        }
        self.clock = Some(clock.max(now));
    }

    /// Returns the time until a message of a stream has passed, or a queue of datagrams is empty.
    fn next_event(&self) -> Option<Duration> {
        let streams = self.flows.iter().filter_map(|flow| Some(flow.remaining / flow.rate?));
        let ports = self.queueing.iter().map(|index| &self.ports[*index]);
        let datagrams = ports.map(|port| port.datagram_bytes / port.datagram_rate());
        streams.chain(datagrams).reduce(f64::min).map(duration)
    }

    fn pass(&mut self, seconds: f64, end: Instant) {
        let before = self.flows.len() + self.queueing.len();
        let rest = |bytes: f64, rate: f64| {
            let rest = bytes - rate * seconds;
            if duration(rest / rate).is_zero() { 0.0 } else { rest }
        };
        self.queueing.retain(|index| {
            let port = &mut self.ports[*index];
            port.datagram_bytes = rest(port.datagram_bytes, port.datagram_rate());
            port.datagram_bytes > 0.0
        });
        self.flows.retain_mut(|flow| {
            let Some(rate) = flow.rate else { return true };
            flow.remaining = rest(flow.remaining, rate);
            while flow.remaining == 0.0 {
                let Some(len) = flow.buffer.clone().send_first(end) else { return false };
                flow.remaining = len as f64;
            }
            true
        });
        if self.flows.len() + self.queueing.len() < before {
            self.assign_rates();
        }
    }

    /// Gives the streams of the tightest port equal shares of it, and repeats that with the others.
    fn assign_rates(&mut self) {
        let ports = &mut self.ports;
        let mut open: Vec<_> = self.flows.iter_mut().filter(|flow| flow.rate.is_some()).collect();
        for index in open.iter().flat_map(|flow| [flow.ports.up, flow.ports.down]) {
            ports[index].spare = ports[index].rate();
            ports[index].claims += 1;
        }
        for index in &self.queueing {
            ports[*index].spare = ports[*index].rate() * (1.0 - DATAGRAM_SHARE);
        }
        while let Some(least) = open.iter().map(|flow| flow.share(ports)).reduce(f64::min) {
            let tightest: Vec<_> = open.extract_if(.., |flow| flow.share(ports) <= least).collect();
            for flow in tightest {
                flow.rate = Some(least);
                for index in [flow.ports.up, flow.ports.down] {
                    ports[index].spare -= least;
                    ports[index].claims -= 1;
                }
            }
        }
    }
}

impl Port {
    fn rate(&self) -> f64 {
        self.limit.unwrap_or(NonZeroU64::MAX).get() as f64
    }

    fn datagram_rate(&self) -> f64 {
        self.rate() * DATAGRAM_SHARE + self.spare
    }
}

impl Flow {
    fn is_of(&self, buffer: &dyn SendBuffer) -> bool {
        std::ptr::addr_eq(Arc::as_ptr(&self.buffer), buffer)
    }

    fn share(&self, ports: &[Port]) -> f64 {
        let share = |port: &Port| port.spare / f64::from(port.claims);
        share(&ports[self.ports.up]).min(share(&ports[self.ports.down]))
    }
}

impl fmt::Debug for Flow {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // The buffer refers back to the shaper.
        f.debug_struct("Flow").field("rate", &self.rate).finish_non_exhaustive()
    }
}

/// Rounds to nanoseconds. A negative time is zero.
fn duration(seconds: f64) -> Duration {
    Duration::from_nanos((seconds * 1e9).round() as u64)
}

/// What a conn through a port holds beyond its window, as sockets do whose buffers grow with the link.
pub(crate) const BUFFER_BYTES: usize = 16 << 20;
const PACKET_BYTES: f64 = 1448.0;
/// More frequent wake-ups would only cost time.
const MIN_PACKET_INTERVAL: Duration = Duration::from_millis(50);
/// The share of a port that datagrams get even if streams want all of it.
const DATAGRAM_SHARE: f64 = 0.5;
/// A datagram is dropped if those before it need the whole port for longer than this.
const QUEUE_TIME: Duration = Duration::from_millis(100);
/// The queue of a slow port still holds ten packets.
const MIN_QUEUE_BYTES: f64 = 15_000.0;
