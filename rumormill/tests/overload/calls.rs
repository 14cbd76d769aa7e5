//! More calls than a link or the handlers can serve.

use std::{num::NonZeroU64, time::Duration};

use rumormill::{Node, NodeBuilder, Protocol, protocol::ErrorKind, testing::Link};
use rumormill_testkit::rows;
use tokio::{
    task::JoinSet,
    time::{Instant, sleep_until},
};

use super::{MS, Net, Path, SECOND, pause};

/// The lengths of a call's request and reply, and the time of its handler.
#[derive(Clone, Copy, Debug, Default)]
struct Work {
    request: usize,
    reply: usize,
    time: Duration,
}

/// When a call began and ended, from the beginning of the load.
#[derive(Debug)]
struct Outcome {
    began: Duration,
    ended: Duration,
    error: Option<(ErrorKind, String)>,
}

const CONCURRENCY: usize = 32;
/// The default timeout of a call.
const TIMEOUT: Duration = Duration::from_secs(10);

fn protocol(name: &str, work: Work) -> Protocol {
    let handler = async |work: Work, _, _| {
        pause(work.time).await;
        Ok(vec![0; work.reply].into())
    };
    Protocol::bytes(name, work, handler).concurrency(CONCURRENCY)
}

fn echo() -> Protocol {
    Protocol::bytes("echo/1", (), async |(), _, request| Ok(request))
}

/// Offers a multiple of the capacity for 36 s, of which the last 21 count, and then half of the capacity.
async fn overload(path: Path, work: Work, load: f64) {
    let net = Net::start(3, path, |node| node.serve(protocol("work/1", work))).await;
    let len = work.request.max(work.reply);
    let transfer = Duration::from_secs_f64(len as f64 / path.bytes_per_second());
    let step = transfer.max(work.time / CONCURRENCY as u32);
    let measured = 15 * SECOND..36 * SECOND;
    let start = Instant::now();
    let mut calls = JoinSet::new();
    let mut began = Duration::ZERO;
    while began < measured.end + TIMEOUT + 5 * SECOND {
        sleep_until(start + began).await;
        let call = net.nodes[1].call_bytes(net.nodes[0].id(), "work/1", vec![0; work.request]);
        calls.spawn(async move {
            let error = call.await.err();
            let error = error.map(|error| (error.kind().unwrap(), error.to_string()));
            Outcome { began, ended: start.elapsed(), error }
        });
        began += step.div_f64(if began < measured.end { load } else { 0.5 });
    }
    let calls = calls.join_all().await;

    let succeeded =
        calls.iter().filter(|call| call.error.is_none() && measured.contains(&call.ended));
    let share = (step * succeeded.count() as u32).div_duration_f64(measured.end - measured.start);
    let normal = work.time + transfer * 5 / 2 + path.round_trip + 200 * MS;
    let abnormal =
        calls.iter().filter(|call| call.error.is_some() || call.ended - call.began > normal);
    let recovery = abnormal.map(|call| call.began).max().unwrap().saturating_sub(measured.end);
    eprintln!(
        "{path:?} {work:?} at {load}: share={share:.2} recovery={:.1}",
        recovery.as_secs_f64()
    );
    assert!(share >= 0.8 && recovery <= TIMEOUT + 2 * SECOND);
    let queue = match work {
        Work { request: 1.., .. } => "the send queue of this node",
        Work { reply: 1.., .. } => "its send queue",
        _ => "the queue for its handlers",
    };
    for call in calls.iter().filter(|call| call.began >= measured.start) {
        let Some((kind, text)) = &call.error else { continue };
        assert!(*kind == ErrorKind::Busy && text.contains(queue), "{call:?}");
    }
    net.assert_no_member_was_dropped();
}

#[tokio::test(start_paused = true)]
async fn requests_beyond_the_link_are_refused() {
    for (kbit, request, load) in rows(
        [(10_000, 1_000_000, 2.0)],
        [(2000, 16_000, 10.0), (1000, 60_000, 10.0), (1000, 500_000, 10.0)],
    ) {
        overload(Path::new(kbit, 30), Work { request, ..Work::default() }, load).await;
    }
    for request in rows([60_000], [4000]) {
        overload(Path::new(1000, 30).with_datagrams(), Work { request, ..Work::default() }, 2.0)
            .await;
    }
}

