//! An in-memory transport of streams over a path that can half work. The dialer's end applies the faults.

use std::{future::pending, sync::Arc};

use bytes::Bytes;
use rumormill_primitives::sync::Mutex;
use rumormill_transport_api::{
    Addr, AnyConn, AnyListener, AnyReader, AnyTransport, AnyWriter, Batch, Caps, Conn, Listener,
    PathFault, Reader, Result, Target, Transport, Writer,
};
use tokio::time::Instant;

/// What is wrong with a path.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Fault {
    #[default]
    None,
    /// A direction of a conn stops at its first large packet.
    SmallMtu,
    /// The same for the dialer's direction, behind a wrapper in which zeros take no room.
    SmallMtuWithCompression,
    /// Nothing passes from the shared source port.
    DeadPort,
    /// A conn passes its handshake and a path probe, and stops soon after.
    Filter,
}

/// The path of one transport, which both nodes share.
#[derive(Debug, Default)]
pub(super) struct Path {
    pub(super) fault: Fault,
    /// Whether the transport has no `redial` of its own.
    pub(super) ignores_faults: bool,
    pub(super) dials: Vec<Option<PathFault>>,
    /// When a conn with full packets has last carried a large message.
    pub(super) used_at: Option<Instant>,
}

#[derive(Clone)]
pub(super) struct OverPath {
    pub(super) scheme: &'static str,
    pub(super) inner: AnyTransport,
    pub(super) path: Arc<Mutex<Path>>,
}

pub(super) struct PathListener {
    inner: AnyListener,
    addr: Addr,
}

/// One direction of a conn.
pub(super) struct Half<T> {
    inner: T,
    flow: Flow,
}

#[derive(Clone, Default)]
struct Flow {
    path: Arc<Mutex<Path>>,
    avoids: Option<PathFault>,
    bytes: usize,
    is_stuck: bool,
}

type PathConn = Conn<Half<AnyReader>, Half<AnyWriter>>;

impl OverPath {
    async fn open(&self, target: &Target, fault: Option<PathFault>) -> Result<PathConn> {
        let flow = {
            let mut path = self.path.lock();
            path.dials.push(fault);
            let avoids = fault.filter(|_| !path.ignores_faults);
            Flow { path: self.path.clone(), avoids, ..Flow::default() }
        };
        let conn = self.inner.dial(&Addr::new("mem", target.addr.rest())?.into()).await?;
        wrap(conn, self.scheme, flow)
    }
}

impl Transport for OverPath {
    type Reader = Half<AnyReader>;
    type Writer = Half<AnyWriter>;
    type Listener = PathListener;

    fn caps(&self) -> Caps {
        Caps { local_only: false, ..self.inner.caps() }
    }

    async fn dial(&self, target: &Target) -> Result<PathConn> {
        self.open(target, None).await
    }

    async fn redial(&self, target: &Target, fault: PathFault) -> Result<PathConn> {
        self.open(target, Some(fault)).await
    }

    async fn listen(&self, addr: &Addr) -> Result<PathListener> {
        let inner = self.inner.listen(&Addr::new("mem", addr.rest())?).await?;
        Ok(PathListener { inner, addr: addr.clone() })
    }
}

impl Listener for PathListener {
    type Reader = Half<AnyReader>;
    type Writer = Half<AnyWriter>;

    fn addr(&self) -> &Addr {
        &self.addr
    }

    async fn accept(&mut self) -> Result<PathConn> {
        wrap(self.inner.accept().await?, self.addr.scheme(), Flow::default())
    }
}

impl Reader for Half<AnyReader> {
    async fn recv(&mut self, into: &mut Vec<Bytes>) -> Result<()> {
        let mut arrived = Vec::new();
        let result = self.inner.recv(&mut arrived).await;
        if !self.flow.passes(arrived.iter().map(Bytes::len).sum()) {
            return pending().await;
        }
        into.extend(arrived);
        result
    }
}

impl Writer for Half<AnyWriter> {
    async fn send(&mut self, batch: &mut Batch) -> Result<()> {
        if self.flow.path.lock().fault == Fault::SmallMtuWithCompression {
            let messages = (0..batch.len()).filter_map(|at| batch.get(at));
            let bytes = messages.flat_map(|message| message.slices()).flatten();
            self.flow.is_stuck |= bytes.filter(|byte| **byte != 0).count() > 1400;
        }
        if !self.flow.passes(batch.bytes()) {
            batch.clear();
        }
        self.inner.send(batch).await
    }

    async fn close(&mut self) -> Result<()> {
        if self.flow.passes(0) { self.inner.close().await } else { Ok(()) }
    }
}

impl Flow {
    fn passes(&mut self, len: usize) -> bool {
        let mut path = self.path.lock();
        let has_full_packets = self.avoids != Some(PathFault::DropsLargePackets);
        self.bytes += len;
        match path.fault {
            Fault::SmallMtu => self.is_stuck |= has_full_packets && len > 1400,
            Fault::DeadPort => self.is_stuck |= self.avoids.is_none(),
            Fault::Filter => self.is_stuck |= self.bytes > 12_000,
            Fault::None | Fault::SmallMtuWithCompression => (),
        }
        if has_full_packets && !self.is_stuck && len > 1400 {
            path.used_at = Some(Instant::now());
        }
        !self.is_stuck
    }
}

fn wrap(Conn { mut info, reader, writer }: AnyConn, scheme: &str, flow: Flow) -> Result<PathConn> {
    info.remote = Addr::new(scheme, info.remote.rest())?;
    info.caps.local_only = false;
    let reader = Half { inner: reader, flow: flow.clone() };
    Ok(Conn { info, reader, writer: Half { inner: writer, flow } })
}
