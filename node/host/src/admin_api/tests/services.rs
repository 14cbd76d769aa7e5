//! Services that have several workers, stop, crash, or outlast their node.

use std::time::Duration;

use rumormill_protocol::{ErrorKind, Forwarded};
use rumormill_state::{Placement, Readiness};
use rumormill_testkit::{soon, until};
use serde_json::{Value, json};
use tokio::{
    task::JoinHandle,
    time::{Instant, sleep_until},
};

use super::{DEADLINE, Fixture, builder, limits::quick, serving::next};
use crate::{
    admin::{AdminAddr, Client, ClientError},
    admin_api::{
        member_watch::MemberWatch,
        served::{Offer, Reporter, Served},
        synced_members::DISCOVERY_TIMEOUT,
    },
};

impl Fixture {
    fn is_ready(&self) -> bool {
        self.node.state().local().readiness() == Readiness::Ready
    }

    async fn join(&self, other: &Self) {
        let addr =
            other.node.endpoint().listen(&"tcp://127.0.0.1:0".parse().unwrap()).await.unwrap();
        self.node.gossip().join(&addr).await.unwrap();
        until(|| self.node.service(Default::default()).members().len() == 2).await;
    }

    /// Has a client of the API call a member.
    fn post_call(&self, query: &str) -> JoinHandle<Result<Value, ClientError>> {
        let client = self.client.clone();
        let path = format!("/call?protocol=a/1&deadline=1m&{query}");
        tokio::spawn(async move { client.post_json(&path, "").await })
    }
}

#[tokio::test]
async fn workers_share_the_calls_and_each_stops_alone() {
    let fixture = Fixture::with(1).await;
    let mut one = fixture.serve("protocol=a/1&concurrency=1&worker=1").await;
    let mut two = fixture.serve("protocol=a/1&concurrency=1&worker=2").await;
    for query in ["", "worker=1", &format!("worker=3&from={}", fixture.node.id())] {
        assert_eq!(
            fixture.refused("POST", &format!("/serve?protocol=a/1&{query}"), "").await.0,
            409
        );
    }
    assert_eq!(fixture.refused("POST", "/stop-serving?protocol=a/1", "").await.0, 404);
    let results = [b"1", b"2", b"3"].map(|request| fixture.call(request));
    let taken = [next(&mut one).await, next(&mut two).await];
    until(|| fixture.node.prometheus().contains("queued{protocol=\"a/1\"} 1")).await;
    fixture.assert_healthy_call().await;
    fixture.client.post("/stop-serving?protocol=a/1&worker=1", "").await.unwrap();
    for call in &taken {
        fixture.reply(call, "ok", "").await;
    }
    assert_eq!(next(&mut one).await["reason"], "the protocol is served no longer");
    fixture.reply(&next(&mut two).await, "ok", "").await;
    for result in results {
        result.await.unwrap().unwrap();
    }
}

#[tokio::test]
async fn the_calls_of_a_stopped_worker_neither_take_nor_add_to_the_room_of_its_successor() {
    let fixture = Fixture::with(1).await;
    let mut old = fixture.serve("protocol=a/1&concurrency=1&worker=old").await;
    let result = fixture.call(b"");
    let long = next(&mut old).await;
    let mut new = fixture.serve("protocol=a/1&concurrency=1&worker=new").await;
    fixture.client.post("/stop-serving?protocol=a/1&worker=old", "").await.unwrap();
    let _results = [fixture.call(b""), fixture.call(b"")];
    next(&mut new).await;
    fixture.reply(&long, "ok", "").await;
    result.await.unwrap().unwrap();
    until(|| fixture.node.prometheus().contains("queued{protocol=\"a/1\"} 1")).await;
}

#[tokio::test(start_paused = true)]
async fn a_node_that_waits_for_workers_says_so_and_lets_callers_fall_back_to_its_version() {
    let node = builder().set("node.health_ttl", "1h").start().await.unwrap();
    let error = async |name| node.call_bytes(node.id(), name, "").await.unwrap_err();
    let offer = Offer { protocol: "a/1".into(), concurrency: 1, ..Offer::default() };
    let _worker = Served::new().serve(&node, offer).unwrap();
    assert_eq!(error("a/2").await.kind(), Some(ErrorKind::UnknownProtocol));
    let other = error("b/1").await;
    assert!(other.is_leaving() && other.to_string().contains("no worker"), "{other}");
}

#[tokio::test(start_paused = true)]
async fn a_call_to_an_owner_waits_for_its_first_worker_and_outlasts_one_crash() {
    let node = builder().set("node.health_ttl", "1h").start().await.unwrap();
    let served = Served::new();
    let second = Duration::from_secs(1);
    sleep_until(Instant::now() + 100 * second).await;
    served.report_health(&node, Reporter::Other, 3600 * second);
    let owners = node.owners(Placement::new("a").partitions(1));
    let call = |name| owners.call_bytes("key", name, "").idempotent(true).timeout(DEADLINE);
    node.serve(quick("healthy/1")).unwrap();
    for expected in [Ok(()), Err(Some(ErrorKind::Panicked))] {
        let result = tokio::spawn(call("a/1").into_future());
        for replies in [false, expected.is_ok()] {
            sleep_until(Instant::now() + 5 * second).await;
            call("healthy/1").timeout(second / 4).await.unwrap();
            let offer = Offer { protocol: "a/1".into(), concurrency: 1, ..Offer::default() };
            let mut worker = served.serve(&node, offer).unwrap();
            let id = soon(worker.next()).await.unwrap().id;
            if replies {
                served.take_call(id).unwrap().send(Forwarded::Reply("".into())).unwrap();
            }
        }
        assert_eq!(result.await.unwrap().map(drop).map_err(|error| error.kind()), expected);
    }
    assert_eq!(call("typo/1").await.unwrap_err().kind(), Some(ErrorKind::UnknownProtocol));
}

