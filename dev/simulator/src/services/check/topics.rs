//! Checks of topics.

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    time::Duration,
};

use super::{Verdict, ensure};
use crate::{
    nodes::{NodeIndex, ProcessId},
    services::history::{History, Lifetime, Received, TOPICS},
};

/// A subscriber gets only what was published, at most once, and in the order of each origin. Only their
/// clocks order two starts of an origin.
pub(super) fn are_in_order(history: &History) -> Verdict {
    for (process, lifetime) in &history.processes {
        for (topic, received) in lifetime.received.iter().enumerate() {
            let mut last = BTreeMap::new();
            for (at, event) in received {
                let is_right = match *event {
                    Received::Message { origin, number } => {
                        let publisher = history.processes.get(&origin);
                        let start = history.set_back.contains(&origin.node_index).then_some(origin);
                        let before = last.insert((origin.node_index, start), (origin, number));
                        publisher.is_some_and(|all| number < all.published[topic].len())
                            && before < Some((origin, number))
                    }
                    Received::Gap { .. } => true,
                    Received::Garbled => false,
                };
                ensure(is_right, *at, || format!("{process} gets {event:?} on topic {topic}"))?;
            }
        }
    }
    Ok(())
}

/// A subscriber gets no message that had spread before its process began.
pub(super) fn are_not_replayed(history: &History) -> Verdict {
    for topic in 0..TOPICS.len() {
        let arrivals = arrivals(history, topic);
        for (process, lifetime) in &history.processes {
            for id in messages(lifetime, topic) {
                let at = arrivals[&(*process, id)];
                ensure(
                    !had_spread(history, &arrivals, topic, id, lifetime.started_at),
                    at,
                    || {
                        let started_at = lifetime.started_at;
                        format!(
                            "{process}, started at {started_at:?}, gets number {} of {} on topic {topic}",
                            id.1, id.0
                        )
                    },
                )?;
            }
        }
    }
    Ok(())
}

/// Gaps count no more messages of a node than the subscriber has missed of those that it may be owed. A gap of
/// unknown size needs such a message, too, or a process whose end the subscriber may have seen.
pub(super) fn gaps_are_owed(history: &History) -> Verdict {
    let arrivals: Vec<_> = (0..TOPICS.len()).map(|topic| arrivals(history, topic)).collect();
    for (process, lifetime) in &history.processes {
        let mut counted = BTreeMap::new();
        // All topics get the same gaps of an origin.
        for (at, event) in &lifetime.received[0] {
            let Received::Gap { origin: Some(node), count } = *event else { continue };
            let missed = |(topic, arrivals): (usize, &Arrivals)| {
                let ids = published(history, topic, node).into_iter().map(|(id, _)| id);
                ids.filter(|id| !arrivals.contains_key(&(*process, *id)))
                    .filter(|id| !had_spread(history, arrivals, topic, *id, lifetime.started_at))
                    .count()
            };
            let starts = history.processes.iter().filter(|(start, _)| start.node_index == node);
            let recent = starts.filter(|(_, start)| {
                start.stopped_at.is_none_or(|at| at + MIN_KEPT > lifetime.started_at)
            });
            let flooded = |start| owed_of_floods(history, &arrivals, start, lifetime.started_at);
            let owed = arrivals.iter().enumerate().map(missed).sum::<usize>()
                + recent.map(|(start, _)| MARKERS_PER_START + flooded(*start)).sum::<usize>();
            let total = counted.entry(node).or_insert(0);
            *total += count.unwrap_or(0);
            ensure(owed > 0 && *total <= owed, *at, || {
                format!("{process} gets {event:?}, but has missed at most {owed} owed messages")
            })?;
        }
    }
    Ok(())
}

/// What is published after the nodes have agreed arrives, and no gap takes its place.
pub(super) fn succeed_in_calm(history: &History) -> Verdict {
    let Some(calm_at) = history.calm_at else { return Ok(()) };
    for (topic, name) in TOPICS.iter().enumerate() {
        for (process, lifetime, _) in history.running() {
            let received: BTreeSet<_> = messages(lifetime, topic).collect();
            for (origin, publisher, _) in history.running() {
                let published = &publisher.published[topic];
                let is_received = published.last().is_some_and(|at| *at >= calm_at)
                    && received.contains(&(origin, published.len() - 1));
                ensure(is_received, calm_at, || {
                    format!("{process} lacks the last message of {origin} on '{name}'")
                })?;
            }
        }
    }
    Ok(())
}

