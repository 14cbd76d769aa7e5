//! The part of an inbox that pulls the messages of a queue.

use std::time::Duration;

use tokio::time::Instant;

use super::{AckNotice, Inbox, Phase, State, Unacked};
use crate::{
    Routing,
    client::prefetch::{Prefetch, ReadMode},
    wire::AckKind,
};

impl Inbox {
    /// Handles a PullStart.
    pub(in crate::client) fn start_pulling(&self, hold_timeout: Duration) -> AckNotice {
        let mut state = self.lock();
        if state.is_leaving || state.routing != Routing::Queue {
            return AckNotice::Already;
        }
        let now = Instant::now();
        if let Some(prefetch) = &mut state.prefetch {
            prefetch.on_start(now);
        } else {
            let round_trip = now - state.requested_at.unwrap_or(now);
            // A broker sends nothing before this frame. If one does, those messages are not counted.
            state.drop_prefetched();
            let mut prefetch = Prefetch::new(round_trip, hold_timeout, now);
            prefetch.set_mode(state.read_mode, now);
            state.prefetch = Some(prefetch);
        }
        let notice = state.finish(0);
        drop(state);
        // A program that waits asks again.
        self.notify();
        notice
    }

    /// Handles a Recall.
    pub(in crate::client) fn recall(&self) -> AckNotice {
        let mut state = self.lock();
        state.return_prefetched();
        state.finish(0)
    }

    /// Notes how the program reads. The caller takes a message next, or asks for one.
    pub(in crate::client) fn set_read_mode(&self, mode: ReadMode) {
        let mut state = self.lock();
        state.read_mode = mode;
        if let Some(prefetch) = state.open_prefetch() {
            prefetch.set_mode(mode, Instant::now());
        }
    }

    /// Acks `previous`, and lets the program take `next`, which left the inbox in `generation`.
    /// Returns false if those messages have gone back to the queue.
    #[inline]
    pub(in crate::client) fn claim(
        &self,
        previous: Option<Unacked>,
        next: &Unacked,
        generation: u64,
    ) -> (bool, AckNotice) {
        let mut state = self.lock();
        let acked = previous.and_then(|previous| state.settle(AckKind::Done, previous));
        if !state.nacked.is_empty() && state.generation == generation {
            // An unsent nack is meant for an earlier delivery, which has timed out.
            let seqs = next.seq..next.seq + u64::from(next.count);
            state.nacked.extract_if(seqs, |_| true).for_each(drop);
        }
        if state.generation == generation
            && let Some(prefetch) = state.open_prefetch()
            && !prefetch.on_take(next.count, Instant::now)
        {
            state.return_prefetched();
        }
        let has_news = acked.is_some() || state.prefetch.is_some();
        let notice = if has_news { state.finish(acked.unwrap_or(0)) } else { AckNotice::Already };
        (state.generation == generation, notice)
    }

    /// Asks for a message, since the program has found none.
    pub(in crate::client) fn ask(&self) -> AckNotice {
        let mut state = self.lock();
        // One may have arrived since the program looked.
        let Some(prefetch) = state.open_prefetch().filter(|prefetch| !prefetch.is_holding()) else {
            return AckNotice::Already;
        };
        prefetch.on_wait(Instant::now());
        if prefetch.is_urgent() { state.finish(0) } else { AckNotice::Already }
    }

    /// Notes that the program has taken a message of another queue while it waited for this one.
    pub(in crate::client) fn pass_over(&self, is_back_soon: bool) -> AckNotice {
        let mut state = self.lock();
        let Some(prefetch) = state.open_prefetch() else { return AckNotice::Already };
        prefetch.on_passed_over(is_back_soon);
        if is_back_soon {
            return AckNotice::Already;
        }
        let notice = state.finish(0);
        drop(state);
        // A wait that was not cancelled, as in a `FuturesUnordered`, asks again.
        self.notify();
        notice
    }

    /// Notes that a batch has only one message because the next one here does not follow it.
    pub(in crate::client) fn note_interleaved(&self) {
        if let Some(prefetch) = self.lock().open_prefetch() {
            prefetch.on_interleaved();
        }
    }

    /// Notes that the program still works on a message that came over `conn`.
    pub(in crate::client) fn in_progress(&self, conn: u64, seq: u64) -> AckNotice {
        let mut state = self.lock();
        if state.conn != conn || state.open_prefetch().is_none() {
            return AckNotice::Already;
        }
        state.in_progress.push(seq, 1);
        state.finish(0)
    }

    pub(in crate::client) fn expected_by(&self) -> Option<Instant> {
        self.lock().open_prefetch()?.expected_by()
    }

    pub(in crate::client) fn is_holding(&self) -> bool {
        self.lock().open_prefetch().is_some_and(|prefetch| prefetch.is_holding())
    }

    pub(in crate::client) fn is_prefetching(&self) -> bool {
        self.lock().open_prefetch().is_some_and(|prefetch| prefetch.is_prefetching())
    }

    pub(in crate::client) fn has_missed(&self) -> bool {
        self.lock().open_prefetch().is_some_and(|prefetch| prefetch.has_missed())
    }

    /// Returns up to how many messages the blocks of a batch are joined. Without pulls none are, since
    /// the speed of the program is not known.
    pub(in crate::client) fn max_batch_len(&self) -> u64 {
        self.lock().open_prefetch().map_or(0, |prefetch| prefetch.max_batch_len())
    }

    /// Returns what the program has not taken with the next acks, and asks for no more.
    pub(in crate::client) fn stop_pulling(&self) {
        let mut state = self.lock();
        state.is_leaving = true;
        state.return_prefetched();
    }
}

impl State {
    /// Returns `None` once the subscription has ended: its last messages have no queue to go back to.
    pub(super) fn open_prefetch(&mut self) -> Option<&mut Prefetch> {
        self.prefetch.as_mut().filter(|_| matches!(self.phase, Phase::Open))
    }

    pub(super) fn return_prefetched(&mut self) {
        if let Some(prefetch) = self.open_prefetch() {
            tracing::debug!(?prefetch, "a consumer returns its prefetched messages");
            prefetch.return_all();
            self.drop_prefetched();
        }
    }

    /// Drops the messages of a queue, including those that the subscription has moved out.
    pub(super) fn drop_prefetched(&mut self) {
        self.generation += 1;
        self.queued_bytes = 0;
        self.entries.retain(|entry| !entry.is_of_queue());
    }
}
