//! A leave finishes the calls and streams that its node has accepted.
#![cfg(feature = "testing")]

use std::time::Duration;

use rumormill::{
    Node, NodeBuilder, NodeId, Placement, Preset, Protocol, Stream,
    protocol::ErrorKind,
    testing::{Cluster, Transports},
};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    task::JoinSet,
    time::{Instant, sleep_until},
};

const SECOND: Duration = Duration::from_secs(1);

async fn pause(duration: Duration) {
    sleep_until(Instant::now() + duration).await;
}

/// Serves calls and streams that take this long.
fn server(node: NodeBuilder, time: Duration, concurrency: usize) -> NodeBuilder {
    let calls = Protocol::bytes("work/1", time, async |time, _, request| {
        pause(time).await;
        Ok(request)
    });
    let streams = Protocol::streams("download/1", time, async |time, mut stream: Stream| {
        pause(time).await;
        if stream.write_all(&[7; 1000]).await.is_ok() {
            stream.shutdown().await.unwrap_or_default();
        }
    });
    node.preset(Preset::Lan)
        .tag("role", "server")
        .serve(calls.concurrency(concurrency))
        .serve(streams)
}

async fn call(client: Node, to: NodeId) -> Result<(), Option<ErrorKind>> {
    client.call_bytes(to, "work/1", "").await.map(drop).map_err(|error| error.kind())
}

async fn download(client: Node, to: NodeId) -> Result<(), Option<ErrorKind>> {
    let mut stream = client.open(to, "download/1").await.map_err(|error| error.kind())?;
    assert_eq!(stream.read_to_end(&mut Vec::new()).await.map_err(|_| None)?, 1000);
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn a_rolling_restart_fails_nothing_of_a_caller_that_follows_readiness() {
    for transports in [Transports::default(), Transports::Both] {
        let mut cluster = Cluster::new(1).with_transports(transports);
        let client = cluster.start_with("client", |node| node.preset(Preset::Lan)).await.unwrap();
        let server = |node| server(node, 2 * SECOND, 256);
        for name in ["a", "b", "c"] {
            cluster.start_with(name, server).await.unwrap();
        }
        let owners = client.owners(Placement::new("work").among("role=server".parse().unwrap()));
        owners.wait_for(|owners| owners.members().len() == 3).await;
        let load = tokio::spawn(async move {
            let mut work = JoinSet::new();
            for key in 0..500_u32 {
                let owner = owners.current().owner(key.to_be_bytes()).unwrap();
                work.spawn(call(client.clone(), owner));
                work.spawn(download(client.clone(), owner));
                pause(SECOND / 20).await;
            }
            work.join_all().await
        });
        for name in ["a", "b", "c"] {
            pause(2 * SECOND).await;
            let node = cluster.node(name).clone();
            cluster.leave(name).await;
            let report = node.operator().drain_report().unwrap();
            assert!(report.is_complete(), "{report:?}");
            cluster.start_with(name, server).await.unwrap();
        }
        assert!(!load.is_finished());
        let failed: Vec<_> = load.await.unwrap().into_iter().filter_map(Result::err).collect();
        assert_eq!(failed, []);
    }
}

#[tokio::test(start_paused = true)]
async fn a_leave_keeps_its_deadline_and_reports_what_it_cuts_off() {
    let mut cluster = Cluster::new(1);
    let client = cluster.start("client").await.unwrap();
    let node = cluster.start_with("server", |node| server(node, 600 * SECOND, 1)).await.unwrap();
    cluster.converged().await;
    let calls: JoinSet<_> = (0..3).map(|_| call(client.clone(), node.id())).collect();
    let stream = tokio::spawn(download(client.clone(), node.id()));
    assert_eq!(node.operator().drain_report(), None);

    let start = Instant::now();
    assert!(node.leave().await.leave.unwrap().is_success());
    assert!(start.elapsed() <= 5 * SECOND + SECOND / 100, "{:?}", start.elapsed());
    let report = node.operator().drain_report().unwrap();
    assert_eq!(report.unfinished, ["calls and streams"]);
    assert_eq!((report.refused_calls, report.dropped_calls, report.dropped_streams), (2, 1, 1));
    let kinds = [ErrorKind::Busy, ErrorKind::Busy, ErrorKind::PeerGone];
    assert_eq!(calls.join_all().await, kinds.map(|kind| Err(Some(kind))));
    assert_eq!(stream.await.unwrap(), Err(None));
}

#[tokio::test(start_paused = true)]
async fn a_leave_without_work_does_not_wait_for_its_deadline() {
    let mut cluster = Cluster::new(1);
    cluster.start("client").await.unwrap();
    let configure = |node| server(node, SECOND, 1).set("leave.deadline", "1h");
    let node = cluster.start_with("server", configure).await.unwrap();
    cluster.converged().await;
    let start = Instant::now();
    node.leave().await;
    assert!(start.elapsed() < 5 * SECOND, "{:?}", start.elapsed());
}
