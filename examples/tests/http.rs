//! Tests of the example `http`.
#![expect(clippy::unwrap_used, reason = "a test that cannot go on has failed")]

#[expect(dead_code, reason = "the tests take the place of its main")]
#[path = "../src/bin/http.rs"]
mod example;

use std::{sync::Arc, time::Duration};

use http_body_util::BodyExt;
use hyper::{Request, client::conn::http1};
use hyper_util::rt::TokioIo;
use rumormill::{
    Admission, Node, NodeBuilder, NodeId,
    testing::{Cluster, Link, Transports},
};
use rumormill_testkit::{Warnings, soon};
use tokio::{sync::Semaphore, task::JoinSet, time::interval};

use self::example::{get, with_pages};

#[tokio::test(start_paused = true)]
async fn a_rolling_restart_fails_no_request_and_logs_no_error() {
    for transports in [Transports::Stream, Transports::Both] {
        let warnings = Warnings::capture();
        let cluster = Cluster::new(1).with_transports(transports);
        let latency = Duration::from_millis(20);
        cluster.network().set_default_link(Link { latency, ..Link::default() });
        restart_under_load(|name| cluster.builder(name, Admission::Open).unwrap()).await;
        assert_eq!(warnings.all(), [""; 0]);
    }
}

#[cfg(feature = "tcp")]
#[tokio::test]
async fn a_rolling_restart_over_tcp_fails_no_request() {
    let warnings = Warnings::capture();
    restart_under_load(|name| {
        let node = Node::builder("http", Admission::Open).preset(rumormill::Preset::Local);
        node.name(name).listen("tcp://127.0.0.1:0").set("leave.deadline", "1m")
    })
    .await;
    // A busy machine may cause other warnings.
    assert_eq!(warnings.find(&["HTTP"]), [""; 0]);
}

#[tokio::test(start_paused = true)]
async fn a_first_request_that_arrives_after_the_drain_has_begun_is_served() {
    let mut cluster = Cluster::new(1);
    let server = cluster.start_with("server", with_pages).await.unwrap();
    let caller = cluster.start("caller").await.unwrap();
    cluster.converged().await;
    let stream = TokioIo::new(caller.open(server.id(), "pages/1").await.unwrap());
    let request = async {
        server.draining().await;
        let (mut sender, conn) = http1::handshake(stream).await.unwrap();
        tokio::spawn(conn);
        sender.send_request(Request::new(String::new())).await
    };
    let (response, _) = tokio::join!(request, server.leave());
    assert!(response.unwrap().status().is_success());
}

#[test]
fn the_guide_shows_the_tested_code() {
    let example = include_str!("../src/bin/http.rs");
    let code = &example[example.find("async fn serve_http").unwrap()..];
    let guide = include_str!("../../docs/guide/recipes.md");
    assert!(guide.contains(&code.replace("pub(crate) ", "")), "{code}");
}

/// Replaces three servers, one at a time, during at least 1,000 requests. Each has an idle connection.
async fn restart_under_load(builder: impl Fn(&str) -> NodeBuilder) {
    let caller = builder("caller").start().await.unwrap();
    let start = async |name: &str| {
        let node = with_pages(builder(name)).join_all(caller.addresses()).start().await.unwrap();
        soon(caller.state().wait_for(|view| view.get(node.id()).is_some())).await;
        node
    };
    let mut servers = [start("a").await, start("b").await, start("c").await];
    let pages = caller.service("role=pages".parse().unwrap());
    let (mut requests, mut ticks) = (JoinSet::new(), interval(Duration::from_millis(4)));
    // On a busy machine, requests would otherwise pile up to the streams that a member may have.
    let in_flight = Arc::new(Semaphore::new(128));
    let mut request = async || {
        ticks.tick().await;
        let permit = in_flight.clone().acquire_owned().await.unwrap();
        let (pages, path) = (pages.clone(), format!("/{}", requests.len()));
        requests.spawn(async move {
            assert_eq!(get(&pages, &path).await.unwrap(), format!("this is {path}"));
            drop(permit);
        });
        requests.len()
    };
    let restarts = async {
        for (server, name) in servers.iter_mut().zip(["d", "e", "f"]) {
            let _idle = idle_connection(&caller, server.id()).await;
            server.leave().await;
            let report = server.operator().drain_report().unwrap();
            assert!(report.is_complete(), "{report:?}");
            *server = start(name).await;
        }
    };
    tokio::select! {
        biased;
        () = restarts => (),
        _ = async { loop { request().await; } } => (),
    }
    while request().await < 1000 {}
    requests.join_all().await;
}

/// Returns a connection that has had one request, and is kept alive.
async fn idle_connection(caller: &Node, server: NodeId) -> http1::SendRequest<String> {
    let stream = TokioIo::new(caller.open(server, "pages/1").await.unwrap());
    let (mut sender, conn) = http1::handshake(stream).await.unwrap();
    tokio::spawn(async {
        conn.await.unwrap_or_else(|error| tracing::warn!(?error, "an idle HTTP client has failed"));
    });
    let response = sender.send_request(Request::new(String::new())).await.unwrap();
    response.into_body().collect().await.unwrap();
    sender
}
