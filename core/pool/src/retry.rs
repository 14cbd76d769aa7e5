//! When and how often failed operations are retried.

use std::{ops::RangeInclusive, time::Duration};

use rand::{Rng, RngExt, rngs::SmallRng};
use rumormill_primitives::backoff_delay;
use tokio::time::{Instant, sleep_until};

/// When and how often an operation is retried.
///
/// [`run`](Self::run) and [`run_if`](Self::run_if) repeat an operation. A state machine or a simulation
/// asks for the [`delay`](Self::delay) instead, which takes a given `rng` and reads no clock.
///
/// ```
/// # mod rumormill { pub use rumormill_pool as pool; }
/// use rumormill::pool::Retry;
///
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> std::io::Result<()> {
/// # let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await?;
/// # let addr = listener.local_addr()?;
/// let retry = Retry { attempts: 5, ..Retry::default() };
/// let stream = retry.run(|| tokio::net::TcpStream::connect(addr)).await?;
/// # Ok(())
/// # }
/// ```
///
/// Later versions may add fields, so build it from another value: `Retry { field, ..base }`.
// Complete: programs build it with `..base`, which `#[non_exhaustive]` forbids.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Retry {
    /// The maximum number of attempts, the first one included. At least one is made.
    pub attempts: u32,
    /// The delay before the second attempt, without jitter. It doubles with each further one.
    pub base: Duration,
    /// The longest delay, jitter included.
    pub cap: Duration,
    /// The random part of the delays.
    pub jitter: Jitter,
}

/// The random part of a delay `w`. It keeps many clients that fail together from returning
/// together.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Jitter {
    /// From `w` to `1.5 w`.
    Half,
    /// From zero to `w` ("full jitter", Brooker, AWS Architecture Blog, 2015).
    Full,
    /// Exactly `w`.
    None,
}

impl Default for Retry {
    /// Three attempts: at once, after 100 to 150 ms, and after 200 to 300 ms.
    fn default() -> Self {
        Self {
            attempts: 3,
            base: Duration::from_millis(100),
            cap: Duration::from_secs(30),
            jitter: Jitter::Half,
        }
    }
}

impl Retry {
    /// Runs `operation` until it succeeds or the attempts are used up, and waits between them.
    ///
    /// An operation that needs `&mut client` locks a `tokio::sync::Mutex::new(&mut client)` in each attempt.
    ///
    /// # Errors
    /// The error of the last attempt.
    ///
    /// # Cancel safety
    /// Dropping the future drops the current attempt. So `tokio::time::timeout` sets a deadline.
    pub async fn run<T, E, F>(self, operation: impl FnMut() -> F) -> Result<T, E>
    where
        F: IntoFuture<Output = Result<T, E>>,
    {
        self.run_if(operation, |_| true).await
    }

    /// Like [`run`](Self::run), but retries only after errors for which `is_retryable` returns true. It is
    /// not called after the last attempt, so it can spend a [`RetryBudget`].
    ///
    /// # Errors
    /// The error of the last attempt.
    ///
    /// # Cancel safety
    /// As for [`run`](Self::run).
    pub async fn run_if<T, E, F>(
        self,
        operation: impl FnMut() -> F,
        mut is_retryable: impl FnMut(&E) -> bool,
    ) -> Result<T, E>
    where
        F: IntoFuture<Output = Result<T, E>>,
    {
        let delay = |attempt, error: &E| {
            self.delay(attempt, &mut rand::make_rng::<SmallRng>()).filter(|_| is_retryable(error))
        };
        repeat(operation, delay).await
    }

    /// Returns the delay before an attempt. Attempts count from 0, and the first one is made at
    /// once. Returns `None` if there were enough attempts.
    pub fn delay(&self, attempt: u32, rng: &mut impl Rng) -> Option<Duration> {
        match attempt {
            0 => Some(Duration::ZERO),
            _ if self.attempts <= attempt => None,
            _ => Some(self.wait(attempt, rng)),
        }
    }

    /// Like [`delay`](Self::delay), but returns `None` if the attempt would not begin before `deadline`.
    pub fn delay_before(
        &self,
        deadline: Instant,
        attempt: u32,
        rng: &mut impl Rng,
    ) -> Option<Duration> {
        let left = deadline.saturating_duration_since(Instant::now());
        self.delay(attempt, rng).filter(|delay| *delay < left)
    }

