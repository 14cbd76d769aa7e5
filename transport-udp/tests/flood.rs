//! A test with a flood from many source addresses. It measures memory, so it runs in a process of
//! its own.

#![cfg(target_os = "linux")]

use std::{
    fs,
    net::{Ipv4Addr, SocketAddr, UdpSocket},
};

use crate::support::{addr, counted, dial_from, listen, raw_peer, recv, send_raw, socket_addr};
use rumormill_testkit::{Wait, until};
use rumormill_transport_api::Listener;
use rumormill_transport_conformance::run_alone;
use rumormill_transport_udp::Settings;

#[test]
fn twenty_thousand_sources_take_bounded_memory_and_all_are_counted() {
    let test = "::twenty_thousand_sources_take_bounded_memory_and_all_are_counted";
    run_alone(&[module_path!(), test].concat(), flood);
}

#[tokio::main(worker_threads = 2)]
async fn flood() {
    let (udp, counters) = counted(Settings { peers: 512, backlog: BACKLOG, ..Settings::default() });
    let listener = listen(&udp).await;
    let to = listener.addr().clone();
    let dialled_peer = raw_peer().await;
    let dialled_addr = addr(&format!("udp://{}", dialled_peer.local_addr().expect("bound")));
    let mut dialled = dial_from(&udp, listener.addr(), &dialled_addr).await.expect("a conn");
    let mut before = 0;
    for number in 0..SOURCES {
        send_from_new_addr(number, socket_addr(&to));
        // Datagrams that the kernel drops are not counted, so its queue must not fill up.
        let evicted = (number as usize + 1).saturating_sub(BACKLOG) as u64;
        if number % 64 == 0 {
            Wait::DEFAULT.without_pause().until(|| counters.conns_evicted.get() == evicted).await;
        }
        if number == SOURCES / 4 {
            before = resident();
        }
    }
    let evicted = SOURCES as u64 - BACKLOG as u64;
    until(|| counters.conns_evicted.get() == evicted).await;
    // The message of each evicted conn is counted a moment later.
    until(|| counters.messages_rejected.get() == evicted).await;
    let grown = resident().saturating_sub(before);
    assert!(grown < 4 << 20, "three quarters of the flood took {grown} bytes");
    send_raw(&dialled_peer, b"through the flood", &to).await;
    assert_eq!(recv(&mut dialled.reader).await, "through the flood");
}

/// Sends a datagram from an address that sends no other.
fn send_from_new_addr(number: u32, to: SocketAddr) {
    let from = Ipv4Addr::from(u32::from(Ipv4Addr::new(127, 1, 0, 0)) + number);
    let source = UdpSocket::bind((from, 0)).expect("an address of the loopback");
    source.send_to(&[0x5a; 1000], to).expect("sending");
}

/// Returns the resident memory of this program in bytes.
fn resident() -> usize {
    let statm = fs::read_to_string("/proc/self/statm").expect("Linux tells");
    let pages = statm.split_whitespace().nth(1).and_then(|pages| pages.parse::<usize>().ok());
    pages.expect("a number of pages") * 4096
}

const SOURCES: u32 = 20_000;
const BACKLOG: usize = 64;
