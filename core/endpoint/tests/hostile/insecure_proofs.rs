//! Tests of plug-ins that prove node ids, and do not encrypt as well as an endpoint.

use std::sync::Arc;

use bytes::Bytes;
use rumormill_endpoint::{Class, Config, Endpoint, Features, Inboxes, Rejected};
use rumormill_primitives::sync::Mutex;
use rumormill_registry::Registry;
use rumormill_testkit::soon;
use rumormill_transport_api::{
    Addr, AnyConn, AnyListener, AnyReader, AnyTransport, AnyWriter, Caps, Conn, Context, Factory,
    Listener, NodeId, PeerIdentity, Reader, Result, Target, Transport,
};
use rumormill_transport_mem::Network;

use crate::hostile::{STREAM, addr, config, key, registry, timeout, until};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    Confidential,
    Default,
    /// The plug-in claims to encrypt, with a classical key exchange.
    Secure,
    /// The same, and the endpoint has only the required features.
    SecureAndOld,
    /// The plug-in claims to encrypt, with a post-quantum key exchange.
    PostQuantum,
    /// Its side of the plug-in reports no proof.
    WithoutProof,
}

#[derive(Clone)]
struct PlugIn {
    inner: AnyTransport,
    peer: NodeId,
    kind: Kind,
    wire: Wire,
}

type Wire = Arc<Mutex<Vec<u8>>>;
struct Recorder(AnyReader, Wire);
struct PlugInListener(AnyListener, PlugIn);

impl PlugIn {
    fn wrap(&self, conn: AnyConn) -> Conn<Recorder, AnyWriter> {
        let Conn { mut info, reader, writer } = conn;
        info.proof = (self.kind != Kind::WithoutProof).then_some(PeerIdentity::Node(self.peer));
        info.caps.secure =
            matches!(self.kind, Kind::Secure | Kind::SecureAndOld | Kind::PostQuantum);
        info.caps.post_quantum = self.kind == Kind::PostQuantum;
        info.caps.local_only = false;
        Conn { info, reader: Recorder(reader, self.wire.clone()), writer }
    }
}

impl Transport for PlugIn {
    type Reader = Recorder;
    type Writer = AnyWriter;
    type Listener = PlugInListener;

    fn caps(&self) -> Caps {
        self.inner.caps()
    }

    async fn dial(&self, target: &Target) -> Result<Conn<Recorder, AnyWriter>> {
        Ok(self.wrap(self.inner.dial(target).await?))
    }

    async fn listen(&self, addr: &Addr) -> Result<PlugInListener> {
        Ok(PlugInListener(self.inner.listen(addr).await?, self.clone()))
    }
}

impl Listener for PlugInListener {
    type Reader = Recorder;
    type Writer = AnyWriter;

    fn addr(&self) -> &Addr {
        self.0.addr()
    }

    async fn accept(&mut self) -> Result<Conn<Recorder, AnyWriter>> {
        Ok(self.1.wrap(self.0.accept().await?))
    }
}

impl Reader for Recorder {
    async fn recv(&mut self, into: &mut Vec<Bytes>) -> Result<()> {
        let received = self.0.recv(into).await;
        self.1.lock().extend(into.concat());
        received
    }
}

/// A dialer that has sent [`QUESTION`], and its listener.
struct Pair {
    dialer: (Endpoint, Inboxes),
    listener: (Endpoint, Inboxes),
    wire: Wire,
}

