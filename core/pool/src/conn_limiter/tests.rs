//! Tests of the order in which permits are granted and conns are evicted.

use std::sync::atomic::AtomicBool;

use tokio::task::JoinSet;

use super::*;

/// A link that releases its permit as soon as it is evicted.
struct FakeLink {
    idle_since: Option<Instant>,
    permit: Mutex<Option<Permit>>,
    was_asked: AtomicBool,
}

impl FakeLink {
    fn of(limiter: &ConnLimiter, permit: Permit, idle_since: Option<Instant>) -> Arc<Self> {
        let (permit, was_asked) = (Mutex::new(Some(permit)), AtomicBool::new(false));
        let link = Arc::new(Self { idle_since, permit, was_asked });
        let evictable: Arc<dyn Evictable> = link.clone();
        limiter.register(Arc::downgrade(&evictable));
        link
    }

    fn was_asked(&self) -> bool {
        self.was_asked.load(SeqCst)
    }
}

impl Evictable for FakeLink {
    fn idle_since(&self) -> Option<Instant> {
        self.idle_since
    }

    fn evict(&self) {
        self.was_asked.store(true, SeqCst);
        self.permit.lock().take();
    }
}

fn within(millis: u64) -> Instant {
    Instant::now() + Duration::from_millis(millis)
}

#[tokio::test(start_paused = true)]
async fn a_reached_limit_is_an_error_only_after_the_deadline() {
    let limiter = ConnLimiter::new(2);
    let _one = limiter.acquire(within(0)).await.unwrap();
    let other = limiter.acquire(within(0)).await.unwrap();
    let start = Instant::now();
    assert_eq!(limiter.acquire(within(700)).await.err(), Some(LimitReached { limit: 2 }));
    assert_eq!(start.elapsed(), Duration::from_millis(700));
    drop(other);
    assert!(limiter.acquire(within(0)).await.is_ok());
}

#[tokio::test(start_paused = true)]
async fn waiting_tasks_are_served_in_order() {
    let limiter = ConnLimiter::new(3);
    let (order, mut tasks) = (Arc::new(Mutex::new(Vec::new())), JoinSet::new());
    for number in 0..500 {
        let (limiter, order) = (limiter.clone(), order.clone());
        tasks.spawn(async move {
            let permit = limiter.acquire(within(60_000)).await.unwrap();
            order.lock().push(number);
            tokio::time::sleep_until(within(1 + number % 7)).await;
            drop(permit);
            // A task that has not waited gets no permit while others wait.
            assert!(limiter.try_acquire().is_none() || 490 < order.lock().len());
        });
    }
    while let Some(ended) = tasks.join_next().await {
        ended.unwrap();
    }
    assert_eq!(*order.lock(), (0..500).collect::<Vec<_>>());
    assert_eq!(limiter.in_use(), 0);
}

#[tokio::test(start_paused = true)]
async fn a_dropped_waiter_leaks_no_permit() {
    let limiter = ConnLimiter::new(4);
    for round in 0..200 {
        let mut tasks = JoinSet::new();
        for number in 0..40 {
            let limiter = limiter.clone();
            tasks.spawn(async move {
                let permit = limiter.acquire(within(1000)).await;
                tokio::time::sleep_until(within(number * round % 13)).await;
                drop(permit);
            });
        }
        tokio::time::sleep_until(within(round % 11)).await;
        tasks.shutdown().await;
        assert_eq!((limiter.in_use(), limiter.waiting.load(SeqCst)), (0, 0));
    }
    let all: Vec<_> = (0..4).map(|_| limiter.try_acquire().unwrap()).collect();
    assert!(limiter.try_acquire().is_none());
    drop(all);
}

#[tokio::test(start_paused = true)]
async fn the_link_idle_longest_is_evicted_if_necessary() {
    let limiter = ConnLimiter::new(4);
    let mut permits: Vec<_> = (0..4).map(|_| limiter.try_acquire().unwrap()).collect();
    let now = Instant::now();
    let mut link = |idle_since| FakeLink::of(&limiter, permits.pop().unwrap(), idle_since);
    let (fresh, busy) = (link(Some(now)), link(None));
    let old = link(Some(now.checked_sub(Duration::from_secs(1)).unwrap()));
    assert!(limiter.try_acquire().is_none(), "what was accepted displaces nothing");
    assert!(!old.was_asked());

    let first = limiter.acquire(within(0)).await;
    assert!(old.was_asked() && !fresh.was_asked() && first.is_ok());
    let second = limiter.acquire(within(1000)).await;
    assert!(fresh.was_asked() && !busy.was_asked() && second.is_ok());
    assert!(limiter.acquire(within(1000)).await.is_err(), "nothing is idle");
    drop(first);
    assert!(limiter.acquire(within(0)).await.is_ok());
}

#[tokio::test(start_paused = true)]
async fn a_link_that_becomes_idle_later_is_evicted_too() {
    let limiter = ConnLimiter::new(1);
    let busy = FakeLink::of(&limiter, limiter.try_acquire().unwrap(), None);
    let waiting = tokio::spawn({
        let limiter = limiter.clone();
        async move { limiter.acquire(within(5000)).await.is_ok() }
    });
    tokio::time::sleep_until(within(500)).await;
    let permit = busy.permit.lock().take().unwrap();
    // The same permit, in a link that is idle.
    let idle = FakeLink::of(&limiter, permit, Some(Instant::now()));
    assert!(waiting.await.unwrap() && idle.was_asked() && !busy.was_asked());
}

#[tokio::test(start_paused = true)]
async fn a_panic_releases_the_permit() {
    let limiter = ConnLimiter::new(1);
    let entered = limiter.clone();
    let task = tokio::spawn(async move {
        let _permit = entered.acquire(within(0)).await.unwrap();
        panic!("on purpose");
    });
    assert!(task.await.is_err());
    assert!(limiter.try_acquire().is_some());
}

#[tokio::test(start_paused = true)]
async fn dropped_links_are_removed() {
    let limiter = ConnLimiter::new(usize::MAX);
    for _ in 0..1000 {
        let permit = limiter.acquire(within(0)).await.unwrap();
        drop(FakeLink::of(&limiter, permit, None));
    }
    assert!(limiter.links().len() <= 1);
}