    /// Returns the delay before an attempt if their number is not limited, as for a conn that is
    /// restored whenever its peer returns.
    pub fn wait(&self, attempt: u32, rng: &mut impl Rng) -> Duration {
        let Some(earlier_failures) = attempt.checked_sub(1) else { return Duration::ZERO };
        let wait = backoff_delay(self.base, self.cap, earlier_failures);
        match self.jitter {
            Jitter::Half => {
                // The longest delays need jitter most, since all clients reach them.
                let wait = wait.min(self.cap / 3 * 2);
                wait + within(Duration::ZERO..=wait / 2, rng)
            }
            Jitter::Full => within(Duration::ZERO..=wait, rng),
            Jitter::None => wait,
        }
    }
}

/// Runs `operation` until it succeeds. After each failure, `delay` gets the number of the next attempt
/// and the error, and returns how long to wait, or `None` to give up.
pub async fn repeat<T, E, F: IntoFuture<Output = Result<T, E>>>(
    mut operation: impl FnMut() -> F,
    mut delay: impl FnMut(u32, &E) -> Option<Duration>,
) -> Result<T, E> {
    let mut attempt = 0_u32;
    loop {
        attempt = attempt.saturating_add(1);
        let wait = match operation().await {
            Ok(value) => return Ok(value),
            Err(error) => delay(attempt, &error).ok_or(error)?,
        };
        sleep_until(saturating_add(Instant::now(), wait)).await;
    }
}

/// Adds a duration of at most ten years, so that the sum cannot overflow.
pub fn saturating_add(from: Instant, by: Duration) -> Instant {
    from + by.min(DECADE)
}

fn within(range: RangeInclusive<Duration>, rng: &mut impl Rng) -> Duration {
    rng.random_range(range)
}

/// Limits the share of retries, so that they cannot multiply an overload.
///
/// Every first attempt earns a fraction of a retry, and every retry costs one. By default the
/// fraction is a tenth: at most 10 % more is sent than without retries, once a reserve of ten is
/// used up.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RetryBudget {
    /// In thousandths of a retry.
    tokens: u32,
    share: u32,
    max: u32,
}

impl Default for RetryBudget {
    fn default() -> Self {
        Self::new(100, 10)
    }
}

impl RetryBudget {
    /// Creates a budget that earns `share` thousandths of a retry with every first attempt. It
    /// starts with `max` retries, and never has more.
    pub fn new(share: u32, max: u32) -> Self {
        let max = max.saturating_mul(WHOLE);
        Self { tokens: max, share, max }
    }

    /// Counts a first attempt.
    pub fn earn(&mut self) {
        self.tokens = self.tokens.saturating_add(self.share).min(self.max);
    }

    /// Takes a retry from the budget. Returns whether there was one.
    #[must_use]
    pub fn spend(&mut self) -> bool {
        let remaining = self.tokens.checked_sub(WHOLE);
        self.tokens = remaining.unwrap_or(self.tokens);
        remaining.is_some()
    }
}

/// The budget for the retries of dials. Each fault begins with a full one: conns that work need no dials, so nothing
/// would earn back what an earlier outage has spent.
#[derive(Debug, Default)]
pub struct DialRetries {
    budget: RetryBudget,
    failed_at: Option<Instant>,
}

impl DialRetries {
    /// Counts a first attempt.
    pub fn earn(&mut self, now: Instant) {
        // A dial that hangs is no pause of the fault, so only a first attempt can tell.
        if self.is_fault_over(now) {
            *self = Self::default();
        }
        self.budget.earn();
    }

    /// Counts a failed attempt.
    pub fn on_failed(&mut self, now: Instant) {
        self.failed_at = Some(now);
    }

    /// Takes a retry. Returns whether there was one.
    pub fn spend(&mut self) -> bool {
        self.budget.spend()
    }

    /// Whether the last failure is so old that another one would begin a new fault.
    pub fn is_fault_over(&self, now: Instant) -> bool {
        self.failed_at.is_some_and(|at| now - at > MAX_FAULT_PAUSE)
    }
}

/// Failures that are at most this far apart belong to one fault. A route that has worked is searched for more often.
pub(crate) const MAX_FAULT_PAUSE: Duration = Duration::from_secs(3);
const WHOLE: u32 = 1000;
const DECADE: Duration = Duration::from_secs(10 * 365 * 24 * 3600);

#[cfg(test)]
mod tests {
    use rand::SeedableRng;

    use super::*;

    fn rng() -> SmallRng {
        SmallRng::seed_from_u64(7)
    }

    fn millis(ms: u64) -> Duration {
        Duration::from_millis(ms)
    }

    #[tokio::test(start_paused = true)]
    async fn a_spawned_operation_may_borrow_mutably() {
        let task = tokio::spawn(async {
            let mut attempts = Vec::new();
            let attempts = tokio::sync::Mutex::new(&mut attempts);
            let failing = || async {
                let mut attempts = attempts.lock().await;
                attempts.push(Instant::now());
                Err::<(), _>(attempts.len())
            };
            Retry::default().run(failing).await
        });
        assert_eq!(task.await.unwrap(), Err(3));
    }

