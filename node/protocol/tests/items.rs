//! Calls whose reply is a stream of items.

use std::{
    future::pending,
    hint::black_box,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering::Relaxed},
    },
};

use allocation_counter::AllocationInfo;
use rumormill_protocol::{
    CallError, Codec, ErrorKind, ItemSender, Items, Protocol, Protocols, StreamCall,
};
use rumormill_transport_mem::Link;
use serde::{Deserialize, Serialize};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    runtime::Builder,
    sync::mpsc,
    task::JoinSet,
    time::{Instant, timeout},
};

use crate::peer::{MS, Peer, SECOND, network, pair, pause};

/// Asks for `count` items of `len` bytes.
#[derive(Serialize, Deserialize)]
struct Lines {
    count: usize,
    len: usize,
    then: Then,
}

#[derive(Serialize, Deserialize)]
enum Then {
    Succeed,
    Fail(String),
    Panic,
    Wait,
    SendTooMuch,
}

impl StreamCall for Lines {
    const NAME: &str = "lines/1";
    const CODEC: Codec = Codec::MessagePack;
    type Item = (usize, String);
    type Error = String;
}

type Line = <Lines as StreamCall>::Item;

async fn lines(
    sent: Arc<AtomicUsize>,
    request: Lines,
    items: ItemSender<Line>,
) -> Result<(), CallError<String>> {
    for number in 0..request.count {
        items.send(&(number, "x".repeat(request.len))).await?;
        sent.fetch_add(1, Relaxed);
    }
    match request.then {
        Then::Succeed => Ok(()),
        Then::Fail(error) => Err(CallError::Failed(error)),
        Then::Panic => panic!("as requested"),
        Then::Wait => pending().await,
        Then::SendTooMuch => {
            assert!(items.send(&(0, "x".repeat(16 << 20))).await.is_err());
            assert!(items.send(&(0, String::new())).await.is_err());
            Ok(())
        }
    }
}

/// Serves `Lines`, and returns the counter of its items.
fn serve(peer: &Peer) -> Arc<AtomicUsize> {
    let sent = Arc::new(AtomicUsize::new(0));
    peer.serve(Protocol::stream_calls(sent.clone(), lines));
    sent
}

/// Returns how many items arrive in their order, and how they end.
async fn read(mut items: Items<Line, String>) -> (usize, Option<CallError<String>>) {
    let mut count = 0;
    loop {
        match items.next().await {
            Some(Ok((number, _))) => assert_eq!(number, count),
            last => {
                assert_eq!(items.next().await, None);
                return (count, last.and_then(Result::err));
            }
        }
        count += 1;
    }
}

#[tokio::test(start_paused = true)]
async fn items_arrive_in_order_and_then_the_end_of_the_handler() {
    for (delivery, loss) in [("stream", 0.0), ("datagram", 0.1)] {
        let network = network();
        network.set_default_link(Link { latency: 2 * MS, loss, ..Link::default() });
        let (a, b) = pair(&network, delivery).await;
        serve(&a);
        serve(&b);
        for to in [a.id, b.id] {
            let call = async |count, len, then| {
                read(a.protocols.call_stream(to, Lines { count, len, then }).await.unwrap()).await
            };
            assert_eq!(call(0, 0, Then::Succeed).await, (0, None));
            assert_eq!(call(300, 10, Then::Succeed).await, (300, None));
            assert_eq!(call(2, 300_000, Then::Succeed).await, (2, None));
            let long = "e".repeat(5000);
            assert_eq!(
                call(3, 1, Then::Fail(long.clone())).await,
                (3, Some(CallError::Failed(long)))
            );
            let (count, error) = call(3, 1, Then::Panic).await;
            assert_eq!((count, error.unwrap().kind()), (3, Some(ErrorKind::Panicked)));
        }
        pause(20 * SECOND).await;
        let stats = &a.protocols.stats().served[Lines::NAME];
        assert_eq!((stats.ok, stats.failed, stats.panicked, stats.cancelled), (5, 1, 1, 0));
        assert_eq!(
            a.protocols.internals().unfinished_streams()
                + b.protocols.internals().unfinished_streams(),
            0
        );
    }
}

