//! What a fanout topic keeps, and where new subscribers start in it.

use tokio::time::Instant;

use super::Fanout;
use crate::{
    topic::{TopicContext, log::Position, retention::Retained},
    wire::{GapReason, Resume, StartAt},
};

/// Where a new subscriber starts.
pub(super) struct Start {
    pub(super) at: Position,
    /// The number that it is told.
    pub(super) next: u64,
    /// The first message before `at` that it misses, and why.
    pub(super) missed: Option<(u64, GapReason)>,
}

impl Fanout {
    pub(in crate::topic) fn keeps_messages(&self) -> bool {
        self.retained.is_some()
    }

    pub(in crate::topic) fn kept_len(&self) -> u64 {
        self.retained.as_ref().map_or(0, |retained| retained.len(&self.log))
    }

    pub(in crate::topic) fn last_kept(&self) -> Option<Instant> {
        self.retained.as_ref().filter(|_| self.has_retained())?.last_arrival()
    }

    pub(in crate::topic) fn evict_kept(&mut self) -> u64 {
        self.retained.as_mut().map_or(0, |retained| retained.drop_half(&mut self.log))
    }

    pub(in crate::topic) fn has_retained(&self) -> bool {
        self.retained.as_ref().is_some_and(|retained| !retained.is_empty(&self.log))
    }

    pub(in crate::topic) fn retain(&mut self, now: Instant) {
        if let Some(retained) = &mut self.retained {
            retained.update(now, &mut self.log);
        }
    }

    pub(in crate::topic) fn apply_retention(&mut self, context: &TopicContext, now: Instant) {
        let retention = context.config.retention;
        let max = context.limits();
        match &mut self.retained {
            Some(retained) => retained.configure(retention, max),
            None => self.retained = Retained::new(retention, max, &self.log),
        }
        self.retain(now);
        self.retained.take_if(|retained| retained.is_off());
    }

    /// Returns where a new subscriber starts.
    pub(super) fn start(
        &self,
        context: &TopicContext,
        now: Instant,
        resume: Option<Resume>,
    ) -> Start {
        let end = self.log.end();
        let Some(Resume { epoch, after }) = resume else {
            return Start { at: end, next: end.seq, missed: None };
        };
        let kept = self.retained.as_ref().map_or(end.seq, |retained| retained.start().seq);
        let (from, reason) = if epoch == context.epoch {
            (after.saturating_add(1), GapReason::Away)
        } else if epoch != StartAt::EPOCH {
            (TopicContext::FIRST_SEQ, GapReason::Restarted)
        } else {
            match StartAt::of(after) {
                StartAt::Last => (kept.max(end.seq.saturating_sub(1)), GapReason::Away),
                StartAt::Message(seq) => (seq.max(TopicContext::FIRST_SEQ), GapReason::Away),
                StartAt::Ago(age) => {
                    let since = self.retained.as_ref().map(|retained| retained.since(now, age));
                    (since.unwrap_or(end.seq), GapReason::Away)
                }
            }
        };
        let at = self.log.position(from.clamp(kept, end.seq));
        // A client that resumes knows which number comes next. Another one learns it here.
        let next = match epoch {
            _ if epoch == context.epoch => end.seq,
            StartAt::EPOCH => from.min(at.seq),
            _ => at.seq,
        };
        Start { at, next, missed: (from < at.seq).then_some((from, reason)) }
    }
}
