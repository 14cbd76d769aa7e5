//! Type-erased transports, which are chosen at run time: one boxed type for each of the four
//! traits.
//!
//! A call boxes its future only if it has to wait, and not even then if the reader permits it
//! ([`Reader::WAKES_AFTER_DROP`]).

use std::{
    fmt,
    future::{Future, poll_fn},
    ops::RangeInclusive,
    pin::{Pin, pin},
    sync::Arc,
    task::{Context, Poll},
};

use bytes::Bytes;
use tokio::runtime::Handle;

use crate::{
    Addr, AddrInfo, AddrUse, Batch, Caps, Conn, Idempotent, Listener, PathFault, Reader,
    ReceivedBatch, Result, Target, Transport, Writer,
};

/// Any [`Transport`]. Clones share one instance.
#[derive(Clone)]
pub struct AnyTransport(Arc<dyn ErasedTransport>);

/// Any [`Listener`].
pub struct AnyListener {
    inner: Box<dyn ErasedListener>,
    /// The listener's address, if its path had to be copied behind the host.
    with_path: Option<Addr>,
}

/// Any [`Reader`].
pub struct AnyReader(Box<dyn ErasedReader>);

/// Any [`Writer`].
pub struct AnyWriter(Box<dyn ErasedWriter>);

/// A conn of any transport.
pub type AnyConn = Conn<AnyReader, AnyWriter>;

impl AnyTransport {
    /// Erases the type of `transport`.
    pub fn new(transport: impl Transport) -> Self {
        Self(Arc::new(transport))
    }

    /// Copies the option `path` behind the host, if only the transport knows that it is a part of the address.
    /// There, [`Addr::for_peers`] keeps it.
    pub fn with_path_behind_host(&self, addr: &Addr) -> Option<Addr> {
        let option = addr.options().get("path").filter(|option| addr.path() != Some(option))?;
        let path = self.0.describe_addr(addr).ok()?.path.filter(|path| **path == *option)?;
        addr.with_path(&path)
    }
}

impl AnyReader {
    /// Erases the type of `reader`.
    pub fn new(reader: impl Reader) -> Self {
        Self(Box::new(reader))
    }
}

impl AnyWriter {
    /// Erases the type of `writer`.
    pub fn new(writer: impl Writer) -> Self {
        Self(Box::new(writer))
    }
}

#[deny(
    clippy::missing_trait_methods,
    reason = "a default would hide the method of the erased type"
)]
impl Transport for AnyTransport {
    type Reader = AnyReader;
    type Writer = AnyWriter;
    type Listener = AnyListener;

    fn caps(&self) -> Caps {
        self.0.caps()
    }

    async fn dial(&self, target: &Target) -> Result<AnyConn> {
        self.0.dial(target).await
    }

    async fn dial_with_request(&self, target: &Target, request: Idempotent) -> Result<AnyConn> {
        self.0.dial_with_request(target, request).await
    }

    async fn redial(&self, target: &Target, fault: PathFault) -> Result<AnyConn> {
        self.0.redial(target, fault).await
    }

    async fn listen(&self, addr: &Addr) -> Result<AnyListener> {
        let inner = self.0.listen(addr).await?;
        Ok(AnyListener { with_path: self.with_path_behind_host(inner.addr()), inner })
    }

    fn describe_addr(&self, addr: &Addr) -> Result<AddrInfo> {
        self.0.describe_addr(addr)
    }

    fn prefers_resolved_addrs(&self) -> bool {
        self.0.prefers_resolved_addrs()
    }

    fn check_addr(&self, addr: &Addr, purpose: AddrUse) -> Result<()> {
        self.0.check_addr(addr, purpose)
    }

    fn check_files(&self, addr: &Addr, purpose: AddrUse) -> Result<()> {
        self.0.check_files(addr, purpose)
    }
}

#[deny(
    clippy::missing_trait_methods,
    reason = "a default would hide the method of the erased type"
)]
impl Listener for AnyListener {
    type Reader = AnyReader;
    type Writer = AnyWriter;

    fn addr(&self) -> &Addr {
        self.with_path.as_ref().unwrap_or_else(|| self.inner.addr())
    }

    async fn accept(&mut self) -> Result<AnyConn> {
        self.inner.accept().await
    }
}

