//! Whole nodes over iroh, on the loopback.

use std::time::Duration;

use rumormill::{Admission, Node, identity::SecretKey, testing::check_transport};
use tokio::{net::UdpSocket, time::timeout};

#[tokio::test]
async fn streams_carry_a_cluster() {
    check_transport(|node, _name| node.listen("iroh://127.0.0.1:0")).await.unwrap();
}

#[tokio::test]
async fn datagrams_carry_a_cluster() {
    check_transport(|node, _name| node.listen("iroh+dgram://127.0.0.1:0")).await.unwrap();
}

#[tokio::test]
async fn both_schemes_carry_a_cluster_together() {
    let checked = check_transport(|node, _name| {
        node.listen("iroh://127.0.0.1:0").listen("iroh+dgram://127.0.0.1:0")
    });
    checked.await.unwrap();
}

/// All nodes often have the same list of seeds.
#[tokio::test]
async fn a_seed_that_joins_only_itself_is_ready() {
    let key = SecretKey::generate();
    let forwarded = UdpSocket::bind("127.0.0.1:0").await.unwrap();
    let own = format!("iroh://{}@{}", key.node(), forwarded.local_addr().unwrap());
    let builder = Node::builder("test", Admission::Open).identity(key).listen("iroh://127.0.0.1:0");
    let seed = builder.advertise(&own).join(&own).start().await.unwrap();
    timeout(Duration::from_secs(20), seed.ready()).await.unwrap();
}
