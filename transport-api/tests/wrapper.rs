//! What a wrapper forwards, and what passes its hooks. The conformance tests check the rest of its contract.
#![expect(clippy::unwrap_used, reason = "a test that cannot go on has failed")]

use std::{
    ops::RangeInclusive,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
};

use bytes::Bytes;
use rumormill_primitives::sync::Mutex;
use rumormill_transport_api::{
    Addr, AddrInfo, AddrUse, AnyConn, AnyTransport, Batch, Caps, Conn, Context, Error, Factory,
    Idempotent, Info, Listener, PathFault, Reader, ReceivedBatch, Result, Target, Transport,
    Wrapper, Writer,
};
use tokio::runtime::Handle;

#[tokio::test]
async fn a_wrapper_without_hooks_forwards_each_call() {
    #[derive(Clone)]
    struct Unchanged;
    impl Wrapper for Unchanged {}

    let (inner, _, transport) = wrap(Unchanged, Caps::DATAGRAM, &["hello"]);
    let target = Target { from: Some("outer://b".parse().unwrap()), early: true, ..target() };
    assert!(transport.prefers_resolved_addrs());
    assert_eq!(transport.caps(), Caps::DATAGRAM);
    transport.describe_addr(&target.addr).unwrap();
    transport.check_addr(&target.addr, AddrUse::Dial).unwrap();
    transport.check_files(&target.addr, AddrUse::Listen).unwrap();
    transport.dial(&target).await.unwrap();
    transport.redial(&target, PathFault::Stalled).await.unwrap();
    transport.dial_with_request(&target, Idempotent::new("get")).await.unwrap();
    let mut listener = transport.listen(&target.addr).await.unwrap();
    assert_eq!(*listener.addr(), target.addr);

    let mut conn = listener.accept().await.unwrap();
    assert_eq!([conn.info.local.scheme(), conn.info.remote.scheme()], ["outer"; 2]);
    assert_eq!(conn.writer.packet_range(), Some(1200..=1472));
    assert!(conn.reader.runtime().is_some());
    assert_eq!(recv(&mut conn).await.unwrap(), ["hello"]);
    conn.writer.send(&mut Batch::from_iter(["put"])).await.unwrap();
    conn.writer.close().await.unwrap();
    assert_eq!(
        *inner.calls.lock(),
        [
            "describe_addr inner://a",
            "check_addr inner://a Dial",
            "check_files inner://a Listen",
            "dial inner://a Some(Addr(inner://b))",
            "redial inner://a Stalled",
            "dial_with_request inner://a true b\"get\"",
            "listen inner://a",
            "send b\"put\"",
            "close",
        ]
    );
}

#[tokio::test]
async fn each_message_passes_the_hooks_and_the_limits_leave_room_for_them() {
    let (inner, _, transport) = wrap(Marked, Caps::DATAGRAM, &["!hello"]);
    let mut conn = transport.dial_with_request(&target(), Idempotent::new("get")).await.unwrap();
    conn.writer.send(&mut Batch::from_iter(["put"])).await.unwrap();
    assert_eq!(
        *inner.calls.lock(),
        ["dial_with_request inner://a false b\"!get\"", "send b\"!put\""]
    );
    assert_eq!(recv(&mut conn).await.unwrap(), ["hello"]);

    let caps = Caps { max_message: 65_506, packet: 1199, ..Caps::DATAGRAM };
    assert_eq!([transport.caps(), conn.info.caps], [caps; 2]);
    assert_eq!(conn.writer.packet_range(), Some(1199..=1471));
    let too_long = transport.dial_with_request(&target(), Idempotent::new(vec![0; 65_507])).await;
    assert!(matches!(too_long, Err(Error::TooLarge { max: 65_506, .. })), "{too_long:?}");
}

#[tokio::test]
async fn each_direction_keeps_its_state_after_the_request_of_a_dial() {
    /// Puts a digit before each message.
    #[derive(Clone, Default)]
    struct Numbered {
        sent: u8,
        received: u8,
    }
    impl Wrapper for Numbered {
        const OVERHEAD: usize = 1;

        fn encode(&mut self, message: Bytes) -> Bytes {
            self.sent += 1;
            [&[b'0' + self.sent], &message[..]].concat().into()
        }

        fn decode(&mut self, message: Bytes, _max_len: usize) -> Result<Bytes> {
            self.received += 1;
            assert_eq!(message[0], b'0' + self.received);
            Ok(message.slice(1..))
        }
    }

    let (inner, _, transport) = wrap(Numbered::default(), Caps::STREAM, &["1one", "2two"]);
    let mut conn = transport.dial_with_request(&target(), Idempotent::new("get")).await.unwrap();
    conn.writer.send(&mut Batch::from_iter(["put"])).await.unwrap();
    assert_eq!(
        *inner.calls.lock(),
        ["dial_with_request inner://a false b\"1get\"", "send b\"2put\""]
    );
    assert_eq!(recv(&mut conn).await.unwrap(), ["one", "two"]);
}

