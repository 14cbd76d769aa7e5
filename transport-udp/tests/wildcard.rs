//! Tests of listeners on all interfaces.

use std::net::SocketAddr;

use crate::support::{accept, addr, batch, recv};
use rumormill_testkit::soon;
use rumormill_transport_api::{Listener, Transport, Writer};
use rumormill_transport_udp::{Settings, Udp};
use tokio::net::UdpSocket;

async fn check_source_of_replies(udp: Udp, unspecified: &str, hosts: &[&str]) {
    let mut listener = udp.listen(&addr(unspecified)).await.expect("listening");
    let port = crate::support::socket_addr(listener.addr()).port();
    for host in hosts {
        let to = SocketAddr::new(host.parse().expect("an address"), port);
        let peer = UdpSocket::bind((*host, 0)).await.expect("binding");
        // A connected socket gets datagrams only from that address.
        peer.connect(to).await.expect("connecting");
        peer.send(b"hello").await.expect("sending");
        let mut conn = accept(&mut listener).await;
        assert_eq!(conn.info.local, addr(&format!("udp://{to}")));
        assert_eq!(recv(&mut conn.reader).await, "hello");
        let replies: [&[u8]; 4] = [b"one", b"two", b"six", b"a longer one"];
        soon(conn.writer.send(&mut batch(&replies))).await.expect("sending");
        for reply in replies {
            let mut buffer = [0; 100];
            let len = soon(peer.recv(&mut buffer)).await.expect("receiving");
            assert_eq!(&buffer[..len], reply);
        }
    }
}

#[tokio::test]
async fn replies_come_from_the_address_that_the_peer_sent_to() {
    let hosts: &[&str] = if cfg!(target_os = "linux") {
        &["127.0.0.1", "127.0.0.2", "127.8.9.10"]
    } else {
        &["127.0.0.1"]
    };
    let without_offload = Settings { offload: false, ..Settings::default() };
    for udp in [Udp::default(), Udp::new(without_offload)] {
        check_source_of_replies(udp, "udp://0.0.0.0:0", hosts).await;
    }
}

#[tokio::test]
async fn replies_come_from_the_address_that_the_peer_sent_to_over_ipv6() {
    if UdpSocket::bind("[::1]:0").await.is_err() {
        return rumormill_testkit::skip("there is no IPv6");
    }
    let udp = Udp::default();
    check_source_of_replies(udp, "udp://[::]:0", &["::1"]).await;
}
