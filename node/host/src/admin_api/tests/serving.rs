//! Clients that serve protocols, and that call services and owners.

use bytes::Bytes;
use rumormill_protocol::{CallError, ErrorKind, Protocol};
use rumormill_state::Placement;
use rumormill_testkit::{soon, until};
use serde_json::Value;
use tokio::task::{JoinHandle, JoinSet};

use super::{DEADLINE, Fixture, event};
use crate::{
    admin::Lines,
    admin_api::{
        limit::{MAX_CALLS, MAX_STREAMS},
        served::{Offer, Served},
    },
};

impl Fixture {
    pub(super) async fn serve(&self, query: &str) -> Lines {
        self.client.post_and_follow(&format!("/serve?{query}"), "").await.unwrap()
    }

    /// Has the first peer call the node.
    pub(super) fn call(&self, request: &'static [u8]) -> JoinHandle<Result<Bytes, CallError>> {
        let call = self.peers[0].call_bytes(self.node.id(), "a/1", request).timeout(DEADLINE);
        tokio::spawn(call.into_future())
    }

    pub(super) async fn reply(&self, call: &Value, status: &str, body: &'static str) {
        let path = format!("/reply?id={}&status={status}", call["id"]);
        self.client.post(&path, body).await.unwrap();
    }
}

/// Returns the next event that is no heartbeat.
pub(super) async fn next(lines: &mut Lines) -> Value {
    let next = async {
        loop {
            let event = event(lines.next().await.unwrap());
            if event["event"] != "heartbeat" {
                return event;
            }
        }
    };
    soon(next).await
}

#[tokio::test]
async fn each_status_of_a_reply_reaches_the_caller() {
    let fixture = Fixture::with(1).await;
    let mut calls = fixture.serve("protocol=a/1").await;
    for (status, kind) in [
        ("ok", None),
        ("error", None),
        ("aborted", Some(ErrorKind::InvalidReply)),
        ("invalid_request", Some(ErrorKind::InvalidRequest)),
        ("unavailable", Some(ErrorKind::Unavailable)),
    ] {
        let result = fixture.call(b"\xff");
        let call = next(&mut calls).await;
        assert_eq!(call["from"], fixture.peers[0].id().to_string());
        assert_eq!(call["payload"]["base64"], "/w==");
        fixture.reply(&call, status, "why").await;
        match result.await.unwrap() {
            Ok(reply) => assert!(status == "ok" && reply == "why"),
            Err(CallError::Failed(error)) => assert!(status == "error" && error == "why"),
            Err(error) => assert!(error.kind() == kind && error.to_string().ends_with("why")),
        }
        assert_eq!(fixture.refused("POST", &format!("/reply?id={}", call["id"]), "").await.0, 404);
    }
    let result = fixture.call(b"");
    let path = format!("/reply?id={}", next(&mut calls).await["id"]);
    assert_eq!(fixture.refused("POST", &path, &"x".repeat(100_000)).await.0, 413);
    assert!(result.await.unwrap().unwrap_err().to_string().contains("more than 65536 bytes"));
}

#[tokio::test]
async fn a_client_that_disconnects_fails_only_the_calls_that_it_has_taken() {
    let fixture = Fixture::with(1).await;
    let mut calls = fixture.serve("protocol=a/1&concurrency=1").await;
    assert_eq!(fixture.refused("POST", "/serve?protocol=a/1", "").await.0, 409);
    assert_eq!(fixture.refused("POST", "/serve?protocol=b/1", "uptime").await.0, 400);
    let taken = fixture.call(b"");
    next(&mut calls).await;
    let queued = fixture.call(b"");
    until(|| fixture.node.prometheus().contains("queued{protocol=\"a/1\"} 1")).await;
    fixture.assert_healthy_call().await;
    drop(calls);
    assert_eq!(taken.await.unwrap().unwrap_err().kind(), Some(ErrorKind::Panicked));
    assert_eq!(queued.await.unwrap().unwrap_err().kind(), Some(ErrorKind::Unavailable));
    fixture.serve("protocol=a/1").await;
}

#[tokio::test]
async fn a_client_that_stops_finishes_its_calls_beside_its_successor() {
    let fixture = Fixture::with(1).await;
    let mut old = fixture.serve("protocol=a/1").await;
    let result = fixture.call(b"");
    let call = next(&mut old).await;
    fixture.client.post("/stop-serving?protocol=a/1", "").await.unwrap();
    let mut new = fixture.serve("protocol=a/1").await;
    fixture.reply(&call, "ok", "old").await;
    assert_eq!(result.await.unwrap().unwrap(), "old");
    assert_eq!(next(&mut old).await["reason"], "the protocol is served no longer");
    assert_eq!(old.next().await, None);
    let result = fixture.call(b"");
    fixture.reply(&next(&mut new).await, "ok", "new").await;
    assert_eq!(result.await.unwrap().unwrap(), "new");

    fixture.node.serve(Protocol::bytes("own/1", (), async |(), _, it| Ok(it))).unwrap();
    assert_eq!(fixture.refused("POST", "/stop-serving?protocol=own/1", "").await.0, 404);
}