impl Pair {
    async fn start(dialer: Kind, listener: Kind) -> Self {
        let mem = registry(&Network::new(7)).transport("mem").expect("a transport");
        let wire = Wire::default();
        let start = |kind, own, peer| {
            let mut context = Context::default();
            let peer = key(peer).node();
            context.extensions.insert(PlugIn {
                inner: mem.clone(),
                peer,
                kind,
                wire: wire.clone(),
            });
            let registry = Registry::of([FACTORY]).expect("one scheme");
            registry.configure("mem", context).expect("it is not built");
            let config = Config { confidential: kind == Kind::Confidential, ..config() };
            let started =
                Endpoint::start(registry.into(), key(own), config).expect("a good config");
            if kind == Kind::SecureAndOld {
                started.0.internals().mask_features(Features::REQUIRED);
            }
            started
        };
        let dialer = start(dialer, 1, 2);
        let listener = start(listener, 2, 1);
        listener.0.listen(&addr(STREAM)).await.expect("listening");
        dialer.0.set_peer_addrs(listener.0.node(), vec![addr(STREAM)]).expect("room");
        dialer.0.send(listener.0.node(), Class::Bulk, QUESTION).expect("room");
        Self { dialer, listener, wire }
    }

    fn is_readable(&self, text: &str) -> bool {
        self.wire.lock().windows(text.len()).any(|part| part == text.as_bytes())
    }
}

#[tokio::test(start_paused = true)]
async fn endpoints_encrypt() {
    use Kind::{Confidential, Default};
    for kinds in [[Confidential; 2], [Default; 2]] {
        let mut pair = Pair::start(kinds[0], kinds[1]).await;
        assert_eq!(soon(pair.listener.1.bulk.recv()).await.expect("a message").bytes, QUESTION);
        pair.listener.0.send(pair.dialer.0.node(), Class::Bulk, REPLY).expect("room");
        assert_eq!(soon(pair.dialer.1.bulk.recv()).await.expect("a message").bytes, REPLY);
        let readable = [QUESTION, REPLY].map(|text| pair.is_readable(text));
        assert_eq!(readable, [false; 2], "{kinds:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_peer_that_sees_no_proof_encrypts_too() {
    use Kind::{Confidential, WithoutProof};
    for [dialer, listener] in [[Confidential, WithoutProof], [WithoutProof, Confidential]] {
        let mut pair = Pair::start(dialer, listener).await;
        assert_eq!(soon(pair.listener.1.bulk.recv()).await.expect("a message").bytes, QUESTION);
        assert!(!pair.is_readable(QUESTION));
        assert_eq!(
            pair.listener.0.internals().peer_features(pair.dialer.0.node()),
            Some(Features::SUPPORTED)
        );
    }
}

#[tokio::test(start_paused = true)]
async fn frames_are_plain_only_if_the_transport_is_as_strong_as_the_session_key() {
    use Kind::{PostQuantum, Secure, SecureAndOld};
    for (kinds, is_plain) in
        [([Secure; 2], false), ([PostQuantum; 2], true), ([Secure, SecureAndOld], true)]
    {
        let mut pair = Pair::start(kinds[0], kinds[1]).await;
        assert_eq!(soon(pair.listener.1.bulk.recv()).await.expect("a message").bytes, QUESTION);
        pair.listener.0.send(pair.dialer.0.node(), Class::Bulk, REPLY).expect("room");
        assert_eq!(soon(pair.dialer.1.bulk.recv()).await.expect("a message").bytes, REPLY);
        assert_eq!(
            [QUESTION, REPLY].map(|text| pair.is_readable(text)),
            [is_plain; 2],
            "{kinds:?}"
        );
    }
}

/// An attacker that has broken the classical exchange of the transport could send such frames.
#[tokio::test(start_paused = true)]
async fn plain_frames_are_refused_over_a_transport_that_is_weaker_than_the_session_key() {
    let mut pair = Pair::start(Kind::PostQuantum, Kind::Secure).await;
    let is_refused = || pair.listener.0.snapshot().rejected(Rejected::Unsigned) > 0;
    until(is_refused, || pair.listener.0.snapshot()).await;
    assert_eq!(timeout(pair.listener.1.bulk.recv()).await.map(drop), None);
}

const FACTORY: Factory = Factory {
    build: |context| {
        Ok(AnyTransport::new(context.extensions.get::<PlugIn>().expect("a plug-in").clone()))
    },
    ..rumormill_transport_mem::FACTORY
};
const QUESTION: &str = "a private question";
const REPLY: &str = "a private reply";
