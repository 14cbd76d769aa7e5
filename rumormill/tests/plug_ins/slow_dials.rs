//! A transport whose dials are slow needs a longer timeout.

use std::time::Duration;

use rumormill::{
    Admission,
    testing::{Cluster, Link},
};
use tokio::time::timeout;

use crate::seeds::shifted;

#[tokio::test(start_paused = true)]
async fn a_dial_that_times_out_names_its_setting() {
    let mut cluster = Cluster::new(shifted(1));
    let seed = cluster.start("seed").await.unwrap();
    cluster.network().set_default_link(Link { latency: DEADLINE / 2, ..Link::default() });
    let builder = cluster.builder("slow", Admission::Open).unwrap();
    let node = builder.join_all(seed.addresses()).start().await.unwrap();
    let error = node.gossip().join(&seed.addresses()[0]).await.unwrap_err().to_string();
    assert!(error.ends_with("raise endpoint.timeouts.dial"), "{error}");
    timeout(DEADLINE, node.ready()).await.unwrap_err();
    let reason = node.operator().join_attempts().remove(0).outcome.unwrap_err();
    assert!(reason.contains("raise endpoint.timeouts.dial"), "{reason}");
}

const DEADLINE: Duration = Duration::from_secs(60);