#[tokio::test]
async fn a_damaged_message_ends_a_stream_but_only_drops_a_datagram() {
    let incoming = ["!one", "damaged", "!two"];
    let (_, _, transport) = wrap(Marked, Caps::STREAM, &incoming);
    let mut conn = transport.dial(&target()).await.unwrap();
    assert_eq!(recv(&mut conn).await.unwrap(), ["one"]);
    assert!(matches!(recv(&mut conn).await, Err(Error::Protocol { .. })));
    assert!(matches!(recv(&mut conn).await, Err(Error::Closed)));

    let (_, context, transport) = wrap(Marked, Caps::DATAGRAM, &incoming);
    let mut conn = transport.dial(&target()).await.unwrap();
    assert_eq!(recv(&mut conn).await.unwrap(), ["one", "two"]);
    assert_eq!(context.counters.messages_rejected.get(), 1);
}

#[tokio::test]
async fn messages_that_expand_are_bounded() {
    /// Expands each byte to a mebibyte.
    #[derive(Clone)]
    struct Expanding;
    impl Wrapper for Expanding {
        fn decode(&mut self, message: Bytes, _max_len: usize) -> Result<Bytes> {
            Ok(vec![0; message.len() << 20].into())
        }
    }

    let caps = Caps::STREAM.with_max_message(1 << 20);
    let (_, _, transport) = wrap(Expanding, caps, &["a", "b", "cd"]);
    let mut conn = transport.dial(&target()).await.unwrap();
    for _ in 0..2 {
        assert_eq!(recv(&mut conn).await.unwrap().len(), 1);
    }
    assert!(matches!(recv(&mut conn).await, Err(Error::TooLarge { .. })));
}

#[tokio::test]
async fn a_message_that_exceeds_the_overhead_ends_the_writer_without_a_clean_end() {
    #[derive(Clone)]
    struct Undeclared;
    impl Wrapper for Undeclared {
        fn encode(&mut self, message: Bytes) -> Bytes {
            Marked.encode(message)
        }
    }

    let (inner, _, transport) = wrap(Undeclared, Caps::STREAM, &[]);
    let mut conn = transport.dial(&target()).await.unwrap();
    let error = conn.writer.send(&mut Batch::from_iter(["put"])).await.unwrap_err();
    assert!(error.to_string().ends_with("raise `Wrapper::OVERHEAD`"), "{error}");
    assert!(matches!(conn.writer.close().await, Err(Error::Closed)));
    assert_eq!(*inner.calls.lock(), ["dial inner://a None"]);
}

#[tokio::test]
async fn a_wrapper_can_refuse_each_kind_of_dial_and_an_accepted_conn() {
    /// Refuses all dials, and the first conn.
    #[derive(Clone, Default)]
    struct Refusing(Arc<AtomicBool>);
    impl Wrapper for Refusing {
        async fn before_dial(&mut self, _: &Target) -> Result<()> {
            Err(Error::Busy { what: "the wrapper".into() })
        }

        fn on_conn(&mut self, _: &Info) -> Result<()> {
            if self.0.swap(true, Relaxed) { Ok(()) } else { Err(Error::Closed) }
        }
    }

    let (inner, context, transport) = wrap(Refusing::default(), Caps::STREAM, &[]);
    transport.dial(&target()).await.unwrap_err();
    transport.redial(&target(), PathFault::Stalled).await.unwrap_err();
    transport.dial_with_request(&target(), Idempotent::new("get")).await.unwrap_err();
    transport.listen(&target().addr).await.unwrap().accept().await.unwrap();
    assert_eq!(*inner.calls.lock(), ["listen inner://a"]);
    assert_eq!(context.counters.conns_refused.get(), 1);
}

/// Puts `!` before each message.
#[derive(Clone)]
struct Marked;

impl Wrapper for Marked {
    const OVERHEAD: usize = 1;

    fn encode(&mut self, message: Bytes) -> Bytes {
        [b"!", &message[..]].concat().into()
    }

    fn decode(&mut self, message: Bytes, _max_len: usize) -> Result<Bytes> {
        if message.starts_with(b"!") { Ok(message.slice(1..)) } else { Err(Error::protocol("!")) }
    }
}

