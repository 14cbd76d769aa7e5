//! Tests over paths that delay, split, alter and lose data.

use std::{collections::VecDeque, io, time::Duration};

use bytes::Bytes;
use rand::{RngExt, SeedableRng, rngs::StdRng};
use rumormill_testkit::{in_namespaces, soon};
use rumormill_transport_api::{
    Addr, AnyConn, AnyReader, AnyWriter, Batch, Error, Listener, Reader, Writer,
};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{
        TcpListener, TcpStream,
        tcp::{OwnedReadHalf, OwnedWriteHalf},
    },
    process::Command,
    time::{Instant, sleep_until},
};

use crate::tls::{
    node::{Node, accept, close, recv_to_end, send},
    raw_peer::read_to_end,
};

/// Sends messages of many sizes in both directions at once, and checks that all arrive in order.
async fn check_both_ways(first: AnyConn, second: AnyConn) {
    let there = check_one_way(first.writer, second.reader);
    let back = check_one_way(second.writer, first.reader);
    tokio::join!(there, back);
}

async fn check_one_way(mut writer: AnyWriter, mut reader: AnyReader) {
    let message = |n: usize| Bytes::from(vec![n as u8; n * n * 5]);
    let sending = async {
        for batch in 0..20 {
            let mut batch: Batch = (batch * 5..batch * 5 + 5).map(message).collect();
            soon(writer.send(&mut batch)).await.unwrap();
        }
        close(&mut writer).await;
    };
    let ((), (arrived, end)) = tokio::join!(sending, recv_to_end(&mut reader));
    assert!(matches!(end, Error::Closed), "{} arrived, then {end:?}", arrived.len());
    assert!(arrived.iter().map(|m| m.len()).eq((0..100).map(|n| n * n * 5)));
    assert!(arrived.iter().zip(0..).all(|(m, n)| m.iter().all(|byte| *byte == n)));
}

/// Delays data by 50 ms ± 20 ms, and splits it into pieces of random length.
async fn delay(mut from: OwnedReadHalf, mut to: OwnedWriteHalf, seed: u64) -> io::Result<()> {
    let mut random = StdRng::seed_from_u64(seed);
    let (mut buffer, mut in_flight) = (vec![0; 5000], VecDeque::<(Instant, Vec<u8>)>::new());
    let mut is_open = true;
    while is_open || !in_flight.is_empty() {
        let next = in_flight.front().map_or_else(Instant::now, |(arrival, _)| *arrival);
        let max = random.random_range(1..buffer.len());
        tokio::select! {
            read = from.read(&mut buffer[..max]), if is_open => {
                let read = read?;
                is_open = 0 < read;
                let last = in_flight.back().map_or_else(Instant::now, |(arrival, _)| *arrival);
                let delay = Duration::from_millis(random.random_range(30..=70));
                in_flight.push_back((last.max(Instant::now() + delay), buffer[..read].to_vec()));
            }
            () = sleep_until(next), if !in_flight.is_empty() => {
                let (_, mut bytes) = in_flight.pop_front().unwrap();
                while !bytes.is_empty() {
                    let piece = random.random_range(1..=bytes.len());
                    to.write_all(&bytes[..piece]).await?;
                    bytes.drain(..piece);
                    tokio::task::yield_now().await;
                }
            }
        }
    }
    to.shutdown().await
}

/// Returns an address to dial instead of `to`. One conn is forwarded from there with `forward`.
async fn relay<F>(
    to: &Addr,
    forward: impl FnOnce(TcpStream, TcpStream) -> F + Send + 'static,
) -> Addr
where
    F: Future<Output = ()> + Send + 'static,
{
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let addr = format!("tls://{}", listener.local_addr().unwrap());
    let to = to.rest().to_string();
    tokio::spawn(async move {
        let (near, _) = listener.accept().await.unwrap();
        forward(near, TcpStream::connect(to).await.unwrap()).await;
    });
    addr.parse().unwrap()
}