/// A subscriber gets each message that it is owed, or a gap before the next message of that node. For a process
/// that it has never known, the gap may come later: the members that have kept its messages may still be cut off.
pub(super) fn each_message_or_a_gap(history: &History) -> Verdict {
    let nodes: BTreeSet<_> = history.processes.keys().map(|process| process.node_index).collect();
    for topic in 0..TOPICS.len() {
        let survivors = history.running().map(|(_, lifetime, _)| lifetime);
        let kept = survivors.flat_map(|lifetime| messages(lifetime, topic)).collect();
        let published: Vec<_> = nodes.iter().map(|node| published(history, topic, *node)).collect();
        for (process, lifetime) in &history.processes {
            let known = known_processes(lifetime);
            let subscriber =
                Subscriber { history, process: *process, lifetime, topic, known, kept: &kept };
            nodes
                .iter()
                .zip(&published)
                .try_for_each(|(node, all)| subscriber.check(*node, all))?;
        }
    }
    Ok(())
}

/// A message: its origin, and its number on its topic.
type MessageId = (ProcessId, usize);
/// When each subscriber of a topic got each message.
type Arrivals = BTreeMap<(ProcessId, MessageId), Duration>;

/// One subscription, with what decides which messages it is owed.
struct Subscriber<'a> {
    history: &'a History,
    process: ProcessId,
    lifetime: &'a Lifetime,
    topic: usize,
    /// The processes of which it has seen a message or a state.
    known: BTreeSet<ProcessId>,
    /// The messages that have reached a process that ran to the end.
    kept: &'a BTreeSet<MessageId>,
}

impl Subscriber<'_> {
    /// Compares what it got of one node with what that has published in all of its starts.
    fn check(&self, node: NodeIndex, published: &[(MessageId, Duration)]) -> Verdict {
        let mut next = 0;
        let mut gaps = Vec::new();
        for (at, event) in &self.lifetime.received[self.topic] {
            match *event {
                Received::Gap { origin, count } if origin.is_none_or(|origin| origin == node) => {
                    gaps.push((*at, count.unwrap_or(usize::MAX)));
                }
                Received::Message { origin, number } if origin.node_index == node => {
                    let position = published.partition_point(|(id, _)| *id < (origin, number));
                    // Another check reports messages that are out of order or were never published.
                    if (next..published.len()).contains(&position) {
                        let (before, missed) = published[..position].split_at(next);
                        self.check_missed(before, missed, Some(origin), &gaps, *at)?;
                        next = position + 1;
                        gaps.clear();
                    }
                }
                _ => (),
            }
        }
        if self.lifetime.snapshot.is_none() || self.history.calm_at.is_none() {
            return Ok(());
        }
        let (before, missed) = published.split_at(next);
        self.check_missed(before, missed, None, &gaps, self.history.observed_at)
    }

    /// Checks the messages between two that have arrived. The last of `before` is the first of those two,
    /// and `next_origin` has published the second one. `gaps` has the times and counts of the gaps between them.
    fn check_missed(
        &self,
        before: &[(MessageId, Duration)],
        missed: &[(MessageId, Duration)],
        next_origin: Option<ProcessId>,
        gaps: &[(Duration, usize)],
        at: Duration,
    ) -> Verdict {
        let last_origin = before.last().map(|((origin, _), _)| *origin);
        let is_known = |origin: ProcessId| {
            self.known.contains(&origin)
                && (next_origin.is_some() || !self.has_given_up(origin.node_index, gaps))
        };
        let is_owed = |(id, published_at): &&(MessageId, Duration)| {
            let is_promised = last_origin == Some(id.0)
                || self.lifetime.ready_at.is_some_and(|ready_at| *published_at > ready_at);
            // A process may have come and gone while the subscriber was cut off. Only the messages that
            // members have kept can tell of it.
            let is_recent = self.history.joined_at.is_some_and(|at| *published_at + MIN_KEPT > at);
            let is_kept = self.kept.contains(id) && (next_origin.is_some() || is_recent);
            let is_unreported = is_kept && !self.has_uncertain_gap_soon_after(id.0.node_index, at);
            is_promised && (self.history.is_orderly || is_known(id.0) || is_unreported)
        };
        let mut owed: VecDeque<_> = missed.iter().filter(is_owed).collect();
        for (gap_at, count) in gaps.iter().filter(|_| !self.history.is_orderly) {
            // A cache that is filled again after a gap knows nothing of later messages.
            let earlier = owed.partition_point(|(_, published_at)| published_at <= gap_at);
            owed.drain(..earlier.min(*count));
        }
        ensure(owed.is_empty(), at, || {
            let ((origin, number), published_at) = owed[0];
            format!(
                "{}, ready at {:?}, misses {} messages on topic {} with gaps {gaps:?}, from number \
                 {number} of {origin} at {published_at:?}; known: {}",
                self.process,
                self.lifetime.ready_at,
                owed.len(),
                self.topic,
                self.known.contains(origin),
            )
        })
    }

    fn has_uncertain_gap_soon_after(&self, node: NodeIndex, since: Duration) -> bool {
        let gap = Received::Gap { origin: Some(node), count: None };
        let soon = since..since + MIN_KEPT;
        self.lifetime.received[self.topic].iter().any(|(at, it)| soon.contains(at) && *it == gap)
    }

    /// Whether it has lost a node for good, and got a gap of unknown size after that. It cannot learn what
    /// that node has published since, unless a member has kept it.
    fn has_given_up(&self, node: NodeIndex, gaps: &[(Duration, usize)]) -> bool {
        let last = self.lifetime.selected_changes.iter().rfind(|change| change.node == node);
        last.filter(|change| change.new.is_none()).is_some_and(|removal| {
            gaps.iter().any(|(at, count)| *at >= removal.at && *count == usize::MAX)
        })
    }
}

