//! Tests of ICMP errors: closed ports, on a system that reports them.

#![cfg(target_os = "linux")]

use std::io;

use crate::support::{
    UdpConn, accept_raw_peer, addr, batch, counted, dial, dial_from, listen, raw_peer, recv, send,
    send_raw,
};
use rumormill_testkit::{soon, until};
use rumormill_transport_api::{Addr, Batch, Error, Listener, Reader, Writer};
use rumormill_transport_udp::{Settings, Udp, UdpReader};
use tokio::net::UdpSocket;

/// Returns a socket whose port is closed, and its address.
async fn closed_port(host: &str) -> (UdpSocket, Addr) {
    let socket = UdpSocket::bind((host, 0)).await.expect("binding");
    close_port(&socket).await;
    let addr = addr_of(&socket);
    (socket, addr)
}

/// Closes the port of `socket` without releasing it. The socket is connected to itself and gets no
/// datagrams of others. The kernel replies to them as if the port had no socket.
async fn close_port(socket: &UdpSocket) {
    socket.connect(socket.local_addr().expect("an address")).await.expect("connecting");
}

/// Opens the port of `socket` again for datagrams from `remote`.
async fn reopen_port(socket: &UdpSocket, remote: &Addr) {
    socket.connect(crate::support::socket_addr(remote)).await.expect("connecting");
}

fn addr_of(socket: &UdpSocket) -> Addr {
    addr(&format!("udp://{}", socket.local_addr().expect("an address")))
}

fn is_refusal(error: &Error) -> bool {
    let Error::Cut { source: Some(source) } = error else { return false };
    source.kind() == io::ErrorKind::ConnectionRefused && error.is_retryable()
}

async fn assert_refused(reader: &mut UdpReader) {
    let mut into = Vec::new();
    let error = soon(reader.recv(&mut into)).await.expect_err("nobody is there");
    assert!(into.is_empty() && is_refusal(&error), "{into:?} {error:?}");
}

/// Sends to a closed port. The call may already report that.
async fn send_to_closed_port(conn: &mut UdpConn) {
    let result = soon(conn.writer.send(&mut batch(&[b"anybody?"]))).await;
    assert!(result.as_ref().err().is_none_or(is_refusal), "{result:?}");
}

async fn recv_raw(peer: &UdpSocket) -> Vec<u8> {
    let mut buffer = [0; 100];
    let (len, _) = soon(peer.recv_from(&mut buffer)).await.expect("receiving");
    buffer[..len].to_vec()
}

async fn both_halves_learn_of_a_closed_port(host: &str) {
    let (udp, counters) = counted(Settings::default());
    let (_closed, to) = closed_port(host).await;
    let mut dialled = dial(&udp, &to).await.expect("dialling");
    send(&mut dialled.writer, b"anybody?").await;
    assert_refused(&mut dialled.reader).await;
    let error = dialled.writer.send(&mut batch(&[b"anybody?"])).await.expect_err("nobody is there");
    assert!(is_refusal(&error), "{error:?}");
    assert!(matches!(dialled.reader.recv(&mut Vec::new()).await, Err(Error::Closed)));
    assert!(matches!(dialled.writer.send(&mut batch(&[b"x"])).await, Err(Error::Closed)));
    assert_eq!(counters.messages_unsent.get(), 1);
}

#[tokio::test]
async fn both_halves_learn_of_a_closed_port_over_ipv4() {
    both_halves_learn_of_a_closed_port("127.0.0.1").await;
}

#[tokio::test]
async fn both_halves_learn_of_a_closed_port_over_ipv6() {
    both_halves_learn_of_a_closed_port("::1").await;
}

#[tokio::test]
async fn what_the_peer_had_sent_is_read_before_the_refusal() {
    let mut listener = listen(&Udp::default()).await;
    let (peer, mut accepted) = accept_raw_peer(&mut listener).await;
    for last_message in [b"and", b"bye"] {
        send_raw(&peer, last_message, listener.addr()).await;
    }
    close_port(&peer).await;
    send(&mut accepted.writer, b"what?").await;
    let mut read = Vec::new();
    while read.len() < 2 {
        soon(accepted.reader.recv(&mut read)).await.unwrap();
    }
    assert_eq!(read, ["and", "bye"]);
    assert_refused(&mut accepted.reader).await;
}

/// The kernel reports an ICMP error to the next call on the socket, whatever conn that is for. No
/// other conn may lose a message by it.
async fn refusals_touch_no_other_conn(settings: Settings) {
    let (udp, counters) = counted(settings);
    let mut listener = listen(&udp).await;
    let (peer, mut conn_with_peer) = accept_raw_peer(&mut listener).await;
    let mut refused: Vec<(UdpConn, UdpSocket)> = Vec::new();
    for number in 0..200_u8 {
        let (closed, to) = closed_port("127.0.0.1").await;
        let mut conn = dial_from(&udp, listener.addr(), &to).await.expect("dialling");
        send_to_closed_port(&mut conn).await;
        refused.push((conn, closed));
        send(&mut conn_with_peer.writer, &[number; 7]).await;
        assert_eq!(recv_raw(&peer).await, [number; 7]);
        send_raw(&peer, &[number; 8], listener.addr()).await;
        assert_eq!(recv(&mut conn_with_peer.reader).await, [number; 8].as_slice());
    }
    for (conn, _) in &mut refused {
        assert_refused(&mut conn.reader).await;
    }
    assert_eq!(counters.messages_unsent.get(), 200);
}