#[tokio::test(start_paused = true)]
async fn the_handler_waits_for_a_slow_caller() {
    let (a, b) = pair(&network(), "stream").await;
    let sent = serve(&b);
    let request = Lines { count: 300, len: 10_000, then: Then::Succeed };
    let items = a.protocols.call_stream(b.id, request).await.unwrap();
    pause(300 * SECOND).await;
    assert!((1..100).contains(&sent.load(Relaxed)), "{sent:?}");
    assert_eq!(read(items).await, (300, None));
}

#[tokio::test(start_paused = true)]
async fn dropping_the_items_drops_the_handler() {
    let (a, b) = pair(&network(), "stream").await;
    let sent = serve(&b);
    let holders = Arc::strong_count(&sent);
    for (count, then) in [(1, Then::Wait), (usize::MAX, Then::Succeed)] {
        let request = Lines { count, len: 10_000, then };
        let mut items = a.protocols.call_stream(b.id, request).await.unwrap();
        items.next().await.unwrap().unwrap();
        assert_eq!(Arc::strong_count(&sent), holders + 1);
        drop(items);
        pause(20 * MS).await;
        assert_eq!(Arc::strong_count(&sent), holders);
        assert_eq!(b.protocols.stats().served[Lines::NAME].running, 0);
    }
}

#[tokio::test(start_paused = true)]
async fn a_call_that_is_cut_off_ends_with_an_error() {
    let (a, b) = pair(&network(), "stream").await;
    serve(&b);
    let call = |then| a.protocols.call_stream(b.id, Lines { count: 2, len: 1, then });
    let (count, error) = read(call(Then::SendTooMuch).await.unwrap()).await;
    let error = error.unwrap();
    assert_eq!((count, error.kind()), (2, Some(ErrorKind::InvalidReply)));
    assert!(error.to_string().contains("split it"), "{error}");

    let items = call(Then::Wait).await.unwrap();
    pause(SECOND).await;
    b.protocols.close();
    let (count, error) = read(items).await;
    assert!(count == 2 && error.unwrap().may_have_run());
}

#[tokio::test(start_paused = true)]
async fn a_refused_request_runs_no_handler() {
    #[derive(Serialize, Deserialize)]
    struct Other {
        count: usize,
    }

    impl StreamCall for Other {
        const NAME: &str = Lines::NAME;
        const CODEC: Codec = Codec::MessagePack;
        type Item = Line;
        type Error = String;
    }

    let (a, b) = pair(&network(), "stream").await;
    let call = || a.protocols.call_stream(b.id, Other { count: 1 });
    assert_eq!(call().await.unwrap_err().kind(), ErrorKind::UnknownProtocol);
    let sent = serve(&b);
    let error = read(call().await.unwrap()).await.1.unwrap();
    assert!(!error.may_have_run() && error.to_string().contains("missing field `len`"), "{error}");
    let long = Lines { count: 1, len: 1, then: Then::Fail("x".repeat(1 << 20)) };
    assert_eq!(a.protocols.call_stream(b.id, long).await.unwrap_err().kind(), ErrorKind::TooLarge);

    let mut stream = a.protocols.open(b.id, Lines::NAME).await.unwrap();
    stream.write_all(&vec![0; (1 << 20) + 1]).await.unwrap();
    let mut reply = Vec::new();
    stream.read_to_end(&mut reply).await.unwrap();
    assert!(reply.ends_with(b"\x05the request is longer than 1048576 bytes"));
    assert_eq!(sent.load(Relaxed), 0);
}

#[tokio::test(start_paused = true)]
async fn a_dropped_send_leaves_whole_items_and_a_late_one_fails() {
    let (a, b) = pair(&network(), "stream").await;
    let (keep, mut kept) = mpsc::channel(1);
    b.serve(Protocol::stream_calls(keep, async |keep, _: Lines, items: ItemSender<Line>| {
        assert!(timeout(MS, items.send(&(0, "x".repeat(2 << 20)))).await.is_err());
        items.send(&(1, String::new())).await?;
        keep.try_send(items).unwrap();
        Ok(())
    }));
    let call = a.protocols.call_stream(b.id, Lines { count: 0, len: 0, then: Then::Succeed });
    let items = call.metadata("k", "v").await.unwrap();
    pause(SECOND).await;
    assert_eq!(read(items).await, (2, None));
    let sender = kept.recv().await.unwrap();
    assert_eq!((sender.peer(), sender.metadata().get("k")), (a.id, Some("v")));
    assert!(sender.send(&(2, String::new())).await.is_err());
}

