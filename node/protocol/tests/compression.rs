//! Compressed requests, replies and items.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use rumormill_endpoint::{
    Endpoint,
    named::{NamedKind, NamedReceiver},
};
use rumormill_protocol::{CallError, Caller, Compression, ErrorKind, Protocol};
use rumormill_transport_api::NodeId;
use tokio::{runtime::Builder, task::JoinSet, time::Instant};

use crate::peer::{MS, Peer, SECOND, echo, network, pair, pause};

const NAME: &str = "echo/1";
const LEN: usize = 40_000;
const MAX_MESSAGE: usize = 10 << 20;

/// Replies to each request with what a function returns for it.
struct RawServer(Arc<Endpoint>, fn(&[u8]) -> Vec<u8>);

impl NamedReceiver for RawServer {
    fn on_requests(&self, from: NodeId, _: u64, _: Instant, all: &mut dyn Iterator<Item = Bytes>) {
        let sender = self.0.internals().named_sender(from).expect("the caller is known");
        for request in all {
            let id = u64::from_be_bytes(*request.first_chunk().expect("a request has an id"));
            sender.send_or_drop(NamedKind::Reply(id), self.1(&request).into());
        }
    }

    fn on_message(&self, _: NodeId, _: Bytes) {}
}

fn serve_raw(peer: &Peer, reply: fn(&[u8]) -> Vec<u8>) -> Arc<RawServer> {
    let server = Arc::new(RawServer(peer.endpoint.clone(), reply));
    peer.endpoint.internals().set_named_receiver(Arc::<RawServer>::downgrade(&server));
    server
}

fn text() -> Bytes {
    "0123456789".repeat(LEN / 10).into()
}

/// Returns a protocol that drops each request, and replies after some time.
fn discard(work: Duration) -> Protocol {
    Protocol::bytes(NAME, work, async |work, _, request| {
        drop(request);
        pause(work).await;
        Ok(Bytes::new())
    })
}

fn sent_bytes(peer: &Peer) -> usize {
    peer.endpoint.snapshot().transports.iter().map(|transport| transport.bytes_out as usize).sum()
}

/// Returns whether each peer has sent much less than the text during some work.
async fn who_compresses(peers: [&Peer; 2], work: impl Future<Output = ()>) -> [bool; 2] {
    let earlier = peers.map(sent_bytes);
    work.await;
    [0, 1].map(|index| sent_bytes(peers[index]) - earlier[index] < LEN / 4)
}

async fn check_echo(a: &Peer, b: &Peer) {
    assert!(a.protocols.call_bytes(b.id, NAME, text()).await == Ok(text()));
}

#[tokio::test(start_paused = true)]
async fn each_node_compresses_what_it_sends_once_it_is_turned_on() {
    for delivery in ["stream", "datagram"] {
        let (a, b) = pair(&network(), delivery).await;
        b.serve(echo(NAME, MS));
        a.protocols.set_compression("other/1", Compression::Lz4);
        assert_eq!(who_compresses([&a, &b], check_echo(&a, &b)).await, [false, false]);
        a.protocols.set_compression(NAME, Compression::Lz4);
        assert_eq!(who_compresses([&a, &b], check_echo(&a, &b)).await, [true, false]);
        b.protocols.set_compression(NAME, Compression::Lz4);
        assert_eq!(who_compresses([&a, &b], check_echo(&a, &b)).await, [true, true]);
        a.protocols.set_compression(NAME, Compression::Off);
        assert_eq!(who_compresses([&a, &b], check_echo(&a, &b)).await, [false, true]);
    }
}

