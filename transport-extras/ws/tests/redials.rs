//! Tests that a redial passes its fault on to the socket.

use rumormill_testkit::soon;
use rumormill_transport_api::{Addr, PathFault, Target, Transport};
use rumormill_transport_ws::Ws;
use socket2::SockRef;
use tokio::net::TcpListener;

#[tokio::test]
async fn ws_redials_with_small_segments_if_large_packets_are_lost() {
    assert_segment_sizes(Ws::default(), "ws").await;
}

#[cfg(feature = "wss")]
#[tokio::test]
async fn wss_redials_with_small_segments_if_large_packets_are_lost() {
    use rumormill_transport_ws::wss::{Settings, Wss};

    let credentials = rumormill_identity::SecretKey::generate().credentials();
    let transport = Wss::new(Settings::default(), credentials.into()).unwrap();
    assert_segment_sizes(transport, "wss").await;
}

async fn assert_segment_sizes(transport: impl Transport, scheme: &str) {
    for fault in [PathFault::DropsLargePackets, PathFault::Stalled] {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a listener");
        let local = listener.local_addr().expect("a bound socket");
        let target = Target::new(Addr::new(scheme, &local.to_string()).expect("an address"));
        let accepting = async {
            let (stream, _) = listener.accept().await.expect("accepting");
            SockRef::from(&stream).tcp_mss().expect("a segment size")
        };
        // The SYN announces the size, so a handshake above TCP need not succeed.
        let (_, segment) = tokio::join!(soon(transport.redial(&target, fault)), soon(accepting));
        assert_eq!(segment <= 1200, fault == PathFault::DropsLargePackets, "{fault:?}: {segment}");
    }
}
