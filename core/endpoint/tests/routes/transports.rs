//! In-memory transports with the schemes of others, so that a node has several of each kind.

use std::{io, sync::Arc, time::Duration};

use rumormill_endpoint::{Config, Endpoint, Inboxes};
use rumormill_identity::SecretKey;
use rumormill_primitives::sync::Mutex;
use rumormill_registry::Registry;
use rumormill_transport_api::{
    Addr, AnyTransport, Caps, Conn, Context, Delivery, Error, Factory, Listener, Result, Target,
    Transport,
};
use rumormill_transport_conformance::{
    Faults, Faulty, FaultyListener, FaultyReader, FaultyWriter, Traffic,
};
use rumormill_transport_mem::{Mem, Network, Settings};

use crate::routes::node::pause;

/// An in-memory transport with another scheme. Each node has a separate host for it, so that the
/// routes between two nodes can be partitioned one by one.
#[derive(Clone, Debug)]
struct NamedTransport {
    scheme: &'static str,
    inner: Faulty<Mem>,
    dial_fault: Arc<Mutex<Option<DialFault>>>,
}

/// The error of the system with which all dials fail, and how long each takes.
#[derive(Clone, Copy, Debug)]
pub(crate) struct DialFault {
    pub(crate) kind: io::ErrorKind,
    pub(crate) after: Duration,
}

struct NamedListener {
    inner: FaultyListener<Mem>,
    scheme: &'static str,
    addr: Addr,
}

/// The transports of one node.
pub(crate) struct NodeTransports(Vec<NamedTransport>);

/// All schemes: one of datagrams and three of streams, the last of which does not leave the
/// machine.
pub(crate) const ALL: [&str; 4] = ["udp", "tcp", "quic", "unix"];

/// Returns the host of `node` for the transport of `scheme`.
pub(crate) fn host(node: &str, scheme: &str) -> String {
    format!("{node}-{scheme}")
}

impl NodeTransports {
    pub(crate) fn new(network: &Network, node: &str, schemes: &[&'static str]) -> Self {
        let transport = |scheme: &&'static str| {
            let delivery = if *scheme == "udp" { Delivery::Datagram } else { Delivery::Stream };
            let settings = Settings { host: host(node, scheme), delivery, ..Settings::default() };
            let inner = Faulty::new(Mem::new(network.clone(), settings), Faults::default());
            NamedTransport { scheme, inner, dial_fault: Arc::default() }
        };
        Self(schemes.iter().map(transport).collect())
    }

    /// Starts an endpoint over these transports.
    pub(crate) fn start(&self, key: SecretKey, config: Config) -> (Endpoint, Inboxes) {
        Endpoint::start(self.registry().into(), key, config).expect("a good config")
    }

    pub(crate) fn registry(&self) -> Registry {
        let factories = self.0.iter().map(|transport| Factory {
            scheme: transport.scheme,
            provider: "this test",
            build: |context| {
                let transport =
                    context.extensions.get::<NamedTransport>().expect("it was configured");
                Ok(AnyTransport::new(transport.clone()))
            },
            ..rumormill_transport_mem::FACTORY
        });
        let registry = Registry::of(factories).expect("each scheme is there once");
        for transport in &self.0 {
            let mut context = Context::default();
            context.extensions.insert(transport.clone());
            registry.configure(transport.scheme, context).expect("nothing is built");
        }
        registry
    }

    /// Blocks or opens the traffic of one transport.
    pub(crate) fn set_traffic(&self, scheme: &str, traffic: Traffic) {
        let of_scheme = self.0.iter().filter(|transport| transport.scheme == scheme);
        of_scheme.for_each(|transport| transport.inner.set_traffic(traffic));
    }

    pub(crate) fn set_dial_fault(&self, scheme: &str, fault: Option<DialFault>) {
        let of_scheme = self.0.iter().filter(|transport| transport.scheme == scheme);
        of_scheme.for_each(|transport| *transport.dial_fault.lock() = fault);
    }
}

impl Transport for NamedTransport {
    type Reader = FaultyReader<Mem>;
    type Writer = FaultyWriter<Mem>;
    type Listener = NamedListener;

    fn caps(&self) -> Caps {
        Caps { local_only: self.scheme == "unix", ..self.inner.caps() }
    }

    async fn dial(&self, target: &Target) -> Result<Conn<Self::Reader, Self::Writer>> {
        let fault = *self.dial_fault.lock();
        if let Some(DialFault { kind, after }) = fault {
            pause(after).await;
            return Err(Error::Unreachable { addr: target.addr.clone(), source: kind.into() });
        }
        let from = target.from.as_ref().map(|from| with_scheme("mem", from));
        let inner = Target { addr: with_scheme("mem", &target.addr), from, ..target.clone() };
        Ok(rename_conn(self.scheme, self.inner.dial(&inner).await?))
    }

    async fn listen(&self, addr: &Addr) -> Result<NamedListener> {
        let inner = self.inner.listen(&with_scheme("mem", addr)).await?;
        let addr = with_scheme(self.scheme, inner.addr());
        Ok(NamedListener { inner, scheme: self.scheme, addr })
    }
}

impl Listener for NamedListener {
    type Reader = FaultyReader<Mem>;
    type Writer = FaultyWriter<Mem>;

    fn addr(&self) -> &Addr {
        &self.addr
    }

    async fn accept(&mut self) -> Result<Conn<Self::Reader, Self::Writer>> {
        Ok(rename_conn(self.scheme, self.inner.accept().await?))
    }
}

fn rename_conn<R, W>(scheme: &str, mut conn: Conn<R, W>) -> Conn<R, W> {
    conn.info.local = with_scheme(scheme, &conn.info.local);
    conn.info.remote = with_scheme(scheme, &conn.info.remote);
    conn.info.caps.local_only = scheme == "unix";
    conn
}

fn with_scheme(scheme: &str, addr: &Addr) -> Addr {
    Addr::new(scheme, addr.rest()).expect("the rest was good before")
}