fn arrivals(history: &History, topic: usize) -> Arrivals {
    let mut arrivals = Arrivals::new();
    for (process, lifetime) in &history.processes {
        for (at, event) in &lifetime.received[topic] {
            if let Received::Message { origin, number } = *event {
                arrivals.insert((*process, (origin, number)), *at);
            }
        }
    }
    arrivals
}

/// Whether all processes that ran at a time had long had a message. Otherwise a joiner may have asked one that
/// was behind.
fn had_spread(
    history: &History,
    arrivals: &Arrivals,
    topic: usize,
    id: MessageId,
    time: Duration,
) -> bool {
    let is_old = |at: &Duration| *at + MAX_EARLIER < time;
    let published = history.processes.get(&id.0).and_then(|it| it.published[topic].get(id.1));
    let mut running = history.processes.iter().filter(|(process, lifetime)| {
        lifetime.started_at < time && !history.has_stopped(**process, time)
    });
    published.is_some_and(is_old)
        && running.all(|(process, _)| arrivals.get(&(*process, id)).is_some_and(is_old))
}

/// Counts the messages of an origin's floods, without those that precede a message that had spread at a time.
fn owed_of_floods(
    history: &History,
    arrivals: &[Arrivals],
    origin: ProcessId,
    time: Duration,
) -> usize {
    let lifetime = &history.processes[&origin];
    let mut last_old = None;
    for (topic, times) in lifetime.published.iter().enumerate() {
        let is_old =
            |number: &usize| had_spread(history, &arrivals[topic], topic, (origin, *number), time);
        last_old = last_old.max((0..times.len()).rfind(is_old).map(|number| times[number]));
    }
    lifetime.flooded.iter().filter(|at| Some(**at) >= last_old).count()
}

fn messages(lifetime: &Lifetime, topic: usize) -> impl Iterator<Item = MessageId> {
    lifetime.received[topic].iter().filter_map(|(_, event)| match *event {
        Received::Message { origin, number } => Some((origin, number)),
        Received::Gap { .. } | Received::Garbled => None,
    })
}

fn published(history: &History, topic: usize, node: NodeIndex) -> Vec<(MessageId, Duration)> {
    let starts = history.processes.iter().filter(|(process, _)| process.node_index == node);
    let all = starts.flat_map(|(process, lifetime)| {
        lifetime.published[topic].iter().enumerate().map(|(number, at)| ((*process, number), *at))
    });
    all.collect()
}

fn known_processes(lifetime: &Lifetime) -> BTreeSet<ProcessId> {
    let publishers = (0..TOPICS.len()).flat_map(|topic| messages(lifetime, topic));
    let writers = lifetime.changes.iter().filter_map(|change| change.new?.version);
    publishers.chain(writers).map(|(process, _)| process).collect()
}

/// Members keep messages for 120 s, and repair needs some of that time.
const MIN_KEPT: Duration = Duration::from_secs(100);
/// How old the "few earlier messages" may be that a joiner gets: members forward a message for that long.
const MAX_EARLIER: Duration = Duration::from_secs(10);
/// The markers for the beginning and the end of a start have numbers, which a gap may count.
const MARKERS_PER_START: usize = 2;
