//! Tests of when sockets and tasks end, and of dropped futures.

use std::net::UdpSocket;

use crate::support::{
    accept_raw_peer, addr, batch, connect, counted, is_cut, listen, poll_once, raw_peer, recv,
    send, send_raw, socket_addr,
};
use bytes::Bytes;
use rumormill_testkit::{soon, until};
use rumormill_transport_api::{Addr, Batch, Error, Listener, Reader, Transport, Writer};
use rumormill_transport_udp::{Settings, Udp};
use tokio::runtime::{Handle, Runtime};

fn is_free(addr: &Addr) -> bool {
    UdpSocket::bind(socket_addr(addr)).is_ok()
}

fn tasks() -> usize {
    Handle::current().metrics().num_alive_tasks()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_port_is_free_at_the_moment_when_the_last_user_is_dropped() {
    let mut taken = 0;
    for _ in 0..200 {
        let udp = Udp::default();
        let mut listener = listen(&udp).await;
        let (mut dialled, accepted) = connect(&udp, &mut listener).await;
        let waiting_peer = raw_peer().await;
        send_raw(&waiting_peer, b"let me in", listener.addr()).await;
        // This keeps the driver busy while its socket is dropped.
        let mut more: Batch = (0..50).map(|_| Bytes::from_static(b"more")).collect();
        soon(dialled.writer.send(&mut more)).await.unwrap();
        let (listener_addr, dialer_addr) = (listener.addr().clone(), dialled.info.local.clone());
        drop((listener, accepted.writer));
        assert!(!is_free(&listener_addr));
        drop(accepted.reader);
        taken += usize::from(!is_free(&listener_addr));
        drop((udp, dialled.reader));
        assert!(!is_free(&dialer_addr));
        drop(dialled.writer);
        taken += usize::from(!is_free(&dialer_addr));
    }
    // Now and then the system gives the port to another program in between.
    assert!(taken < 10, "of 400 ports {taken} were not free");
}

#[tokio::test]
async fn no_task_outlives_its_socket() {
    let before = tasks();
    let udp = Udp::default();
    let mut listener = listen(&udp).await;
    let conns = connect(&udp, &mut listener).await;
    assert_eq!(tasks(), before + 2);
    drop((udp, listener));
    assert_eq!(tasks(), before + 2);
    drop(conns);
    until(|| tasks() == before).await;
}

#[tokio::test]
async fn accepted_conns_keep_the_socket_and_new_peers_are_rejected() {
    let (udp, counters) = counted(Settings::default());
    let mut listener = listen(&udp).await;
    let (peer, mut conn) = accept_raw_peer(&mut listener).await;
    let waiting = raw_peer().await;
    let to = listener.addr().clone();
    send_raw(&waiting, b"let me in", &to).await;
    // Datagrams arrive in order on the loopback, so the first one has arrived too.
    send_raw(&peer, b"now", &to).await;
    assert_eq!(recv(&mut conn.reader).await, "now");
    drop(listener);
    until(|| counters.messages_rejected.get() == 1).await;
    send_raw(&waiting, b"let me in", &to).await;
    until(|| counters.messages_rejected.get() == 2).await;
    assert!(matches!(udp.listen(&to).await, Err(Error::InUse { .. })));

    send_raw(&peer, b"question", &to).await;
    assert_eq!(recv(&mut conn.reader).await, "question");
    send(&mut conn.writer, b"answer").await;
    let mut buffer = [0; 16];
    assert_eq!(soon(peer.recv(&mut buffer)).await.unwrap(), 6);
}

#[tokio::test]
async fn conns_go_on_without_their_transport() {
    let udp = Udp::default();
    let mut listener = listen(&udp).await;
    let (mut dialled, mut accepted) = connect(&udp, &mut listener).await;
    drop(udp);
    send(&mut dialled.writer, b"alone").await;
    assert_eq!(recv(&mut accepted.reader).await, "alone");
}

#[test]
fn a_runtime_that_ends_cuts_its_conns_off_and_the_transport_goes_on_in_the_next() {
    let udp = Udp::default();
    let runtime = Runtime::new().unwrap();
    let (mut listener, mut dialled) = runtime.block_on(async {
        let mut listener = listen(&udp).await;
        let (dialled, _) = connect(&udp, &mut listener).await;
        (listener, dialled)
    });
    drop(runtime);
    Runtime::new().unwrap().block_on(async {
        assert!(is_cut(soon(dialled.reader.recv(&mut Vec::new())).await));
        assert!(is_cut(soon(dialled.writer.send(&mut batch(&[b"x"]))).await));
        assert!(matches!(soon(listener.accept()).await, Err(Error::Finished)));
        let mut next = listen(&udp).await;
        connect(&udp, &mut next).await;
    });
}

#[tokio::test]
async fn a_receive_that_is_dropped_loses_and_repeats_nothing() {
    let udp = Udp::default();
    let mut listener = listen(&udp).await;
    let (mut dialled, mut accepted) = connect(&udp, &mut listener).await;
    let mut into = Vec::new();
    for number in 0..3000_u32 {
        send(&mut dialled.writer, &number.to_be_bytes()).await;
        let arrived = into.len();
        while into.len() == arrived {
            poll_once(accepted.reader.recv(&mut into)).await;
            tokio::task::yield_now().await;
        }
    }
    let expected = (0..3000_u32).map(|number| Bytes::copy_from_slice(&number.to_be_bytes()));
    assert!(into.into_iter().eq(expected));
}

#[tokio::test]
async fn a_send_that_is_dropped_is_resumed_by_the_next() {
    let udp = Udp::default();
    let mut listener = listen(&udp).await;
    let (mut dialled, mut accepted) = connect(&udp, &mut listener).await;
    let (mut dropped, mut into) = (0, Vec::new());
    for round in 0..20_u32 {
        let mut batch: Batch = ((round * 500)..(round * 500 + 500)).map(numbered).collect();
        // Tokio makes tasks yield, so the first poll does not send the whole batch.
        while poll_once(dialled.writer.send(&mut batch)).await.is_none() {
            assert!(batch.is_empty());
            dropped += 1;
            tokio::task::yield_now().await;
        }
        while into.len() < (round as usize + 1) * 500 {
            soon(accepted.reader.recv(&mut into)).await.unwrap();
        }
    }
    assert!(20 < dropped, "{dropped} futures were dropped");
    assert!(into.into_iter().eq((0..10_000).map(numbered)));
}

/// Returns a message with another length than the next, so that few are sent together.
fn numbered(number: u32) -> Bytes {
    let number = number.to_be_bytes();
    number.repeat(1 + usize::from(number[3] % 4)).into()
}

#[tokio::test]
async fn an_accept_that_is_dropped_loses_no_conn() {
    let mut listener = listen(&Udp::default()).await;
    let mut peers = Vec::new();
    for number in 0..1000_u32 {
        let peer = raw_peer().await;
        send_raw(&peer, &number.to_be_bytes(), listener.addr()).await;
        let accepted = async {
            loop {
                match poll_once(listener.accept()).await {
                    Some(conn) => break conn.unwrap(),
                    None => tokio::task::yield_now().await,
                }
            }
        };
        let mut conn = soon(accepted).await;
        assert_eq!(recv(&mut conn.reader).await, number.to_be_bytes().as_slice());
        peers.push((peer, conn));
    }
}

#[tokio::test]
async fn a_close_sends_what_a_dropped_send_left() {
    let udp = Udp::default();
    let mut listener = listen(&udp).await;
    let (mut dialled, mut accepted) = connect(&udp, &mut listener).await;
    let mut batch: Batch = (0..500).map(numbered).collect();
    assert!(poll_once(dialled.writer.send(&mut batch)).await.is_none());
    assert!(poll_once(dialled.writer.close()).await.is_none());
    let late = dialled.writer.send(&mut [Bytes::new()].into_iter().collect()).await;
    assert!(matches!(late, Err(Error::Closed)), "{late:?}");
    soon(dialled.writer.close()).await.unwrap();
    let mut into = Vec::new();
    while into.len() < 500 {
        soon(accepted.reader.recv(&mut into)).await.unwrap();
    }
    assert!(matches!(dialled.writer.close().await, Err(Error::Closed)));
}

#[tokio::test]
async fn a_dial_that_is_dropped_opens_nothing() {
    let udp = Udp::default();
    let before = tasks();
    let name = addr("udp://localhost:9").into();
    let mut finished = false;
    for _ in 0..100 {
        finished |= poll_once(udp.dial(&name)).await.is_some();
    }
    assert!(finished || tasks() == before);
}