    #[test]
    fn the_defaults_are_those_of_the_requirement() {
        let (retry, mut rng) = (Retry::default(), rng());
        assert_eq!(retry.delay(0, &mut rng), Some(Duration::ZERO));
        for _ in 0..1000 {
            let (second, third) = (retry.delay(1, &mut rng), retry.delay(2, &mut rng));
            assert!((millis(100)..=millis(150)).contains(&second.unwrap()), "{second:?}");
            assert!((millis(200)..=millis(300)).contains(&third.unwrap()), "{third:?}");
        }
        assert_eq!(retry.delay(3, &mut rng), None);
    }

    #[tokio::test(start_paused = true)]
    async fn an_operation_runs_until_it_succeeds_or_the_attempts_are_used_up() {
        for (attempts, failures, expected, waited) in [
            (3, 0, Ok(1), 0..=0),
            (3, 2, Ok(3), 300..=452),
            (3, 9, Err(3), 300..=452),
            (0, 9, Err(1), 0..=0),
        ] {
            let start = Instant::now();
            let mut count = 0;
            let operation = move || {
                count += 1;
                async move { if count > failures { Ok(count) } else { Err(count) } }
            };
            let running = Retry { attempts, ..Retry::default() }.run(operation);
            assert_eq!(tokio::spawn(running).await.unwrap(), expected);
            assert!(waited.contains(&start.elapsed().as_millis()), "{:?}", start.elapsed());
        }
    }

    #[tokio::test(start_paused = true)]
    async fn an_error_that_is_not_retryable_ends_the_attempts() {
        let mut errors = ["busy", "denied", "busy"].into_iter();
        let operation = || std::future::ready(Err::<(), _>(errors.next().unwrap()));
        let result = Retry::default().run_if(operation, |error| *error == "busy").await;
        assert_eq!(result, Err("denied"));
    }

    /// Each tenth of the range gets its share: a chi-squared test with nine degrees of freedom,
    /// whose 99.9 % quantile is 27.9.
    #[test]
    fn jitter_is_spread_evenly() {
        for (jitter, low, width) in [(Jitter::Half, 100, 50), (Jitter::Full, 0, 100)] {
            let (retry, mut rng) = (Retry { jitter, ..Retry::default() }, rng());
            let mut tenths = [0_f64; 10];
            for _ in 0..10_000 {
                let wait = retry.wait(1, &mut rng).saturating_sub(millis(low));
                let tenth = wait.as_nanos() * 10 / millis(width).as_nanos();
                tenths[(tenth as usize).min(9)] += 1.0;
            }
            let chi: f64 = tenths.iter().map(|n| (n - 1000.0).powi(2) / 1000.0).sum();
            assert!(chi < 27.9, "{jitter:?}: {tenths:?}");
        }
    }

    #[test]
    fn waits_double_up_to_the_cap_and_never_overflow() {
        let mut rng = rng();
        let retry = Retry { jitter: Jitter::None, ..Retry::default() };
        let waits = [1, 2, 3, 9, 10, 1000, u32::MAX].map(|attempt| retry.wait(attempt, &mut rng));
        assert_eq!(waits, [100, 200, 400, 25_600, 30_000, 30_000, 30_000].map(millis));
        let longest = Retry { base: Duration::MAX, cap: Duration::MAX, ..retry };
        assert_eq!(longest.wait(u32::MAX, &mut rng), Duration::MAX);
        let half = Retry { jitter: Jitter::Half, ..Retry::default() };
        assert!((0..100).all(|attempt| half.wait(attempt, &mut rng) <= half.cap));
        let longest: Vec<Duration> = (0..100).map(|_| half.wait(1000, &mut rng)).collect();
        let (low, high) = (longest.iter().min().unwrap(), longest.iter().max().unwrap());
        assert!(Duration::from_secs(20) <= *low && Duration::from_secs(8) < *high - *low);
    }

    #[test]
    fn a_budget_bounds_what_is_repeated() {
        let mut budget = RetryBudget::default();
        let mut retries = 0;
        for _ in 0..10_000 {
            budget.earn();
            retries += u32::from(budget.spend());
        }
        assert!((1000..=1010).contains(&retries), "{retries}");
        let mut idle = RetryBudget::default();
        (0..1000).for_each(|_| idle.earn());
        assert_eq!((0..100).filter(|_| idle.spend()).count(), 10, "what is saved is bounded");
    }
}