#[tokio::test(start_paused = true)]
async fn calls_whose_replies_exceed_the_link_are_refused() {
    for (kbit, reply, millis, load) in rows(
        [(10_000, 1_000_000, 0, 2.0)],
        [
            (2000, 16_000, 0, 10.0),
            (2000, 16_000, 1000, 2.0),
            (1000, 60_000, 5, 10.0),
            (1000, 4000, 0, 10.0),
        ],
    ) {
        overload(Path::new(kbit, 30), Work { reply, time: millis * MS, request: 0 }, load).await;
    }
}

#[tokio::test(start_paused = true)]
async fn calls_beyond_the_handlers_are_refused() {
    for (millis, load) in rows([(3500, 2.0)], [(1000, 2.0), (3500, 10.0)]) {
        overload(Path::new(100_000, 2), Work { time: millis * MS, ..Work::default() }, load).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_burst_that_can_meet_its_deadline_is_not_refused() {
    for (path, count) in [(Path::new(10_000, 30), 75), (Path::new(100_000, 250), 400)] {
        let net = Net::start(2, path, |node| node.serve(protocol("work/1", Work::default()))).await;
        let call = |_| {
            net.nodes[1].call_bytes(net.nodes[0].id(), "work/1", vec![0; 120_000]).into_future()
        };
        for reply in (0..count).map(call).collect::<JoinSet<_>>().join_all().await {
            reply.unwrap();
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_small_call_passes_the_backlog_of_another_protocol() {
    for (kbit, callers, len) in [(10_000, 64, 60_000), (10_000, 4, 960_000), (2000, 16, 60_000)] {
        let path = Path::new(kbit, 30);
        let serve = |name| protocol(name, Work::default());
        let net =
            Net::start(2, path, |node| node.serve(serve("bulk/1")).serve(serve("vote/1"))).await;
        let server = net.nodes[0].id();
        let mut bulk = JoinSet::new();
        for caller in vec![net.nodes[1].clone(); callers] {
            bulk.spawn(async move {
                while caller.call_bytes(server, "bulk/1", vec![0; len]).await.is_ok() {}
            });
        }
        let mut longest = Duration::ZERO;
        for _ in 0..8 {
            pause(SECOND).await;
            let start = Instant::now();
            net.nodes[1].call_bytes(server, "vote/1", "").await.unwrap();
            longest = longest.max(start.elapsed() - path.round_trip);
        }
        eprintln!("{path:?} beside {callers} of {len}: lag_ms={}", longest.as_millis());
        assert!(longest <= 200 * MS);
        assert!(bulk.try_join_next().is_none(), "a bulk call has failed");
    }
}

#[tokio::test(start_paused = true)]
async fn a_short_call_is_not_refused_for_a_long_one_that_it_passes() {
    let net = Net::start(2, Path::new(1000, 30), |node| node.serve(echo())).await;
    let call = |len| net.nodes[1].call_bytes(net.nodes[0].id(), "echo/1", vec![0; len]);
    let long = tokio::spawn(call(1_200_000).timeout(60 * SECOND).into_future());
    // First the long request is under way, and then its reply.
    for _ in 0..14 {
        pause(SECOND).await;
        call(10).timeout(SECOND).await.unwrap();
    }
    long.await.unwrap().unwrap();
}

#[tokio::test(start_paused = true)]
async fn the_rest_of_an_expired_call_is_not_sent() {
    for (path, len) in
        [(Path::new(1000, 30), 900_000), (Path::new(128, 30).with_datagrams(), 60_000)]
    {
        for (direction, work) in [
            ("in", Work { request: len, ..Work::default() }),
            ("out", Work { reply: len, ..Work::default() }),
        ] {
            let serve = |node: NodeBuilder| node.serve(protocol("work/1", work)).serve(echo());
            let net = Net::start(2, path, serve).await;
            let server = net.nodes[0].id();
            let before = net.bytes(direction);
            let call = net.nodes[1].call_bytes(server, "work/1", vec![0; work.request]);
            assert_eq!(call.timeout(SECOND).await.unwrap_err().kind(), Some(ErrorKind::Timeout));
            pause(10 * SECOND).await;
            let sent = net.bytes(direction) - before;
            assert!(sent < 2.5 * path.bytes_per_second(), "{path:?} {work:?}: {sent} bytes");

            let request: Vec<u8> = (0..len).map(|index| (index % 251) as u8).collect();
            let reply = net.nodes[1].call_bytes(server, "echo/1", &request).timeout(60 * SECOND);
            assert!(reply.await.unwrap() == request);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn timeouts_shorter_than_the_window_keep_the_link_useful() {
    for work in [Work { request: 4000, ..Work::default() }, Work { reply: 4000, ..Work::default() }]
    {
        let net =
            Net::start(2, Path::new(3200, 10), |node| node.serve(protocol("work/1", work))).await;
        let mut calls = JoinSet::new();
        // The link carries one call in 10 ms.
        for number in 0..1600 {
            let call = net.nodes[1].call_bytes(net.nodes[0].id(), "work/1", vec![0; work.request]);
            calls.spawn(async move { call.timeout(120 * MS).await.is_ok() && number >= 600 });
            pause(5 * MS).await;
        }
        let share = calls.join_all().await.into_iter().filter(|is_counted| *is_counted).count()
            as f64
            / 500.0;
        eprintln!("{work:?}: share={share:.2}");
        assert!(share >= 0.8);
    }
}

#[tokio::test(start_paused = true)]
async fn a_loop_that_retries_at_once_lets_the_link_drain() {
    let net =
        Net::start(2, Path::new(1000, 30), |node| node.serve(protocol("work/1", Work::default())))
            .await;
    let server = net.nodes[0].id();
    let retry = |caller: Node| async move {
        for attempt in 0..1000 {
            if caller.call_bytes(server, "work/1", vec![0; 40_000]).await.is_ok() {
                return attempt;
            }
        }
        panic!("the call is always refused");
    };
    let callers: JoinSet<_> = vec![net.nodes[1].clone(); 40].into_iter().map(retry).collect();
    assert!(callers.join_all().await.iter().any(|attempt| *attempt > 0));
}

#[tokio::test(start_paused = true)]
async fn workers_wait_out_a_short_dip_of_the_link() {
    let net = Net::start(2, Path::new(10_000, 30), |node| {
        node.serve(protocol("work/1", Work::default()))
    })
    .await;
    let server = net.nodes[0].id();
    let work = |caller: Node| async move {
        for _ in 0..5 {
            caller.call_bytes(server, "work/1", vec![0; 100_000]).await.unwrap();
        }
    };
    let workers: JoinSet<_> = vec![net.nodes[1].clone(); 16].into_iter().map(work).collect();
    for bandwidth in [125_000, 1_250_000] {
        pause(2 * SECOND).await;
        net.cluster.set_bandwidth("n0", NonZeroU64::new(bandwidth));
    }
    workers.join_all().await;
}

#[tokio::test(start_paused = true)]
async fn a_stall_of_the_handlers_refuses_no_queued_call() {
    let net = Net::start(2, Path::new(100_000, 2), |node| node).await;
    let stalled =
        Protocol::bytes("work/1", Instant::now() + 6 * SECOND, async |until, _, bytes| {
            sleep_until(until).await;
            Ok(bytes)
        });
    net.nodes[0].protocols().serve(stalled.concurrency(CONCURRENCY)).unwrap();
    let call = |_| net.nodes[1].call_bytes(net.nodes[0].id(), "work/1", "").into_future();
    for reply in (0..200).map(call).collect::<JoinSet<_>>().join_all().await {
        reply.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn long_calls_over_datagrams_pass_a_slow_link_that_loses_and_reorders() {
    let path = Path::new(1000, 30).with_datagrams();
    let net = Net::start(3, path, |node| node.serve(echo())).await;
    let link =
        Link { latency: 15 * MS, loss: 0.03, duplicate: 0.05, reorder: 0.1, ..Link::default() };
    net.cluster.network().set_link("n0", "n1", link);
    net.cluster.network().set_link("n1", "n0", link);
    let server = net.nodes[0].id();
    let call = |(caller, len): (Node, u32)| async move {
        for round in 0..4 {
            let request: Vec<u8> = (0..len).map(|index| (index % 251 + round) as u8).collect();
            let reply = caller.call_bytes(server, "echo/1", &request).timeout(60 * SECOND).await;
            assert!(reply.unwrap() == request);
        }
    };
    let callers = vec![net.nodes[1].clone(); 3].into_iter().zip([5000, 21_000, 60_000]);
    callers.map(call).collect::<JoinSet<_>>().join_all().await;
    net.assert_no_member_was_dropped();
}

#[tokio::test(start_paused = true)]
async fn overloaded_handlers_leave_time_for_a_long_path() {
    let work = Work { time: 100 * MS, ..Work::default() };
    let net = Net::start(2, Path::new(100_000, 600), |node| {
        node.serve(protocol("work/1", work).concurrency(2))
    })
    .await;
    let mut calls = JoinSet::new();
    // The handlers serve 100 calls in the last five seconds.
    for number in 0..1000 {
        let call = net.nodes[1].call_bytes(net.nodes[0].id(), "work/1", "").timeout(SECOND);
        calls.spawn(async move { usize::from(call.await.is_ok() && number >= 500) });
        pause(10 * MS).await;
    }
    assert!(calls.join_all().await.into_iter().sum::<usize>() >= 80);
}

#[tokio::test(start_paused = true)]
async fn a_burst_runs_few_handlers_whose_replies_cannot_leave() {
    let get = || Protocol::bytes("get/1", (), async |(), _, _| Ok(vec![0; 16_000].into()));
    let net = Net::start(2, Path::new(2000, 2), |node| node.serve(get())).await;
    let call = |_| net.nodes[1].call_bytes(net.nodes[0].id(), "get/1", "").into_future();
    // Until the link is known to be slow, all that the concurrency allows may start.
    let mut calls: JoinSet<_> = (0..50).map(call).collect();
    pause(10 * MS).await;
    calls.extend((0..350).map(call));
    let errors = calls.join_all().await.into_iter().filter_map(Result::err);
    assert!(errors.filter(|error| error.may_have_run()).count() < 10);
}

#[tokio::test(start_paused = true)]
async fn the_end_of_a_burst_is_refused_while_the_link_carries_earlier_replies() {
    let work = Work { reply: 16_000, time: 5 * MS, request: 0 };
    let net =
        Net::start(2, Path::new(2000, 600), |node| node.serve(protocol("work/1", work))).await;
    let call = |_| net.nodes[1].call_bytes(net.nodes[0].id(), "work/1", "").into_future();
    let replies = (0..400).map(call).collect::<JoinSet<_>>().join_all().await;
    let errors = replies.into_iter().filter_map(Result::err);
    assert!(errors.filter(|error| error.may_have_run()).count() < CONCURRENCY);
}

#[tokio::test(start_paused = true)]
async fn workers_that_always_wait_long_are_served_again_after_a_stall() {
    let net = Net::start(2, Path::new(100_000, 2), |node| node).await;
    let start = Instant::now();
    let stall = start + 12 * SECOND..start + 16 * SECOND;
    let work = Protocol::bytes("work/1", stall, async |stall, _, bytes| {
        if stall.contains(&Instant::now()) {
            sleep_until(stall.end).await;
        }
        pause(100 * MS).await;
        Ok(bytes)
    });
    net.nodes[0].protocols().serve(work.concurrency(1)).unwrap();
    let server = net.nodes[0].id();
    let work = |caller: Node| async move {
        while start.elapsed() < 50 * SECOND {
            let reply = caller.call_bytes(server, "work/1", "").await;
            assert!(reply.is_ok() || start.elapsed() < 26 * SECOND, "{reply:?}");
        }
    };
    // Each call waits for 6 s.
    vec![net.nodes[1].clone(); 60].into_iter().map(work).collect::<JoinSet<_>>().join_all().await;
}

#[tokio::test(start_paused = true)]
async fn replies_that_overload_a_long_path_meet_a_short_timeout() {
    let work = || protocol("work/1", Work { reply: 64_000, ..Work::default() }).concurrency(256);
    let steps = |node: NodeBuilder| node.set("transports.mem.window", 4 << 20).serve(work());
    let net = Net::start(2, Path::new(8000, 300), steps).await;
    let mut calls = JoinSet::new();
    // The link carries 109 replies in the last seven seconds.
    for number in 0..1800 {
        let call = net.nodes[1].call_bytes(net.nodes[0].id(), "work/1", "").timeout(700 * MS);
        calls.spawn(async move { usize::from(call.await.is_ok() && number >= 800) });
        pause(7 * MS).await;
    }
    assert!(calls.join_all().await.into_iter().sum::<usize>() >= 87);
}
