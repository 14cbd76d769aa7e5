//! Work that is done after the locks of topics are released.

mod serve;

use std::{mem, sync::Arc};

use bytes::Bytes;
use tokio::time::Instant;

use self::serve::LockedTopic;
use super::{
    close_reason::CloseReason,
    conn::ClientConn,
    conn_table::ConnTableView,
    inner::BrokerInner,
    outbox::{ReadyTopic, WriterState},
    pattern_subscription::PatternSubscription,
    shared_topic::{SharedTopic, TopicState},
    sink::{Forwarded, Pushed},
};
use crate::{
    Access, ConnId, TopicName,
    topic::{DeadLetter, Output, Trouble},
    wire::{Block, BrokerFrame},
};

/// Work that is done after the locks of topics are released: waking write loops, logging, and
/// publishing dead letters. Dropping this does what is left.
pub(crate) struct Deferred {
    inner: Arc<BrokerInner>,
    outputs: Vec<Output>,
    sleeping: Vec<Arc<ClientConn>>,
    /// Each with its queue, and the name of its dead-letter topic.
    dead_letters: Vec<(Arc<SharedTopic>, TopicName, DeadLetter)>,
    troubles: Vec<(TopicName, Trouble)>,
    /// Removed queues that have become empty.
    finished: Vec<Arc<SharedTopic>>,
    /// Subscriptions that have messages of the locked topic, and may have to take them at once.
    ready: Vec<Arc<PatternSubscription>>,
    /// Conns with sinks whose write loop has to be woken, and whose backlog a publisher has to wait for.
    woken: Vec<ConnId>,
    congested: Vec<ConnId>,
    /// How often messages were for a subscription of which no member wanted them.
    pub(crate) unwanted: usize,
}

impl Deferred {
    pub(crate) fn new(inner: &Arc<BrokerInner>) -> Self {
        Self {
            inner: inner.clone(),
            outputs: Vec::new(),
            sleeping: Vec::new(),
            dead_letters: Vec::new(),
            troubles: Vec::new(),
            finished: Vec::new(),
            ready: Vec::new(),
            woken: Vec::new(),
            congested: Vec::new(),
            unwanted: 0,
        }
    }

    /// Calls `work` with a topic under its lock, and dispatches the topic's outputs. Returns `None`
    /// if the topic has been removed.
    pub(crate) fn with<T>(
        &mut self,
        topic: &Arc<SharedTopic>,
        work: impl FnOnce(&mut TopicState, Instant, &mut Vec<Output>) -> T,
    ) -> Option<T> {
        let mut state = topic.lock();
        if !topic.is_live() {
            return None;
        }
        let now = Instant::now();
        let result = work(&mut state, now, &mut self.outputs);
        while !self.outputs.is_empty() {
            self.dispatch(topic, &state);
            self.serve_ready(&mut LockedTopic { shared: topic, state: &mut state, now });
        }
        self.inner.after_topic_change(topic, &mut state);
        self.troubles.extend(state.new_troubles().map(|trouble| (topic.name.clone(), trouble)));
        if state.is_finished(topic) {
            self.finished.push(topic.clone());
        }
        topic.notify_waiters();
        Some(result)
    }

    /// Refuses waiting publishers, and then drops kept messages, while memory is short for a block. The caller
    /// holds no lock.
    pub(crate) fn make_room(&mut self, block: &Block) {
        self.make_room_for(block.cost() + MAX_BLOCK_OVERHEAD);
    }

    /// Does the same for so many bytes.
    pub(crate) fn make_room_for(&mut self, bytes: usize) {
        while self.inner.memory.is_short_after(bytes)
            && let Some(topic) = self.inner.kept.largest()
            && let Some(evicted) =
                self.with(&topic, |state, now, out| state.topic.free_memory(now, out))
        {
            self.inner.counters.evicted.add(evicted);
            self.troubles.extend((evicted > 0).then(|| (topic.name.clone(), Trouble::Evicted)));
        }
    }

    /// Puts a control frame into a conn's outbox.
    pub(crate) fn send(&mut self, conn: &Arc<ClientConn>, frame: Bytes) {
        let writer = conn.outbox.push_control(frame);
        self.wake_later(conn, writer);
    }

    /// Closes a conn after its control frames are written.
    pub(crate) fn close(&mut self, conn: &Arc<ClientConn>, reason: CloseReason) {
        let writer = conn.outbox.close(reason);
        self.wake_later(conn, writer);
    }

    /// Notes what has to be done after messages were pushed into a sink of a conn.
    pub(crate) fn on_pushed(&mut self, conn: ConnId, pushed: Pushed) {
        self.woken.extend(pushed.must_wake.then_some(conn));
        self.congested.extend(pushed.must_wait.then_some(conn));
    }

    /// Does the same for messages that were to go to a remote broker. Returns whether they were queued.
    pub(crate) fn on_forwarded(&mut self, forwarded: Forwarded) -> bool {
        forwarded.map(|(conn, pushed)| self.on_pushed(conn, pushed)).is_some()
    }

