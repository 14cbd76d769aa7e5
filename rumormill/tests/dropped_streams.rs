//! Bytes that were flushed arrive, although their stream is dropped and its node ends.
#![cfg(all(feature = "default", feature = "testing"))]
#![expect(clippy::unwrap_used, reason = "a test that cannot go on has failed")]

use std::{future::ready, io::ErrorKind};

use rumormill::{Admission, Node, Preset, Protocol, Stream, testing::Cluster};
use rumormill_testkit::{soon, until};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    sync::mpsc,
};

#[tokio::test]
async fn flushed_bytes_arrive_over_each_transport() {
    let registry = rumormill::registry().unwrap();
    for factory in registry.factories().filter(|factory| !factory.caps.local_only) {
        let (sink, mut received) = sink();
        let listen = format!("{}://127.0.0.1:0", factory.scheme);
        let builder = || Node::builder("c", Admission::Open).preset(Preset::Local).listen(&*listen);
        let reader = builder().serve(sink).start().await.unwrap();
        let writer = builder().join_all(reader.addresses()).start().await.unwrap();
        soon(writer.ready()).await;
        for len in [7, 1 << 20] {
            write_and_drop(writer.open(reader.id(), "sink/1").await.unwrap(), len).await;
            assert_eq!(soon(received.recv()).await, Some(len), "{listen}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn flushed_bytes_arrive_from_a_client_that_closes_and_a_node_that_leaves() {
    let mut cluster = Cluster::new(1);
    let (sink, mut received) = sink();
    let reader = cluster.start("reader").await.unwrap();
    reader.serve(sink).unwrap();
    let writer = cluster.start("writer").await.unwrap();
    cluster.converged().await;

    let client = cluster.client("client").await.unwrap();
    write_and_drop(client.open(reader.id(), "sink/1").await.unwrap(), 1 << 20).await;
    client.close().await;
    assert_eq!(soon(received.recv()).await, Some(1 << 20));

    write_and_drop(writer.open(reader.id(), "sink/1").await.unwrap(), 1 << 20).await;
    writer.leave().await;
    assert_eq!(soon(received.recv()).await, Some(1 << 20));
}

#[tokio::test(start_paused = true)]
async fn a_client_ends_even_if_its_close_is_dropped_while_it_waits() {
    let mut cluster = Cluster::new(1);
    let (sink, _received) = sink();
    let reader = cluster.start("reader").await.unwrap();
    reader.serve(sink).unwrap();
    let client = cluster.client("client").await.unwrap();
    write_and_drop(client.open(reader.id(), "sink/1").await.unwrap(), 7).await;
    tokio::select! {
        biased;
        () = client.close() => panic!("the close has not waited"),
        () = ready(()) => (),
    }
    let error = client.open(reader.id(), "sink/1").await.unwrap_err();
    assert_eq!(error.kind(), rumormill::protocol::ErrorKind::Closed);
    until(|| reader.endpoint().internals().live_session(client.id()).is_none()).await;
}

/// Returns a protocol, and the number of bytes that each of its streams has had before its reset.
fn sink() -> (Protocol, mpsc::Receiver<usize>) {
    let (sender, received) = mpsc::channel(1);
    let read = async |sender: mpsc::Sender<usize>, mut stream: Stream| {
        let mut bytes = Vec::new();
        let error = stream.read_to_end(&mut bytes).await.unwrap_err();
        assert_eq!(error.kind(), ErrorKind::ConnectionReset);
        sender.send(bytes.len()).await.unwrap();
    };
    (Protocol::streams("sink/1", sender, read), received)
}

async fn write_and_drop(mut stream: Stream, len: usize) {
    stream.write_all(&vec![7; len]).await.unwrap();
    stream.flush().await.unwrap();
}