#[tokio::test(start_paused = true)]
async fn calls_without_a_reply_leave_nothing_behind_and_ids_differ_between_starts() {
    let node = super::builder().start().await.unwrap();
    let mut first_ids = Vec::new();
    for served in [Served::new(), Served::new()] {
        let offer = Offer { protocol: "a/1".into(), concurrency: 16, ..Offer::default() };
        let mut server = served.serve(&node, offer).unwrap();
        for number in 0..100 {
            let call = node.call_bytes(node.id(), "a/1", "").into_future();
            let (result, call) = tokio::join!(call, server.next());
            assert_eq!(result.unwrap_err().kind(), Some(ErrorKind::Timeout));
            assert!(served.open_calls() <= 2);
            first_ids.extend((number == 0).then(|| call.unwrap().id));
        }
    }
    assert_ne!(first_ids[0], first_ids[1]);
}

#[tokio::test]
async fn slow_calls_and_many_subscribers_do_not_lock_out_the_operator() {
    let fixture = Fixture::with(0).await;
    let mut calls = fixture.serve("protocol=a/1&concurrency=1024").await;
    let mut subscribers = Vec::new();
    for _ in 1..MAX_STREAMS {
        subscribers.push(fixture.client.follow("/events?topic=a").await.unwrap());
    }
    assert_eq!(fixture.refused("GET", "/watch", "").await.0, 503);
    let path = format!("/call?to={}&protocol=a/1&deadline=10m", fixture.node.id());
    let mut slow = JoinSet::new();
    for _ in 0..MAX_CALLS {
        let client = fixture.client.clone().with_deadline(10 * DEADLINE);
        let path = path.clone();
        slow.spawn(async move { client.post(&path, "").await });
    }
    let mut last = Value::Null;
    for _ in 0..MAX_CALLS {
        last = next(&mut calls).await;
    }
    assert_eq!(fixture.refused("POST", &path, "").await.0, 503);
    fixture.assert_healthy_call().await;
    fixture.client.follow("/events").await.unwrap();
    for path in ["/broadcast?topic=a", "/drain"] {
        fixture.client.post(path, "").await.unwrap();
    }
    assert_eq!(fixture.refused("POST", "/forget?node=none", "").await.0, 404);
    fixture.reply(&last, "ok", "done").await;
    assert_eq!(slow.join_next().await.unwrap().unwrap().unwrap(), "done");
}

#[tokio::test]
async fn a_call_goes_to_a_service_or_to_the_owner_of_a_key() {
    let fixture = Fixture::with(2).await;
    for peer in &fixture.peers {
        let name = Bytes::from(peer.name().to_string());
        peer.serve(Protocol::bytes("name/1", name, async |name, _, _| Ok(name))).unwrap();
        peer.state().set_tag("city", &format!("New {}", peer.name())).unwrap();
    }
    let with_city = "city".parse().unwrap();
    soon(fixture.node.state().wait_for(|view| view.select(&with_city).len() == 2)).await;
    let call = async |query: &str| {
        let path = format!("/call?protocol=name/1&deadline=1m&{query}");
        fixture.client.post(&path, "").await.unwrap()
    };
    assert_eq!(call("among=city%3DNew+member+1").await, "member 1");
    assert_eq!(call("to=member+0").await, "member 0");
    let owners = fixture.node.owners(Placement::new("my towns").among(with_city).partitions(7));
    let ownership = soon(owners.wait_for(|it| !it.owners("").is_empty())).await.unwrap();
    for number in 0..20 {
        let owner = ownership.owners(format!("New Town {number}"))[0];
        let name = fixture.peers.iter().find(|peer| peer.id() == owner).unwrap().name();
        let key = format!("placement=my+towns&key=New+Town+{number}");
        // Other rules under the same name must not replace those of the program.
        assert_eq!(call(&format!("{key}&among=city%3DNew+member+1")).await, "member 1");
        assert_eq!(call(&key).await, *name);
        let shown = fixture.client.get_json(&format!("/owners?{key}")).await.unwrap();
        assert_eq!(shown["owners"][0]["name"], *name);
    }
    let none = fixture.refused("POST", "/call?protocol=name/1&deadline=1ms&among=a", "").await;
    assert!(none.0 == 503 && none.1.contains("at the service 'a' failed"), "{none:?}");
}

#[cfg(unix)]
#[tokio::test]
async fn the_error_of_a_handler_arrives_whole() {
    use serde_json::json;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    let fixture = Fixture::with(0).await;
    fixture.node.serve(Protocol::bytes("a/1", (), async |(), _, request| Err(request))).unwrap();
    let body = "x".repeat(5000);
    let request = format!(
        "POST /call?protocol=a/1&among=&deadline=1m HTTP/1.1\r\nContent-Length: 5000\r\n\r\n{body}"
    );
    let mut stream = tokio::net::UnixStream::connect(&fixture.socket).await.unwrap();
    stream.write_all(request.as_bytes()).await.unwrap();
    stream.shutdown().await.unwrap();
    let mut response = String::new();
    stream.read_to_string(&mut response).await.unwrap();
    let error: Value = serde_json::from_str(response.lines().last().unwrap()).unwrap();
    let fields = json!([error["kind"], error["may_have_run"], error["payload"]["text"]]);
    assert_eq!(fields, json!(["failed", true, body]));
    let escaped = "\0".repeat(20_000);
    let long = fixture.refused("POST", "/call?protocol=a/1&among=&deadline=1m", &escaped);
    assert_eq!(long.await.0, 422, "a client reads at most 64 KiB of an error");
}
