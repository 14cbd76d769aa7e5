//! An in-memory transport of datagrams over a path that drops long ones, and with them all IP fragments.

use std::{ops::RangeInclusive, sync::Arc};

use bytes::Bytes;
use rand::{RngExt, rngs::StdRng};
use rumormill_endpoint::frame::fragment::Fragment;
use rumormill_primitives::sync::Mutex;
use rumormill_transport_api::{
    Addr, AnyConn, AnyListener, AnyReader, AnyTransport, AnyWriter, Batch, Caps, Conn, Listener,
    Result, Target, Transport, Writer,
};

/// The path between two nodes, in both directions.
#[derive(Debug)]
pub(super) struct Path {
    /// The longest datagram that passes.
    pub(super) limit: usize,
    /// The share of datagrams beyond the safe size that is dropped, and what chooses them.
    pub(super) large_loss: f64,
    pub(super) rng: StdRng,
    /// Whether zeros take no room, as behind a wrapper that compresses.
    pub(super) compresses: bool,
    /// How many fragments of one burst pass, as behind a short queue.
    pub(super) max_fragments: usize,
    /// The packet size of the conns.
    pub(super) declared: usize,
    /// What their writers report.
    pub(super) range: Option<RangeInclusive<usize>>,
    /// The datagrams that the nodes have sent, including those that were dropped.
    pub(super) sent: Vec<Bytes>,
}

#[derive(Clone)]
pub(super) struct OverPath<T> {
    pub(super) inner: T,
    pub(super) path: Arc<Mutex<Path>>,
}

pub(super) struct PathListener {
    listener: OverPath<AnyListener>,
    addr: Addr,
}

pub(super) const SCHEME: &str = "udp";

type PathConn = Conn<AnyReader, OverPath<AnyWriter>>;

impl Path {
    fn carries(&mut self, datagram: &[u8]) -> bool {
        let len = if self.compresses {
            datagram.iter().filter(|byte| **byte != 0).count()
        } else {
            datagram.len()
        };
        len <= self.limit && (len <= super::SAFE || !self.rng.random_bool(self.large_loss))
    }
}

impl<T> OverPath<T> {
    fn wrap(&self, Conn { mut info, reader, writer }: AnyConn) -> Result<PathConn> {
        info.remote = Addr::new(SCHEME, info.remote.rest())?;
        info.caps.packet = self.path.lock().declared;
        Ok(Conn { info, reader, writer: OverPath { inner: writer, path: self.path.clone() } })
    }
}

impl Transport for OverPath<AnyTransport> {
    type Reader = AnyReader;
    type Writer = OverPath<AnyWriter>;
    type Listener = PathListener;

    fn caps(&self) -> Caps {
        self.inner.caps()
    }

    async fn dial(&self, target: &Target) -> Result<PathConn> {
        let from = target.from.as_ref().map(in_memory).transpose()?;
        let target = Target { addr: in_memory(&target.addr)?, from, ..target.clone() };
        self.wrap(self.inner.dial(&target).await?)
    }

    async fn listen(&self, addr: &Addr) -> Result<PathListener> {
        let inner = self.inner.listen(&in_memory(addr)?).await?;
        let listener = OverPath { inner, path: self.path.clone() };
        Ok(PathListener { listener, addr: addr.clone() })
    }
}

impl Listener for PathListener {
    type Reader = AnyReader;
    type Writer = OverPath<AnyWriter>;

    fn addr(&self) -> &Addr {
        &self.addr
    }

    async fn accept(&mut self) -> Result<PathConn> {
        let conn = self.listener.inner.accept().await?;
        self.listener.wrap(conn)
    }
}

impl Writer for OverPath<AnyWriter> {
    async fn send(&mut self, batch: &mut Batch) -> Result<()> {
        let datagrams: Vec<_> = (0..batch.len())
            .filter_map(|at| Some(Bytes::from(Vec::from_iter(batch.get(at)?.slices()).concat())))
            .collect();
        batch.clear();
        {
            let mut path = self.path.lock();
            let mut fragments = 0;
            for datagram in &datagrams {
                if !path.carries(datagram) {
                    continue;
                }
                let is_fragment = matches!(Fragment::parse(datagram), Ok(Some(_)));
                fragments += usize::from(is_fragment);
                if !is_fragment || fragments <= path.max_fragments {
                    batch.push(datagram.clone());
                }
            }
            path.sent.extend(datagrams);
        }
        self.inner.send(batch).await
    }

    async fn close(&mut self) -> Result<()> {
        self.inner.close().await
    }

    fn packet_range(&self) -> Option<RangeInclusive<usize>> {
        self.path.lock().range.clone()
    }
}

fn in_memory(addr: &Addr) -> Result<Addr> {
    Addr::new("mem", addr.rest())
}