#[tokio::test]
async fn a_path_that_delays_and_splits_loses_nothing() {
    let (server, client) = (Node::new(), Node::new());
    let mut listener = server.listen().await;
    let addr = relay(listener.addr(), |near, far| async {
        let ((near_in, near_out), (far_in, far_out)) = (near.into_split(), far.into_split());
        let _ = tokio::join!(delay(near_in, far_out, 1), delay(far_in, near_out, 2));
    });
    let addr = addr.await;
    let dialling = async { client.dial(&addr).await.unwrap() };
    let (dialled, accepted) = tokio::join!(dialling, accept(&mut listener));
    check_both_ways(dialled, accepted).await;
}

/// Returns what a reader reports after the path has replaced the data behind the first message by
/// `alter` of it.
async fn recv_error_after_tampering(
    alter: impl FnOnce(Vec<u8>) -> Vec<u8> + Send + 'static,
) -> Error {
    let (server, client) = (Node::new(), Node::new());
    let mut listener = server.listen().await;
    let (start_tampering, tampering_started) = tokio::sync::oneshot::channel();
    let addr = relay(listener.addr(), |mut near, mut far| async move {
        tokio::select! {
            _ = tokio::io::copy_bidirectional(&mut near, &mut far) => (),
            _ = tampering_started => (),
        }
        let mut sent = vec![0; 5000];
        let len = near.read(&mut sent).await.unwrap();
        sent.truncate(len);
        far.write_all(&alter(sent)).await.unwrap();
        far.shutdown().await.unwrap();
        read_to_end(&mut far).await;
    });
    let addr = addr.await;
    let dialling = async { client.dial(&addr).await.unwrap() };
    let (mut dialled, mut accepted) = tokio::join!(dialling, accept(&mut listener));
    send(&mut dialled.writer, "whole").await;
    let mut arrived = Vec::new();
    soon(accepted.reader.recv(&mut arrived)).await.unwrap();
    start_tampering.send(()).unwrap();
    send(&mut dialled.writer, "not whole").await;
    let (arrived, end) = recv_to_end(&mut accepted.reader).await;
    assert!(arrived.is_empty(), "{arrived:?}");
    end
}

#[tokio::test]
async fn a_tampered_stream_is_read_as_cut() {
    let flipped = recv_error_after_tampering(|mut sent| {
        *sent.last_mut().unwrap() ^= 1;
        sent
    });
    let truncated = recv_error_after_tampering(|mut sent| {
        sent.pop();
        sent
    });
    let removed = recv_error_after_tampering(|_| Vec::new());
    // Removed data shows only by the missing close_notify.
    for (what, end) in
        [("flipped", flipped.await), ("truncated", truncated.await), ("none", removed.await)]
    {
        assert!(matches!(end, Error::Cut { .. }) && end.is_retryable(), "{what}: {end:?}");
    }
}

#[tokio::test]
async fn plaintext_inside_a_session_is_a_protocol_error() {
    let end = recv_error_after_tampering(|_| b"HTTP/1.1 400 Bad Request\r\n\r\n".to_vec()).await;
    assert!(matches!(end, Error::Protocol { .. }), "{end:?}");
}

/// Runs in a network namespace of its own, whose loopback queues five packets. The kernel drops the
/// rest, and TCP sends them again.
#[test]
fn a_path_that_loses_packets_loses_nothing() {
    const SET_UP: &str = "ip link set lo mtu 1500 up
        tc qdisc add dev lo root tbf rate 20mbit burst 6000 limit 8000";
    in_namespaces(SET_UP, in_a_lossy_network);
}

#[tokio::main(flavor = "current_thread")]
async fn in_a_lossy_network() {
    let (server, client) = (Node::new(), Node::new());
    let mut listener = server.listen().await;
    let (dialled, accepted) = client.connect(&mut listener).await;
    check_both_ways(dialled, accepted).await;
    let stats = Command::new("tc").args("-s qdisc show dev lo".split(' ')).output().await.unwrap();
    let stats = String::from_utf8_lossy(&stats.stdout).into_owned();
    assert!(!stats.contains("dropped 0,"), "nothing was lost: {stats}");
}
