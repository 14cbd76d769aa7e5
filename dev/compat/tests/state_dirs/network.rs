//! The scheme `tcp` over a network in memory, so that the addresses in the fixtures reach no socket.

use rumormill_registry::Registry;
use rumormill_transport_api::{
    Addr, AnyTransport, Caps, Conn, Context, Factory, Listener, Result, Target, Transport,
};
use rumormill_transport_mem::{Mem, MemListener, MemReader, MemWriter, Network, Settings};

use super::Outcome;

/// Returns a registry that has no other transport.
pub(super) fn registry(network: &Network) -> Outcome<Registry> {
    let registry = Registry::of([FACTORY])?;
    let mut context = Context::default();
    context.extensions.insert(network.clone());
    context.options.insert("host", "127.0.0.1");
    registry.configure("tcp", context)?;
    Ok(registry)
}

struct Tcp(Mem);

struct TcpListener {
    inner: MemListener,
    addr: Addr,
}

impl Transport for Tcp {
    type Reader = MemReader;
    type Writer = MemWriter;
    type Listener = TcpListener;

    fn caps(&self) -> Caps {
        self.0.caps()
    }

    async fn dial(&self, target: &Target) -> Result<Conn<MemReader, MemWriter>> {
        renamed(self.0.dial(&Addr::new("mem", target.addr.rest())?.into()).await?)
    }

    async fn listen(&self, addr: &Addr) -> Result<TcpListener> {
        let inner = self.0.listen(&Addr::new("mem", addr.rest())?).await?;
        Ok(TcpListener { addr: Addr::new("tcp", inner.addr().rest())?, inner })
    }
}

impl Listener for TcpListener {
    type Reader = MemReader;
    type Writer = MemWriter;

    fn addr(&self) -> &Addr {
        &self.addr
    }

    async fn accept(&mut self) -> Result<Conn<MemReader, MemWriter>> {
        renamed(self.inner.accept().await?)
    }
}

fn renamed(mut conn: Conn<MemReader, MemWriter>) -> Result<Conn<MemReader, MemWriter>> {
    conn.info.local = Addr::new("tcp", conn.info.local.rest())?;
    conn.info.remote = Addr::new("tcp", conn.info.remote.rest())?;
    Ok(conn)
}

const FACTORY: Factory = Factory {
    scheme: "tcp",
    build: |context| {
        let network = context.extensions.get::<Network>().expect("invariant: `registry` sets it");
        let settings = Settings::default().with(&context.options)?;
        Ok(AnyTransport::new(Tcp(Mem::new(network.clone(), settings))))
    },
    ..rumormill_transport_mem::FACTORY
};
