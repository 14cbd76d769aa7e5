//! Tests of `Faulty::set_traffic` around this transport, while conns are open.

use std::time::Duration;

use bytes::Bytes;
use rumormill_transport_api::{
    Batch, Conn, Delivery, Error, Listener, Reader, Target, Transport, Writer,
};
use rumormill_transport_conformance::{Faults, Faulty, FaultyReader, FaultyWriter, Traffic};
use rumormill_transport_mem::{Mem, Network, Settings};
use tokio::time::timeout;

type TestConn = Conn<FaultyReader<Mem>, FaultyWriter<Mem>>;

const SECOND: Duration = Duration::from_secs(1);

fn faulty(delivery: Delivery) -> Faulty<Mem> {
    let settings = Settings { delivery, ..Settings::default() };
    Faulty::new(Mem::new(Network::new(7), settings), Faults::default())
}

async fn send(conn: &mut TestConn, text: &'static str) {
    conn.writer.send(&mut Batch::from_iter([text])).await.expect("it is taken");
}

async fn pair(faulty: &Faulty<Mem>) -> (TestConn, TestConn) {
    let addr = "mem://:0".parse().expect("an address");
    let mut listener = faulty.listen(&addr).await.expect("nobody else listens there");
    let target = Target::new(listener.addr().clone());
    let mut dialed = faulty.dial(&target).await.expect("somebody listens");
    send(&mut dialed, "hello").await;
    let mut accepted = listener.accept().await.expect("somebody dials");
    assert_eq!(recv(&mut accepted).await, ["hello"]);
    (dialed, accepted)
}

/// Returns the messages that arrive within a second.
async fn recv(conn: &mut TestConn) -> Vec<Bytes> {
    let mut into = Vec::new();
    if let Ok(received) = timeout(SECOND, conn.reader.recv(&mut into)).await {
        received.expect("it lives");
    }
    into
}

#[tokio::test(start_paused = true)]
async fn a_blackholed_stream_stalls_and_resumes() {
    let faulty = faulty(Delivery::Stream);
    let (mut dialed, mut accepted) = pair(&faulty).await;
    faulty.set_traffic(Traffic::Blackholed);
    send(&mut dialed, "one").await;
    assert!(recv(&mut accepted).await.is_empty());
    let addr = accepted.info.local.clone();
    assert!(timeout(SECOND, faulty.dial(&Target::new(addr))).await.is_err(), "dials wait");
    dialed.writer.close().await.unwrap();
    assert!(recv(&mut accepted).await.is_empty(), "nor does the end come");
    faulty.set_traffic(Traffic::Open);
    assert_eq!(recv(&mut accepted).await, ["one"]);
    assert!(matches!(accepted.reader.recv(&mut Vec::new()).await, Err(Error::Closed)));
}

#[tokio::test(start_paused = true)]
async fn datagrams_in_a_black_hole_are_lost() {
    let faulty = faulty(Delivery::Datagram);
    let (mut dialed, mut accepted) = pair(&faulty).await;
    faulty.set_traffic(Traffic::Blackholed);
    send(&mut dialed, "one").await;
    assert!(recv(&mut accepted).await.is_empty());
    faulty.set_traffic(Traffic::Open);
    send(&mut dialed, "two").await;
    assert_eq!(recv(&mut accepted).await, ["two"]);
}

#[tokio::test(start_paused = true)]
async fn refused_traffic_fails_dials_and_cuts_conns_at_once() {
    for delivery in [Delivery::Stream, Delivery::Datagram] {
        let faulty = faulty(delivery);
        let (mut dialed, mut accepted) = pair(&faulty).await;
        faulty.set_traffic(Traffic::Refused);
        let target = Target::new(accepted.info.local.clone());
        assert!(matches!(faulty.dial(&target).await, Err(Error::NoListener { .. })));
        for conn in [&mut dialed, &mut accepted] {
            let received = timeout(SECOND, conn.reader.recv(&mut Vec::new())).await;
            assert!(matches!(received, Ok(Err(Error::Cut { .. }))), "{received:?}");
        }
        assert_eq!(faulty.tally().cut, 2);
    }
}
