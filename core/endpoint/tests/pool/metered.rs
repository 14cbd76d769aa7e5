//! The transport `mem`, which counts the open conns that it has dialled, and the requests that came
//! with their dials.

use std::sync::{
    Arc,
    atomic::{AtomicUsize, Ordering::SeqCst},
};

use bytes::Bytes;
use rumormill_transport_api::{
    Addr, AnyTransport, Batch, Caps, Conn, Context, Factory, Idempotent, Listener, Reader, Result,
    Target, Transport, Writer,
};
use rumormill_transport_mem::{Mem, MemListener, MemReader, MemWriter, Network, Settings};

/// The number of conns that were or are being dialled: now, and at most so far. Then that of dials
/// with a request.
#[derive(Clone, Debug, Default)]
pub(crate) struct Meter(Arc<[AtomicUsize; 3]>);

impl Meter {
    pub(crate) fn open(&self) -> usize {
        self.0[0].load(SeqCst)
    }

    pub(crate) fn most(&self) -> usize {
        self.0[1].load(SeqCst)
    }

    pub(crate) fn requests(&self) -> usize {
        self.0[2].load(SeqCst)
    }

    fn count_dial(&self) -> Arc<DialGuard> {
        self.0[1].fetch_max(1 + self.0[0].fetch_add(1, SeqCst), SeqCst);
        Arc::new(DialGuard(self.clone()))
    }
}

/// Counts one conn until it is dropped.
struct DialGuard(Meter);

impl Drop for DialGuard {
    fn drop(&mut self) {
        self.0.0[0].fetch_sub(1, SeqCst);
    }
}

/// Builds the transport from a [`Network`] and a [`Meter`].
pub(crate) const FACTORY: Factory = Factory { build, ..rumormill_transport_mem::FACTORY };

fn build(context: &Context) -> Result<AnyTransport> {
    let network: &Network = context.extensions.get().expect("a network");
    let meter: &Meter = context.extensions.get().expect("a meter");
    let inner = Mem::new(network.clone(), Settings::default());
    Ok(AnyTransport::new(Metered { inner, meter: meter.clone() }))
}

struct Metered {
    inner: Mem,
    meter: Meter,
}

/// A half of a conn, or a listener, with the guard that counts the conn.
struct Counted<T>(
    T,
    #[expect(dead_code, reason = "it works by being dropped")] Option<Arc<DialGuard>>,
);

impl Transport for Metered {
    type Reader = Counted<MemReader>;
    type Writer = Counted<MemWriter>;
    type Listener = Counted<MemListener>;

    fn caps(&self) -> Caps {
        self.inner.caps()
    }

    async fn dial(&self, target: &Target) -> Result<Conn<Self::Reader, Self::Writer>> {
        let guard = self.meter.count_dial();
        Ok(wrap(self.inner.dial(target).await?, Some(guard)))
    }

    async fn dial_with_request(
        &self,
        target: &Target,
        request: Idempotent,
    ) -> Result<Conn<Self::Reader, Self::Writer>> {
        self.meter.0[2].fetch_add(1, SeqCst);
        let mut conn = self.dial(target).await?;
        conn.writer.send(&mut Batch::from_iter([request.into_bytes()])).await?;
        Ok(conn)
    }

    async fn listen(&self, addr: &Addr) -> Result<Self::Listener> {
        Ok(Counted(self.inner.listen(addr).await?, None))
    }
}

impl Listener for Counted<MemListener> {
    type Reader = Counted<MemReader>;
    type Writer = Counted<MemWriter>;

    fn addr(&self) -> &Addr {
        self.0.addr()
    }

    async fn accept(&mut self) -> Result<Conn<Self::Reader, Self::Writer>> {
        Ok(wrap(self.0.accept().await?, None))
    }
}

impl Reader for Counted<MemReader> {
    async fn recv(&mut self, into: &mut Vec<Bytes>) -> Result<()> {
        self.0.recv(into).await
    }
}

impl Writer for Counted<MemWriter> {
    async fn send(&mut self, batch: &mut Batch) -> Result<()> {
        self.0.send(batch).await
    }

    async fn close(&mut self) -> Result<()> {
        self.0.close().await
    }
}

fn wrap(
    Conn { info, reader, writer }: Conn<MemReader, MemWriter>,
    guard: Option<Arc<DialGuard>>,
) -> Conn<Counted<MemReader>, Counted<MemWriter>> {
    Conn { info, reader: Counted(reader, guard.clone()), writer: Counted(writer, guard) }
}
