//! What a program can do with the handles of a service and of owners, in virtual time.
#![cfg(all(feature = "testing", feature = "tower"))]
#![expect(clippy::unwrap_used, reason = "a test that cannot go on has failed")]

use std::future::poll_fn;

use rumormill::{
    Call, ItemSender, Never, NodeBuilder, Placement, Protocol, StreamCall, testing::Cluster,
};
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use crate::seeds::shifted;

/// The reply is the name of the server.
#[derive(Serialize, Deserialize)]
struct Who;

impl Call for Who {
    const NAME: &str = "who/1";
    type Reply = String;
    type Error = Never;
}

/// The only item is the name of the server, and the call ends when that leaves.
#[derive(Serialize, Deserialize)]
struct Watch;

impl StreamCall for Watch {
    const NAME: &str = "watch/1";
    type Item = String;
    type Error = Never;
}

fn server(node: NodeBuilder, name: &'static str) -> NodeBuilder {
    let who = Protocol::calls(name, async |name: &str, _, Who| Ok(name.to_owned()));
    let bytes = Protocol::bytes("bytes/1", name, async |name: &'static str, _, _| Ok(name.into()));
    let watch =
        Protocol::stream_calls(name, async |name: &str, Watch, items: ItemSender<String>| {
            items.send(&name.to_owned()).await?;
            items.draining().await;
            Ok(())
        });
    let stream = Protocol::streams("stream/1", name, async |name: &str, mut stream| {
        stream.write_all(name.as_bytes()).await.unwrap();
        stream.shutdown().await.unwrap();
    });
    node.tag("role", "server").serve(who).serve(bytes).serve(watch).serve(stream)
}

async fn start(steps: fn(NodeBuilder) -> NodeBuilder) -> Cluster {
    let mut cluster = Cluster::new(shifted(1));
    for name in ["a", "b", "c"] {
        cluster.start_with(name, |node| steps(server(node, name))).await.unwrap();
    }
    cluster.converged().await;
    cluster
}

#[tokio::test(start_paused = true)]
async fn a_service_is_a_tower_service() {
    async fn call<S: tower::Service<Who>>(mut service: S) -> Result<S::Response, S::Error> {
        poll_fn(|context| service.poll_ready(context)).await?;
        service.call(Who).await
    }

    let cluster = start(|node| node).await;
    let service = cluster.node("a").service("role=server".parse().unwrap());
    assert!(["a", "b", "c"].contains(&&*call(service).await.unwrap()));
}

#[tokio::test(start_paused = true)]
async fn each_kind_of_request_reaches_the_owner_of_its_key() {
    let cluster = start(|node| node).await;
    let node = cluster.node("a");
    let owners = node.owners(Placement::new("keys").partitions(16));
    let ownership = owners.wait_for(|owners| owners.members().len() == 3).await.unwrap();
    for key in (0..12_u8).map(|key| [key]) {
        let owner =
            node.state().view().get(ownership.owner(key).unwrap()).unwrap().name().to_owned();
        assert_eq!(owners.call(key, Who).await.unwrap(), owner);
        assert_eq!(owners.call_bytes(key, "bytes/1", "").await.unwrap(), owner);
        let mut items = owners.call_stream(key, Watch).await.unwrap();
        assert_eq!(items.next().await.unwrap().unwrap(), owner);
        let mut read = String::new();
        owners.open(key, "stream/1").await.unwrap().read_to_string(&mut read).await.unwrap();
        assert_eq!(read, owner);
    }
}

#[tokio::test(start_paused = true)]
async fn a_watch_ends_with_the_drain_of_its_owner_and_goes_on_at_the_next_one() {
    let mut cluster = start(|node| node).await;
    let client = cluster.client("client").await.unwrap();
    let owners = client.owners(Placement::new("keys").partitions(16));
    let mut items = owners.call_stream("key", Watch).await.unwrap();
    let first = items.next().await.unwrap().unwrap();
    let leaver = cluster.node(&first).clone();
    let watch_again = async {
        assert_eq!(items.next().await, None);
        owners.call_stream("key", Watch).await.unwrap().next().await.unwrap().unwrap()
    };
    let ((), second) = tokio::join!(cluster.leave(&first), watch_again);
    assert_ne!(second, first);
    assert!(leaver.operator().drain_report().unwrap().is_complete());
}
