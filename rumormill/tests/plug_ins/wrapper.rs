//! A transport that wraps another one, as docs/guide/transports.md describes it.

use rumormill::{
    Addr,
    transport::{
        AddrInfo, AddrUse, AnyConn, AnyListener, AnyReader, AnyTransport, AnyWriter, Caps, Context,
        Factory, Idempotent, Listener, PathFault, Result, Target, Transport,
    },
};

pub(super) const FACTORY: Factory = Factory {
    scheme: "x+ws",
    provider: "a test",
    build: |context| build("x+ws", &rumormill_transport_ws::FACTORY, context),
    ..rumormill_transport_ws::FACTORY
};

pub(super) fn build(
    scheme: &'static str,
    inner: &Factory,
    context: &Context,
) -> Result<AnyTransport> {
    let wrapper = Wrapper { scheme, inner_scheme: inner.scheme, inner: (inner.build)(context)? };
    Ok(AnyTransport::new(wrapper))
}

struct Wrapper {
    scheme: &'static str,
    inner_scheme: &'static str,
    inner: AnyTransport,
}

struct WrapperListener {
    inner: AnyListener,
    addr: Addr,
}

impl Transport for Wrapper {
    type Reader = AnyReader;
    type Writer = AnyWriter;
    type Listener = WrapperListener;

    fn caps(&self) -> Caps {
        self.inner.caps()
    }

    async fn dial(&self, target: &Target) -> Result<AnyConn> {
        wrap(self.scheme, self.inner.dial(&self.inner_target(target)?).await?)
    }

    async fn dial_with_request(&self, target: &Target, request: Idempotent) -> Result<AnyConn> {
        wrap(self.scheme, self.inner.dial_with_request(&self.inner_target(target)?, request).await?)
    }

    async fn redial(&self, target: &Target, fault: PathFault) -> Result<AnyConn> {
        wrap(self.scheme, self.inner.redial(&self.inner_target(target)?, fault).await?)
    }

    async fn listen(&self, addr: &Addr) -> Result<WrapperListener> {
        let inner = self.inner.listen(&self.inner_addr(addr)?).await?;
        let addr = inner.addr().with_scheme(self.scheme)?;
        Ok(WrapperListener { inner, addr })
    }

    fn describe_addr(&self, addr: &Addr) -> Result<AddrInfo> {
        self.inner.describe_addr(&self.inner_addr(addr)?)
    }

    fn prefers_resolved_addrs(&self) -> bool {
        self.inner.prefers_resolved_addrs()
    }

    fn check_addr(&self, addr: &Addr, purpose: AddrUse) -> Result<()> {
        self.inner.check_addr(&self.inner_addr(addr)?, purpose)
    }

    fn check_files(&self, addr: &Addr, purpose: AddrUse) -> Result<()> {
        self.inner.check_files(&self.inner_addr(addr)?, purpose)
    }
}

impl Listener for WrapperListener {
    type Reader = AnyReader;
    type Writer = AnyWriter;

    fn addr(&self) -> &Addr {
        &self.addr
    }

    async fn accept(&mut self) -> Result<AnyConn> {
        wrap(self.addr.scheme(), self.inner.accept().await?)
    }
}

impl Wrapper {
    fn inner_addr(&self, addr: &Addr) -> Result<Addr> {
        addr.with_scheme(self.inner_scheme)
    }

    fn inner_target(&self, target: &Target) -> Result<Target> {
        let from = target.from.as_ref().map(|from| self.inner_addr(from)).transpose()?;
        Ok(Target { addr: self.inner_addr(&target.addr)?, from, ..target.clone() })
    }
}

fn wrap(scheme: &str, mut conn: AnyConn) -> Result<AnyConn> {
    conn.info.local = conn.info.local.with_scheme(scheme)?;
    conn.info.remote = conn.info.remote.with_scheme(scheme)?;
    Ok(conn)
}