#[cfg(feature = "typed")]
#[tokio::test(start_paused = true)]
async fn a_type_chooses_for_its_requests_and_replies_unless_the_program_overrides_it() {
    use rumormill_protocol::{Call, Never};

    #[derive(serde::Serialize, serde::Deserialize)]
    struct Echo<const IS_ON: bool>(String);

    impl<const IS_ON: bool> Call for Echo<IS_ON> {
        const NAME: &str = NAME;
        const COMPRESSION: Compression = if IS_ON { Compression::Lz4 } else { Compression::Off };
        type Reply = String;
        type Error = Never;
    }

    async fn check<const OF_A: bool, const OF_B: bool>() {
        let (a, b) = pair(&network(), "stream").await;
        b.serve(Protocol::calls((), async |(), _, Echo::<OF_B>(text)| Ok(text)));
        let call = async || {
            let reply = a.protocols.call(b.id, Echo::<OF_A>("a".repeat(LEN))).await;
            assert!(reply == Ok("a".repeat(LEN)));
        };
        assert_eq!(who_compresses([&a, &b], call()).await, [OF_A, OF_B]);
        a.protocols.set_compression(NAME, Compression::Off);
        b.protocols.set_compression(NAME, Compression::Lz4);
        assert_eq!(who_compresses([&a, &b], call()).await, [false, true]);
    }

    check::<true, true>().await;
    // These are the two sides of an upgrade that changes the constant.
    check::<true, false>().await;
    check::<false, true>().await;
}

#[tokio::test(start_paused = true)]
async fn metadata_and_errors_of_handlers_pass_beside_a_compressed_body() {
    let (a, b) = pair(&network(), "stream").await;
    b.serve(Protocol::bytes(NAME, (), async |(), caller: Caller, request| {
        assert_eq!(caller.metadata().get("tenant"), Some("acme"));
        Err(request)
    }));
    a.protocols.set_compression(NAME, Compression::Lz4);
    b.protocols.set_compression(NAME, Compression::Lz4);
    let call = async {
        let result = a.protocols.call_bytes(b.id, NAME, text()).metadata("tenant", "acme").await;
        assert!(result == Err(CallError::Failed(text())));
    };
    assert_eq!(who_compresses([&a, &b], call).await, [true, true]);
    assert_eq!(b.protocols.stats().served[NAME].failed, 1);
}

#[tokio::test(start_paused = true)]
async fn no_longer_message_passes_than_without_compression() {
    let (a, b) = pair(&network(), "stream").await;
    b.serve(Protocol::bytes(NAME, (), async |(), _, _| Ok(vec![0; MAX_MESSAGE].into())));
    a.protocols.set_compression(NAME, Compression::Lz4);
    b.protocols.set_compression(NAME, Compression::Lz4);
    let error = a.protocols.call_bytes(b.id, NAME, vec![0; MAX_MESSAGE]).await.unwrap_err();
    assert_eq!(error.kind(), Some(ErrorKind::TooLarge));
    let error = a.protocols.call_bytes(b.id, NAME, "").await.unwrap_err();
    assert_eq!(error.kind(), Some(ErrorKind::InvalidReply));
    assert!(error.to_string().contains("raise endpoint.max_message"), "{error}");
}

#[tokio::test(start_paused = true)]
async fn the_queue_of_a_protocol_counts_the_compressed_bytes_that_it_holds() {
    let (a, b) = pair(&network(), "stream").await;
    b.serve(discard(SECOND).concurrency(1));
    a.protocols.set_compression(NAME, Compression::Lz4);
    // Expanded, they would exceed its 64 MiB.
    let call = |_| a.protocols.call_bytes(b.id, NAME, vec![0; 9 << 20]).timeout(600 * SECOND);
    let calls: JoinSet<_> = (0..10).map(call).map(IntoFuture::into_future).collect();
    assert_eq!(calls.join_all().await, vec![Ok(Bytes::new()); 10]);
}

#[test]
fn a_caller_does_not_keep_its_request_while_the_handler_runs() {
    let runtime = Builder::new_current_thread().enable_time().start_paused(true).build().unwrap();
    let (a, b) = runtime.block_on(async { pair(&network(), "stream").await });
    b.serve(discard(8 * SECOND));
    let kept_by_calls = |len| {
        // Handlers of earlier calls would end meanwhile, and free their memory.
        runtime.block_on(pause(10 * SECOND));
        let calls = async {
            for _ in 0..100 {
                let call = a.protocols.call_bytes(b.id, NAME, vec![0; len]);
                tokio::spawn(call.metadata("tenant", "acme").into_future());
                pause(20 * MS).await;
            }
        };
        allocation_counter::measure(|| runtime.block_on(calls)).bytes_current
    };
    let overhead = kept_by_calls(0);
    for compression in [Compression::Off, Compression::Lz4] {
        a.protocols.set_compression(NAME, compression);
        // Longer buffers are pooled for the whole process, and so shared with other tests.
        let kept = kept_by_calls(30_000) - overhead;
        assert!(kept < 1_000_000, "{compression:?}: {kept} bytes");
    }
}

