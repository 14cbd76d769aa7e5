//! Publish acknowledgements: the futures of messages that were published with a receipt.

use std::{
    future::Future,
    ops::Range,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, Waker},
};

use rumormill_primitives::sync::{Mutex, MutexGuard};

use crate::PublishError;

/// A message is queued in the broker's memory for all subscribers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Receipt {
    /// The sequence number of the message. In a topic that blocks publishers the real one may be
    /// higher, if messages of other publishers came between those of one block.
    pub seq: u64,
    /// The number of subscribers that it was queued for. In a queue, the number of consumers. At least
    /// 1 for a request that a later subscriber may get, since it waits in a queue or is kept.
    pub subscribers: u32,
}

/// The outcome of a published message: its [`Receipt`], or why there is none.
///
/// Dropping the future does not take the message back. It resolves at the latest when the conn is
/// lost, when [`ClientConfig::acknowledge`](crate::ClientConfig::acknowledge) has passed since the
/// message was sent, or when the client is closed or dropped. A message that was not sent waits for
/// the next conn.
#[derive(Debug)]
#[must_use = "it tells whether the message has arrived"]
pub struct PublishAckFuture {
    state: Arc<PublishAckState>,
    /// The index of the message in its block.
    index: u32,
    waker_index: Option<usize>,
}

/// The outcomes of one block, and the tasks that wait for them.
#[derive(Debug, Default)]
struct PublishAckState(Mutex<State>);

/// Messages of one block with the same outcome. It is the whole block until it is split.
#[derive(Clone, Debug)]
pub(super) struct PublishAckRange {
    state: Arc<PublishAckState>,
    messages: Range<u32>,
}

/// The receipt of the first message of a range, or the error of all its messages.
pub(super) type Outcome = Result<Receipt, PublishError>;

/// Outcomes that are delivered after a lock is released.
pub(super) type Outcomes = Vec<(PublishAckRange, Outcome)>;

#[derive(Debug, Default)]
struct State {
    /// The first outcome for a message counts.
    outcomes: Vec<(Range<u32>, Outcome)>,
    wakers: Vec<Waker>,
}

impl State {
    fn outcome(&self, index: u32) -> Option<Outcome> {
        let (messages, outcome) =
            self.outcomes.iter().find(|outcome| outcome.0.contains(&index))?;
        let after = u64::from(index - messages.start);
        // The broker may have sent any number.
        let seq = |first: Receipt| first.seq.saturating_add(after);
        Some(outcome.map(|first| Receipt { seq: seq(first), ..first }))
    }
}

impl PublishAckState {
    fn lock(&self) -> MutexGuard<'_, State> {
        self.0.lock()
    }
}

impl PublishAckRange {
    /// The range of a whole block, however long it will get.
    const ALL: Range<u32> = 0..u32::MAX;

    /// Returns the future of a message. The block must not be split yet.
    pub(super) fn future(&self, index: u32) -> PublishAckFuture {
        PublishAckFuture { state: Arc::clone(&self.state), index, waker_index: None }
    }

    /// Removes and returns the first `count` messages.
    pub(super) fn split_front(&mut self, count: u32) -> Self {
        let at = self.messages.start.saturating_add(count).min(self.messages.end);
        let messages = self.messages.start..at;
        self.messages.start = at;
        Self { state: Arc::clone(&self.state), messages }
    }

    /// Delivers an outcome and wakes the waiting tasks.
    fn complete(self, outcome: Outcome) {
        let is_all = self.messages == Self::ALL;
        let wakers = {
            let mut state = self.state.lock();
            state.outcomes.push((self.messages, outcome));
            // Tasks that wait for the other messages keep their index.
            if is_all { std::mem::take(&mut state.wakers) } else { state.wakers.clone() }
        };
        wakers.into_iter().for_each(Waker::wake);
    }
}

impl Default for PublishAckRange {
    fn default() -> Self {
        Self { state: Arc::default(), messages: Self::ALL }
    }
}

/// Delivers all outcomes.
pub(super) fn complete_all(outcomes: &mut Outcomes) {
    outcomes.drain(..).for_each(|(range, outcome)| range.complete(outcome));
}

impl Future for PublishAckFuture {
    type Output = Result<Receipt, PublishError>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        let shared = Arc::clone(&self.state);
        let mut state = shared.lock();
        if let Some(outcome) = state.outcome(self.index) {
            return Poll::Ready(outcome);
        }
        match self.waker_index.and_then(|waker_index| state.wakers.get_mut(waker_index)) {
            Some(waker) => waker.clone_from(cx.waker()),
            None => {
                self.waker_index = Some(state.wakers.len());
                state.wakers.push(cx.waker().clone());
            }
        }
        Poll::Pending
    }
}
