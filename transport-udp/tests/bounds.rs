//! Tests of the limits of a socket and its conns.

use std::{future::ready, time::Duration};

use crate::support::{
    accept, accept_raw_peer, addr, batch, counted, dial_from, is_busy, is_cut, listen, poll_once,
    raw_peer, recv, recv_to_end, send, send_raw,
};
use bytes::Bytes;
use rumormill_testkit::{soon, until};
use rumormill_transport_api::{Addr, Error, Limits, Listener, Reader, Writer, serve};
use rumormill_transport_udp::{Settings, UdpReader};
use tokio::{net::UdpSocket, time::timeout};

#[tokio::test]
async fn a_full_table_cuts_off_the_accepted_conn_heard_from_least_recently() {
    let (udp, counters) = counted(Settings { peers: 3, ..Settings::default() });
    let mut listener = listen(&udp).await;
    let from = listener.addr().clone();
    let dialled_peer = raw_peer().await;
    let dialled_addr = addr(&format!("udp://{}", dialled_peer.local_addr().unwrap()));
    let mut dialled = dial_from(&udp, &from, &dialled_addr).await.unwrap();
    let (first, mut with_first) = accept_raw_peer(&mut listener).await;
    let (_second, mut with_second) = accept_raw_peer(&mut listener).await;
    let mut reader = with_second.reader;
    let reading = tokio::spawn(async move { (recv_to_end(&mut reader).await, reader) });
    send_raw(&first, b"here I am", &from).await;
    assert_eq!(recv(&mut with_first.reader).await, "here I am");
    let (_third, mut with_third) = accept_raw_peer(&mut listener).await;

    let ((read, end), mut reader) = soon(reading).await.unwrap();
    assert!(read.is_empty() && matches!(end, Error::Cut { .. }));
    assert!(matches!(reader.recv(&mut Vec::new()).await, Err(Error::Closed)));
    assert!(is_cut(with_second.writer.send(&mut batch(&[b"x"])).await));
    assert!(matches!(with_second.writer.send(&mut batch(&[b"x"])).await, Err(Error::Closed)));
    assert_eq!(counters.conns_evicted.get(), 1);
    // The halves of the evicted conn can be dropped without an effect on the others.
    drop((reader, with_second.writer));
    for conn in [&mut with_first, &mut with_third, &mut dialled] {
        send(&mut conn.writer, b"still here").await;
    }
    send_raw(&dialled_peer, b"so am I", &from).await;
    assert_eq!(recv(&mut dialled.reader).await, "so am I");
}

#[tokio::test]
async fn peers_that_send_once_do_not_block_others() {
    let (udp, _) = counted(Settings { peers: 20, ..Settings::default() });
    let listener = listen(&udp).await;
    let to = listener.addr().clone();
    let limits = Limits { max_conns: 5, ..Limits::default() };
    let _server = serve(listener, limits, |_, message| ready(Some(message)));
    let mut peers = Vec::new();
    for _ in 0..50 {
        let peer = raw_peer().await;
        send_raw(&peer, b"me too", &to).await;
        let mut buffer = [0; 100];
        let (len, _) = soon(peer.recv_from(&mut buffer)).await.unwrap();
        assert_eq!(&buffer[..len], b"me too");
        peers.push(peer);
    }
}

#[tokio::test]
async fn a_table_full_of_dialled_conns_refuses_others() {
    let (udp, counters) = counted(Settings { peers: 2, ..Settings::default() });
    let mut listener = listen(&udp).await;
    let from = listener.addr().clone();
    let (_peer, mut evicted) = accept_raw_peer(&mut listener).await;
    let _dialed = [
        dial_from(&udp, &from, &addr("udp://127.0.0.1:7")).await.unwrap(),
        dial_from(&udp, &from, &addr("udp://127.0.0.1:8")).await.unwrap(),
    ];
    assert!(is_cut(soon(evicted.reader.recv(&mut Vec::new())).await), "dials go before newcomers");
    assert!(is_busy(dial_from(&udp, &from, &addr("udp://127.0.0.1:9")).await));
    assert_eq!(counters.conns_refused.get(), 0, "the dialer was told");
    send_raw(&raw_peer().await, b"hello", &from).await;
    until(|| counters.conns_refused.get() == 1).await;
    assert_eq!(counters.messages_rejected.get(), 1);
    assert!(poll_once(listener.accept()).await.is_none());
}

