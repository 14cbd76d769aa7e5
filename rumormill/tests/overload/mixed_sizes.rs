//! Calls of several sizes in one protocol.

use std::time::Duration;

use rumormill::{NodeBuilder, Protocol};
use rumormill_transport_api::bytes::Bytes;
use tokio::{task::JoinSet, time::Instant};

use super::{MS, Net, Path, SECOND, pause};

fn store(node: NodeBuilder) -> NodeBuilder {
    let put = Protocol::bytes("put/1", (), async |(), _, _| Ok(Bytes::new()));
    node.set("transports.mem.window", 4 << 20).serve(put)
}

/// Returns the time of a call.
fn put(net: &Net, len: usize) -> impl Future<Output = Duration> + use<> {
    let call = net.nodes[1].call_bytes(net.nodes[0].id(), "put/1", vec![0; len]);
    let start = Instant::now();
    async move {
        call.await.unwrap();
        start.elapsed()
    }
}

#[tokio::test(start_paused = true)]
async fn a_long_path_does_not_idle_between_messages_in_pieces_and_whole_ones() {
    let net = Net::start(2, Path::new(100_000, 150), store).await;
    let mut calls = JoinSet::new();
    // This takes 60 % of the link.
    for len in [100_000, 100_000, 700_000].repeat(50) {
        calls.spawn(put(&net, len));
        pause(40 * MS).await;
    }
    let last = calls.join_all().await.pop().unwrap();
    assert!(last < 300 * MS, "{last:?}");
}

#[tokio::test(start_paused = true)]
async fn neither_short_nor_long_calls_wait_for_later_ones() {
    for (usual, other) in [(200_000, 100), (60_000, 200_000)] {
        let net = Net::start(2, Path::new(100_000, 2), store).await;
        let server = net.nodes[0].id();
        let mut uploads = JoinSet::new();
        // The link carries one call of each of them in 256 ms.
        for caller in vec![net.nodes[1].clone(); 3_200_000 / usual] {
            uploads.spawn(async move {
                while caller.call_bytes(server, "put/1", vec![0; usual]).await.is_ok() {}
            });
        }
        pause(SECOND).await;
        for _ in 0..3 {
            let time = put(&net, other).await;
            assert!(time < 500 * MS, "{time:?} for {other} bytes");
        }
    }
}
