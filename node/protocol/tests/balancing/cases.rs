//! One case for each rule of the balancer.

use std::time::Duration;

use bytes::Bytes;
use rumormill_protocol::{Call, Caller, ErrorKind, Hedging, PendingCall, Protocol, ServiceClient};
use rumormill_transport_mem::Link;
use tokio::{task::JoinSet, time::Instant};

use super::fleet::{Fault, Fleet, Job, Quick};
use crate::peer::{MS, SECOND, pause};

type Report = Job<true, true>;
type Get = Job<false, true>;

const A: Option<&str> = Some("a");
const B: Option<&str> = Some("b");
const C: Option<&str> = Some("c");

/// Starts servers without zones and with room, and one caller.
async fn plain(servers: usize) -> Fleet {
    Fleet::start(1, &vec![None; servers], &[None], [256; 2]).await
}

/// Lets the callers take turns to begin a call. Returns the latencies of those that have succeeded, in order.
async fn load(
    fleet: &Fleet,
    calls: usize,
    gap: Duration,
    call: impl Fn(&ServiceClient, usize) -> PendingCall<usize, String>,
) -> Vec<Duration> {
    let mut tasks = JoinSet::new();
    for (number, caller) in fleet.callers.iter().cycle().take(calls).enumerate() {
        let call = call(&caller.service, number);
        let start = Instant::now();
        tasks.spawn(async move { call.await.ok().map(|_| start.elapsed()) });
        pause(gap).await;
    }
    let mut latencies: Vec<_> = tasks.join_all().await.into_iter().flatten().collect();
    latencies.sort();
    latencies
}

/// Makes quick calls whose handlers take `time`.
async fn work(fleet: &Fleet, calls: usize, gap: Duration, time: Duration) -> Vec<Duration> {
    load(fleet, calls, gap, |service, _| service.call(Quick::Work(time))).await
}

fn assert_even(runs: &[u32]) {
    let mean = f64::from(runs.iter().sum::<u32>()) / runs.len() as f64;
    assert!(runs.iter().all(|runs| (f64::from(*runs) / mean - 1.0).abs() <= 0.25), "{runs:?}");
}

#[tokio::test(start_paused = true)]
async fn a_server_that_fails_at_once_gets_less_than_its_share_until_it_recovers() {
    for fault in [Fault::Fails, Fault::FailsHalf] {
        let fleet = plain(2).await;
        fleet.servers[0].set_fault(Some(fault));
        work(&fleet, 300, 10 * MS, 100 * MS).await;
        let runs = fleet.take_runs();
        assert!(runs[0] < runs[1], "{fault:?}: {runs:?}");

        fleet.servers[0].set_fault(None);
        work(&fleet, 200, 10 * MS, 100 * MS).await;
        fleet.take_runs();
        work(&fleet, 100, 10 * MS, 100 * MS).await;
        assert_even(&fleet.take_runs());
    }
}

#[tokio::test(start_paused = true)]
async fn a_server_that_fails_at_once_does_not_attract_callers_with_few_calls() {
    let fleet = Fleet::start(1, &[None; 2], &[None; 40], [256; 2]).await;
    fleet.servers[0].set_fault(Some(Fault::Fails));
    work(&fleet, 40 * 6, MS, SECOND).await;
    let runs = fleet.take_runs();
    assert!(runs[0] < runs[1], "{runs:?}");
}

#[tokio::test(start_paused = true)]
async fn five_failures_in_a_row_leave_a_server_out() {
    let fleet = plain(2).await;
    fleet.servers[0].set_fault(Some(Fault::Panics));
    let caller = &fleet.callers[0];
    for _ in 0..1000 {
        _ = caller.service.call(Quick::Work(MS)).await;
        if caller.stats(Quick::NAME).left_out > 0 {
            break;
        }
    }
    assert_eq!(work(&fleet, 200, 2 * MS, MS).await.len(), 200);
    assert_eq!(fleet.take_runs()[0], 5);
}