#[tokio::test]
async fn refusals_touch_no_other_conn_of_the_socket() {
    refusals_touch_no_other_conn(Settings::default()).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn refusals_touch_no_other_conn_without_offload() {
    refusals_touch_no_other_conn(Settings { offload: false, ..Settings::default() }).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_peer_that_is_back_is_not_refused_for_what_was_sent_before() {
    let udp = Udp::default();
    for _ in 0..100 {
        let (peer, to) = closed_port("127.0.0.1").await;
        let mut early = dial(&udp, &to).await.unwrap();
        send_to_closed_port(&mut early).await;
        drop(early);
        let mut again = dial(&udp, &to).await.unwrap();
        reopen_port(&peer, &again.info.local).await;
        send(&mut again.writer, b"now").await;
        assert_eq!(recv_raw(&peer).await, b"now");
        send_raw(&peer, b"yes", &again.info.local).await;
        assert_eq!(recv(&mut again.reader).await, "yes");
    }
}

/// On one thread, so that the driver does not read the ICMP errors before the next dial.
#[tokio::test]
async fn a_peer_that_is_back_is_not_refused_for_the_last_of_many_messages() {
    let udp = Udp::default();
    let (peer, to) = closed_port("127.0.0.1").await;
    let mut early = dial(&udp, &to).await.unwrap();
    // The lengths alternate, so that each message is sent and refused by itself.
    let mut messages: Batch = (0..120_usize).map(|number| vec![7; number % 2]).collect();
    let sent = soon(early.writer.send(&mut messages)).await;
    assert!(sent.as_ref().err().is_none_or(is_refusal), "{sent:?}");
    drop(early);
    let mut again = dial(&udp, &to).await.unwrap();
    reopen_port(&peer, &again.info.local).await;
    for _ in 0..10 {
        // The driver of the socket runs in between.
        send(&mut again.writer, b"now").await;
        tokio::task::yield_now().await;
    }
    assert!(crate::support::poll_once(again.reader.recv(&mut Vec::new())).await.is_none());
}

#[tokio::test]
async fn a_dial_ends_no_other_conn_before_its_last_message() {
    let udp = Udp::default();
    let mut listener = listen(&udp).await;
    for last_message in [None, Some(b"bye")] {
        let (peer, mut accepted) = accept_raw_peer(&mut listener).await;
        if let Some(last_message) = last_message {
            send_raw(&peer, last_message, listener.addr()).await;
        }
        close_port(&peer).await;
        send_to_closed_port(&mut accepted).await;
        let other = raw_peer().await;
        dial_from(&udp, listener.addr(), &addr_of(&other)).await.expect("dialling");
        if let Some(last_message) = last_message {
            assert_eq!(recv(&mut accepted.reader).await, last_message.as_slice());
        }
        assert_refused(&mut accepted.reader).await;
    }
    assert!(crate::support::poll_once(listener.accept()).await.is_none(), "nobody new has come");
}

#[tokio::test]
async fn a_peer_that_was_refused_can_come_again() {
    let (udp, counters) = counted(Settings::default());
    let mut listener = listen(&udp).await;
    let (peer, mut accepted) = accept_raw_peer(&mut listener).await;
    close_port(&peer).await;
    send(&mut accepted.writer, b"still there?").await;
    assert_refused(&mut accepted.reader).await;
    until(|| counters.messages_unsent.get() == 1).await;
    reopen_port(&peer, listener.addr()).await;
    send_raw(&peer, b"hello again", listener.addr()).await;
    let mut new_conn = crate::support::accept(&mut listener).await;
    assert_eq!(recv(&mut new_conn.reader).await, "hello again");
    // The first conn still exists, and has no effect on the new one.
    drop(accepted);
    send(&mut new_conn.writer, b"welcome").await;
    assert_eq!(recv_raw(&peer).await, b"welcome");
}

#[tokio::test]
async fn a_closed_port_ends_nothing_before_something_is_sent() {
    let udp = Udp::default();
    let (_closed, to) = closed_port("127.0.0.1").await;
    let mut dialled = dial(&udp, &to).await.unwrap();
    assert!(crate::support::poll_once(dialled.reader.recv(&mut Vec::new())).await.is_none());
    let peer = raw_peer().await;
    assert!(dial(&udp, &addr_of(&peer)).await.is_ok());
}