// Cancel-safe: where a future is dropped after a poll, its reader or writer has what it did, and the next
// call resumes it.
#[deny(
    clippy::missing_trait_methods,
    reason = "a default would hide the method of the erased type"
)]
impl Reader for AnyReader {
    async fn recv(&mut self, into: &mut Vec<Bytes>) -> Result<()> {
        if self.0.wakes_after_drop() {
            poll_fn(|cx| self.0.poll_recv(cx, into)).await
        } else {
            self.0.recv(into).await
        }
    }

    async fn recv_batch(&mut self, into: &mut ReceivedBatch) -> Result<()> {
        if self.0.wakes_after_drop() {
            poll_fn(|cx| self.0.poll_recv_batch(cx, into)).await
        } else {
            self.0.recv_batch(into).await
        }
    }

    fn runtime(&self) -> Option<&Handle> {
        self.0.runtime()
    }
}

#[deny(
    clippy::missing_trait_methods,
    reason = "a default would hide the method of the erased type"
)]
impl Writer for AnyWriter {
    async fn send(&mut self, batch: &mut Batch) -> Result<()> {
        match poll_fn(|cx| Poll::Ready(self.0.poll_send(cx, batch))).await {
            Poll::Ready(sent) => sent,
            Poll::Pending => self.0.send(batch).await,
        }
    }

    async fn close(&mut self) -> Result<()> {
        self.0.close().await
    }

    fn packet_range(&self) -> Option<RangeInclusive<usize>> {
        self.0.packet_range()
    }
}

impl fmt::Debug for AnyTransport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("AnyTransport").field("caps", &Transport::caps(self)).finish_non_exhaustive()
    }
}

impl fmt::Debug for AnyListener {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("AnyListener").field("addr", Listener::addr(self)).finish_non_exhaustive()
    }
}

impl fmt::Debug for AnyReader {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("AnyReader").finish_non_exhaustive()
    }
}

impl fmt::Debug for AnyWriter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("AnyWriter").finish_non_exhaustive()
    }
}

type BoxFuture<'a, T> = Pin<Box<dyn Future<Output = Result<T>> + Send + 'a>>;

/// [`Transport`] with its futures boxed.
trait ErasedTransport: Send + Sync {
    fn caps(&self) -> Caps;
    fn dial<'a>(&'a self, target: &'a Target) -> BoxFuture<'a, AnyConn>;
    fn dial_with_request<'a>(
        &'a self,
        target: &'a Target,
        request: Idempotent,
    ) -> BoxFuture<'a, AnyConn>;
    fn redial<'a>(&'a self, target: &'a Target, fault: PathFault) -> BoxFuture<'a, AnyConn>;
    fn listen<'a>(&'a self, addr: &'a Addr) -> BoxFuture<'a, Box<dyn ErasedListener>>;
    fn describe_addr(&self, addr: &Addr) -> Result<AddrInfo>;
    fn prefers_resolved_addrs(&self) -> bool;
    fn check_addr(&self, addr: &Addr, purpose: AddrUse) -> Result<()>;
    fn check_files(&self, addr: &Addr, purpose: AddrUse) -> Result<()>;
}

impl<T: Transport> ErasedTransport for T {
    fn caps(&self) -> Caps {
        Transport::caps(self)
    }

    fn dial<'a>(&'a self, target: &'a Target) -> BoxFuture<'a, AnyConn> {
        Box::pin(async { target.check(Transport::dial(self, target).await?).map(erase) })
    }

    fn dial_with_request<'a>(
        &'a self,
        target: &'a Target,
        request: Idempotent,
    ) -> BoxFuture<'a, AnyConn> {
        Box::pin(async {
            target.check(Transport::dial_with_request(self, target, request).await?).map(erase)
        })
    }

    fn redial<'a>(&'a self, target: &'a Target, fault: PathFault) -> BoxFuture<'a, AnyConn> {
        Box::pin(
            async move { target.check(Transport::redial(self, target, fault).await?).map(erase) },
        )
    }

    fn listen<'a>(&'a self, addr: &'a Addr) -> BoxFuture<'a, Box<dyn ErasedListener>> {
        Box::pin(async { Ok(Box::new(Transport::listen(self, addr).await?) as _) })
    }

    fn describe_addr(&self, addr: &Addr) -> Result<AddrInfo> {
        Transport::describe_addr(self, addr)
    }

    fn prefers_resolved_addrs(&self) -> bool {
        Transport::prefers_resolved_addrs(self)
    }

    fn check_addr(&self, addr: &Addr, purpose: AddrUse) -> Result<()> {
        Transport::check_addr(self, addr, purpose)
    }

    fn check_files(&self, addr: &Addr, purpose: AddrUse) -> Result<()> {
        Transport::check_files(self, addr, purpose)
    }
}