#[tokio::test(start_paused = true)]
async fn errors_that_all_servers_return_change_no_share() {
    let fleet = plain(3).await;
    let job = |number| if number % 3 == 0 { Quick::Missing } else { Quick::Work(50 * MS) };
    load(&fleet, 600, 10 * MS, |service, number| service.call(job(number))).await;
    assert_even(&fleet.take_runs());
    assert_eq!(fleet.callers[0].stats(Quick::NAME).left_out, 0);
}

#[tokio::test(start_paused = true)]
async fn unavailable_and_old_servers_fail_no_call_even_of_a_burst() {
    for fault in [Fault::Unavailable, Fault::Old] {
        let fleet = plain(4).await;
        fleet.servers[..3].iter().for_each(|server| server.set_fault(Some(fault)));
        let burst = work(&fleet, 200, Duration::ZERO, 50 * MS).await;
        let steady = work(&fleet, 100, 50 * MS, 50 * MS).await;
        assert_eq!((burst.len(), steady.len()), (200, 100), "{fault:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn retries_add_little_if_all_servers_are_unavailable() {
    let fleet = plain(5).await;
    fleet.servers.iter().for_each(|server| server.set_fault(Some(Fault::Unavailable)));
    let caller = &fleet.callers[0];
    let error = caller.service.call(Quick::Work(MS)).await.unwrap_err();
    assert_eq!((error.kind(), error.may_have_run()), (Some(ErrorKind::Unavailable), false));
    assert!(error.to_string().contains("the database is down"), "{error}");
    let stats = caller.stats(Quick::NAME);
    assert_eq!((stats.retries, stats.left_out, stats.errors[&ErrorKind::Unavailable]), (4, 5, 1));
    assert_eq!(fleet.servers[0].peer.protocols.stats().served[Quick::NAME].unavailable, 1);

    assert!(work(&fleet, 300, 20 * MS, MS).await.is_empty());
    assert!(caller.stats(Quick::NAME).retries <= 4 + 20 + 30);

    fleet.servers.iter().for_each(|server| server.set_fault(None));
    assert_eq!(work(&fleet, 50, 20 * MS, MS).await.len(), 50);
}

#[tokio::test(start_paused = true)]
async fn a_handler_that_goes_on_after_marking_an_error_is_not_repeated() {
    async fn insert(waits_first: bool, caller: Caller, _: Bytes) -> Result<Bytes, Bytes> {
        if waits_first {
            pause(MS).await;
        }
        // The error is marked although there is a database.
        let missing = caller.unavailable(Bytes::from("no database"));
        Some("database").ok_or(missing)?;
        pause(MS).await;
        Err("inserted, but not indexed".into())
    }
    let fleet = plain(2).await;
    for (name, waits_first) in [("insert/1", false), ("insert/2", true)] {
        for server in &fleet.servers {
            server.peer.serve(Protocol::bytes(name, waits_first, insert));
        }
        let error = fleet.callers[0].service.call_bytes(name, "").await.unwrap_err();
        assert_eq!((error.kind(), fleet.callers[0].stats(name).retries), (None, 0), "{name}");
    }
}

#[tokio::test(start_paused = true)]
async fn many_callers_do_not_overload_their_zone() {
    let latencies = async |zone| {
        let fleet = Fleet::start(1, &[A, B, C], &[zone; 30], [2; 2]).await;
        let latencies = work(&fleet, 600, 33 * MS, 100 * MS).await;
        assert_eq!(latencies.len(), 600);
        (latencies[300], latencies[594], fleet.take_runs())
    };
    let without = latencies(None).await;
    let with = latencies(A).await;
    assert!(with.0 <= without.0.mul_f64(1.1) && with.1 <= without.1, "{with:?}, {without:?}");
    assert!(with.2[0] >= 300, "{with:?}");
}

#[tokio::test(start_paused = true)]
async fn calls_leave_their_zone_only_while_its_server_is_bad() {
    for fault in [Fault::Fails, Fault::Slow, Fault::Stuck] {
        let fleet = Fleet::start(1, &[A, B, C], &[A], [256; 2]).await;
        work(&fleet, 50, 100 * MS, 50 * MS).await;
        assert_eq!(fleet.take_runs(), [50, 0, 0]);

        fleet.servers[0].set_fault(Some(fault));
        work(&fleet, 100, 100 * MS, 50 * MS).await;
        let runs = fleet.take_runs();
        assert!(runs[0] < 33, "{fault:?}: {runs:?}");

        fleet.servers[0].set_fault(None);
        work(&fleet, 200, SECOND, 50 * MS).await;
        fleet.take_runs();
        work(&fleet, 20, 100 * MS, 50 * MS).await;
        let runs = fleet.take_runs();
        assert!(runs[0] >= 19, "{fault:?}: {runs:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn calls_leave_a_stuck_server_of_their_zone_whatever_their_timeout() {
    // The first timeout is shorter than twice a call, and with the second there has never been a reply.
    for (time, timeout, earlier_calls) in [(2 * SECOND, 3 * SECOND, 10), (10 * MS, 100 * MS, 0)] {
        let fleet = Fleet::start(1, &[A, B, C], &[A], [256; 2]).await;
        work(&fleet, earlier_calls, time, time).await;
        fleet.servers[0].set_fault(Some(Fault::Stuck));
        let call = |service: &ServiceClient, _| service.call(Quick::Work(time)).timeout(timeout);
        let replies = load(&fleet, 60, timeout * 2, call).await.len();
        assert!(replies >= 45, "{replies} replies with a timeout of {timeout:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn errors_that_all_servers_return_move_few_calls_out_of_their_zone() {
    for one_in in [3, 50] {
        let fleet = Fleet::start(1, &[A, A, B, B, C, C], &[A], [256; 2]).await;
        let job = |number| if number % one_in == 0 { Quick::Missing } else { Quick::Work(MS) };
        load(&fleet, 300, 10 * MS, |service, number| service.call(job(number))).await;
        let runs = fleet.take_runs();
        assert!(runs[0] + runs[1] >= 255, "one in {one_in}: {runs:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_short_queue_is_preferred_to_a_distant_zone() {
    let fleet = Fleet::start(1, &[A, B], &[A], [1; 2]).await;
    let far = Link { latency: 100 * MS, ..Link::default() };
    fleet.network.set_link("h2", "h3", far);
    fleet.network.set_link("h3", "h2", far);
    let bursts = async || {
        for _ in 0..20 {
            work(&fleet, 3, Duration::ZERO, 10 * MS).await;
        }
        fleet.take_runs()
    };
    bursts().await;
    assert_eq!(bursts().await, [60, 0]);
}

#[tokio::test(start_paused = true)]
async fn streams_do_not_gather_at_the_nearest_server() {
    let fleet = plain(2).await;
    let further = Link { latency: 5 * MS, ..Link::default() };
    fleet.network.set_link("h2", "h3", further);
    fleet.network.set_link("h3", "h2", further);
    for server in &fleet.servers {
        server.peer.serve(Protocol::streams("watch/1", (), async |(), _| ()));
    }
    for _ in 0..200 {
        fleet.callers[0].service.open("watch/1").await.unwrap();
    }
    let stats = fleet.servers.iter().map(|server| server.peer.protocols.stats());
    assert_even(&stats.map(|stats| stats.served["watch/1"].ok as u32).collect::<Vec<_>>());
}

#[tokio::test(start_paused = true)]
async fn healthy_slow_calls_run_once_beside_quick_ones() {
    let fleet = plain(5).await;
    let call = |service: &ServiceClient, number| match number % 10 {
        0 => service.call(Report::Work(5 * SECOND)),
        _ => service.call(Get::Work(MS)),
    };
    assert_eq!(load(&fleet, 300, 100 * MS, call).await.len(), 300);
    assert_eq!(fleet.take_runs().iter().sum::<u32>(), 300);
}

#[tokio::test(start_paused = true)]
async fn hedging_can_be_set_and_switched_off() {
    let cases = [
        (Hedging::Auto, Some(SECOND)),
        (Hedging::After(200 * MS), Some(200 * MS)),
        (Hedging::After(Duration::ZERO), Some(Duration::ZERO)),
        (Hedging::After(Duration::MAX), None),
        (Hedging::Off, None),
    ];
    for (hedging, delay) in cases {
        let fleet = Fleet::start(1, &[A, B], &[A], [256; 2]).await;
        let caller = &fleet.callers[0];
        caller.service.call(Get::Work(MS)).await.unwrap();
        fleet.servers[0].set_fault(Some(Fault::Stuck));
        let start = Instant::now();
        let result = caller.service.call(Get::Work(MS)).hedging(hedging).await;
        let time = start.elapsed();
        assert_eq!(result.ok(), delay.map(|_| 1), "{hedging:?}");
        assert!(delay.is_none_or(|delay| (delay..delay + 50 * MS).contains(&time)), "{time:?}");
        assert_eq!(caller.stats(Get::NAME).hedges, u64::from(delay.is_some()), "{hedging:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn the_first_call_gets_past_a_stuck_server_only_if_it_is_idempotent() {
    let fleet = Fleet::start(1, &[A, B], &[A, A], [256; 2]).await;
    fleet.servers[0].set_fault(Some(Fault::Stuck));
    assert_eq!(fleet.callers[0].service.call(Get::Work(MS)).await, Ok(1));
    let call = fleet.callers[1].service.call(Quick::Work(MS)).hedging(Hedging::After(MS));
    assert_eq!(call.await.unwrap_err().kind(), Some(ErrorKind::Timeout));
}

#[tokio::test(start_paused = true)]
async fn a_long_poll_changes_no_share() {
    // The calls overlap, or follow one another.
    for gap in [5 * MS, 100 * MS] {
        let fleet = plain(3).await;
        let service = &fleet.callers[0].service;
        let mut polls = JoinSet::new();
        let long = 1000 * SECOND;
        polls.spawn(service.call(Job::<true, false>::Work(long)).timeout(long).into_future());
        polls.spawn(service.call(Quick::Work(long)).timeout(long).into_future());
        pause(2 * SECOND).await;
        fleet.take_runs();
        work(&fleet, 450, gap, 50 * MS).await;
        assert_even(&fleet.take_runs());
    }
}

#[tokio::test(start_paused = true)]
async fn tiny_deadlines_leave_no_member_out() {
    let fleet = Fleet::start(1, &[A, B], &[A], [256; 2]).await;
    let hasty = |service: &ServiceClient, _| service.call(Quick::Work(50 * MS)).timeout(5 * MS);
    for _ in 0..2 {
        assert!(load(&fleet, 20, 10 * MS, hasty).await.is_empty());
        work(&fleet, 20, 10 * MS, 50 * MS).await;
    }
    assert_eq!(fleet.take_runs()[1], 0);
    assert_eq!(fleet.callers[0].stats(Quick::NAME).left_out, 0);
}

#[tokio::test(start_paused = true)]
async fn a_caller_counts_each_call_once_by_its_protocol() {
    let fleet = plain(2).await;
    let caller = &fleet.callers[0];
    caller.peer.protocols.call(fleet.servers[0].peer.id, Quick::Work(SECOND)).await.unwrap();
    caller.service.call(Quick::Missing).await.unwrap_err();
    caller.service.call(Quick::Work(SECOND)).timeout(100 * MS).await.unwrap_err();
    tokio::time::timeout(MS, caller.service.call(Quick::Work(SECOND))).await.unwrap_err();
    let stats = caller.stats(Quick::NAME);
    assert_eq!((stats.ok, stats.failed, stats.cancelled, stats.latency.count()), (1, 1, 1, 3));
    assert_eq!(stats.errors, [(ErrorKind::Timeout, 1)].into());
    assert!(stats.latency.max() >= SECOND);

    caller.service.open("missing/1").await.unwrap_err();
    let stats = caller.stats("missing/1");
    assert_eq!(
        (stats.errors[&ErrorKind::UnknownProtocol], stats.retries, stats.left_out),
        (1, 1, 2)
    );
}
