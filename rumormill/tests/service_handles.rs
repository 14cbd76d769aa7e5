//! What a program can do with the handles of a service and of owners, in virtual time.
#![cfg(all(feature = "testing", feature = "tower"))]
#![expect(clippy::unwrap_used, reason = "a test that cannot go on has failed")]

use std::future::poll_fn;

use rumormill::{Call, Never, NodeBuilder, Protocol, testing::Cluster};
use serde::{Deserialize, Serialize};

use crate::seeds::shifted;

/// The reply is the name of the server.
#[derive(Serialize, Deserialize)]
struct Who;

impl Call for Who {
    const NAME: &str = "who/1";
    type Reply = String;
    type Error = Never;
}

fn server(node: NodeBuilder, name: &'static str) -> NodeBuilder {
    let who = Protocol::calls(name, async |name: &str, _, Who| Ok(name.to_owned()));
    node.tag("role", "server").serve(who)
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
