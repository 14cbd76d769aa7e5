//! What ends a conn that waits for messages.

use std::{
    mem,
    pin::Pin,
    task::{Context, Poll, ready},
    time::Duration,
};

use tokio::time::{Instant, Sleep, sleep_until};

/// What ends a conn that waits for messages: the stop of its server, and silence.
///
/// A task that serves a conn has one wait for each, and polls them only if no message has woken it.
/// With many conns, both are in no cache when a message arrives. So they are also kept apart from what
/// each message needs.
pub(super) struct Interrupts<S> {
    stop: Pin<Box<S>>,
    timer: Pin<Box<Sleep>>,
    /// When the timer fires, which may be before `deadline`.
    timer_fires: Instant,
    /// When the conn has been silent for too long.
    deadline: Instant,
    /// Whether both waits were polled, so that they wake the task.
    is_registered: bool,
    /// Whether a message was handled before the timer fired, and the waits were not polled since.
    is_renewed: bool,
}

impl<S: Future<Output = ()>> Interrupts<S> {
    /// The first message has the time `idle`.
    pub(super) fn new(stop: S, idle: Duration) -> Self {
        let deadline = Instant::now() + idle;
        Self {
            stop: Box::pin(stop),
            timer: Box::pin(sleep_until(deadline)),
            timer_fires: deadline,
            deadline,
            is_registered: false,
            is_renewed: false,
        }
    }

    /// Notes that a message was handled, and that the next one has the time `idle`.
    pub(super) fn renew(&mut self, idle: Duration) {
        let now = Instant::now();
        self.is_renewed = self.is_registered && now < self.timer_fires;
        self.deadline = now + idle;
    }

    /// Polls after a poll for messages. The caller checks for a stop before that one.
    pub(super) fn poll(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        // The timer had not fired when the message was handled. If it has since, the task is polled again.
        if mem::take(&mut self.is_renewed) {
            return Poll::Pending;
        }
        self.is_registered = true;
        if self.stop.as_mut().poll(cx).is_ready() {
            return Poll::Ready(());
        }
        loop {
            ready!(self.timer.as_mut().poll(cx));
            if self.deadline <= self.timer_fires {
                return Poll::Ready(());
            }
            self.timer_fires = self.deadline;
            self.timer.as_mut().reset(self.deadline);
        }
    }
}
