//! Which messages each process is owed, and how long they have taken.

use std::{collections::BTreeSet, mem::take, sync::Arc, time::Duration};

use rumormill::{Node, RumorEvent, TopicEvent};
use rumormill_primitives::sync::Mutex;
use tokio::{task::JoinSet, time::Instant};

/// What has arrived since the last report. A message is owed to the processes that were ready when it was written.
#[derive(Debug, Default)]
pub struct Report {
    delivered: usize,
    missing: usize,
    gaps: usize,
    slowest: Option<(Duration, Kind)>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Kind {
    Topic,
    Rumor,
    State,
}

#[derive(Default)]
pub(super) struct Ledger {
    processes: usize,
    ready: BTreeSet<usize>,
    messages: Vec<Message>,
    report: Report,
}

struct Message {
    kind: Kind,
    written: Instant,
    owed: BTreeSet<usize>,
}

/// The name of the topic, and the key in the states.
pub(super) const NAME: &str = "news";

impl Report {
    /// Checks that each message has reached each member in time, and without a gap.
    ///
    /// # Panics
    /// If not.
    #[track_caller]
    pub fn assert_within(&self, limit: Duration) {
        eprintln!("{self:?}");
        assert_eq!((self.missing, self.gaps), (0, 0), "after {} deliveries", self.delivered);
        assert!(self.slowest.is_some_and(|(delay, _)| delay <= limit), "{self:?}");
    }
}

impl Ledger {
    /// Spawns the task that notes what a node receives. Returns the number of its process.
    pub(super) fn follow(ledger: &Arc<Mutex<Self>>, node: &Node, tasks: &mut JoinSet<()>) -> usize {
        let ledger = Arc::clone(ledger);
        let process = ledger.lock().processes;
        ledger.lock().processes += 1;
        let mut topic = node.topic(NAME).expect("a valid name").subscribe();
        let mut rumors = node.rumors();
        let mut keys = node.state().watch_keys(NAME);
        tasks.spawn(async move {
            loop {
                tokio::select! {
                    biased;
                    Some(event) = topic.recv() => match event {
                        TopicEvent::Message(message) => ledger.lock().arrive(&message.value, process),
                        TopicEvent::Gap(_) => ledger.lock().report.gaps += 1,
                    },
                    Some(event) = rumors.recv() => match event {
                        RumorEvent::Rumor(rumor) => ledger.lock().arrive(&rumor.bytes, process),
                        RumorEvent::Gap(_) | RumorEvent::Missed(_) => ledger.lock().report.gaps += 1,
                    },
                    Some(change) = keys.next() => {
                        change.value.iter().for_each(|value| ledger.lock().arrive(value, process));
                    }
                    else => return,
                }
            }
        });
        process
    }

    pub(super) fn set_ready(&mut self, process: usize) {
        self.ready.insert(process);
    }

    /// Notes that a process leaves. What it still lacks stays missing.
    pub(super) fn end(&mut self, process: usize) {
        self.ready.remove(&process);
    }

    /// Returns the number of a message that is written now.
    pub(super) fn add(&mut self, kind: Kind, writer: usize) -> usize {
        let mut owed = self.ready.clone();
        owed.remove(&writer);
        self.messages.push(Message { kind, written: Instant::now(), owed });
        self.messages.len() - 1
    }

    /// Counts the delays of the missing messages from now.
    pub(super) fn restart_clocks(&mut self) {
        self.messages.iter_mut().for_each(|message| message.written = Instant::now());
    }

    pub(super) fn missing(&self) -> usize {
        self.messages.iter().map(|message| message.owed.len()).sum()
    }

    pub(super) fn take_report(&mut self) -> Report {
        Report { missing: self.missing(), ..take(&mut self.report) }
    }

    fn arrive(&mut self, number: &[u8], process: usize) {
        let number: usize = String::from_utf8_lossy(number).parse().expect("a number");
        let message = &mut self.messages[number];
        if message.owed.remove(&process) {
            self.report.delivered += 1;
            self.report.slowest =
                self.report.slowest.max(Some((message.written.elapsed(), message.kind)));
        }
    }
}
