//! Waiting for a future or a condition, with a timeout on tokio's clock.

use std::{panic::Location, time::Duration};

use tokio::{
    task::yield_now,
    time::{Instant, sleep_until, timeout},
};

/// Awaits a future for at most a minute, which is enough on a busy machine.
///
/// # Panics
/// After the timeout, with the line of the caller.
#[track_caller]
pub fn soon<F: IntoFuture>(future: F) -> impl Future<Output = F::Output> {
    Wait::DEFAULT.soon(future)
}

/// Checks a condition every millisecond until it holds, for at most a minute.
///
/// # Panics
/// After the timeout, with the line of the caller.
#[track_caller]
pub fn until(condition: impl FnMut() -> bool) -> impl Future<Output = ()> {
    Wait::DEFAULT.until(condition)
}

/// A timeout and a step of polling, for tests in which they are part of what is asserted. That is
/// common in virtual time.
#[derive(Clone, Copy, Debug)]
pub struct Wait {
    timeout: Duration,
    step: Option<Duration>,
}

impl Wait {
    /// The values of the functions [`soon`] and [`until`].
    pub const DEFAULT: Self = Self::within(Duration::from_secs(60));

    /// Waits for at most `timeout`, and checks a condition every millisecond.
    pub const fn within(timeout: Duration) -> Self {
        Self { timeout, step: Some(Duration::from_millis(1)) }
    }

    /// Checks a condition once in each `step`.
    pub const fn every(self, step: Duration) -> Self {
        Self { step: Some(step), ..self }
    }

    /// Checks a condition whenever the other tasks have run. Virtual time stands still meanwhile, so
    /// the condition has to hold without any timer, and the timeout only applies in real time.
    pub const fn without_pause(self) -> Self {
        Self { step: None, ..self }
    }

    /// Awaits a future.
    ///
    /// # Panics
    /// After the timeout, with the line of the caller.
    #[track_caller]
    pub fn soon<F: IntoFuture>(self, future: F) -> impl Future<Output = F::Output> {
        let caller = Location::caller();
        let future = future.into_future();
        async move {
            let Ok(output) = timeout(self.timeout, future).await else {
                panic!("{caller}: the future is not ready after {:?}", self.timeout);
            };
            output
        }
    }

    /// Waits until a condition holds.
    ///
    /// # Panics
    /// After the timeout, with the line of the caller.
    #[track_caller]
    pub fn until(self, condition: impl FnMut() -> bool) -> impl Future<Output = ()> {
        let caller = Location::caller();
        async move {
            let holds = self.holds(condition).await;
            assert!(holds, "{caller}: the condition does not hold after {:?}", self.timeout);
        }
    }

    /// Waits until a condition holds, and returns whether it did in time.
    pub async fn holds(self, mut condition: impl FnMut() -> bool) -> bool {
        let deadline = Instant::now() + self.timeout;
        while !condition() {
            let now = Instant::now();
            if now >= deadline {
                return false;
            }
            match self.step {
                Some(step) => sleep_until(now + step).await,
                None => yield_now().await,
            }
        }
        true
    }
}

#[cfg(test)]
mod tests {
    use std::future::pending;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_failure_names_the_line_of_the_caller() {
        let line = line!();
        let future = tokio::spawn(soon(pending::<()>()));
        let condition = tokio::spawn(until(|| false));
        for (task, line) in [(future, line + 1), (condition, line + 2)] {
            let text = task.await.unwrap_err().into_panic().downcast::<String>().unwrap();
            assert!(text.starts_with(&format!("{}:{line}:", file!())), "{text}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_condition_is_checked_in_steps_until_the_timeout() {
        let start = Instant::now();
        let wait = Wait::within(Duration::from_secs(10)).every(Duration::from_secs(2));
        let mut checks = Vec::new();
        let never = || {
            checks.push(start.elapsed().as_secs());
            false
        };
        assert!(!wait.holds(never).await);
        assert_eq!(checks, [0, 2, 4, 6, 8, 10]);
    }

    #[tokio::test(start_paused = true)]
    async fn without_a_pause_no_virtual_time_passes() {
        let start = Instant::now();
        let task = tokio::spawn(yield_now());
        Wait::DEFAULT.without_pause().until(|| task.is_finished()).await;
        assert_eq!(start.elapsed(), Duration::ZERO);
    }
}