#[tokio::test(start_paused = true)]
async fn nested_calls_inherit_the_metadata_and_keep_their_own_timeout() {
    let (a, b) = pair(&network(), "stream").await;
    a.serve(Protocol::bytes("show/1", (), async |(), caller, _| {
        Ok(format!("{:?} {:.0?}", caller.metadata().get("tenant"), caller.time_left()).into())
    }));
    b.serve(Protocol::stream_calls(
        b.protocols.clone(),
        async |protocols, _: Lines, items: ItemSender<Line>| {
            pause(30 * SECOND).await;
            let shown =
                protocols.call_bytes(items.peer(), "show/1", "").inherit(items.caller()).await;
            Ok(items.send(&(0, String::from_utf8(shown.unwrap().into()).unwrap())).await?)
        },
    ));
    let call = a.protocols.call_stream(b.id, Lines { count: 0, len: 0, then: Then::Succeed });
    let mut items = call.metadata("tenant", "acme").await.unwrap();
    assert_eq!(items.next().await.unwrap().unwrap().1, "Some(\"acme\") 10s");
}

#[tokio::test(start_paused = true)]
async fn workers_with_one_call_at_a_time_can_use_the_whole_share() {
    let (a, b) = pair(&network(), "stream").await;
    serve(&b);
    for reads_all in [true, false] {
        let worker = |protocols: Protocols| async move {
            for _ in 0..5 {
                let then = if reads_all { Then::Succeed } else { Then::Wait };
                let call = protocols.call_stream(b.id, Lines { count: 1, len: 1, then });
                let mut items = call.await.unwrap();
                items.next().await.unwrap().unwrap();
                if reads_all {
                    assert_eq!(items.next().await, None);
                }
            }
        };
        let workers: JoinSet<_> = (0..192).map(|_| worker(a.protocols.clone())).collect();
        workers.join_all().await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_drain_does_not_wait_for_items_that_the_node_reads() {
    let (a, b) = pair(&network(), "stream").await;
    serve(&b);
    let request = Lines { count: 1, len: 1, then: Then::Wait };
    let _items = a.protocols.call_stream(b.id, request).await.unwrap();
    assert!(!a.protocols.internals().is_in_use());
    assert!(a.protocols.internals().drain(Instant::now() + SECOND).await);
    assert!(!b.protocols.internals().drain(Instant::now() + SECOND).await);
}

/// Measures the memory of both nodes for [`IDLE_STREAMS`] whose callers read one item, and wait for the next one.
fn memory_of_idle_streams(protocol: Protocol, len: usize) -> AllocationInfo {
    let runtime = Builder::new_current_thread().enable_time().start_paused(true).build();
    let runtime = runtime.expect("a runtime starts");
    let (a, b) = runtime.block_on(async { pair(&network(), "stream").await });
    b.serve(protocol);
    let open = async || {
        for _ in 0..IDLE_STREAMS {
            let request = Lines { count: 1, len, then: Then::Wait };
            let mut items = a.protocols.call_stream(b.id, request).await.expect("it is served");
            assert!(matches!(items.next().await, Some(Ok(_))));
            tokio::spawn(async move { items.next().await });
        }
        pause(5 * SECOND).await;
    };
    // The first streams let the buffers of the conn grow.
    runtime.block_on(open());
    allocation_counter::measure(|| runtime.block_on(open()))
}

#[test]
fn an_idle_stream_keeps_no_room_for_items() {
    // Longer buffers are pooled for the whole process, and so shared with other tests.
    for len in [0, 10_000] {
        let memory = memory_of_idle_streams(Protocol::stream_calls(Arc::default(), lines), len);
        let kept = memory.bytes_current / i64::from(IDLE_STREAMS);
        assert!(kept < 14_000, "{kept} bytes after an item of {len}");
    }
}

#[test]
fn a_stream_holds_the_future_of_its_handler_once() {
    const SIZE: usize = 4000;
    let large = async |sent, request, items| {
        let state = [0_u8; SIZE];
        let result = lines(sent, request, items).await;
        black_box(&state);
        result
    };
    let allocated =
        |protocol| memory_of_idle_streams(protocol, 0).bytes_total / u64::from(IDLE_STREAMS);
    let added = allocated(Protocol::stream_calls(Arc::default(), large))
        - allocated(Protocol::stream_calls(Arc::default(), lines));
    assert!(added < 3 * SIZE as u64 / 2, "{added} bytes");
}

const IDLE_STREAMS: u32 = 50;