    /// Publishes the dead letters, ends removed queues, and wakes the write loops.
    pub(crate) fn run(&mut self) {
        // Each round may yield more, from topics further down the chain of dead-letter topics.
        while !self.dead_letters.is_empty() {
            for (queue, name, job) in mem::take(&mut self.dead_letters) {
                self.dead_letter(&queue, &name, job);
            }
        }
        if !self.finished.is_empty() {
            self.inner.clone().end_removed_queues(mem::take(&mut self.finished), self);
        }
        for (topic, trouble) in self.troubles.drain(..) {
            self.inner.troubles.log(&self.inner.current_config(), &topic, trouble);
        }
        let woken = self.woken.drain(..).filter_map(|id| self.inner.conns.get(id));
        self.sleeping.drain(..).chain(woken).for_each(|conn| conn.outbox.wake());
        self.congested.clear();
    }

    /// Returns whether a publisher has to call [`run_and_wait`](Self::run_and_wait) before it goes on.
    pub(crate) fn must_wait(&self) -> bool {
        !self.congested.is_empty()
    }

    /// Does what [`run`](Self::run) does, and waits briefly for conns with a long backlog. Cancel-safe.
    pub(crate) async fn run_and_wait(&mut self) {
        let congested = mem::take(&mut self.congested);
        self.run();
        let mut since = None;
        for conn in congested.into_iter().filter_map(|id| self.inner.conns.get(id)) {
            conn.backlog.wait(&self.inner.memory, *since.get_or_insert_with(Instant::now)).await;
        }
    }

    fn dead_letter(&mut self, queue: &Arc<SharedTopic>, name: &TopicName, job: DeadLetter) {
        let block = job.block().clone();
        self.make_room(&block);
        let taken = self.inner.topics.get(name.as_str()).and_then(|topic| {
            self.with(&topic, |state, now, out| {
                !state.is_draining && state.topic.take_dead_letter(now, block, out)
            })
        });
        let is_taken = taken == Some(true);
        let noted =
            self.with(queue, |state, now, out| state.topic.on_dead_letter(now, job, is_taken, out));
        // The queue has ended meanwhile, so it cannot park the job.
        if noted.is_none() && !is_taken {
            self.inner.counters.dead_letters_lost.add(1);
        }
    }

    /// Has a member of a subscription get the next messages of a topic.
    pub(crate) fn assign(
        &mut self,
        subscription: &Arc<PatternSubscription>,
        topic: &Arc<SharedTopic>,
    ) {
        self.with(topic, |_, _, out| out.push(Output::Ready(subscription.id)));
    }

    /// Puts the outputs of a topic into the conns' outboxes. The caller holds the topic's lock.
    fn dispatch(&mut self, topic: &Arc<SharedTopic>, state: &TopicState) {
        let Self { inner, outputs, sleeping, dead_letters, ready, .. } = self;
        let table = inner.conns.view();
        for output in outputs.drain(..) {
            let (id, push): (_, &dyn Fn(&ClientConn) -> WriterState) = match &output {
                Output::Ready(id) if id.is_subscription() => {
                    ready.extend(inner.patterns.get(*id));
                    continue;
                }
                Output::Send(id, _) | Output::Cut(id) if id.is_subscription() => {
                    if let Some(subscription) = inner.patterns.get(*id) {
                        let access = subscription.access_to(state);
                        dispatch_to_member(&subscription, access, &output, &table, sleeping);
                    }
                    continue;
                }
                Output::Ready(id) => (*id, &|conn| conn.outbox.ready(ReadyTopic::new(topic, None))),
                Output::Send(id, frame) => (*id, &|conn| conn.outbox.push_control(frame.clone())),
                Output::Cut(id) => (*id, &|conn| conn.outbox.close(CloseReason::LAGGING)),
                Output::DeadLetter { topic: name, job } => {
                    dead_letters.push((topic.clone(), name.clone(), job.clone()));
                    continue;
                }
            };
            if let Some(conn) = table.get(id)
                && push(conn) == WriterState::Asleep
            {
                sleeping.push(conn.clone());
            }
        }
    }

    fn wake_later(&mut self, conn: &Arc<ClientConn>, writer: WriterState) {
        if writer == WriterState::Asleep {
            self.sleeping.push(conn.clone());
        }
    }
}

impl Drop for Deferred {
    fn drop(&mut self) {
        self.run();
    }
}

/// Puts an output of a topic for a subscription to a pattern into the outbox of an admitted member. Adds the
/// conn to `sleeping` if its write loop has to be woken.
fn dispatch_to_member(
    subscription: &Arc<PatternSubscription>,
    access: &Access,
    output: &Output,
    conns: &ConnTableView<'_>,
    sleeping: &mut Vec<Arc<ClientConn>>,
) {
    let (members, push): (Vec<_>, &dyn Fn(&ClientConn) -> WriterState) = match output {
        // Subscriptions to patterns do not get the other frames: they may have many topics.
        Output::Send(_, frame) if BrokerFrame::is_gap(frame) => {
            (subscription.members().first_with_window(access).into_iter().collect(), &|conn| {
                conn.outbox.push_control([&*subscription.head(), frame].concat().into())
            })
        }
        Output::Cut(_) => (subscription.members().admitted(access).collect(), &|conn| {
            conn.outbox.close(CloseReason::LAGGING)
        }),
        _ => return,
    };
    for conn in members.into_iter().filter_map(|id| conns.get(id)) {
        if push(conn) == WriterState::Asleep {
            sleeping.push(conn.clone());
        }
    }
}

/// An upper bound for what a topic stores with a block, in bytes.
pub(crate) const MAX_BLOCK_OVERHEAD: usize = 1_024;
