//! Finds the topics that a conn names.

use std::sync::Arc;

use tokio::time::Instant;

use super::{
    conn::ClientConn,
    deferred::Deferred,
    inner::BrokerInner,
    shared_topic::{SharedTopic, TopicState},
};
use crate::{
    topic::Output,
    wire::{Block, RefusedWhy},
};

/// Finds the topics that a conn names, and creates those that a pattern of the configuration covers.
pub(crate) struct TopicLookup {
    inner: Arc<BrokerInner>,
    conn: Arc<ClientConn>,
    /// The topic that was named last.
    last: Option<Arc<SharedTopic>>,
}

impl TopicLookup {
    pub(crate) fn new(inner: &Arc<BrokerInner>, conn: &Arc<ClientConn>) -> Self {
        Self { inner: inner.clone(), conn: conn.clone(), last: None }
    }

    /// Calls `work` with the topic of this name, under its lock.
    pub(crate) fn with<T>(
        &mut self,
        name: &str,
        deferred: &mut Deferred,
        work: impl FnOnce(
            &Arc<SharedTopic>,
            &mut TopicState,
            Instant,
            &mut Vec<Output>,
        ) -> Result<T, RefusedWhy>,
    ) -> Result<T, RefusedWhy> {
        let mut work = Some(work);
        loop {
            let topic = self.find(name, deferred)?;
            let result = deferred
                .with(&topic, |state, now, out| Some(work.take()?(&topic, state, now, out)));
            if let Some(result) = result.flatten() {
                return result;
            }
            // The topic was removed. There may be a new one of the same name.
            self.conn.forget_topic(&topic, 0);
            self.last = None;
            if self.inner.is_stopping() {
                return Err(RefusedWhy::Stopping);
            }
        }
    }

    /// Does the same to publish a block, which kept messages give way to. It is counted here if there
    /// is no such topic. A removed queue refuses it.
    pub(crate) fn with_block<T>(
        &mut self,
        name: &str,
        block: Block,
        deferred: &mut Deferred,
        work: impl FnOnce(
            &Arc<SharedTopic>,
            &mut TopicState,
            Instant,
            Block,
            &mut Vec<Output>,
        ) -> Result<T, RefusedWhy>,
    ) -> Result<T, RefusedWhy> {
        let messages = block.count();
        deferred.make_room(&block);
        let from = self.conn.id;
        let published = self.with(name, deferred, |topic, state, now, out| {
            if state.is_draining {
                state.topic.refuse(from, RefusedWhy::UnknownTopic, &block, out);
                return Ok(Err(RefusedWhy::UnknownTopic));
            }
            Ok(work(topic, state, now, block, out))
        });
        published.inspect_err(|why| self.inner.counters.refuse_without_topic(*why, messages))?
    }

    /// Returns the topic of this name, and adds it to the known topics of the conn.
    fn find(
        &mut self,
        name: &str,
        deferred: &mut Deferred,
    ) -> Result<Arc<SharedTopic>, RefusedWhy> {
        if let Some(last) = &self.last
            && last.name.as_str() == name
        {
            return Ok(last.clone());
        }
        let topic = match self.conn.known_topic(name) {
            Some(topic) => topic,
            None => self.open(name, deferred)?,
        };
        self.last = Some(topic.clone());
        Ok(topic)
    }

    fn open(&self, name: &str, deferred: &mut Deferred) -> Result<Arc<SharedTopic>, RefusedWhy> {
        loop {
            let topic = self.inner.open_topic(name, &self.conn)?;
            let is_added = deferred.with(&topic, |state, _, out| {
                let before = self.conn.add_topic(&topic);
                if before != 0 {
                    state.topic.carry_over_credit(self.conn.id, before, out);
                }
            });
            match is_added {
                Some(()) => return Ok(topic),
                None if self.inner.is_stopping() => return Err(RefusedWhy::Stopping),
                // It was not used yet, and another conn has removed it to make room.
                None => (),
            }
        }
    }
}
