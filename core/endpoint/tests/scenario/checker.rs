//! Records the messages of a simulation, and checks the guarantees of the endpoints.

use std::{
    collections::{BTreeMap, BTreeSet},
    env,
    sync::{Arc, Mutex, MutexGuard},
    time::Duration,
};

use rumormill_endpoint::{Class, CloseReport, Message, RequestError, SendError};
use rumormill_transport_api::Addr;
use rumormill_transport_conformance::Tally;
use rumormill_transport_mem::EventKind;
use tokio::time::Instant;

/// The receiver, the sender, the class, and the pointer of the address of a conn.
type ConnKey = (NodeRun, NodeRun, Class, usize);

/// A node from one start to the next.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct NodeRun {
    pub(crate) node: u8,
    pub(crate) start: u8,
}

/// The contents of every message: its sender, its receiver, and its number among their messages.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Label {
    pub(crate) from: NodeRun,
    pub(crate) to: u8,
    pub(crate) class: Class,
    pub(crate) number: u8,
}

/// The record that all tasks of a simulation share.
#[derive(Clone)]
pub(crate) struct Checker(Arc<Mutex<Inner>>);

struct Inner {
    began: Instant,
    /// Whether the log is printed as it grows.
    is_shown: bool,
    log: Vec<String>,
    sent: BTreeSet<Label>,
    arrived: BTreeSet<Label>,
    /// The last number that arrived from one run of a node at another, in a class, over a stream.
    /// The latest number that came over each conn. All messages of a conn share the allocation of
    /// their `via`, which stays alive here, so that no later conn gets the same pointer.
    order: BTreeMap<ConnKey, (u8, Arc<Addr>)>,
    /// The messages that an endpoint has accepted, and those that it has delivered, by class.
    taken: BTreeMap<NodeRun, [u64; 3]>,
    delivered: BTreeMap<NodeRun, [u64; 3]>,
    /// The messages that left the closed endpoints according to their counters, by class.
    sent_out: [u64; 3],
    coverage: Coverage,
}

/// How often each event happened. A test of faults is useless if there are none.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Coverage {
    pub(crate) sent: u64,
    pub(crate) refused: u64,
    pub(crate) arrived: u64,
    pub(crate) answered: u64,
    pub(crate) unreachable: u64,
    pub(crate) uncertain: u64,
    pub(crate) forgotten: u64,
    pub(crate) partitions: u64,
    pub(crate) closes: u64,
    pub(crate) vanished: u64,
    pub(crate) unsent: u64,
    pub(crate) lost: u64,
    pub(crate) duplicated: u64,
    pub(crate) delayed: u64,
    pub(crate) cut: u64,
    pub(crate) retries: u64,
    pub(crate) rejected: u64,
    pub(crate) in_doubt: u64,
}

impl Label {
    pub(crate) fn bytes(self) -> Vec<u8> {
        vec![self.from.node, self.from.start, self.to, self.class as u8, self.number]
    }

    pub(crate) fn read(bytes: &[u8]) -> Self {
        let [node, start, to, class, number] = *bytes else { panic!("no node has sent {bytes:?}") };
        let class = [Class::Control, Class::Gossip, Class::Bulk][usize::from(class)];
        Self { from: NodeRun { node, start }, to, class, number }
    }
}

impl Checker {
    pub(crate) fn new() -> Self {
        Self(Arc::new(Mutex::new(Inner {
            began: Instant::now(),
            is_shown: env::var_os("SEED").is_some(),
            log: Vec::new(),
            sent: BTreeSet::new(),
            arrived: BTreeSet::new(),
            order: BTreeMap::new(),
            taken: BTreeMap::new(),
            delivered: BTreeMap::new(),
            sent_out: [0; 3],
            coverage: Coverage::default(),
        })))
    }

    pub(crate) fn note(&self, what: impl AsRef<str>) {
        let mut inner = self.lock();
        let line = format!("{:?} {}", inner.began.elapsed(), what.as_ref());
        if inner.is_shown {
            eprintln!("{line}");
        }
        inner.log.push(line);
    }

    pub(crate) fn answered(&self) -> u64 {
        self.lock().coverage.answered
    }

    pub(crate) fn count(&self, count: impl FnOnce(&mut Coverage)) {
        count(&mut self.lock().coverage);
    }

    /// Notes that a message or request is about to be sent.
    pub(crate) fn will_send(&self, label: Label) {
        assert!(self.lock().sent.insert(label), "labels are unique");
    }

    pub(crate) fn was_sent(&self, by: NodeRun, class: Class, outcome: Result<(), SendError>) {
        let mut inner = self.lock();
        match outcome {
            Ok(()) => {
                inner.coverage.sent += 1;
                inner.taken.entry(by).or_default()[class as usize] += 1;
            }
            Err(SendError::UnknownPeer | SendError::Closed) => inner.coverage.refused += 1,
            Err(other) => panic!("{other}"),
        }
    }

    /// Notes and checks a message that came out of an inbox.
    pub(crate) fn arrived(&self, at: NodeRun, class: Class, message: &Message, is_stream: bool) {
        let label = Label::read(&message.bytes);
        self.note(format!("{at:?} got {label:?} via {}", message.via));
        let mut inner = self.lock();
        inner.coverage.arrived += 1;
        inner.delivered.entry(at).or_default()[class as usize] += 1;
        assert_eq!((label.to, label.class), (at.node, class), "{label:?} came to {at:?}");
        assert!(inner.sent.contains(&label), "{label:?} was not sent");
        assert!(inner.arrived.insert(label), "{label:?} came twice");
        if is_stream {
            let conn = Arc::as_ptr(&message.via).addr();
            let latest = (label.number, message.via.clone());
            let before = inner.order.insert((at, label.from, class, conn), latest);
            let before = before.map(|(number, _)| number);
            assert!(before < Some(label.number), "{label:?} came after {before:?}");
        }
    }

