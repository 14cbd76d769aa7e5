//! Floods of ClientHellos from many addresses.

use rumormill_testkit::soon;
use rumormill_transport_api::{Listener, Target, Transport};
use tokio::{net::UdpSocket, time::Duration, time::timeout};

use crate::support::{
    accept, counted_node, listen, node,
    relay::{Relay, To},
};

/// Returns the first two datagrams of a dialer: without a cookie, and with one. The cookie is for the
/// port of the relay, which no other socket gets while that is kept.
async fn hellos(to: &rumormill_transport_api::Addr, version: &str) -> ([Vec<u8>; 2], Relay) {
    let relay = Relay::to(to).await;
    let (sender, mut sent) = tokio::sync::mpsc::channel(8);
    relay.set(move |direction, datagram| {
        if direction == To::Listener {
            let _ = sender.try_send(datagram.to_vec());
        }
        // The listener never gets the second one.
        let is_first = datagram.get(17..19) == Some(&[0, 0]);
        if direction == To::Dialer || is_first { vec![datagram.to_vec()] } else { Vec::new() }
    });
    let addr = format!("{}?version={version}", relay.addr).parse().expect("an address");
    let dialer = node().1;
    let target = Target::new(addr);
    let mut dialling = std::pin::pin!(dialer.dial(&target));
    let mut hellos = Vec::new();
    while hellos.len() < 2 {
        tokio::select! {
            _ = &mut dialling => panic!("the listener has accepted nothing"),
            hello = soon(sent.recv()) => hellos.push(hello.expect("a datagram")),
        }
    }
    (hellos.try_into().expect("two datagrams"), relay)
}

#[tokio::test]
async fn nothing_is_kept_for_peers_without_a_cookie_and_no_reply_is_longer() {
    let (_, alice, counters) = counted_node();
    let mut listener = listen(&alice).await;
    let tasks = || tokio::runtime::Handle::current().metrics().num_alive_tasks();
    for version in ["1.2", "1.3"] {
        let ([first, second], _relay) = hellos(listener.addr(), version).await;
        let before = tasks();
        for _ in 0..500 {
            let peer = UdpSocket::bind("127.0.0.1:0").await.unwrap();
            let mut reply = [0; 2048];
            // A cookie is for one address: that of another one counts as none.
            for hello in [&first, &second] {
                peer.send_to(hello, listener.addr().rest()).await.unwrap();
                let len = soon(peer.recv(&mut reply)).await.unwrap();
                assert!(len <= hello.len(), "{len} bytes for {}", hello.len());
            }
        }
        assert!(tasks() <= before);
        assert_eq!(counters.conns_evicted.get(), 0);
        assert!(timeout(Duration::from_millis(10), listener.accept()).await.is_err());
    }
    let dialled = soon(node().1.dial(&listener.addr().clone().into())).await.unwrap();
    assert_eq!(accept(&mut listener).await.info.remote, dialled.info.local);
}

/// The request for a cookie of DTLS 1.3 is longer than the shortest ClientHello.
#[tokio::test]
async fn a_hello_that_is_shorter_than_its_reply_gets_none() {
    let listener = listen(&node().1).await;
    let short = [
        &[22, 0xfe, 0xfd, 0, 0, 0, 0, 0, 0, 0, 0, 0, 85][..],
        &[1, 0, 0, 73, 0, 0, 0, 0, 0, 0, 0, 73, 0xfe, 0xfd],
        &[7; 32],
        // No session, no cookie, one cipher suite and no compression.
        &[0, 0, 0, 2, 0x13, 1, 1, 0],
        // The extensions: version 1.3, one group, one signature algorithm and no key share.
        &[0, 29, 0, 43, 0, 3, 2, 0xfe, 0xfc, 0, 10, 0, 4, 0, 2, 0, 23],
        &[0, 13, 0, 4, 0, 2, 4, 3, 0, 51, 0, 2, 0, 0],
    ]
    .concat();
    // Replies keep their order, and the reply to this one is short.
    let ([other, _], _relay) = hellos(listener.addr(), "1.2").await;
    let peer = UdpSocket::bind("127.0.0.1:0").await.unwrap();
    for hello in [&short, &other] {
        peer.send_to(hello, listener.addr().rest()).await.unwrap();
    }
    let len = soon(peer.recv(&mut [0; 2048])).await.unwrap();
    assert!(len <= short.len(), "{len} bytes for {}", short.len());
}
