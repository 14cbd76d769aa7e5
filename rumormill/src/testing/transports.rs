//! The transports of a simulated node: `mem` for streams, and the same under a second scheme for
//! datagrams.

use rumormill_registry::{Error as RegistryError, Registry};
use rumormill_transport_api::{
    Addr, AddrUse, AnyTransport, Caps, Conn, Context, Delivery, Factory, Listener, Result, Target,
    Transport,
};
use rumormill_transport_mem::{Mem, MemListener, MemReader, MemWriter, Network, Settings};

/// The transports by which the nodes of a [`Cluster`](super::Cluster) are reached.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum Transports {
    /// Only streams, as with `tcp`: what a link loses arrives later. The scheme is `mem`.
    #[default]
    Stream,
    /// Only datagrams, as with `udp`: what a link loses is lost. The scheme is `mem+udp`.
    Datagram,
    /// Both, for each node.
    Both,
}

impl Transports {
    /// Returns the addresses of a node at `host`, the best first.
    pub(super) fn addrs(self, host: &str) -> impl Iterator<Item = String> {
        let schemes: &[&str] = match self {
            Self::Stream => &[STREAMS],
            Self::Datagram => &[DATAGRAMS],
            Self::Both => &[DATAGRAMS, STREAMS],
        };
        schemes.iter().map(move |scheme| format!("{scheme}://{host}:1"))
    }
}

/// Returns the transports of the program, with both simulated ones at `host`.
pub(super) fn registry(
    network: &Network,
    host: &str,
) -> std::result::Result<Registry, RegistryError> {
    let (mut registry, mut context) = (Registry::linked()?, Context::default());
    context.extensions.insert(network.clone());
    context.options.insert("host", host);
    registry.register(FACTORY)?;
    registry.configure(DATAGRAMS, context.clone())?;
    registry.configure(STREAMS, context)?;
    Ok(registry)
}

const STREAMS: &str = "mem";
const DATAGRAMS: &str = "mem+udp";

const FACTORY: Factory = Factory {
    scheme: DATAGRAMS,
    provider: "rumormill::testing",
    caps: Caps { local_only: true, ..Caps::DATAGRAM },
    build: |context| {
        let network = context.extensions.get::<Network>().cloned().unwrap_or_else(Network::shared);
        let settings = Settings { delivery: Delivery::Datagram, ..Settings::default() };
        Ok(AnyTransport::new(Datagrams(Mem::new(network, settings.with(&context.options)?))))
    },
    ..rumormill_transport_mem::FACTORY
};

struct Datagrams(Mem);

struct DatagramListener {
    inner: MemListener,
    addr: Addr,
}

impl Transport for Datagrams {
    type Reader = MemReader;
    type Writer = MemWriter;
    type Listener = DatagramListener;

    fn caps(&self) -> Caps {
        self.0.caps()
    }

    async fn dial(&self, target: &Target) -> Result<Conn<MemReader, MemWriter>> {
        let from = target.from.as_ref().map(|from| with_scheme(STREAMS, from));
        let inner = Target { addr: with_scheme(STREAMS, &target.addr), from, ..target.clone() };
        self.0.dial(&inner).await.map(renamed)
    }

    async fn listen(&self, addr: &Addr) -> Result<DatagramListener> {
        let inner = self.0.listen(&with_scheme(STREAMS, addr)).await?;
        Ok(DatagramListener { addr: with_scheme(DATAGRAMS, inner.addr()), inner })
    }

    fn check_addr(&self, addr: &Addr, purpose: AddrUse) -> Result<()> {
        self.0.check_addr(&with_scheme(STREAMS, addr), purpose)
    }
}

impl Listener for DatagramListener {
    type Reader = MemReader;
    type Writer = MemWriter;

    fn addr(&self) -> &Addr {
        &self.addr
    }

    async fn accept(&mut self) -> Result<Conn<MemReader, MemWriter>> {
        self.inner.accept().await.map(renamed)
    }
}

fn renamed<R, W>(mut conn: Conn<R, W>) -> Conn<R, W> {
    conn.info.local = with_scheme(DATAGRAMS, &conn.info.local);
    conn.info.remote = with_scheme(DATAGRAMS, &conn.info.remote);
    conn
}

fn with_scheme(scheme: &str, addr: &Addr) -> Addr {
    addr.clone()
        .without_options()
        .with_scheme(scheme)
        .expect("invariant: the rest was valid before")
}
