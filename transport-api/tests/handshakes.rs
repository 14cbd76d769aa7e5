//! Tests of concurrent handshakes: which dialers are served or evicted, and what is counted.

use std::{
    future::{Future, pending, ready},
    net::IpAddr,
    sync::Arc,
    time::Duration,
};

use rumormill_transport_api::{Counters, Error, Handshakes, Result};
use tokio::{
    sync::oneshot,
    time::{Instant, sleep_until, timeout},
};

const DEADLINE: Duration = Duration::from_secs(5);
const A: &str = "10.0.0.1";
const B: &str = "10.0.0.2";

struct TestHandshakes {
    handshakes: Handshakes<u32>,
    counters: Arc<Counters>,
}

impl TestHandshakes {
    fn new(max: usize) -> Self {
        let counters = Arc::<Counters>::default();
        Self { handshakes: Handshakes::new(max, DEADLINE, counters.clone()), counters }
    }

    fn start<S>(&mut self, from: &str, hello: impl Future<Output = Result<S>> + Send + 'static)
    where
        S: Future<Output = Result<u32>> + Send + 'static,
    {
        self.handshakes.start(ip(from), hello);
    }

    /// Starts a handshake with a dialer that never sends anything.
    fn silent(&mut self, from: &str) {
        self.start(from, pending::<Result<std::future::Ready<_>>>());
    }

    /// Starts a handshake with a dialer that sends its hello and then stalls.
    fn stalling(&mut self, from: &str) {
        self.start(from, ready(Ok(pending())));
    }

    /// Starts a handshake that takes `millis`.
    fn honest(&mut self, from: &str, name: u32, millis: u64) {
        self.start(from, ready(Ok(after(millis, name))));
    }

    /// Returns the next conn, and after how many milliseconds it came.
    async fn next(&mut self) -> (u32, u64) {
        let start = Instant::now();
        let conn = loop {
            if let Some(conn) = self.handshakes.step().await {
                break conn;
            }
        };
        (conn, start.elapsed().as_millis() as u64)
    }

    /// Runs the handshakes for `millis`, in which none may succeed.
    async fn run(&mut self, millis: u64) {
        let next = timeout(Duration::from_millis(millis), self.next()).await;
        assert!(next.is_err(), "{next:?}");
    }

    fn counted(&self) -> [u64; 3] {
        let Counters { conns_evicted, conns_refused, conns_vanished, .. } = &*self.counters;
        [conns_evicted.get(), conns_refused.get(), conns_vanished.get()]
    }

    fn pending(&self) -> String {
        format!("{:?}", self.handshakes)
    }
}

fn ip(text: &str) -> IpAddr {
    text.parse().expect("an address")
}

async fn after(millis: u64, name: u32) -> Result<u32> {
    sleep_until(Instant::now() + Duration::from_millis(millis)).await;
    Ok(name)
}

#[tokio::test(start_paused = true)]
async fn handshakes_go_on_side_by_side() {
    let mut test = TestHandshakes::new(100);
    test.silent(A);
    test.stalling(A);
    for name in 0..20 {
        test.honest(A, name, 100);
    }
    let start = Instant::now();
    for _ in 0..20 {
        test.next().await;
    }
    assert_eq!(start.elapsed(), Duration::from_millis(100));
}

#[tokio::test(start_paused = true)]
async fn silence_and_handshakes_end_at_the_deadline() {
    let mut test = TestHandshakes::new(100);
    test.silent(A);
    test.stalling(A);
    test.run(4_999).await;
    assert_eq!(test.counted(), [0, 0, 0]);
    test.run(2).await;
    assert_eq!(test.counted(), [0, 0, 2]);
    assert!(test.pending().contains("pending: 0"), "{}", test.pending());
}

#[tokio::test(start_paused = true)]
async fn waiting_for_a_slot_ends_after_four_deadlines() {
    let mut test = TestHandshakes::new(1024);
    for _ in 0..500 {
        test.stalling(A);
    }
    // Half of the 64 slots are used four times, while all other dialers wait.
    test.run(19_990).await;
    assert_eq!(test.counted(), [0, 0, 3 * 32]);
    test.run(6_000).await;
    assert_eq!(test.counted(), [0, 0, 500]);
    assert!(test.pending().contains("pending: 0"), "{}", test.pending());
}

#[tokio::test(start_paused = true)]
async fn failures_are_counted_and_not_returned() {
    let mut test = TestHandshakes::new(100);
    let refused = || Error::protocol("a handshake is a handshake");
    test.start(A, ready(Err::<std::future::Ready<_>, _>(refused())));
    test.start(A, ready(Ok(ready(Err(refused())))));
    test.start(A, ready(Ok(async { panic!("a panic costs its conn only") })));
    test.run(1).await;
    assert_eq!(test.counted(), [0, 0, 3]);
    test.honest(A, 7, 1);
    assert_eq!(test.next().await, (7, 1));
}

#[tokio::test(start_paused = true)]
async fn a_full_table_evicts_silent_dialers() {
    let mut test = TestHandshakes::new(1024);
    for _ in 0..5_000 {
        assert!(test.handshakes.has_room());
        test.silent(A);
    }
    test.honest(A, 1, 10);
    test.honest(B, 2, 20);
    assert_eq!(test.next().await, (1, 10));
    assert_eq!(test.next().await, (2, 10));
    assert_eq!(test.counted(), [5_002 - 1024, 0, 0]);
}

#[tokio::test(start_paused = true)]
async fn a_quiet_source_is_not_evicted_for_a_busy_one() {
    let mut test = TestHandshakes::new(10);
    test.start(B, async { after(1_000, 5).await.map(|name| ready(Ok(name))) });
    for _ in 0..100 {
        test.silent(A);
    }
    assert_eq!(timeout(Duration::from_secs(60), test.next()).await, Ok((5, 1_000)));
}

#[tokio::test(start_paused = true)]
async fn stalled_handshakes_do_not_block_other_sources() {
    let mut test = TestHandshakes::new(1024);
    for _ in 0..500 {
        test.stalling(A);
    }
    test.run(10).await;
    for source in 0..20 {
        test.honest(&format!("10.1.0.{source}"), source, 100);
    }
    let start = Instant::now();
    for _ in 0..20 {
        test.next().await;
    }
    assert_eq!(start.elapsed(), Duration::from_millis(100));
}

#[tokio::test(start_paused = true)]
async fn a_table_full_of_queued_handshakes_has_room_after_a_fifth_of_the_deadline() {
    let mut test = TestHandshakes::new(50);
    for _ in 0..50 {
        test.stalling(A);
    }
    test.run(10).await;
    assert!(!test.handshakes.has_room());
    test.honest(B, 0, 0);
    assert_eq!(test.counted(), [0, 1, 0], "nobody is started without room");
    test.run(989).await;
    assert!(!test.handshakes.has_room());
    test.run(1).await;
    assert!(test.handshakes.has_room());
    assert_eq!(test.counted(), [1, 1, 0]);
    test.honest(B, 1, 10);
    assert_eq!(test.next().await, (1, 10));
}

#[tokio::test(start_paused = true)]
async fn a_dropped_step_loses_nothing() {
    let mut test = TestHandshakes::new(1024);
    for name in 0..100 {
        test.honest(A, name, u64::from(name % 7));
    }
    let mut conns = Vec::new();
    while conns.len() < 100 {
        let step = timeout(Duration::ZERO, test.handshakes.step()).await;
        conns.extend(step.ok().flatten());
        after(1, 0).await.expect("a moment passes");
    }
    conns.sort_unstable();
    assert!(conns.into_iter().eq(0..100));
    assert_eq!(test.counted(), [0, 0, 0]);
}

#[tokio::test(start_paused = true)]
async fn dropping_the_table_ends_all() {
    let mut test = TestHandshakes::new(200);
    let mut ends = Vec::new();
    for stage in 0..100 {
        let (alive, end) = oneshot::channel::<()>();
        ends.push(end);
        let forever = async move {
            let _alive = alive;
            pending::<Result<u32>>().await
        };
        match stage % 2 {
            0 => test.start(A, async { forever.await.map(|name| ready(Ok(name))) }),
            _ => test.start(A, ready(Ok(forever))),
        }
    }
    test.run(10).await;
    drop(test);
    for end in ends {
        end.await.unwrap_err();
    }
}

#[tokio::test(start_paused = true)]
async fn step_waits_while_there_are_no_dialers() {
    let mut test = TestHandshakes::new(1);
    test.run(60_000).await;
    test.honest(A, 1, 0);
    assert_eq!(test.next().await, (1, 0));
}
