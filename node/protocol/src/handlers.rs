//! The running handlers of one protocol, and whether their callers still wait.
//!
//! A handler whose caller has gone is an orphan. It goes on, since it may be in the middle of a write. It
//! counts against the limit only for its own caller, which can therefore neither exceed the limit by giving up
//! calls, nor keep other members out. That of a stream has no deadline and may never notice, so it counts only
//! for a while. Twice the limit bounds all handlers: there, the oldest orphan is dropped.

use std::time::Duration;

use rumormill_transport_api::NodeId;
use tokio::{sync::watch, time::Instant};

use crate::{metadata::Metadata, unavailable::Mark};

/// The running handlers of one protocol. Adding and removing one allocates nothing once the table has grown.
#[derive(Debug)]
pub(crate) struct Handlers {
    limit: usize,
    /// How many handlers one caller may have.
    share: usize,
    /// How long an orphan runs before it may be dropped.
    grace: Duration,
    entries: Vec<Option<Entry>>,
    free: Vec<usize>,
    attended: usize,
    orphans: usize,
    last_serial: u64,
    /// Whether a mark that cannot be compared was logged.
    pub(crate) has_warned: bool,
}

/// One start of a calling node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Origin {
    pub(crate) session: u64,
    pub(crate) node: NodeId,
}

/// Names a handler in its table. It names no other one later.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Key {
    index: usize,
    serial: u64,
}

/// Whether a handler has a caller.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Phase {
    Attended,
    /// Its caller went at this time.
    Orphaned(Instant),
    /// It has to be dropped, and counts no more.
    Evicted,
}

/// When the future of a handler without a caller is dropped.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Cancellation {
    /// When its room is needed.
    WhenEvicted,
    /// As soon as the caller has gone.
    WithCaller,
}

#[derive(Debug)]
struct Entry {
    id: u64,
    origin: Origin,
    serial: u64,
    phase: Phase,
    metadata: Metadata,
    marks: Vec<Mark>,
    /// Made when it is first needed, since most handlers end before.
    watchers: Option<watch::Sender<Phase>>,
}

impl Handlers {
    pub(crate) fn new(limit: usize, share: usize, grace: Duration) -> Self {
        Self {
            limit,
            share,
            grace,
            entries: Vec::new(),
            free: Vec::new(),
            attended: 0,
            orphans: 0,
            last_serial: 0,
            has_warned: false,
        }
    }

    /// The number of handlers that have not ended.
    pub(crate) fn len(&self) -> usize {
        self.entries.len() - self.free.len()
    }

    /// The part of the limit that no handler takes.
    pub(crate) fn unused(&self) -> usize {
        self.limit.saturating_sub(self.len())
    }

    /// Sets the limit, all of which one caller may use. Handlers beyond it go on.
    pub(crate) fn set_limit(&mut self, limit: usize) {
        self.limit = limit;
        self.share = limit;
    }

    /// Whether the limit leaves room for some caller.
    pub(crate) fn has_room(&self) -> bool {
        self.attended < self.limit
    }

    /// Whether the limit and the caller's share leave room for another handler.
    pub(crate) fn has_room_for(&self, origin: Origin) -> bool {
        self.has_room()
            && (self.attended + self.orphans < self.share || self.len_of(origin) < self.share)
    }

    /// Like [`has_room_for`](Self::has_room_for), without the orphans that have outlasted any likely work.
    pub(crate) fn has_room_for_stream(&self, origin: Origin, now: Instant) -> bool {
        let counts = |entry: &&Entry| match entry.phase {
            _ if entry.origin != origin => false,
            Phase::Attended => true,
            Phase::Orphaned(since) => now.saturating_duration_since(since) < STALE_TIME,
            Phase::Evicted => false,
        };
        self.has_room_for(origin)
            || (self.has_room()
                && self.entries.iter().flatten().filter(counts).count() < self.share)
    }

    /// The number of a caller's handlers.
    pub(crate) fn len_of(&self, origin: Origin) -> usize {
        let entries = self.entries.iter().flatten();
        entries.filter(|entry| entry.origin == origin && entry.phase != Phase::Evicted).count()
    }