fn wrap(
    wrapper: impl Wrapper,
    caps: Caps,
    incoming: &[&'static str],
) -> (Recorder, Context, AnyTransport) {
    let inner = Recorder {
        calls: Arc::default(),
        addr: "inner://a".parse().unwrap(),
        caps,
        incoming: incoming.iter().copied().map(Bytes::from).collect(),
        runtime: Handle::current(),
    };
    let mut context = Context::default();
    context.extensions.insert(inner.clone());
    let build = |context: &Context| {
        Ok(AnyTransport::new(context.extensions.get::<Recorder>().unwrap().clone()))
    };
    let factory = Factory { scheme: "inner", provider: "a test", caps, options: &[], build };
    let transport = factory.build_wrapped("outer", wrapper, &context).unwrap();
    (inner, context, transport)
}

fn target() -> Target {
    Target::new("outer://a".parse().unwrap())
}

async fn recv(conn: &mut AnyConn) -> Result<Vec<Bytes>> {
    let mut batch = ReceivedBatch::default();
    conn.reader.recv_batch(&mut batch).await?;
    Ok(batch.iter().map(|message| message.to_bytes()).collect())
}

/// A transport, its listener and both halves of its conns, which record their calls.
#[derive(Clone)]
struct Recorder {
    calls: Arc<Mutex<Vec<String>>>,
    addr: Addr,
    caps: Caps,
    /// What each `recv` returns.
    incoming: Vec<Bytes>,
    runtime: Handle,
}

impl Recorder {
    fn record(&self, call: String) -> Result<()> {
        self.calls.lock().push(call);
        Ok(())
    }

    fn conn(&self) -> Conn<Self, Self> {
        let info = Info::new(self.addr.clone(), self.addr.clone(), self.caps);
        Conn { info, reader: self.clone(), writer: self.clone() }
    }
}

impl Transport for Recorder {
    type Reader = Self;
    type Writer = Self;
    type Listener = Self;

    fn caps(&self) -> Caps {
        self.caps
    }

    async fn dial(&self, target: &Target) -> Result<Conn<Self, Self>> {
        self.record(format!("dial {} {:?}", target.addr, target.from)).map(|()| self.conn())
    }

    async fn dial_with_request(
        &self,
        Target { addr, early, .. }: &Target,
        request: Idempotent,
    ) -> Result<Conn<Self, Self>> {
        let request = request.into_bytes();
        self.record(format!("dial_with_request {addr} {early} {request:?}")).map(|()| self.conn())
    }

    async fn redial(&self, target: &Target, fault: PathFault) -> Result<Conn<Self, Self>> {
        self.record(format!("redial {} {fault:?}", target.addr)).map(|()| self.conn())
    }

    async fn listen(&self, addr: &Addr) -> Result<Self> {
        self.record(format!("listen {addr}")).map(|()| self.clone())
    }

    fn describe_addr(&self, addr: &Addr) -> Result<AddrInfo> {
        self.record(format!("describe_addr {addr}")).map(|()| AddrInfo::new([]))
    }

    fn prefers_resolved_addrs(&self) -> bool {
        true
    }

    fn check_addr(&self, addr: &Addr, purpose: AddrUse) -> Result<()> {
        self.record(format!("check_addr {addr} {purpose:?}"))
    }

    fn check_files(&self, addr: &Addr, purpose: AddrUse) -> Result<()> {
        self.record(format!("check_files {addr} {purpose:?}"))
    }
}

impl Listener for Recorder {
    type Reader = Self;
    type Writer = Self;

    fn addr(&self) -> &Addr {
        &self.addr
    }

    async fn accept(&mut self) -> Result<Conn<Self, Self>> {
        Ok(self.conn())
    }
}

impl Reader for Recorder {
    async fn recv(&mut self, into: &mut Vec<Bytes>) -> Result<()> {
        into.extend_from_slice(&self.incoming);
        Ok(())
    }

    fn runtime(&self) -> Option<&Handle> {
        Some(&self.runtime)
    }
}

impl Writer for Recorder {
    async fn send(&mut self, batch: &mut Batch) -> Result<()> {
        let batch = std::mem::take(batch);
        batch.iter().try_for_each(|message| self.record(format!("send {:?}", message.to_bytes())))
    }

    async fn close(&mut self) -> Result<()> {
        self.record("close".into())
    }

    fn packet_range(&self) -> Option<RangeInclusive<usize>> {
        Some(1200..=1472)
    }
}