#[tokio::test]
async fn a_full_backlog_evicts_the_oldest_waiting_conn() {
    let (udp, counters) = counted(Settings { backlog: 2, ..Settings::default() });
    let mut listener = listen(&udp).await;
    let to = listener.addr().clone();
    let mut peers = Vec::new();
    for number in 0..5_u8 {
        let peer = raw_peer().await;
        send_raw(&peer, &[number], &to).await;
        peers.push(peer);
    }
    until(|| counters.conns_evicted.get() == 3).await;
    assert_eq!(counters.messages_rejected.get(), 3);
    for number in 3..5 {
        let mut conn = accept(&mut listener).await;
        assert_eq!(recv(&mut conn.reader).await, [number].as_slice());
    }
    assert!(poll_once(listener.accept()).await.is_none());
}

#[tokio::test]
async fn an_unread_conn_drops_new_messages_and_does_not_block_others() {
    let settings = Settings { conn_messages: 10, ..Settings::default() };
    let (udp, counters) = counted(settings);
    let mut listener = listen(&udp).await;
    let (unread, mut with_unread) = accept_raw_peer(&mut listener).await;
    let (peer, mut with_peer) = accept_raw_peer(&mut listener).await;
    let to = listener.addr().clone();
    for number in 0..100_u8 {
        send_raw(&unread, &[number], &to).await;
        send_raw(&peer, &[number], &to).await;
        assert_eq!(recv(&mut with_peer.reader).await, [number].as_slice());
    }
    until(|| counters.messages_overflowed.get() == 90).await;
    let mut kept = Vec::new();
    with_unread.reader.recv(&mut kept).await.unwrap();
    assert!(kept.iter().map(|message| message[0]).eq(0..10), "{kept:?}");
}

#[tokio::test]
async fn unread_messages_of_a_socket_are_bounded_in_bytes() {
    let settings = Settings { socket_bytes: 128 << 10, ..Settings::default() };
    let (udp, counters) = counted(settings);
    let mut listener = listen(&udp).await;
    let (greedy, _unread) = accept_raw_peer(&mut listener).await;
    let to = listener.addr().clone();
    for sent in 1..=10 {
        send_raw(&greedy, &[0; 60_000], &to).await;
        until(|| sent - 2.min(sent) == counters.messages_overflowed.get()).await;
    }
    assert_eq!(counters.messages_overflowed.get(), 8);
    let (_peer, _conn) = accept_raw_peer(&mut listener).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_flood_of_sources_stays_within_the_table() {
    const PEERS: usize = 64;
    let settings = Settings { peers: PEERS, backlog: 16, ..Settings::default() };
    let (udp, counters) = counted(settings);
    let mut listener = listen(&udp).await;
    let to = listener.addr().clone();
    let dialled_peer = raw_peer().await;
    let dialled_addr = addr(&format!("udp://{}", dialled_peer.local_addr().unwrap()));
    let mut dialled = dial_from(&udp, listener.addr(), &dialled_addr).await.unwrap();

    let flood = tokio::spawn(flood(to.clone()));
    let mut readers = Vec::new();
    while readers.len() < 1_000 {
        readers.push(accept(&mut listener).await.reader);
    }
    flood.abort();
    assert!(flood.await.unwrap_err().is_cancelled());
    assert_eq!(recv_resent(&dialled_peer, &to, &mut dialled.reader).await, "through the flood");
    while let Some(conn) = poll_once(listener.accept()).await {
        readers.push(conn.unwrap().reader);
    }
    let alive = count_alive(&mut readers).await;
    assert!(alive < PEERS, "{alive} are alive, beside the one that was dialled");
    assert!((readers.len() - alive) as u64 <= counters.conns_evicted.get());
}

/// Sends datagrams from many sources until it is aborted.
async fn flood(to: Addr) {
    let mut sources: Vec<UdpSocket> = Vec::new();
    for _ in 0..300 {
        sources.push(raw_peer().await);
    }
    for source in sources.iter().cycle() {
        send_raw(source, &[0; 100], &to).await;
    }
}

/// Sends a message until it arrives: while the flood fills the kernel's queue, it may be dropped.
async fn recv_resent(from: &UdpSocket, to: &Addr, reader: &mut UdpReader) -> Bytes {
    let mut into = Vec::new();
    let resending = async {
        while into.is_empty() {
            send_raw(from, b"through the flood", to).await;
            let _ = timeout(Duration::from_millis(50), reader.recv(&mut into)).await;
        }
    };
    soon(resending).await;
    into.remove(0)
}

async fn count_alive(readers: &mut [UdpReader]) -> usize {
    let mut alive = 0;
    for reader in readers {
        let mut read: Vec<Bytes> = Vec::new();
        while let Some(Ok(())) = poll_once(reader.recv(&mut read)).await {}
        // The next call returns an error if the conn was cut, and waits otherwise.
        alive += usize::from(poll_once(reader.recv(&mut read)).await.is_none());
    }
    alive
}