    /// Notes and checks the outcome of a request that was sent at `since`.
    pub(crate) fn request_done(
        &self,
        request: Label,
        since: Instant,
        deadline: Duration,
        outcome: Result<&[u8], RequestError>,
    ) {
        self.note(format!("{request:?}: {outcome:?}"));
        // Timers tick in milliseconds.
        assert!(since.elapsed() <= deadline + Duration::from_millis(2), "{request:?} is late");
        let mut inner = self.lock();
        match outcome {
            Ok(reply) => {
                inner.coverage.answered += 1;
                assert_eq!(*reply, request.bytes(), "the answer to another question");
                assert!(inner.arrived.contains(&request));
            }
            Err(RequestError::Unreachable) => {
                inner.coverage.unreachable += 1;
                assert!(!inner.arrived.contains(&request), "{request:?} did leave");
            }
            Err(error) if error.may_have_run() => inner.coverage.uncertain += 1,
            Err(error) => assert!(!inner.arrived.contains(&request), "{request:?} ran: {error}"),
        }
    }

    /// Checks the counters of a closed endpoint against the recorded messages.
    pub(crate) fn ended(&self, run: NodeRun, report: &CloseReport) {
        let mut inner = self.lock();
        let (taken, delivered) = (inner.taken.get(&run), inner.delivered.get(&run));
        let taken = taken.copied().unwrap_or_default();
        let delivered = delivered.copied().unwrap_or_default();
        for class in [Class::Control, Class::Gossip, Class::Bulk] {
            let (index, snapshot) = (class as usize, report.snapshot.class(class));
            let dropped: u64 = snapshot.dropped.iter().map(|(_, count)| count).sum();
            let accounted = snapshot.carried + snapshot.uncertain + dropped;
            assert_eq!(snapshot.sent, taken[index], "{run:?} {class:?} taken: {snapshot:?}");
            assert_eq!(snapshot.sent, accounted, "{run:?} {class:?} balance: {snapshot:?}");
            assert_eq!(snapshot.delivered, delivered[index], "{run:?} {class:?}: {snapshot:?}");
            inner.sent_out[index] += snapshot.carried + snapshot.uncertain;
            inner.coverage.in_doubt += snapshot.uncertain;
        }
        inner.coverage.unsent += report.unsent;
        inner.coverage.retries += report.snapshot.links.retries;
        inner.coverage.rejected += report.snapshot.rejected.iter().map(|(_, n)| n).sum::<u64>();
    }

    pub(crate) fn count_faults(&self, tally: Tally) {
        self.lock().coverage.cut += tally.cut;
    }

    /// Ends the simulation. Unless a node has vanished with its counters, no more messages arrived
    /// than were sent out.
    pub(crate) fn finish(self, events: Vec<rumormill_transport_mem::Event>) -> super::SeedResult {
        let mut inner = self.lock();
        if inner.coverage.vanished == 0 {
            let arrived: u64 = inner.delivered.values().flatten().sum();
            let sent_out: u64 = inner.sent_out.iter().sum();
            assert!(arrived <= sent_out, "{arrived} arrived, and {sent_out} left");
        }
        for event in events {
            let coverage = &mut inner.coverage;
            match event.kind {
                EventKind::Lost { .. } => coverage.lost += 1,
                EventKind::Duplicated { .. } => coverage.duplicated += 1,
                EventKind::Delayed { .. } => coverage.delayed += 1,
                _ => (),
            }
            inner.log.push(format!("{event:?}"));
        }
        super::SeedResult { log: std::mem::take(&mut inner.log), coverage: inner.coverage }
    }

    fn lock(&self) -> MutexGuard<'_, Inner> {
        self.0.lock().expect("no test has panicked")
    }
}

impl Coverage {
    fn numbers(&mut self) -> [(&'static str, &mut u64); 18] {
        [
            ("sent", &mut self.sent),
            ("refused", &mut self.refused),
            ("arrived", &mut self.arrived),
            ("answered", &mut self.answered),
            ("unreachable", &mut self.unreachable),
            ("uncertain", &mut self.uncertain),
            ("forgotten", &mut self.forgotten),
            ("partitions", &mut self.partitions),
            ("closes", &mut self.closes),
            ("vanished", &mut self.vanished),
            ("unsent", &mut self.unsent),
            ("lost", &mut self.lost),
            ("duplicated", &mut self.duplicated),
            ("delayed", &mut self.delayed),
            ("cut", &mut self.cut),
            ("retries", &mut self.retries),
            ("rejected", &mut self.rejected),
            ("in doubt", &mut self.in_doubt),
        ]
    }

    pub(crate) fn add(&mut self, other: &Self) {
        let mut other = *other;
        for ((_, ours), (_, theirs)) in self.numbers().into_iter().zip(other.numbers()) {
            *ours += *theirs;
        }
    }

    /// Fails if any event did not happen often enough.
    pub(crate) fn check(mut self) {
        eprintln!("{self:?}");
        for (what, count) in self.numbers() {
            assert!(20 <= *count, "{what} happened only {count} times");
        }
    }
}
