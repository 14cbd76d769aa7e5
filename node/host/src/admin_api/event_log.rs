//! The last events of a node, from which all event streams read.

use std::{
    collections::{BTreeMap, VecDeque},
    sync::Arc,
    time::SystemTime,
};

use rumormill_gossip::{Event, RumorEvent};
use rumormill_transport_api::{Addr, NodeId};

use crate::{
    admin::server::{MirroredBroadcast, MirroredMessage},
    json::{self, EventKind},
    node::Tags,
};

/// The last events of a node, in bounded memory. Each stream reads them at its own speed, and learns how
/// many it has missed. A flood of messages, rumors or tags evicts no membership events.
#[derive(Debug, Default)]
pub(super) struct EventLog {
    queues: [Queue; Source::ALL.len()],
    /// The number of all entries that were ever added.
    added: u64,
    reports: StatusReports,
}

/// An event, and when the node has learnt of it.
#[derive(Clone, Debug)]
pub(super) struct LoggedEvent {
    pub(super) at: SystemTime,
    pub(super) what: LoggedKind,
}

#[derive(Clone, Debug)]
pub(super) enum LoggedKind {
    Broadcast(MirroredBroadcast),
    Member {
        event: Event,
        /// The member as it was then, if it is known.
        member: Option<Box<KnownMember>>,
        tags: Tags,
    },
    Message(MirroredMessage),
    /// Events that a reader or the log itself was too slow for.
    Missed {
        source: Source,
        count: u64,
    },
    Rumor(RumorEvent),
    /// A change of tags or readiness, or an incident.
    Status(Arc<EventKind>),
}

/// The name and the addresses of a member.
#[derive(Clone, Debug)]
pub(super) struct KnownMember {
    pub(super) name: Box<str>,
    pub(super) addresses: Box<[Addr]>,
}

/// Where events come from. Each source has a queue of its own.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Source {
    Members,
    Messages,
    Rumors,
    States,
    Broadcasts,
}

/// How many events a reader has taken from each queue, including those that it has missed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Position([u64; Source::ALL.len()]);

/// The last report about each suspected or failed member, by its id.
#[derive(Clone, Debug, Default)]
pub(super) struct StatusReports(BTreeMap<NodeId, Report>);

#[derive(Clone, Debug)]
struct Report {
    by: NodeId,
    /// The node drops the state of a failed member, but an operator wants to know what it was for.
    tags: Tags,
}

/// The last events of a source.
#[derive(Debug, Default)]
struct Queue {
    entries: VecDeque<Entry>,
    bytes: usize,
    /// The number of events that were evicted.
    evicted: u64,
}

#[derive(Debug)]
struct Entry {
    /// The number of events of this source before this one.
    number: u64,
    /// The number of entries of all sources before this one.
    order: u64,
    event: LoggedEvent,
}

impl EventLog {
    /// Adds an event, and evicts the oldest ones of its source if there is no room.
    pub(super) fn push(&mut self, event: LoggedEvent) {
        if let LoggedKind::Member { event, .. } = &event.what {
            self.reports.record(event);
        }
        let queue = &mut self.queues[event.source() as usize];
        queue.bytes += event.cost();
        queue.entries.push_back(Entry { number: queue.end(), order: self.added, event });
        self.added += 1;
        // The newest event stays, however long it is.
        while queue.entries.len() > 1
            && (queue.entries.len() > MAX_ENTRIES || queue.bytes > MAX_BYTES)
        {
            queue.evict();
        }
    }

    /// Keeps the tags of a member that was just reported, and drops the reports of members that are not
    /// known any more.
    pub(super) fn keep_tags(&mut self, of: NodeId, tags: Tags, is_known: impl Fn(NodeId) -> bool) {
        self.reports.0.retain(|node, _| is_known(*node));
        if let Some(report) = self.reports.0.get_mut(&of) {
            report.tags = tags;
        }
    }

    /// Which members were reported, and by which other ones.
    pub(super) fn reports(&self) -> &StatusReports {
        &self.reports
    }

    /// Returns the position after the last event.
    pub(super) fn end(&self) -> Position {
        Position(self.queues.each_ref().map(Queue::end))
    }

    /// Returns the position before the last `count` events, or before all if there are fewer.
    pub(super) fn last(&self, count: usize) -> Position {
        let entries = self.queues.iter().flat_map(|queue| &queue.entries);
        let mut orders: Vec<_> = entries.map(|entry| entry.order).collect();
        orders.sort_unstable();
        let first = orders.len().saturating_sub(count);
        let Some(first) = orders.get(first) else { return self.end() };
        Position(self.queues.each_ref().map(|queue| {
            let index = queue.entries.partition_point(|entry| entry.order < *first);
            queue.entries.get(index).map_or_else(|| queue.end(), |entry| entry.number)
        }))
    }