#[tokio::test(start_paused = true)]
async fn a_damaged_or_oversized_request_is_refused_with_its_cause() {
    let (a, b) = pair(&network(), "stream").await;
    b.serve(echo(NAME, MS));
    let sender = a.endpoint.internals().named_sender(b.id).unwrap();
    let cases: [(&[u8], &str); 3] = [
        (b"\0\0", "damaged"),
        (b"\0\0\0\x09\x10a\x07\0\x00", "damaged"),
        (b"\0\xa0\0\x01\x10a", "expands to 10485761 bytes, and 10485760 are the limit"),
    ];
    for (body, cause) in cases {
        let mut open = sender.open_request();
        let head = b"\0\0\0\x07\xd0\0\xff\xff\x06echo/1";
        let request = [&open.id().to_be_bytes()[..], head, body].concat();
        sender.try_send(NamedKind::Request, request.into()).unwrap();
        let reply = open.reply().await.unwrap();
        assert!(reply[0] == 5 && String::from_utf8_lossy(&reply).contains(cause), "{reply:?}");
    }
    assert_eq!(b.protocols.stats().served[NAME].invalid, 3);
    check_echo(&a, &b).await;
}

#[tokio::test(start_paused = true)]
async fn a_damaged_oversized_or_nested_reply_is_invalid() {
    let (a, b) = pair(&network(), "stream").await;
    let _server = serve_raw(&b, |request| request[14 + NAME.len()..].to_vec());
    let cases: [(&[u8], &str); 4] = [
        (b"\x0a\0\0\0\x09\x10a", "damaged"),
        (b"\x0a\0\xa0\0\x01\x10a", "10485760 are the limit"),
        (b"\x0a\0\0\0\0\0", ""),
        (b"\x0a\0\0\0\x07\x70\x0a\0\0\0\x01\x10\0", ""),
    ];
    for (reply, cause) in cases {
        let error = a.protocols.call_bytes(b.id, NAME, reply).await.unwrap_err();
        assert_eq!(error.kind(), Some(ErrorKind::InvalidReply));
        assert!(error.to_string().contains(cause), "{error}");
    }
}

#[cfg(feature = "typed")]
#[tokio::test(start_paused = true)]
async fn items_and_the_error_after_them_are_compressed() {
    use rumormill_protocol::{ItemSender, StreamCall};

    #[derive(serde::Serialize, serde::Deserialize)]
    struct Repeat(usize);

    impl StreamCall for Repeat {
        const NAME: &str = "repeat/1";
        const COMPRESSION: Compression = Compression::Lz4;
        type Item = String;
        type Error = String;
    }

    async fn repeat(
        (): (),
        Repeat(len): Repeat,
        items: ItemSender<String>,
    ) -> Result<(), CallError<String>> {
        items.send(&"a".repeat(len)).await?;
        items.send(&"short".into()).await?;
        Err(CallError::Failed("b".repeat(len)))
    }

    let (a, b) = pair(&network(), "stream").await;
    b.serve(Protocol::stream_calls((), repeat));
    let call = async {
        let mut items = a.protocols.call_stream(b.id, Repeat(LEN)).await.unwrap();
        assert!(items.next().await == Some(Ok("a".repeat(LEN))));
        assert!(items.next().await == Some(Ok("short".into())));
        assert!(items.next().await == Some(Err(CallError::Failed("b".repeat(LEN)))));
    };
    assert!(who_compresses([&a, &b], call).await[1]);
}