/// [`Listener`] with its futures boxed.
trait ErasedListener: Send {
    fn addr(&self) -> &Addr;
    fn accept(&mut self) -> BoxFuture<'_, AnyConn>;
}

impl<L: Listener> ErasedListener for L {
    fn addr(&self) -> &Addr {
        Listener::addr(self)
    }

    fn accept(&mut self) -> BoxFuture<'_, AnyConn> {
        Box::pin(async { Listener::accept(self).await.map(erase) })
    }
}

/// [`Reader`] with its futures boxed.
trait ErasedReader: Send {
    fn recv<'a>(&'a mut self, into: &'a mut Vec<Bytes>) -> BoxFuture<'a, ()>;
    fn recv_batch<'a>(&'a mut self, into: &'a mut ReceivedBatch) -> BoxFuture<'a, ()>;
    fn wakes_after_drop(&self) -> bool;
    fn poll_recv(&mut self, cx: &mut Context<'_>, into: &mut Vec<Bytes>) -> Poll<Result<()>>;
    fn poll_recv_batch(
        &mut self,
        cx: &mut Context<'_>,
        into: &mut ReceivedBatch,
    ) -> Poll<Result<()>>;
    fn runtime(&self) -> Option<&Handle>;
}

impl<R: Reader> ErasedReader for R {
    fn recv<'a>(&'a mut self, into: &'a mut Vec<Bytes>) -> BoxFuture<'a, ()> {
        Box::pin(Reader::recv(self, into))
    }

    fn recv_batch<'a>(&'a mut self, into: &'a mut ReceivedBatch) -> BoxFuture<'a, ()> {
        Box::pin(Reader::recv_batch(self, into))
    }

    fn wakes_after_drop(&self) -> bool {
        R::WAKES_AFTER_DROP
    }

    fn poll_recv(&mut self, cx: &mut Context<'_>, into: &mut Vec<Bytes>) -> Poll<Result<()>> {
        pin!(Reader::recv(self, into)).poll(cx)
    }

    fn poll_recv_batch(
        &mut self,
        cx: &mut Context<'_>,
        into: &mut ReceivedBatch,
    ) -> Poll<Result<()>> {
        pin!(Reader::recv_batch(self, into)).poll(cx)
    }

    fn runtime(&self) -> Option<&Handle> {
        Reader::runtime(self)
    }
}

/// [`Writer`] with its futures boxed.
trait ErasedWriter: Send {
    fn poll_send(&mut self, cx: &mut Context<'_>, batch: &mut Batch) -> Poll<Result<()>>;
    fn send<'a>(&'a mut self, batch: &'a mut Batch) -> BoxFuture<'a, ()>;
    fn close(&mut self) -> BoxFuture<'_, ()>;
    fn packet_range(&self) -> Option<RangeInclusive<usize>>;
}

impl<W: Writer> ErasedWriter for W {
    fn poll_send(&mut self, cx: &mut Context<'_>, batch: &mut Batch) -> Poll<Result<()>> {
        pin!(Writer::send(self, batch)).poll(cx)
    }

    fn send<'a>(&'a mut self, batch: &'a mut Batch) -> BoxFuture<'a, ()> {
        Box::pin(Writer::send(self, batch))
    }

    fn close(&mut self) -> BoxFuture<'_, ()> {
        Box::pin(Writer::close(self))
    }

    fn packet_range(&self) -> Option<RangeInclusive<usize>> {
        Writer::packet_range(self)
    }
}

fn erase(conn: Conn<impl Reader, impl Writer>) -> AnyConn {
    let Conn { info, reader, writer } = conn;
    Conn { info, reader: AnyReader::new(reader), writer: AnyWriter::new(writer) }
}
