//! Overloads in which callers drop their calls before the deadline, as a timeout layer does.

use std::time::Duration;

use rumormill::{Node, Protocol};
use rumormill_testkit::rows;
use tokio::{
    task::JoinSet,
    time::{Instant, sleep_until, timeout},
};

use super::{MS, Net, Path, SECOND, pause};

const GIVE_UP: Duration = Duration::from_secs(3);

fn work(time: Duration, reply_len: usize) -> Protocol {
    Protocol::bytes("work/1", (), move |(), _, _| async move {
        pause(time).await;
        Ok(vec![0; reply_len].into())
    })
}

#[tokio::test(start_paused = true)]
async fn useful_work_goes_on_and_a_caller_that_waits_longer_is_served() {
    // Each bottleneck passes 40 calls a second.
    for (bottleneck, request_len, protocol) in rows(
        [
            ("handlers", 0, work(400 * MS, 0).concurrency(16)),
            ("requests", 8000, work(Duration::ZERO, 0)),
            ("cancelled handlers", 0, work(100 * MS, 0).concurrency(4).cancel_with_caller()),
            ("replies", 0, work(Duration::ZERO, 8000)),
        ],
        [("requests for slow handlers", 8000, work(SECOND, 0))],
    ) {
        let net = Net::start(2, Path::new(2560, 30), |node| node).await;
        net.nodes[0].serve(protocol).unwrap();
        let mut calls = JoinSet::new();
        for number in 0..1250 {
            let call = net.nodes[1].call_bytes(net.nodes[0].id(), "work/1", vec![0; request_len]);
            let give_up = if number % 50 == 0 { Duration::MAX } else { GIVE_UP };
            calls.spawn(async move {
                let reply = timeout(give_up, call).await.map(Result::unwrap);
                // These are the eight seconds before the last two, in which the queue runs empty.
                u32::from(reply.is_ok() && (625..1125).contains(&number))
            });
            pause(16 * MS).await;
        }
        let share = f64::from(calls.join_all().await.into_iter().sum::<u32>()) / 320.0;
        eprintln!("{bottleneck}: share={share:.2}");
        assert!(share >= 0.8);
    }
}

#[tokio::test(start_paused = true)]
async fn workers_that_have_given_up_in_a_stall_are_all_served_again() {
    let net = Net::start(2, Path::new(100_000, 2), |node| node).await;
    let start = Instant::now();
    let stalled = Protocol::bytes("work/1", start + 4 * SECOND, async |until, _, bytes| {
        sleep_until(until).await;
        pause(100 * MS).await;
        Ok(bytes)
    });
    net.nodes[0].serve(stalled.concurrency(2)).unwrap();
    let server = net.nodes[0].id();
    let work = |caller: Node| async move {
        while start.elapsed() < 25 * SECOND {
            let reply = timeout(GIVE_UP, caller.call_bytes(server, "work/1", "")).await;
            assert!(matches!(reply, Ok(Ok(_))) || start.elapsed() < 14 * SECOND, "{reply:?}");
        }
    };
    // Each call takes 2 s.
    vec![net.nodes[1].clone(); 40].into_iter().map(work).collect::<JoinSet<_>>().join_all().await;
}

#[tokio::test(start_paused = true)]
async fn callers_that_give_up_early_in_a_burst_delay_no_other() {
    let net = Net::start(2, Path::new(100_000, 2), |node| node).await;
    net.nodes[0].serve(work(100 * MS, 0).concurrency(16)).unwrap();
    let mut calls = JoinSet::new();
    // The burst takes 2.3 s, and two thirds of the capacity follow it.
    for number in 0..800 {
        let call = net.nodes[1].call_bytes(net.nodes[0].id(), "work/1", "");
        if number % 10 == 0 {
            calls.spawn(async { _ = timeout(2 * SECOND, call).await });
        } else {
            calls.spawn(async { _ = timeout(2500 * MS, call).await.unwrap().unwrap() });
        }
        if number >= 368 {
            pause(9 * MS).await;
        }
    }
    calls.join_all().await;
}
