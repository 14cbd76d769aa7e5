//! A transport that wraps `ws`, as docs/guide/transports.md describes it.

use rumormill::{
    Addr,
    transport::{
        AddrInfo, AddrUse, AnyConn, AnyListener, AnyReader, AnyTransport, AnyWriter, Caps, Context,
        Factory, Listener, PathFault, Result, Target, Transport,
    },
};
use rumormill_transport_ws::FACTORY as INNER;

pub(super) const FACTORY: Factory = Factory { scheme: "x+ws", provider: "a test", build, ..INNER };

fn build(context: &Context) -> Result<AnyTransport> {
    Ok(AnyTransport::new(Wrapper((INNER.build)(context)?)))
}

struct Wrapper(AnyTransport);

struct WrapperListener {
    inner: AnyListener,
    addr: Addr,
}

impl Transport for Wrapper {
    type Reader = AnyReader;
    type Writer = AnyWriter;
    type Listener = WrapperListener;

    fn caps(&self) -> Caps {
        self.0.caps()
    }

    async fn dial(&self, target: &Target) -> Result<AnyConn> {
        wrap(self.0.dial(&inner_target(target)?).await?)
    }

    async fn redial(&self, target: &Target, fault: PathFault) -> Result<AnyConn> {
        wrap(self.0.redial(&inner_target(target)?, fault).await?)
    }

    async fn listen(&self, addr: &Addr) -> Result<WrapperListener> {
        let inner = self.0.listen(&inner_addr(addr)?).await?;
        let addr = inner.addr().with_scheme(FACTORY.scheme)?;
        Ok(WrapperListener { inner, addr })
    }

    fn describe_addr(&self, addr: &Addr) -> Result<AddrInfo> {
        self.0.describe_addr(&inner_addr(addr)?)
    }

    fn prefers_resolved_addrs(&self) -> bool {
        self.0.prefers_resolved_addrs()
    }

    fn check_addr(&self, addr: &Addr, purpose: AddrUse) -> Result<()> {
        self.0.check_addr(&inner_addr(addr)?, purpose)
    }

    fn check_files(&self, addr: &Addr, purpose: AddrUse) -> Result<()> {
        self.0.check_files(&inner_addr(addr)?, purpose)
    }
}

impl Listener for WrapperListener {
    type Reader = AnyReader;
    type Writer = AnyWriter;

    fn addr(&self) -> &Addr {
        &self.addr
    }

    async fn accept(&mut self) -> Result<AnyConn> {
        wrap(self.inner.accept().await?)
    }
}

fn inner_addr(addr: &Addr) -> Result<Addr> {
    addr.with_scheme(INNER.scheme)
}

fn inner_target(target: &Target) -> Result<Target> {
    let from = target.from.as_ref().map(inner_addr).transpose()?;
    Ok(Target { addr: inner_addr(&target.addr)?, from, ..target.clone() })
}

fn wrap(mut conn: AnyConn) -> Result<AnyConn> {
    conn.info.local = conn.info.local.with_scheme(FACTORY.scheme)?;
    conn.info.remote = conn.info.remote.with_scheme(FACTORY.scheme)?;
    Ok(conn)
}
