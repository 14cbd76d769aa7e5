//! The messages of a topic that some of its groups are not to get, since a remote member has got them.

use std::{collections::VecDeque, ops::Range};

use tokio::time::Instant;

use crate::{
    ConnId,
    topic::{Output, Topic},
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

    /// Moves a subscription past the next messages if it is excluded from them. Returns how many it may get
    /// before it is excluded again.
    pub(crate) fn skip(
        &mut self,
        topic: &mut Topic,
        now: Instant,
        id: ConnId,
        out: &mut Vec<Output>,
    ) -> u64 {
        let Some((_, ranges)) = self.0.iter_mut().find(|(group, _)| *group == id) else {
            return u64::MAX;
        };
        while let Some(range) = ranges.front() {
            // The messages may still wait for room in the topic.
            let Some(next) = topic.peek(id, out) else { return u64::MAX };
            if next.first < range.start {
                return range.start - next.first;
            }
            let skipped = range.end.saturating_sub(next.first).min(next.count);
            if next.first + skipped >= range.end {
                ranges.pop_front();
            }
            if skipped > 0 {
                topic.skip_block(now, id, skipped, out);
            }
        }
        self.remove(id);
        u64::MAX
    }
}

/// A group that lags behind more ranges than this gets the oldest ones, if the topic still has them.
const MAX_RANGES: usize = 65_536;
