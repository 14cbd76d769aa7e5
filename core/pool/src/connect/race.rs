//! Concurrent attempts to reach a peer at several addresses, as in Happy Eyeballs (RFC 8305).

use std::{
    future::{Future, poll_fn},
    pin::{Pin, pin},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    task::{Context, Poll},
    time::Duration,
};

use tokio::time::{Instant, timeout_at};

tokio::task_local! {
    /// Whether the attempt that runs now has begun to confirm its handshake.
    static IS_CONFIRMING: Arc<AtomicBool>;
}

/// Concurrent attempts, of which only one confirms its handshake at a time.
///
/// A peer uses a conn as soon as the dialer has confirmed the handshake, and a later one replaces an
/// earlier one. So an attempt that was dropped after its confirmation would leave the peer without
/// the conn that has won.
pub struct Race<'a, K, T>(Vec<Attempt<'a, K, T>>);

/// No attempt of a race is needed any more.
// Complete: only the crates of one release use it.
pub struct Obsolete;

struct Attempt<'a, K, T> {
    key: K,
    since: Instant,
    is_confirming: Arc<AtomicBool>,
    future: Pin<Box<dyn Future<Output = T> + Send + 'a>>,
}

/// Notes that the current attempt is about to confirm its handshake. The others wait until it ends.
pub fn begin_confirming() {
    // Not every handshake belongs to a race.
    IS_CONFIRMING.try_with(|is_confirming| is_confirming.store(true, Relaxed)).ok();
}

/// Runs an attempt of a race whose attempts have their own tasks, and share `has_winner`. Returns `None` if another one
/// has begun to confirm its handshake first.
pub async fn unless_overtaken<T>(
    attempt: impl Future<Output = T>,
    has_winner: &AtomicBool,
) -> Option<T> {
    let is_confirming = Arc::new(AtomicBool::new(false));
    let mut attempt = pin!(IS_CONFIRMING.scope(is_confirming.clone(), attempt));
    poll_fn(|context| {
        if has_winner.load(Relaxed) && !is_confirming.load(Relaxed) {
            return Poll::Ready(None);
        }
        let polled = attempt.as_mut().poll(context);
        has_winner.fetch_or(is_confirming.load(Relaxed), Relaxed);
        polled.map(Some)
    })
    .await
}

impl<K, T> Default for Race<'_, K, T> {
    fn default() -> Self {
        Self(Vec::new())
    }
}

impl<'a, K, T> Race<'a, K, T> {
    /// Starts these attempts one by one, until `on_ended` returns a result for one of them, or the race is
    /// [obsolete](Self::next_ended_unless). Each gets a head start, or without one all the time that it takes.
    pub async fn staggered<R>(
        mut waiting: impl ExactSizeIterator<Item = (K, impl Future<Output = T> + Send + 'a)>,
        head_start: impl Fn() -> Option<Duration>,
        is_obsolete: impl Fn() -> bool,
        mut on_ended: impl FnMut(K, T, &Self) -> Option<R>,
    ) -> Option<R> {
        let mut race = Self::default();
        loop {
            match waiting.next() {
                Some((key, attempt)) => race.start(key, attempt),
                None if race.is_empty() => return None,
                None => (),
            }
            let delay = head_start().filter(|_| waiting.len() > 0);
            let next_start = delay.map(|delay| Instant::now() + delay);
            let Ok(ended) = race.next_ended_unless(next_start, &is_obsolete).await else {
                tracing::debug!("a dial is given up, since another conn or dial replaces it");
                return None;
            };
            if let Some(result) = ended.and_then(|(key, output)| on_ended(key, output, &race)) {
                return Some(result);
            }
        }
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Starts an attempt.
    pub fn start(&mut self, key: K, attempt: impl Future<Output = T> + Send + 'a) {
        let is_confirming = Arc::new(AtomicBool::new(false));
        let future = Box::pin(IS_CONFIRMING.scope(is_confirming.clone(), attempt));
        self.0.push(Attempt { key, since: Instant::now(), is_confirming, future });
    }

    /// Waits until an attempt has ended, and removes it; `None` if the next one is due before.
    ///
    /// # Cancel safety
    /// Dropping the future changes nothing.
    pub async fn next_ended(&mut self, next_start: Option<Instant>) -> Option<(K, T)> {
        self.next_ended_unless(next_start, || false).await.unwrap_or_default()
    }

    /// Like [`next_ended`](Self::next_ended), but first checks at each wake-up whether the race is obsolete. One
    /// with an attempt that confirms its handshake never is.
    pub async fn next_ended_unless(
        &mut self,
        next_start: Option<Instant>,
        is_obsolete: impl Fn() -> bool,
    ) -> Result<Option<(K, T)>, Obsolete> {
        let ended = poll_fn(|context| {
            if is_obsolete() && self.0.iter().all(|attempt| !attempt.is_confirming.load(Relaxed)) {
                return Poll::Ready(Err(Obsolete));
            }
            self.poll(context).map(Ok)
        });
        match next_start {
            Some(next_start) => timeout_at(next_start, ended).await.ok().transpose(),
            None => ended.await.map(Some),
        }
    }

    /// Returns the attempts that still run, with their durations.
    pub fn running(&self) -> impl Iterator<Item = (&K, Duration)> {
        self.0.iter().map(|attempt| (&attempt.key, attempt.since.elapsed()))
    }

    fn poll(&mut self, context: &mut Context<'_>) -> Poll<(K, T)> {
        let is_confirming = |attempt: &Attempt<'_, K, T>| attempt.is_confirming.load(Relaxed);
        let confirming = self.0.iter().position(is_confirming);
        for index in confirming.map_or(0..self.0.len(), |index| index..index + 1) {
            if let Poll::Ready(result) = self.0[index].future.as_mut().poll(context) {
                return Poll::Ready((self.0.remove(index).key, result));
            }
            if is_confirming(&self.0[index]) {
                break;
            }
        }
        Poll::Pending
    }
}

/// How long to wait for an attempt before the next one starts (RFC 8305, section 8).
pub const ATTEMPT_DELAY: Duration = Duration::from_millis(250);

#[cfg(test)]
mod tests {
    use tokio::time::sleep_until;

    use super::*;

    /// Confirms after `before`, and ends after `after` more.
    async fn attempt(before: u64, after: u64) -> u64 {
        let pause = |millis| sleep_until(Instant::now() + Duration::from_millis(millis));
        pause(before).await;
        begin_confirming();
        pause(after).await;
        before
    }

    #[tokio::test(start_paused = true)]
    async fn only_one_attempt_confirms_at_a_time() {
        let (mut race, began) = (Race::default(), Instant::now());
        race.start("slow to confirm", attempt(10, 90));
        race.start("quick", attempt(20, 5));
        race.start("last", attempt(200, 5));
        assert_eq!(race.next_ended(Some(began + Duration::from_millis(50))).await, None);
        assert_eq!(race.next_ended(None).await, Some(("slow to confirm", 10)));
        assert_eq!(began.elapsed(), Duration::from_millis(100));
        assert_eq!(race.running().map(|(key, _)| *key).collect::<Vec<_>>(), ["quick", "last"]);
        assert_eq!(race.next_ended(None).await, Some(("quick", 20)));
        assert_eq!(began.elapsed(), Duration::from_millis(105), "it had waited");
        assert_eq!(race.next_ended(None).await, Some(("last", 200)));
        assert!(race.is_empty());
    }
}