    /// Returns the next event of a reader, and moves its position.
    pub(super) fn take(&self, position: &mut Position) -> Option<LoggedEvent> {
        for (source, (queue, taken)) in
            Source::ALL.into_iter().zip(self.queues.iter().zip(&mut position.0))
        {
            if *taken < queue.evicted {
                let count = queue.evicted - *taken;
                *taken = queue.evicted;
                let at =
                    queue.entries.front().map_or(SystemTime::UNIX_EPOCH, |entry| entry.event.at);
                return Some(LoggedEvent { at, what: LoggedKind::Missed { source, count } });
            }
        }
        let next = self.queues.iter().zip(&mut position.0).filter_map(|(queue, taken)| {
            let index = queue.entries.partition_point(|entry| entry.number < *taken);
            queue.entries.get(index).map(|entry| (entry, taken))
        });
        let (entry, taken) = next.min_by_key(|(entry, _)| entry.order)?;
        *taken = entry.number + entry.event.count();
        Some(entry.event.clone())
    }
}

impl Queue {
    /// The number of events that were ever added.
    fn end(&self) -> u64 {
        self.entries.back().map_or(self.evicted, |entry| entry.number + entry.event.count())
    }

    fn evict(&mut self) {
        if let Some(entry) = self.entries.pop_front() {
            self.bytes -= entry.event.cost();
            self.evicted += entry.event.count();
        }
    }
}

impl LoggedEvent {
    /// Returns the event as a line of a stream, with at most `max_payload` bytes of a payload.
    pub(super) fn json(&self, max_payload: usize) -> json::Event {
        let kind = match &self.what {
            LoggedKind::Broadcast(MirroredBroadcast { id, bytes }) => {
                EventKind::of_broadcast(*id, bytes, max_payload)
            }
            LoggedKind::Member { event, member, tags } => {
                let find = |_| member.as_ref().map(|member| (&*member.name, &*member.addresses));
                EventKind::of_membership(event, find).with_tags(tags)
            }
            LoggedKind::Message(MirroredMessage { from, via, is_request, len, bytes }) => {
                let start = json::Message::new(*from, via, *is_request, bytes, max_payload);
                EventKind::Message(json::Message { bytes: *len as u64, ..start })
            }
            LoggedKind::Missed { source, count } => {
                EventKind::Missed(json::Missed { what: source.name().into(), count: *count })
            }
            LoggedKind::Rumor(event) => EventKind::of_rumor(event, max_payload),
            LoggedKind::Status(event) => EventKind::clone(event),
        };
        json::Event { kind, at: self.at.into() }
    }

    fn source(&self) -> Source {
        match &self.what {
            LoggedKind::Broadcast(_) => Source::Broadcasts,
            LoggedKind::Member { .. } => Source::Members,
            LoggedKind::Message(_) => Source::Messages,
            LoggedKind::Missed { source, .. } => *source,
            LoggedKind::Rumor(_) => Source::Rumors,
            LoggedKind::Status(_) => Source::States,
        }
    }

    /// The number of events that this one stands for.
    fn count(&self) -> u64 {
        self.missed().unwrap_or(1)
    }

    /// The number of events that were missed, if this one reports that.
    pub(super) fn missed(&self) -> Option<u64> {
        match &self.what {
            LoggedKind::Missed { count, .. } | LoggedKind::Rumor(RumorEvent::Missed(count)) => {
                Some(*count)
            }
            _ => None,
        }
    }

    /// The bytes of its payload.
    fn cost(&self) -> usize {
        match &self.what {
            LoggedKind::Broadcast(rumor) => rumor.bytes.len(),
            LoggedKind::Message(message) => message.bytes.len(),
            LoggedKind::Rumor(RumorEvent::Rumor(rumor)) => rumor.bytes.len(),
            LoggedKind::Member { tags, .. } => cost_of_tags(tags),
            LoggedKind::Status(event) => match &**event {
                EventKind::State(state) => {
                    cost_of_tags(&state.tags) + state.former_tags.as_ref().map_or(0, cost_of_tags)
                }
                _ => 0,
            },
            _ => 0,
        }
    }
}

impl StatusReports {
    /// Records an event. Events can end without one that the member is back, so there is a limit.
    fn record(&mut self, event: &Event) {
        match event {
            Event::Suspected { node, by } | Event::Failed { node, by }
                if self.0.len() < MAX_REPORTS || self.0.contains_key(node) =>
            {
                self.0.insert(*node, Report { by: *by, tags: self.tags(*node) });
            }
            Event::Joined(node)
            | Event::Cleared(node)
            | Event::Returned(node)
            | Event::Left(node) => {
                self.0.remove(node);
            }
            _ => (),
        }
    }

    /// Returns the member that has reported this one.
    pub(super) fn reporter(&self, of: NodeId) -> Option<NodeId> {
        self.0.get(&of).map(|report| report.by)
    }

    /// Returns the tags that a member had when it was reported.
    pub(super) fn tags(&self, of: NodeId) -> Tags {
        self.0.get(&of).map(|report| report.tags.clone()).unwrap_or_default()
    }
}

