//! Programmed faults for any transport, for tests and demonstrations of the layers above it.
//!
//! [`Faulty`] wraps a transport, and drops, duplicates, reorders and delays its messages, cuts its
//! connections and blocks its traffic.

mod faults;
mod tally;
mod traffic;

mod reader;
mod writer;

mod delay_queue;
mod fault_injector;
mod inner_conn;
mod recv_state;

use std::{
    fmt,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
};

use rumormill_transport_api::{
    Addr, AddrInfo, AddrUse, Caps, Conn, Info, Listener, PathFault, Result, Target, Transport,
};

use fault_injector::FaultInjector;
use inner_conn::InnerConn;
use tally::Counts;
use traffic::TrafficSwitch;

pub use faults::Faults;
pub use reader::FaultyReader;
pub use tally::Tally;
pub use traffic::Traffic;
pub use writer::FaultyWriter;

/// A transport whose conns suffer programmed faults. Clones share one instance.
///
/// The faults apply to both halves of every conn that it dials or accepts, so one faulty end
/// affects both directions:
///
/// | fault | on messages received | on messages sent |
/// |---|---|---|
/// | drop, duplicate, cut | each as it is read from the inner transport | each as `send` takes it |
/// | reorder | among all, since a message waits for the next | among those of one batch |
/// | delay, jitter | yes | no |
///
/// A writer works only while it is called. It could delay a message, or wait for the next one, only
/// by making `send` wait. That would let one batch pass per delay, which limits throughput instead
/// of adding latency. A reader is called all the time, and reads on while messages are delayed. So
/// one faulty end adds its delay once to a round trip. If both ends are faulty, each direction has
/// its delay, and every other fault applies twice.
///
/// Apart from the faults, the contract holds: a dropped future loses nothing, and a message that is
/// too long is refused before it can suffer a fault. Dialling, accepting and addresses are those of
/// the inner transport, and so is backpressure: if messages may get lost on a stream,
/// [`caps`](Transport::caps) report datagrams, but `send` still waits while the peer does not read.
///
/// A cut ends both halves at once, each with [`Error::Cut`](rumormill_transport_api::Error::Cut).
/// It also drops both inner halves, even if they are not in use, so the peer notices it as soon as
/// its transport can. Delayed messages are lost.
///
/// The same seed gives the same faults. Each half has random numbers of its own. They depend only
/// on the seed, the number of the conn, the half and the number of the message (only whether a
/// message comes in time to overtake another depends on later ones). Conns are numbered in the
/// order in which the dials and accepts of the instance succeed, so a program must keep that order
/// to repeat a run.
#[derive(Debug)]
pub struct Faulty<T> {
    inner: Arc<T>,
    shared: Arc<Shared>,
}

/// The [`Listener`] of [`Faulty`].
pub struct FaultyListener<T: Transport> {
    inner: T::Listener,
    shared: Arc<Shared>,
}

impl<T> Faulty<T> {
    /// Creates a transport whose conns are those of `inner` with `faults`.
    pub fn new(inner: T, faults: Faults) -> Self {
        let shared = Shared { faults, ..Shared::default() };
        Self { inner: Arc::new(inner), shared: Arc::new(shared) }
    }

    /// Blocks or opens traffic to all conns of this instance, including open ones.
    pub fn set_traffic(&self, traffic: Traffic) {
        self.shared.traffic.set(traffic);
    }

    /// Returns the faults so far of all conns of this instance, including closed ones.
    pub fn tally(&self) -> Tally {
        self.shared.counts.tally()
    }
}

impl<T: Transport> Transport for Faulty<T> {
    type Reader = FaultyReader<T>;
    type Writer = FaultyWriter<T>;
    type Listener = FaultyListener<T>;

    fn caps(&self) -> Caps {
        self.shared.faults.caps(self.inner.caps())
    }

    async fn dial(&self, target: &Target) -> Result<Conn<Self::Reader, Self::Writer>> {
        self.shared.traffic.dial(target, self.inner.caps().delivery).await?;
        Ok(wrap(&self.shared, self.inner.dial(target).await?))
    }

    async fn redial(
        &self,
        target: &Target,
        fault: PathFault,
    ) -> Result<Conn<Self::Reader, Self::Writer>> {
        self.shared.traffic.dial(target, self.inner.caps().delivery).await?;
        Ok(wrap(&self.shared, self.inner.redial(target, fault).await?))
    }

    async fn listen(&self, addr: &Addr) -> Result<Self::Listener> {
        let inner = self.inner.listen(addr).await?;
        Ok(FaultyListener { inner, shared: self.shared.clone() })
    }

    fn check_files(&self, addr: &Addr, purpose: AddrUse) -> Result<()> {
        self.inner.check_files(addr, purpose)
    }

    fn describe_addr(&self, addr: &Addr) -> Result<AddrInfo> {
        self.inner.describe_addr(addr)
    }

    fn prefers_resolved_addrs(&self) -> bool {
        self.inner.prefers_resolved_addrs()
    }

    fn check_addr(&self, addr: &Addr, purpose: AddrUse) -> Result<()> {
        self.inner.check_addr(addr, purpose)
    }
}

impl<T: Transport> Listener for FaultyListener<T> {
    type Reader = FaultyReader<T>;
    type Writer = FaultyWriter<T>;

    fn addr(&self) -> &Addr {
        self.inner.addr()
    }

    async fn accept(&mut self) -> Result<Conn<Self::Reader, Self::Writer>> {
        loop {
            let conn = self.inner.accept().await?;
            if !self.shared.traffic.is(Traffic::Refused) {
                return Ok(wrap(&self.shared, conn));
            }
        }
    }
}

// Not derived, because that would require `T: Clone`.
impl<T> Clone for Faulty<T> {
    fn clone(&self) -> Self {
        Self { inner: self.inner.clone(), shared: self.shared.clone() }
    }
}

impl<T: Transport> fmt::Debug for FaultyListener<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("FaultyListener").field("addr", self.addr()).finish_non_exhaustive()
    }
}

/// The state that all conns of an instance share.
#[derive(Debug, Default)]
struct Shared {
    faults: Faults,
    traffic: TrafficSwitch,
    conns: AtomicU64,
    counts: Counts,
}

/// The half of a conn that a fault injector belongs to.
#[derive(Clone, Copy, Debug)]
enum Half {
    Reader,
    Writer,
}

fn wrap<T: Transport>(
    shared: &Arc<Shared>,
    conn: Conn<T::Reader, T::Writer>,
) -> Conn<FaultyReader<T>, FaultyWriter<T>> {
    let number = shared.conns.fetch_add(1, Ordering::Relaxed);
    let injector = |half| FaultInjector::new(shared.clone(), number, half);
    let caps = shared.faults.caps(conn.info.caps);
    let inner = Arc::new(InnerConn::new(conn.reader, conn.writer, shared.clone()));
    Conn {
        info: Info { caps, ..conn.info },
        reader: FaultyReader::new(inner.clone(), injector(Half::Reader), caps.delivery),
        writer: FaultyWriter::new(inner, injector(Half::Writer), caps.max_message),
    }
}
