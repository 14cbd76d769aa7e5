//! Gives the messages of a locked topic to the members of subscriptions.

use std::{mem, sync::Arc};

use tokio::time::Instant;

use super::Deferred;
use crate::{
    ConnId,
    server::{
        members::{Assigned, Intake},
        outbox::ReadyTopic,
        pattern_subscription::{PatternSubscription, by_group, in_random_turn},
        shared_topic::{SharedTopic, TopicState},
        sink::Sink,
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
        for same in by_group(&mut ready) {
            if same.len() > 1 {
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
        let id = subscription.id;
        let is_foreign = topic.shared.name.is_foreign();
        let mut members = subscription.members();
        let access = subscription.access_to(topic.state);
        if !members.has_sink() && !is_foreign && members.admitted(access).next().is_some() {
            let Assigned::Member(conn, _) = members.assign(topic.shared, access, |_| true) else {
                return None;
            };
            return Some(conn);
        }
        let size = members.weight();
        loop {
            let next = topic.state.peek(topic.now, id, &mut self.outputs)?;
            let wants = |intake: &Intake<Arc<dyn Sink>>| match intake {
                Intake::Window(_) => !is_foreign,
                Intake::Sink(sink) => sink.wanted(next.publisher) > 0,
            };
            let share = share(next, size);
            match members.assign(topic.shared, subscription.access_to(topic.state), wants) {
                Assigned::Member(conn, Intake::Sink(sink)) => {
                    self.fill(id, conn, &**sink, share, topic)?;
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

    /// Gives each message to one sink of groups of one name. A group that has other members gets all
    /// messages by itself.
    fn serve_together(
        &mut self,
        groups: &[Arc<PatternSubscription>],
        topic: &mut LockedTopic<'_>,
    ) -> Option<()> {
        let mut groups: Vec<_> =
            groups.iter().map(|it| &**it).filter(|it| !it.members().has_window()).collect();
        // A topic that admits parked messages may have named one twice.
        groups.sort_unstable_by_key(|group| group.id);
        groups.dedup_by_key(|group| group.id);
        let size = groups.iter().map(|group| group.members().weight()).sum::<usize>().max(1);
        let access = groups.first()?.access_to(topic.state).clone();
        loop {
            let mut all =
                groups.iter().map(|it| topic.state.peek(topic.now, it.id, &mut self.outputs));
            let next = all.next()??;
            if all.any(|other| other != Some(next)) {
                return None;
            }
            let (chosen, count) = in_random_turn(&groups).find_map(|group| {
                let fill = |conn, sink: &dyn Sink| {
                    self.fill(group.id, conn, sink, share(next, size), topic)
                };
                Some((group.id, group.with_sink(next.publisher, &access, fill)??))
            })?;
            for other in groups.iter().filter(|it| it.id != chosen) {
                topic.state.topic.skip_block(topic.now, other.id, count, &mut self.outputs);
            }
        }
    }

    /// Moves as many of a subscription's next messages into a sink as it wants. Returns how many.
    fn fill(
        &mut self,
        subscription: ConnId,
        conn: ConnId,
        sink: &dyn Sink,
        next: NextBlock,
        topic: &mut LockedTopic<'_>,
    ) -> Option<u64> {
        let max = next.count.min(sink.wanted(next.publisher));
        let block =
            topic.state.topic.take_block(topic.now, subscription, max, &mut self.outputs)?;
        let count = block.count.into();
        self.on_pushed(conn, sink.push(&topic.shared.name, block));
        Some(count)
    }
}

/// Returns the messages that one of the members gets at once: so few that each gets some.
fn share(next: NextBlock, members: usize) -> NextBlock {
    let count = if members <= 1 { next.count } else { (next.count / (4 * members as u64)).max(1) };
    NextBlock { count, ..next }
}
