//! The messages of a topic that some of its groups are not to get, since a remote member has got them.

use std::{collections::VecDeque, ops::Range};

use tokio::time::Instant;

use super::shared_topic::TopicState;
use crate::{
    ConnId,
    topic::{NextBlock, Output},
};

/// The numbers of those messages, in order, by the id of the group's subscription.
#[derive(Default)]
pub(crate) struct Exclusions(Vec<(ConnId, VecDeque<Range<u64>>)>);

impl Exclusions {
    /// Excludes a group from messages.
    pub(crate) fn add(&mut self, group: ConnId, messages: Range<u64>) {
        let Some((_, ranges)) = self.0.iter_mut().find(|(id, _)| *id == group) else {
            return self.0.push((group, [messages].into()));
        };
        match ranges.back_mut() {
            Some(last) if last.end == messages.start => last.end = messages.end,
            _ => ranges.push_back(messages),
        }
        if ranges.len() > MAX_RANGES {
            ranges.pop_front();
        }
    }

    /// Forgets a group that has ended.
    pub(crate) fn remove(&mut self, group: ConnId) {
        self.0.retain(|(id, _)| *id != group);
    }
}

impl TopicState {
    /// Returns the next messages that a subscription is to get.
    pub(crate) fn peek(
        &mut self,
        now: Instant,
        id: ConnId,
        out: &mut Vec<Output>,
    ) -> Option<NextBlock> {
        let max = self.skip_excluded(now, id, out);
        self.topic.peek(id, out).map(|next| NextBlock { count: next.count.min(max), ..next })
    }

    /// Moves a subscription past the next messages if it is excluded from them. Returns how many it may get
    /// before it is excluded again.
    pub(crate) fn skip_excluded(&mut self, now: Instant, id: ConnId, out: &mut Vec<Output>) -> u64 {
        let Some((_, ranges)) = self.exclusions.0.iter_mut().find(|(group, _)| *group == id) else {
            return u64::MAX;
        };
        while let Some(range) = ranges.front() {
            // The messages may still wait for room in the topic.
            let Some(next) = self.topic.peek(id, out) else { return u64::MAX };
            if next.first < range.start {
                return range.start - next.first;
            }
            let skipped = range.end.saturating_sub(next.first).min(next.count);
            if next.first + skipped >= range.end {
                ranges.pop_front();
            }
            if skipped > 0 {
                self.topic.skip_block(now, id, skipped, out);
            }
        }
        self.exclusions.remove(id);
        u64::MAX
    }
}

/// A group that lags behind more ranges than this gets the oldest ones, if the topic still has them.
const MAX_RANGES: usize = 65_536;
