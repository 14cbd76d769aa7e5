//! The in-memory transport under two schemes, so that a node has addresses for streams and for
//! datagrams.

use std::sync::Arc;

use rumormill_registry::Registry;
use rumormill_transport_api::{
    Addr, AddrUse, AnyTransport, Caps, Conn, Context, Delivery, Factory, Listener, Result, Target,
    Transport,
};
use rumormill_transport_mem::{Mem, MemListener, MemReader, MemWriter, Network, Settings};

use crate::nodes::scenario::Transports;

/// An in-memory transport with a scheme of its own.
#[derive(Clone, Debug)]
struct SchemeTransport {
    scheme: &'static str,
    inner: Mem,
}

struct SchemeListener {
    scheme: &'static str,
    inner: MemListener,
    addr: Addr,
}

const PACKETS: &str = "packets";
const STREAMS: &str = "streams";
const INNER: &str = "mem";

impl Transports {
    /// Returns the schemes of a node's addresses, the best first.
    pub(crate) fn schemes(self) -> &'static [&'static str] {
        match self {
            Self::Stream => &[STREAMS],
            Self::Datagram => &[PACKETS],
            Self::Both => &[PACKETS, STREAMS],
        }
    }
}

/// Returns a registry with the transports of a node at `host`.
pub(crate) fn registry(network: &Network, host: &str, transports: Transports) -> Arc<Registry> {
    let scheme_transports: Vec<SchemeTransport> = transports
        .schemes()
        .iter()
        .map(|scheme| SchemeTransport::new(network, host, scheme))
        .collect();
    let factory = |transport: &SchemeTransport| Factory {
        scheme: transport.scheme,
        provider: "the simulator",
        build: |context| {
            let transport = context.extensions.get::<SchemeTransport>();
            Ok(AnyTransport::new(transport.cloned().expect("invariant: it was configured")))
        },
        ..rumormill_transport_mem::FACTORY
    };
    let registry =
        Registry::of(scheme_transports.iter().map(factory)).expect("invariant: two schemes");
    for transport in scheme_transports {
        let (scheme, mut context) = (transport.scheme, Context::default());
        context.extensions.insert(transport);
        registry.configure(scheme, context).expect("invariant: nothing is built yet");
    }
    Arc::new(registry)
}

impl SchemeTransport {
    fn new(network: &Network, host: &str, scheme: &'static str) -> Self {
        let delivery = if scheme == PACKETS { Delivery::Datagram } else { Delivery::Stream };
        let settings = Settings { host: host.into(), delivery, ..Settings::default() };
        Self { scheme, inner: Mem::new(network.clone(), settings) }
    }
}

impl Transport for SchemeTransport {
    type Reader = MemReader;
    type Writer = MemWriter;
    type Listener = SchemeListener;

    fn caps(&self) -> Caps {
        self.inner.caps()
    }

    async fn dial(&self, target: &Target) -> Result<Conn<MemReader, MemWriter>> {
        let from = target.from.as_ref().map(|from| replace_scheme(INNER, from));
        let inner = Target { addr: replace_scheme(INNER, &target.addr), from, ..target.clone() };
        Ok(with_scheme(self.scheme, self.inner.dial(&inner).await?))
    }

    async fn listen(&self, addr: &Addr) -> Result<SchemeListener> {
        let inner = self.inner.listen(&replace_scheme(INNER, addr)).await?;
        let addr = replace_scheme(self.scheme, inner.addr());
        Ok(SchemeListener { scheme: self.scheme, inner, addr })
    }

    fn check_addr(&self, addr: &Addr, purpose: AddrUse) -> Result<()> {
        self.inner.check_addr(&replace_scheme(INNER, addr), purpose)
    }
}

impl Listener for SchemeListener {
    type Reader = MemReader;
    type Writer = MemWriter;

    fn addr(&self) -> &Addr {
        &self.addr
    }

    async fn accept(&mut self) -> Result<Conn<MemReader, MemWriter>> {
        Ok(with_scheme(self.scheme, self.inner.accept().await?))
    }
}

fn with_scheme<R, W>(scheme: &str, mut conn: Conn<R, W>) -> Conn<R, W> {
    conn.info.local = replace_scheme(scheme, &conn.info.local);
    conn.info.remote = replace_scheme(scheme, &conn.info.remote);
    conn
}

fn replace_scheme(scheme: &str, addr: &Addr) -> Addr {
    Addr::new(scheme, addr.rest()).expect("invariant: the rest was good before")
}
