//! The runtime and the span of a node's tasks do not depend on the call that has started them.

use std::{
    sync::atomic::{AtomicU64, Ordering::Relaxed},
    time::Duration,
};

use rumormill_protocol::{Protocol, Stream};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    runtime::Builder,
    task::JoinSet,
    time::timeout,
};
use tracing::{
    Event, Metadata, Subscriber,
    span::{Attributes, Id, Record},
};

use crate::peer::{MS, SECOND, echo, network, pair, pause};

/// Counts the spans `handle` that have no parent.
#[derive(Default)]
struct Roots(AtomicU64);

impl Subscriber for Roots {
    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        metadata.name() == "handle"
    }

    fn new_span(&self, span: &Attributes<'_>) -> Id {
        self.0.fetch_add(span.is_root().into(), Relaxed);
        Id::from_u64(1)
    }

    fn record(&self, _: &Id, _: &Record<'_>) {}
    fn record_follows_from(&self, _: &Id, _: &Id) {}
    fn event(&self, _: &Event<'_>) {}
    fn enter(&self, _: &Id) {}
    fn exit(&self, _: &Id) {}
}

#[tokio::test(start_paused = true)]
async fn the_span_of_a_handler_is_no_child_of_another() {
    let dispatch = tracing::Dispatch::new(Roots::default());
    // With a single subscriber, tracing asks only the thread that first reaches a span, which may be another test's.
    let _second = tracing::Dispatch::new(Roots::default());
    let _default = tracing::dispatcher::set_default(&dispatch);
    let (a, b) = pair(&network(), "stream").await;
    b.serve(echo("echo/1", MS).concurrency(1));
    b.serve(Protocol::streams("stream/1", (), async |(), _| ()));
    let call = || a.protocols.call_bytes(b.id, "echo/1", "").into_future();
    (0..10).map(|_| call()).collect::<JoinSet<_>>().join_all().await;
    b.protocols.open(b.id, "stream/1").await.unwrap();
    assert_eq!(dispatch.downcast_ref::<Roots>().unwrap().0.load(Relaxed), 11);
}

#[test]
fn work_outlives_the_runtime_of_its_caller() {
    let new_runtime = || Builder::new_current_thread().enable_all().build().unwrap();
    let (of_node, of_caller) = (new_runtime(), new_runtime());
    let (a, b) = of_node.block_on(async { pair(&network(), "stream").await });
    b.serve(echo("echo/1", MS).concurrency(1));
    b.serve(Protocol::streams("hello/1", (), async |(), mut stream: Stream| {
        stream.write_all(b"hello").await.unwrap();
        stream.shutdown().await.unwrap();
    }));
    // The node's runtime stands still meanwhile, so all of this is unfinished when that of the caller ends.
    let mut stream = of_caller.block_on(async {
        let call = b.protocols.call_bytes(b.id, "echo/1", "").timeout(600 * SECOND);
        timeout(Duration::ZERO, call.into_future()).await.unwrap_err();
        let query = a.protocols.query_bytes([b.id], "echo/1", "").timeout(600 * SECOND);
        query.first(0).await.unwrap();
        b.protocols.open(b.id, "hello/1").await.unwrap()
    });
    drop(of_caller);
    let finished = async {
        assert_eq!(stream.read_to_end(&mut Vec::new()).await.unwrap(), 5);
        while b.protocols.stats().served["echo/1"].ok < 2 {
            pause(MS).await;
        }
    };
    of_node.block_on(async { timeout(60 * SECOND, finished).await }).unwrap();
}