    /// Drops the oldest orphan if twice the limit runs. Returns false if its grace has not passed.
    pub(crate) fn make_room(&mut self, now: Instant) -> bool {
        if self.attended + self.orphans < self.limit.saturating_mul(2) {
            return true;
        }
        let orphans = self.entries.iter_mut().flatten().filter_map(|entry| match entry.phase {
            Phase::Orphaned(since) if now.saturating_duration_since(since) >= self.grace => {
                Some((since, entry))
            }
            _ => None,
        });
        let Some((_, oldest)) = orphans.min_by_key(|(since, _)| *since) else { return false };
        oldest.enter(Phase::Evicted);
        self.orphans -= 1;
        true
    }

    /// Adds the handler of the request `id`.
    pub(crate) fn add(&mut self, origin: Origin, id: u64) -> Key {
        self.last_serial += 1;
        self.attended += 1;
        let serial = self.last_serial;
        let index = self.free.pop().unwrap_or_else(|| {
            self.entries.push(None);
            self.entries.len() - 1
        });
        let metadata = Metadata::new();
        self.entries[index] = Some(Entry {
            id,
            origin,
            serial,
            phase: Phase::Attended,
            metadata,
            marks: Vec::new(),
            watchers: None,
        });
        Key { index, serial }
    }

    pub(crate) fn remove(&mut self, key: Key) {
        let Some(entry) = self.entry(key) else { return };
        match entry.phase {
            Phase::Attended => self.attended -= 1,
            Phase::Orphaned(_) => self.orphans -= 1,
            Phase::Evicted => (),
        }
        self.entries[key.index] = None;
        self.free.push(key.index);
    }

    /// Returns the handler of a node's request.
    pub(crate) fn find(&self, node: NodeId, id: u64) -> Option<Key> {
        self.entries.iter().enumerate().find_map(|(index, entry)| {
            let entry =
                entry.as_ref().filter(|entry| entry.id == id && entry.origin.node == node)?;
            Some(Key { index, serial: entry.serial })
        })
    }

    /// Notes that the caller of a handler has gone.
    pub(crate) fn orphan(&mut self, key: Key, now: Instant) {
        if let Some(entry) = self.entry(key).filter(|entry| entry.phase == Phase::Attended) {
            entry.enter(Phase::Orphaned(now));
            self.attended -= 1;
            self.orphans += 1;
        }
    }

    /// Returns a receiver of the phase of a handler, which closes when it ends; `None` if it has ended.
    pub(crate) fn watch(&mut self, key: Key) -> Option<watch::Receiver<Phase>> {
        let Entry { watchers, phase, .. } = self.entry(key)?;
        Some(watchers.get_or_insert_with(|| watch::Sender::new(*phase)).subscribe())
    }

    /// Returns the metadata of a handler's call; `None` if it has ended.
    pub(crate) fn metadata(&mut self, key: Key) -> Option<&mut Metadata> {
        self.entry(key).map(|entry| &mut entry.metadata)
    }

    /// Returns the errors that were marked for a handler; `None` if it has ended.
    pub(crate) fn marks(&mut self, key: Key) -> Option<&mut Vec<Mark>> {
        self.entry(key).map(|entry| &mut entry.marks)
    }

    fn entry(&mut self, key: Key) -> Option<&mut Entry> {
        self.entries.get_mut(key.index)?.as_mut().filter(|entry| entry.serial == key.serial)
    }
}

/// Waits until a handler is in a phase for which `is_due` holds, or has ended.
pub(crate) async fn reached(phases: Option<watch::Receiver<Phase>>, is_due: fn(&Phase) -> bool) {
    if let Some(mut phases) = phases {
        drop(phases.wait_for(is_due).await);
    }
}

impl Cancellation {
    /// Waits until a handler has to be dropped.
    pub(crate) async fn due(self, phases: Option<watch::Receiver<Phase>>) {
        match self {
            Self::WhenEvicted => reached(phases, |phase| *phase == Phase::Evicted).await,
            Self::WithCaller => reached(phases, |phase| *phase != Phase::Attended).await,
        }
    }
}

impl Entry {
    fn enter(&mut self, phase: Phase) {
        self.phase = phase;
        self.watchers.iter().for_each(|watchers| _ = watchers.send_replace(phase));
    }
}

/// How long the orphan of a stream counts for its caller. One that still stores an upload has to hold the next
/// uploads back, or they would pile up until it is dropped for them.
const STALE_TIME: Duration = Duration::from_secs(600);