impl Source {
    /// In the order of their queues.
    const ALL: [Self; 5] =
        [Self::Members, Self::Messages, Self::Rumors, Self::States, Self::Broadcasts];

    fn name(self) -> &'static str {
        match self {
            Self::Members => "events",
            Self::Messages => "messages",
            Self::Rumors => "rumors",
            Self::States => "states",
            Self::Broadcasts => "broadcasts",
        }
    }
}

fn cost_of_tags(tags: &BTreeMap<String, String>) -> usize {
    tags.iter().map(|(name, value)| TAG_COST + name.len() + value.len()).sum()
}

/// Events of a source, and bytes of their payloads, at most.
const MAX_ENTRIES: usize = 4096;
const MAX_BYTES: usize = 4 << 20;
/// The memory of a tag beside its text.
const TAG_COST: usize = 2 * size_of::<String>();

/// Members whose reports are kept. Reports about further ones are not.
const MAX_REPORTS: usize = 16_384;

#[cfg(test)]
mod tests {
    use std::{sync::Arc, time::Duration};

    use super::*;

    fn member(second: u64) -> LoggedEvent {
        let what = LoggedKind::Member {
            event: Event::Joined(NodeId([1; 32])),
            member: None,
            tags: Tags::default(),
        };
        LoggedEvent { at: SystemTime::UNIX_EPOCH + Duration::from_secs(second), what }
    }

    fn message(second: u64, len: usize) -> LoggedEvent {
        let what = LoggedKind::Message(MirroredMessage {
            from: NodeId([2; 32]),
            via: Arc::new("tcp://10.0.0.1:1".parse().unwrap()),
            is_request: false,
            len,
            bytes: vec![b'x'; len].into(),
        });
        LoggedEvent { at: SystemTime::UNIX_EPOCH + Duration::from_secs(second), what }
    }

    fn missed(source: Source, count: u64) -> LoggedEvent {
        LoggedEvent { at: SystemTime::UNIX_EPOCH, what: LoggedKind::Missed { source, count } }
    }

    /// Takes all events from a position. Returns their seconds, and how many were missed.
    fn take_all(log: &EventLog, mut position: Position) -> (Vec<u64>, u64) {
        let (mut seconds, mut count) = (Vec::new(), 0);
        while let Some(event) = log.take(&mut position) {
            match event.missed() {
                Some(missed) => count += missed,
                None => {
                    seconds.push(event.at.duration_since(SystemTime::UNIX_EPOCH).unwrap().as_secs())
                }
            }
        }
        assert_eq!(position, log.end());
        (seconds, count)
    }

    #[test]
    fn the_last_events_of_all_sources_are_read_in_their_order() {
        let mut log = EventLog::default();
        let start = log.end();
        for second in 0..6 {
            log.push(if second % 2 == 0 { member(second) } else { message(second, 1) });
        }
        assert_eq!(take_all(&log, start), (vec![0, 1, 2, 3, 4, 5], 0));
        assert_eq!(take_all(&log, log.last(3)), (vec![3, 4, 5], 0));
        assert_eq!(take_all(&log, log.last(0)), (vec![], 0));
        assert_eq!(take_all(&log, log.last(usize::MAX)), (vec![0, 1, 2, 3, 4, 5], 0));
        assert_eq!(take_all(&EventLog::default(), Position::default()), (vec![], 0));
    }

    #[test]
    fn a_flood_of_messages_evicts_no_membership_events_and_is_counted() {
        let mut log = EventLog::default();
        let start = log.end();
        log.push(member(0));
        log.push(missed(Source::Messages, 7));
        (0..100_000).for_each(|_| log.push(message(1, 1)));
        let (seconds, missed) = take_all(&log, start);
        assert_eq!((seconds[0], seconds.len()), (0, 1 + MAX_ENTRIES));
        assert_eq!(missed, 7 + 100_000 - MAX_ENTRIES as u64);
        assert_eq!(take_all(&log, log.last(usize::MAX)).1, 0, "history misses nothing");
        (0..1000).for_each(|_| log.push(message(2, 64 << 10)));
        assert!(log.queues.iter().all(|queue| queue.bytes <= MAX_BYTES));
        log.push(message(3, 2 * MAX_BYTES));
        assert_eq!(take_all(&log, log.last(1)), (vec![3], 0), "the newest one stays");
    }

    #[test]
    fn a_report_is_kept_until_the_member_is_back() {
        let [node, by, other] = [1, 2, 3].map(|byte| NodeId([byte; 32]));
        let mut reports = StatusReports::default();
        reports.record(&Event::Suspected { node, by });
        reports.record(&Event::Failed { node, by: other });
        assert_eq!((reports.reporter(node), reports.reporter(by)), (Some(other), None));
        reports.record(&Event::Returned(node));
        assert_eq!(reports.reporter(node), None);
    }
}
