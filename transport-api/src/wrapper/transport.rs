//! The transport and the listener of a wrapper, which translate addresses and wrap each conn.

use std::sync::Arc;

use tracing::debug;

use super::{
    Wrapper,
    layers::Layers,
    reader::WrappedReader,
    writer::{self, WrappedWriter},
};
use crate::{
    Addr, AddrInfo, AddrUse, AnyConn, AnyListener, AnyTransport, Caps, Conn, Context, Counters,
    Error, Factory, Idempotent, Listener, PathFault, Result, Target, Transport,
};

pub(super) struct WrappedTransport<W> {
    inner: AnyTransport,
    inner_scheme: &'static str,
    layers: Layers,
    conns: ConnWrapper<W>,
}

pub(super) struct WrappedListener<W> {
    inner: AnyListener,
    addr: Addr,
    conns: ConnWrapper<W>,
}

/// What wraps a conn. Each conn takes a clone.
#[derive(Clone)]
struct ConnWrapper<W> {
    wrapper: W,
    scheme: &'static str,
    counters: Arc<Counters>,
}

type WrappedConn<W> = Conn<WrappedReader<W>, WrappedWriter<W>>;

impl<W: Wrapper> WrappedTransport<W> {
    pub(super) fn build(
        inner: &Factory,
        scheme: &'static str,
        mut wrapper: W,
        context: &Context,
    ) -> Result<Self> {
        let (transport, layers) = Layers::build(inner, scheme, context)?;
        wrapper.set_options(&context.options)?;
        let conns = ConnWrapper { wrapper, scheme, counters: context.counters.clone() };
        Ok(Self { inner: transport, inner_scheme: inner.scheme, layers, conns })
    }

    fn inner_addr(&self, addr: &Addr) -> Result<Addr> {
        self.layers.strip(addr).with_scheme(self.inner_scheme)
    }

    /// Returns the wrapper for the conns of an address, which has read the options in it.
    fn conns_at(&self, addr: &Addr) -> Result<ConnWrapper<W>> {
        let mut conns = self.conns.clone();
        if !addr.options().is_empty() {
            conns.wrapper.set_options(addr.options())?;
        }
        Ok(conns)
    }

    /// Returns what the inner transport has made of an address, with an error that knows all options.
    fn explain<T>(&self, addr: &Addr, result: Result<T>) -> Result<T> {
        result.map_err(|error| self.layers.explain(error, addr.options()))
    }

    /// Runs the hooks of a dial. Returns the target for the inner transport, and the wrapper for the conn.
    async fn begin_dial(&self, target: &Target) -> Result<(Target, ConnWrapper<W>)> {
        let addr = self.inner_addr(&target.addr)?;
        let from = target.from.as_ref().map(|from| self.inner_addr(from)).transpose()?;
        let mut conns = self.conns_at(&target.addr)?;
        conns.wrapper.before_dial(target).await?;
        Ok((Target { addr, from, ..target.clone() }, conns))
    }
}

impl<W: Wrapper> Transport for WrappedTransport<W> {
    type Reader = WrappedReader<W>;
    type Writer = WrappedWriter<W>;
    type Listener = WrappedListener<W>;

    fn caps(&self) -> Caps {
        without_overhead(self.inner.caps(), W::OVERHEAD)
    }

    async fn dial(&self, target: &Target) -> Result<WrappedConn<W>> {
        let (target, conns) = self.begin_dial(target).await?;
        conns.wrap(self.explain(&target.addr, self.inner.dial(&target).await)?)
    }

    async fn dial_with_request(
        &self,
        target: &Target,
        request: Idempotent,
    ) -> Result<WrappedConn<W>> {
        let (target, mut conns) = self.begin_dial(target).await?;
        let len = request.as_bytes().len();
        let request = Idempotent::new(writer::encode(&mut conns.wrapper, request.into_bytes())?);
        let dialled = self.inner.dial_with_request(&target, request).await;
        let conn = conns.wrap(self.explain(&target.addr, dialled)?)?;
        // Only the conn knows its limit. The inner transport has checked the encoded length, which may be less.
        let max = conn.info.caps.max_message;
        if len > max { Err(Error::TooLarge { len, max }) } else { Ok(conn) }
    }

    async fn redial(&self, target: &Target, fault: PathFault) -> Result<WrappedConn<W>> {
        let (target, conns) = self.begin_dial(target).await?;
        conns.wrap(self.explain(&target.addr, self.inner.redial(&target, fault).await)?)
    }

    async fn listen(&self, addr: &Addr) -> Result<WrappedListener<W>> {
        let conns = self.conns_at(addr)?;
        let inner = self.explain(addr, self.inner.listen(&self.inner_addr(addr)?).await)?;
        let addr = inner.addr().with_scheme(self.conns.scheme)?;
        Ok(WrappedListener { inner, addr, conns })
    }

    fn describe_addr(&self, addr: &Addr) -> Result<AddrInfo> {
        self.explain(addr, self.inner.describe_addr(&self.inner_addr(addr)?))
    }

    fn prefers_resolved_addrs(&self) -> bool {
        self.inner.prefers_resolved_addrs()
    }

    fn check_addr(&self, addr: &Addr, purpose: AddrUse) -> Result<()> {
        self.conns_at(addr)?;
        self.explain(addr, self.inner.check_addr(&self.inner_addr(addr)?, purpose))
    }

    fn check_files(&self, addr: &Addr, purpose: AddrUse) -> Result<()> {
        self.explain(addr, self.inner.check_files(&self.inner_addr(addr)?, purpose))
    }
}

impl<W: Wrapper> Listener for WrappedListener<W> {
    type Reader = WrappedReader<W>;
    type Writer = WrappedWriter<W>;

    fn addr(&self) -> &Addr {
        &self.addr
    }

    async fn accept(&mut self) -> Result<WrappedConn<W>> {
        loop {
            // Cancel-safe: nothing is awaited while this holds a conn.
            let conn = self.inner.accept().await?;
            match self.conns.clone().wrap(conn) {
                Ok(conn) => return Ok(conn),
                // An error would make the caller back off, which no peer may cause.
                Err(error) => {
                    debug!(listener = %self.addr, %error, "the wrapper has refused a conn");
                    self.conns.counters.conns_refused.add(1);
                }
            }
        }
    }
}

impl<W: Wrapper> ConnWrapper<W> {
    fn wrap(mut self, Conn { mut info, reader, writer }: AnyConn) -> Result<WrappedConn<W>> {
        info.local = info.local.with_scheme(self.scheme)?;
        info.remote = info.remote.with_scheme(self.scheme)?;
        info.caps = without_overhead(info.caps, W::OVERHEAD);
        self.wrapper.on_conn(&info)?;
        let reader = WrappedReader::new(reader, self.wrapper.clone(), info.caps, self.counters);
        let writer = WrappedWriter::new(writer, self.wrapper, info.caps.max_message);
        Ok(Conn { info, reader, writer })
    }
}

fn without_overhead(caps: Caps, overhead: usize) -> Caps {
    let max_message = caps.max_message.saturating_sub(overhead);
    Caps { max_message, packet: caps.packet.saturating_sub(overhead), ..caps }
}
