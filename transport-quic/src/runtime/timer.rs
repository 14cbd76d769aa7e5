//! The timer of a connection, which is seldom registered again.
//!
//! A request moves the deadline forward to its retransmission, and the reply moves it back. For each move
//! forward, tokio locks its timers, and may wake the thread that waits for them.

use std::{
    pin::Pin,
    task::{Context, Poll, ready},
};

use quinn::AsyncTimer;
use tokio::time::{Instant, Sleep, sleep_until};

/// A timer that notices a later deadline only when the earlier one has passed.
#[derive(Debug)]
pub(super) struct Timer {
    deadline: Instant,
    /// Ends at `deadline` or before it.
    sleep: Pin<Box<Sleep>>,
}

impl Timer {
    pub(super) fn new(deadline: std::time::Instant) -> Self {
        let deadline = deadline.into();
        Self { deadline, sleep: Box::pin(sleep_until(deadline)) }
    }
}

impl AsyncTimer for Timer {
    fn reset(mut self: Pin<&mut Self>, deadline: std::time::Instant) {
        let deadline = deadline.into();
        self.deadline = deadline;
        if deadline < self.sleep.deadline() {
            self.sleep.as_mut().reset(deadline);
        }
    }

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<()> {
        let Self { deadline, sleep } = &mut *self;
        ready!(Future::poll(sleep.as_mut(), cx));
        if sleep.deadline() == *deadline {
            return Poll::Ready(());
        }
        sleep.as_mut().reset(*deadline);
        Future::poll(sleep.as_mut(), cx)
    }
}

#[cfg(test)]
mod tests {
    use std::{future::poll_fn, time::Duration};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_timer_ends_at_its_last_deadline() {
        let start = Instant::now();
        let at = |seconds| (start + Duration::from_secs(seconds)).into_std();
        let mut timer = Timer::new(at(100));
        for deadlines in [&[10][..], &[20], &[90, 25, 30], &[40, 35]] {
            for &seconds in deadlines {
                Pin::new(&mut timer).reset(at(seconds));
            }
            poll_fn(|cx| Pin::new(&mut timer).poll(cx)).await;
            assert_eq!(Some(&start.elapsed().as_secs()), deadlines.last());
        }
    }
}