#[tokio::test]
async fn an_idle_worker_is_preferred_to_one_that_has_missed_a_deadline() {
    let fixture = Fixture::with(1).await;
    let mut hung = fixture.serve("protocol=a/1&worker=1").await;
    let path = format!("/call?protocol=a/1&deadline=2s&to={}", fixture.node.id());
    assert_eq!(fixture.refused("POST", &format!("{path}&idempotent=true"), "").await.0, 400);
    assert_eq!(fixture.refused("POST", &path, "").await.0, 504);
    next(&mut hung).await;
    let mut working = fixture.serve("protocol=a/1&worker=2").await;
    for _ in 0..20 {
        let result = fixture.call(b"");
        fixture.reply(&next(&mut working).await, "ok", "").await;
        result.await.unwrap().unwrap();
    }
}

#[tokio::test]
async fn a_report_of_health_ends_with_its_own_service() {
    let fixture = Fixture::with(1).await;
    for (reporter, after_first, after_both) in
        [("", true, false), ("protocol=a/1", false, false), ("protocol=", true, true)]
    {
        let crashing = fixture.serve("protocol=a/1").await;
        let _stopping = fixture.serve("protocol=b/1").await;
        fixture.client.post(&format!("/health?ttl=1h&{reporter}"), "").await.unwrap();
        assert!(fixture.is_ready());
        drop(crashing);
        let mut error = fixture.call(b"").await.unwrap().unwrap_err();
        while !error.is_leaving() && error.kind() != Some(ErrorKind::UnknownProtocol) {
            error = fixture.call(b"").await.unwrap().unwrap_err();
        }
        assert!(error.is_leaving(), "{error}");
        assert_eq!(fixture.is_ready(), after_first, "{reporter}");
        fixture.client.post("/stop-serving?protocol=b/1", "").await.unwrap();
        assert_eq!(fixture.is_ready(), after_both, "{reporter}");
    }
}

#[tokio::test]
async fn each_way_to_report_a_failure_is_understood() {
    let fixture = Fixture::with(0).await;
    for (query, body) in [("healthy=False", ""), ("", r#"{"healthy":false}"#), ("protocol=a/1", "")]
    {
        fixture.client.post("/health?ttl=1h&healthy=True", "{}").await.unwrap();
        assert!(fixture.is_ready());
        fixture.client.post(&format!("/health?ttl=1h&{query}"), body).await.unwrap();
        assert!(!fixture.is_ready(), "{query} {body}");
    }
}

#[tokio::test]
async fn an_idempotent_call_outlasts_the_crash_of_its_service_and_keeps_its_metadata() {
    let fixture = Fixture::with(0).await;
    let mut calls = fixture.serve("protocol=a/1").await;
    let result = fixture.post_call("among=&idempotent=true&metadata.tenant=A+%26+B");
    let other = Fixture::with(0).await;
    let mut other_calls = other.serve("protocol=a/1").await;
    assert_eq!(next(&mut calls).await["metadata"], json!({ "tenant": "A & B" }));
    fixture.join(&other).await;
    drop(calls);
    let repeated = next(&mut other_calls).await;
    assert_eq!(repeated["metadata"]["tenant"], "A & B");
    other.reply(&repeated, "ok", "7").await;
    assert_eq!(result.await.unwrap().unwrap(), 7);
}

#[tokio::test]
async fn a_leave_waits_for_the_open_calls_of_clients_and_takes_new_ones_meanwhile() {
    let mut fixture = Fixture::with(0).await;
    // The server of a fixture stands beside its node, and takes no part in the leave.
    let socket = fixture.socket.with_extension("own");
    let node = builder().set("admin.socket", socket.display()).set("leave.deadline", "1m");
    fixture.node = node.start().await.unwrap();
    fixture.client = Client::new(AdminAddr::Socket(socket)).with_deadline(DEADLINE);
    let other = Fixture::with(0).await;
    fixture.join(&other).await;
    let mut calls = other.serve("protocol=a/1").await;
    other.node.serve(quick("healthy/1")).unwrap();
    let to = format!("to={}", other.node.id());
    let result = fixture.post_call(&to);
    let call = next(&mut calls).await;
    let reply = async {
        let healthy = format!("/call?protocol=healthy/1&deadline=1m&{to}");
        fixture.client.post(&healthy, "").await.unwrap();
        let late = fixture.post_call(&to);
        other.reply(&next(&mut calls).await, "ok", "8").await;
        assert_eq!(late.await.unwrap().unwrap(), 8);
        other.reply(&call, "ok", "7").await;
    };
    tokio::join!(biased; fixture.node.leave(), reply);
    assert_eq!(result.await.unwrap().unwrap(), 7);
}

#[tokio::test(start_paused = true)]
async fn a_list_is_provisional_for_a_bounded_time_and_has_the_last_degraded_member() {
    let node = builder().readiness(Readiness::Degraded).start().await.unwrap();
    let start = Instant::now();
    let mut watch = MemberWatch::new(&node, Default::default(), start + DISCOVERY_TIMEOUT);
    for expected in [(true, 0), (false, 20)] {
        let list = soon(watch.next()).await.unwrap();
        assert_eq!(((list.alone, start.elapsed().as_secs()), list.members.len()), (expected, 1));
    }
}
