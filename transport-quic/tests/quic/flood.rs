//! Tests of handshakes that are begun and never finished.

use std::{collections::HashSet, net::SocketAddr, sync::Arc};

use quinn::{ClientConfig, Endpoint, crypto::rustls::QuicClientConfig};
use rumormill_identity::tls::{Sessions, Tls};
use rumormill_transport_api::{Addr, Context, Target};
use rumormill_transport_quic::{Quic, Settings};
use tokio::net::UdpSocket;

use crate::{
    quic::harness::{HEAVY, WAIT, addr, dial, echo, echo_server},
    support::{context, quic},
};

/// Returns the first packets of `count` dialers. Each has the first part of a hello, and has got no reply.
async fn first_packets(count: usize) -> Vec<Vec<u8>> {
    let sink = UdpSocket::bind("127.0.0.1:0").await.expect("a socket");
    let remote: SocketAddr = sink.local_addr().expect("an address");
    let tls = Tls::new(&context(), b"rumormill/1", Sessions::Never).expect("credentials");
    let target = Target::new(addr(format!("quic://{remote}")));
    let name = tls.server_name(&target, "", remote).expect("a name");
    let crypto = Arc::new(QuicClientConfig::try_from(tls.client().clone()).expect("a suite"));
    let endpoint = Endpoint::client(([127, 0, 0, 1], 0).into()).expect("a socket");
    let (mut packets, mut seen) = (Vec::with_capacity(count), HashSet::new());
    while packets.len() < count {
        let config = ClientConfig::new(crypto.clone());
        let connecting = endpoint.connect_with(config, remote, &name).expect("an attempt");
        // The close of an earlier attempt may come first. It has that attempt's random id (RFC 9000,
        // section 17.2). An attempt that is dropped too early sends a close in place of its hello.
        let mut packet = [0; 2048];
        loop {
            let len = WAIT.soon(sink.recv(&mut packet)).await.expect("a packet");
            if seen.insert(packet[6..14].to_vec()) {
                break packets.push(packet[..len].to_vec());
            }
        }
        drop(connecting);
    }
    packets
}

async fn send_all(packets: &[Vec<u8>], to: &Addr) {
    let to: SocketAddr = to.rest().parse().expect("a socket's address");
    for chunk in packets.chunks(10) {
        let socket = UdpSocket::bind("127.0.0.1:0").await.expect("a socket");
        for packet in chunk {
            socket.send_to(packet, to).await.expect("sending");
        }
    }
}

async fn gets_retry(dialer: &UdpSocket, packet: &[u8], to: &Addr) -> bool {
    let mut reply = [0; 2048];
    dialer.send_to(packet, to.rest()).await.expect("sending");
    WAIT.soon(dialer.recv(&mut reply)).await.expect("a reply");
    // A long header of the type Retry (RFC 9000, section 17.2.5).
    reply[0] & 0xb0 == 0xb0
}

fn counted() -> (Quic, Context) {
    let context = context();
    (Quic::new(Settings::default(), &context).expect("a transport"), context)
}

/// 5,000 dialers at 500 ports send their first packet and nothing more. Honest dialers are served in between.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn half_open_handshakes_do_not_block_honest_dialers() {
    let guard = HEAVY.lock().await;
    let packets = first_packets(5_000).await;
    let (server, context) = counted();
    // A stalled handshake may be replaced after six seconds. Dialers give up after five.
    let server = echo_server(&server, "?handshake=12s").await;
    let mut before = dial(&quic(), server.addr()).await;
    // The packets are not sent all at once, because the kernel's queue is not what is tested.
    for chunk in packets.chunks(100) {
        send_all(chunk, server.addr()).await;
        echo(&mut dial(&quic(), server.addr()).await, "served").await;
        echo(&mut before, "not affected").await;
    }
    drop(guard);
    // The handshakes that started without address validation expire, and nothing else is counted.
    let vanished = || context.counters.conns_vanished.get();
    WAIT.until(|| vanished() >= 64).await;
    assert!(vanished() <= 5_000);
    assert_eq!(context.counters.conns_evicted.get(), 0);
    assert_eq!(context.counters.conns_refused.get(), 0);
}

#[tokio::test]
async fn dialers_beyond_the_pending_handshakes_have_to_validate_their_address() {
    let server = echo_server(&quic(), "?retry=3&handshake=1m").await;
    let (mut dialers, mut are_retries) = (Vec::new(), Vec::new());
    for packet in first_packets(5).await {
        let dialer = UdpSocket::bind("127.0.0.1:0").await.unwrap();
        are_retries.push(gets_retry(&dialer, &packet, server.addr()).await);
        dialers.push(dialer);
    }
    assert_eq!(are_retries, [false, false, false, true, true]);
}

/// A stalled handshake ends at its deadline and makes room for others.
#[tokio::test]
async fn a_stalled_handshake_ends_at_its_deadline() {
    let packets = first_packets(3).await;
    let (server, context) = counted();
    let server = echo_server(&server, "?handshake=2s&handshakes=2&retry=100").await;
    send_all(&packets, server.addr()).await;
    let counters = &context.counters;
    let ended = [&counters.conns_vanished, &counters.conns_refused, &counters.conns_evicted];
    WAIT.until(|| ended.iter().map(|count| count.get()).sum::<u64>() == 3).await;
    assert!(counters.conns_vanished.get() > 0);
    echo(&mut dial(&quic(), server.addr()).await, "served").await;
}

/// An incomplete first packet starts no handshake.
#[tokio::test]
async fn truncated_first_packets_are_ignored() {
    let mut packets = first_packets(50).await;
    for (n, packet) in packets.iter_mut().enumerate() {
        packet.truncate(n * 24);
    }
    let (server, context) = counted();
    let server = echo_server(&server, "").await;
    send_all(&packets, server.addr()).await;
    echo(&mut dial(&quic(), server.addr()).await, "served").await;
    assert_eq!(
        (context.counters.conns_vanished.get(), context.counters.conns_refused.get()),
        (0, 0)
    );
}
