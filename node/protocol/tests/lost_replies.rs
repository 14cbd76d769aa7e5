//! Calls whose replies are lost with a connection.

use std::time::Duration;

use rumormill_protocol::{ErrorKind, Protocol};
use rumormill_transport_mem::Network;
use tokio::{task::JoinHandle, time::timeout};

use crate::peer::{MS, Peer, SECOND, echo, network, pause};

/// Starts a server whose handlers take 2 s, and a caller that it cannot dial.
async fn start(network: &Network, delivery: &str) -> (Peer, Peer) {
    let caller = Peer::start(network, 1, delivery).await;
    let server = Peer::start(network, 2, delivery).await;
    caller.add(&server);
    server.serve(echo("echo/1", 2 * SECOND));
    (caller, server)
}

/// Begins a call, which yields the length of its reply.
fn call(from: &Peer, to: &Peer, len: usize) -> JoinHandle<Result<usize, Option<ErrorKind>>> {
    let call = from.protocols.call_bytes(to.id, "echo/1", vec![7; len]).timeout(300 * SECOND);
    tokio::spawn(async move { call.await.map(|reply| reply.len()).map_err(|error| error.kind()) })
}

async fn cut(network: &Network, duration: Duration) {
    network.partition_both("h1", "h2");
    pause(duration).await;
    network.heal_both("h1", "h2");
}

#[tokio::test(start_paused = true)]
async fn a_call_ends_soon_after_a_cut_of_any_length_without_other_traffic() {
    for delivery in ["stream", "datagram"] {
        for millis in (500..20_000).step_by(1300).chain([200_000]) {
            let network = network();
            let (caller, server) = start(&network, delivery).await;
            let [short, long] = [10, 5000].map(|len| call(&caller, &server, len));
            pause(1900 * MS).await;
            cut(&network, millis * MS).await;
            let ended = timeout(5 * SECOND, async { (short.await, long.await) }).await;
            let (short, long) = ended.unwrap_or_else(|_| panic!("{delivery}, {millis} ms"));
            assert_eq!(short.unwrap(), Ok(10), "{delivery}, {millis} ms");
            assert!(matches!(long.unwrap(), Ok(5000) | Err(Some(ErrorKind::Lost))));
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_caller_that_was_forgotten_learns_of_its_lost_replies() {
    // Before the handler ends, while its reply is under way, and after that was given up.
    for removed_after in [10 * MS, SECOND, 9 * SECOND] {
        let network = network();
        let (caller, server) = start(&network, "stream").await;
        let call = call(&caller, &server, 5000);
        pause(1900 * MS).await;
        let remove = async {
            pause(removed_after).await;
            assert!(server.endpoint.remove_peer(caller.id));
        };
        tokio::join!(cut(&network, 10 * SECOND), remove);
        let result = timeout(5 * SECOND, call).await.unwrap().unwrap();
        assert_eq!(result, Err(Some(ErrorKind::Lost)));
    }
}

#[tokio::test(start_paused = true)]
async fn a_slow_handler_is_not_taken_for_lost_after_a_cut() {
    let network = network();
    let (caller, server) = start(&network, "stream").await;
    server.serve(echo("slow/1", 60 * SECOND));
    let slow = caller.protocols.call_bytes(server.id, "slow/1", "late").timeout(300 * SECOND);
    let slow = tokio::spawn(slow.into_future());
    pause(SECOND).await;
    cut(&network, 20 * SECOND).await;
    assert_eq!(slow.await.unwrap().unwrap(), "late");
}

#[tokio::test(start_paused = true)]
async fn large_calls_and_replies_reach_a_peer_without_routes_over_datagrams() {
    let (caller, server) = start(&network(), "datagram").await;
    server.serve(Protocol::bytes("long/1", (), async |(), _, _| Ok(vec![0; 100_000].into())));
    let reply = caller.protocols.call_bytes(server.id, "long/1", "");
    assert_eq!(reply.await.unwrap().len(), 100_000);

    caller.serve(echo("echo/1", MS));
    let request = server.protocols.call_bytes(caller.id, "echo/1", vec![0; 100_000]);
    assert_eq!(request.await.unwrap().len(), 100_000);
}
