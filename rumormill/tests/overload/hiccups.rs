//! Bursts, pauses and slow handlers on links of 1 Gbit/s, which are no overload.

use std::{collections::BTreeMap, time::Duration};

use rumormill::{Node, NodeBuilder, Protocol, protocol::ErrorKind};
use tokio::{
    task::JoinSet,
    time::{Instant, sleep_until},
};

use super::{MS, Net, Path, SECOND, pause};

/// Starts nodes that serve `put/1`, and whose conns hold as much as a socket of Linux.
async fn start(size: usize, round_trip_ms: u32) -> Net {
    let put = || Protocol::bytes("put/1", (), async |(), _, _| Ok("".into()));
    let steps = |node: NodeBuilder| node.set("transports.mem.window", 4 << 20).serve(put());
    Net::start(size, Path::new(1_000_000, round_trip_ms), steps).await
}

/// Makes calls at once, all of which have to succeed. Returns their time.
async fn burst(from: &Node, to: &Node, count: usize, len: usize) -> Duration {
    let start = Instant::now();
    let call = |_| from.call_bytes(to.id(), "put/1", vec![0; len]).into_future();
    for reply in (0..count).map(call).collect::<JoinSet<_>>().join_all().await {
        reply.unwrap();
    }
    start.elapsed()
}

async fn stutter(net: &Net, count: usize, paused: Duration, running: Duration) {
    for _ in 0..count {
        net.cluster.pause("n0");
        pause(paused).await;
        net.cluster.resume("n0");
        pause(running).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_burst_takes_one_round_trip_after_an_idle_time_after_pauses_and_beside_a_dead_host() {
    let mut net = start(3, 80).await;
    let [server, caller, dead] = [0, 1, 2].map(|index| net.nodes[index].clone());
    let time = async || {
        pause(3 * SECOND).await;
        burst(&caller, &server, 200, 2000).await
    };
    time().await;
    time().await;
    assert!(time().await < 120 * MS, "after an idle time");

    let trickle = async {
        for _ in 0..100 {
            tokio::spawn(caller.call_bytes(server.id(), "put/1", [0; 500]).into_future());
            pause(20 * MS).await;
        }
    };
    tokio::join!(trickle, stutter(&net, 2, 700 * MS, 100 * MS));
    assert!(time().await < 120 * MS, "after pauses");

    tokio::join!(stutter(&net, 1, 2 * SECOND, SECOND), burst(&caller, &server, 1, 500));
    assert!(time().await < 120 * MS, "after a pause that replaces the stream");

    burst(&caller, &dead, 1, 30_000).await;
    net.cluster.power_off("n2").await;
    caller.call_bytes(dead.id(), "put/1", [0; 3000]).await.unwrap_err();
    assert!(time().await < 120 * MS, "beside a dead host");
}

#[tokio::test(start_paused = true)]
async fn a_receiver_that_is_slow_for_a_second_serves_a_whole_burst() {
    let net = start(2, 30).await;
    burst(&net.nodes[1], &net.nodes[0], 1, 0).await;
    tokio::join!(
        stutter(&net, 5, 200 * MS, 25 * MS),
        burst(&net.nodes[1], &net.nodes[0], 1000, 6000)
    );
}

#[tokio::test(start_paused = true)]
async fn a_database_that_hangs_fails_no_call() {
    let net = start(2, 2).await;
    let work = Protocol::bytes("work/1", Instant::now() + 2 * SECOND, async |until, _, bytes| {
        sleep_until(until).await;
        pause(20 * MS).await;
        Ok(bytes)
    });
    net.nodes[0].protocols().serve(work).unwrap();
    let mut calls = JoinSet::new();
    for _ in 0..250 {
        for _ in 0..25 {
            calls.spawn(net.nodes[1].call_bytes(net.nodes[0].id(), "work/1", "").into_future());
        }
        pause(10 * MS).await;
    }
    assert!(calls.join_all().await.iter().all(Result::is_ok));
}

#[tokio::test(start_paused = true)]
async fn short_messages_wait_for_a_paused_receiver() {
    let net = start(2, 2).await;
    net.cluster.pause("n0");
    for _ in 0..10_000 {
        net.nodes[1].send(net.nodes[0].id(), vec![0; 200]).unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn refusals_pass_a_full_outbox_and_name_the_handlers() {
    let work = || {
        let handler = async |(), _, bytes| {
            pause(5 * SECOND).await;
            Ok(bytes)
        };
        Protocol::bytes("work/1", (), handler).concurrency(1).queue(0)
    };
    let mut net = start(1, 2).await;
    let steps = |node: NodeBuilder| node.set("endpoint.outbox.messages", 4).serve(work());
    let server = net.cluster.start_with("server", steps).await.unwrap();
    net.cluster.converged().await;
    let call = |_| net.nodes[0].call_bytes(server.id(), "work/1", "").into_future();
    let mut kinds = BTreeMap::<_, usize>::new();
    for error in (0..5000)
        .map(call)
        .collect::<JoinSet<_>>()
        .join_all()
        .await
        .into_iter()
        .filter_map(Result::err)
    {
        assert!(error.to_string().contains("the queue for its handlers"), "{error}");
        *kinds.entry(error.kind()).or_default() += 1;
    }
    assert_eq!(kinds, [(Some(ErrorKind::Busy), 4999)].into());
}

#[tokio::test(start_paused = true)]
async fn an_outage_is_not_taken_for_a_wrong_mtu() {
    let net = start(2, 2).await;
    let [server, caller] = [&net.nodes[0], &net.nodes[1]];
    let topic = caller.topic("news").unwrap();
    for step in 0..100 {
        match step {
            10 => net.cluster.partition(&["n0"]),
            70 => net.cluster.heal(),
            _ => (),
        }
        // Calls and topics have a stream each.
        tokio::spawn(caller.call_bytes(server.id(), "put/1", [0; 2000]).into_future());
        topic.publish(vec![0; 2000]).await.unwrap();
        pause(200 * MS).await;
        assert!(
            caller.endpoint().peer_status(server.id()).is_none_or(|peer| !peer.drops_long_packets)
        );
    }
}
