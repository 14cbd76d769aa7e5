//! Gives the messages of a locked topic to the members of subscriptions.

use std::{mem, sync::Arc};

use tokio::time::Instant;

use super::Deferred;
use crate::{
    ConnId,
    members::{Assigned, Intake},
    server::{
        pattern_subscription::PatternSubscription,
        ready_topic::ReadyTopic,
        shared_topic::{SharedTopic, TopicState},
        sink::{Pushed, Sink},
    },
    topic::NextBlock,
};

/// A topic while its lock is held.
pub(super) struct LockedTopic<'a> {
    pub(super) shared: &'a Arc<SharedTopic>,
    pub(super) state: &'a mut TopicState,
    pub(super) now: Instant,
}

impl Deferred {
    /// Serves the subscriptions for which the topic has messages.
    pub(super) fn serve_ready(&mut self, topic: &mut LockedTopic<'_>) {
        let mut ready = mem::take(&mut self.ready);
        ready.reverse();
        ready.sort_by(|one, other| one.group.cmp(&other.group));
        for same in ready.chunk_by(|one, other| one.group.is_some() && one.group == other.group) {
            if 1 < same.len() {
                self.serve_together(same, topic);
            }
            for subscription in same {
                let member = self.serve(subscription, topic);
                if let Some(conn) = member.and_then(|id| self.inner.conns.get(id)) {
                    let writer =
                        conn.outbox.ready(ReadyTopic::new(topic.shared, Some(subscription)));
                    self.wake_later(&conn, writer);
                }
            }
        }
        ready.clear();
        self.ready = ready;
    }

    /// Gives the messages to the sinks of a subscription. Returns the member whose write loop has to
    /// take the rest.
    fn serve(
        &mut self,
        subscription: &PatternSubscription,
        topic: &mut LockedTopic<'_>,
    ) -> Option<ConnId> {
        let (id, is_long) = (subscription.id, topic.shared.name.is_long());
        let mut members = subscription.members();
        if !members.has_sink() && !is_long {
            let Assigned::Member(conn, _) = members.assign(topic.shared, |_| true) else {
                return None;
            };
            return Some(conn);
        }
        loop {
            let next = topic.state.topic.peek(id, &mut self.outputs)?;
            let wants = |intake: &Intake<Arc<dyn Sink>>| match intake {
                Intake::Window(_) => !is_long,
                Intake::Sink(sink) => 0 < sink.wanted(next.publisher),
            };
            match members.assign(topic.shared, wants) {
                Assigned::Member(conn, Intake::Sink(sink)) => {
                    self.fill(id, (conn, &*sink), share(next, members.len()), topic)?;
                }
                Assigned::Member(conn, Intake::Window(_)) => return Some(conn),
                Assigned::Waiting => return None,
                Assigned::Unwanted => {
                    topic.state.topic.skip_block(topic.now, id, next.count, &mut self.outputs)?;
                    self.unwanted += 1;
                }
            }
        }
    }

    /// Gives each message to one sink of groups that have the same name and different patterns: for
    /// NATS clients they are one group. One that has other members gets all messages by itself.
    fn serve_together(
        &mut self,
        groups: &[Arc<PatternSubscription>],
        topic: &mut LockedTopic<'_>,
    ) -> Option<()> {
        let sized = groups.iter().filter_map(|group| {
            let members = group.members();
            (members.has_sink() && !members.has_window()).then(|| (&**group, members.len()))
        });
        let (groups, sizes): (Vec<_>, Vec<_>) = sized.unzip();
        let size = sizes.iter().sum();
        loop {
            let mut all = groups.iter().map(|it| topic.state.topic.peek(it.id, &mut self.outputs));
            let next = all.next()??;
            all.all(|other| other == Some(next)).then_some(())?;
            let mut in_turn = groups.iter().cycle().skip(weighted_index(&sizes)).take(groups.len());
            let (chosen, count) = in_turn.find_map(|group| {
                Some((group.id, self.fill_any(group, share(next, size), topic)?))
            })?;
            for other in groups.iter().filter(|it| it.id != chosen) {
                topic.state.topic.skip_block(topic.now, other.id, count, &mut self.outputs);
            }
        }
    }

    /// Gives messages to a sink of a group. Returns how many, or `None` if no sink wants them.
    fn fill_any(
        &mut self,
        group: &PatternSubscription,
        next: NextBlock,
        topic: &mut LockedTopic<'_>,
    ) -> Option<u64> {
        let wants = |it: &Intake<Arc<dyn Sink>>| matches!(it, Intake::Sink(sink) if 0 < sink.wanted(next.publisher));
        let mut members = group.members();
        let Assigned::Member(conn, Intake::Sink(sink)) = members.assign(topic.shared, wants) else {
            return None;
        };
        self.fill(group.id, (conn, &*sink), next, topic)
    }

    /// Moves as many of a subscription's next messages into a sink as it wants. Returns how many.
    fn fill(
        &mut self,
        subscription: ConnId,
        (conn, sink): (ConnId, &dyn Sink),
        next: NextBlock,
        topic: &mut LockedTopic<'_>,
    ) -> Option<u64> {
        let max = next.count.min(sink.wanted(next.publisher));
        let block =
            topic.state.topic.take_block(topic.now, subscription, max, &mut self.outputs)?;
        let count = block.count.into();
        let Pushed { must_wake, must_wait } = sink.push(&topic.shared.name, block);
        self.woken.extend(must_wake.then_some(conn));
        self.congested.extend(must_wait.then_some(conn));
        Some(count)
    }
}

/// Returns the messages that one of the members gets at once: so few that each gets some.
fn share(next: NextBlock, members: usize) -> NextBlock {
    let count = if members == 1 { next.count } else { (next.count / (4 * members as u64)).max(1) };
    NextBlock { count, ..next }
}

/// Returns a random index, with a chance in proportion to the weight there. Not all weights are 0.
fn weighted_index(weights: &[usize]) -> usize {
    let mut rest = rand::random_range(0..weights.iter().sum::<usize>());
    weights
        .iter()
        .take_while(|weight| rest.checked_sub(**weight).map(|less| rest = less).is_some())
        .count()
}
