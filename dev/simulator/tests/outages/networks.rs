//! One network for streams and one for datagrams, so that a fault can hit only the streams.

use std::{
    io,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};

use bytes::Bytes;
use rumormill::Registry;
use rumormill_primitives::sync::Mutex;
use rumormill_simulator::soak::host::pass;
use rumormill_transport_api::{
    Addr, AnyTransport, Batch, Caps, Conn, Context, Delivery, Error, Factory, Listener, Reader,
    Result, Target, Transport, Writer,
};
use rumormill_transport_mem::{
    FACTORY, Link, Mem, MemListener, MemReader, MemWriter, Network, Settings,
};
use tokio::sync::Semaphore;

pub(super) const STREAMS: &str = "mem";
pub(super) const DATAGRAMS: &str = "mem+udp";

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Fault {
    All,
    /// All traffic is blocked, and the hosts know it: dials and the sends of datagrams fail at once.
    NoRoute,
    /// One direction between each two hosts is blocked.
    OneWay,
    Streams,
    /// All streams are reset, and their dials are refused.
    Reset,
}

pub(super) struct Networks {
    streams: Network,
    datagrams: Network,
    resets: Resets,
    lacks_route: Arc<AtomicBool>,
}

impl Networks {
    pub(super) fn new(seed: u64, latency: Duration) -> Self {
        let [streams, datagrams] = [seed, !seed].map(|seed| {
            let network = Network::new(seed);
            network.set_default_link(Link { latency, jitter: latency / 10, ..Link::default() });
            network.set_retransmission_backoff(true);
            network
        });
        Self { streams, datagrams, resets: Resets::new(), lacks_route: Arc::default() }
    }

    /// Returns both transports of a host.
    pub(super) fn registry(&self, host: &str) -> Registry {
        let streams = Factory { provider: "a test", build, ..FACTORY };
        let caps = Caps { local_only: true, ..Caps::DATAGRAM };
        let datagrams = Factory { scheme: DATAGRAMS, caps, ..streams };
        let registry = Registry::of([streams, datagrams]).expect("two schemes");
        for (scheme, delivery, network, resets) in [
            (STREAMS, Delivery::Stream, &self.streams, self.resets.clone()),
            (DATAGRAMS, Delivery::Datagram, &self.datagrams, Resets::new()),
        ] {
            let settings = Settings { host: host.into(), delivery, ..Settings::default() };
            let mut context = Context::default();
            context.extensions.insert(Wrapper {
                mem: Mem::new(network.clone(), settings),
                scheme,
                resets,
                lacks_route: self.lacks_route.clone(),
            });
            registry.configure(scheme, context).expect("a known scheme");
        }
        registry
    }

    /// Applies a fault, and returns when it has ended.
    pub(super) async fn disturb(&self, fault: Fault, hosts: &[&str], duration: Duration) {
        if fault == Fault::Reset {
            self.resets.next().close();
            pass(duration).await;
            *self.resets.0.lock() = Arc::new(Semaphore::new(0));
            return;
        }
        let change_links = |change: fn(&Network, &str, &str)| {
            for from in hosts {
                for to in hosts.iter().filter(|to| fault != Fault::OneWay || from < *to) {
                    change(&self.streams, from, to);
                    if fault != Fault::Streams {
                        change(&self.datagrams, from, to);
                    }
                }
            }
        };
        change_links(Network::partition);
        self.lacks_route.store(fault == Fault::NoRoute, Relaxed);
        pass(duration).await;
        self.lacks_route.store(false, Relaxed);
        change_links(Network::heal);
    }
}

/// A reset closes the semaphore. Unlike a watch channel, that wakes its tasks in a fixed order.
#[derive(Clone)]
struct Resets(Arc<Mutex<Arc<Semaphore>>>);

impl Resets {
    fn new() -> Self {
        Self(Arc::new(Mutex::new(Arc::new(Semaphore::new(0)))))
    }

    fn next(&self) -> Arc<Semaphore> {
        self.0.lock().clone()
    }
}

/// `mem` under any scheme, with conns that can be reset and a route that can be missing.
#[derive(Clone)]
struct Wrapper {
    mem: Mem,
    scheme: &'static str,
    resets: Resets,
    lacks_route: Arc<AtomicBool>,
}

struct WrapperListener {
    inner: MemListener,
    addr: Addr,
    transport: Wrapper,
}

struct Half<T> {
    inner: T,
    reset: Arc<Semaphore>,
    transport: Wrapper,
}

type WrapperConn = Conn<Half<MemReader>, Half<MemWriter>>;

impl Wrapper {
    fn wrap(&self, conn: Conn<MemReader, MemWriter>) -> Result<WrapperConn> {
        let Conn { mut info, reader, writer } = conn;
        info.local = info.local.with_scheme(self.scheme)?;
        info.remote = info.remote.with_scheme(self.scheme)?;
        let reader = Half { inner: reader, reset: self.resets.next(), transport: self.clone() };
        let writer = Half { inner: writer, reset: self.resets.next(), transport: self.clone() };
        Ok(Conn { info, reader, writer })
    }

    fn check_route(&self) -> io::Result<()> {
        if self.lacks_route.load(Relaxed) {
            return Err(io::ErrorKind::NetworkUnreachable.into());
        }
        Ok(())
    }
}

impl Transport for Wrapper {
    type Reader = Half<MemReader>;
    type Writer = Half<MemWriter>;
    type Listener = WrapperListener;

    fn caps(&self) -> Caps {
        self.mem.caps()
    }

    async fn dial(&self, target: &Target) -> Result<WrapperConn> {
        let unreachable = |source| Error::Unreachable { addr: target.addr.clone(), source };
        self.check_route().map_err(unreachable)?;
        let from = target.from.as_ref().map(|from| from.with_scheme(STREAMS)).transpose()?;
        let inner = Target { addr: target.addr.with_scheme(STREAMS)?, from, ..target.clone() };
        let reset = self.resets.next();
        // A refusal takes a round trip, too.
        let conn = self.mem.dial(&inner).await?;
        if reset.is_closed() {
            let source = io::Error::from(io::ErrorKind::ConnectionRefused);
            return Err(Error::no_listener(&target.addr, source));
        }
        self.wrap(conn)
    }

    async fn listen(&self, addr: &Addr) -> Result<WrapperListener> {
        let inner = self.mem.listen(&addr.with_scheme(STREAMS)?).await?;
        let addr = inner.addr().with_scheme(self.scheme)?;
        Ok(WrapperListener { inner, addr, transport: self.clone() })
    }
}

impl Listener for WrapperListener {
    type Reader = Half<MemReader>;
    type Writer = Half<MemWriter>;

    fn addr(&self) -> &Addr {
        &self.addr
    }

    async fn accept(&mut self) -> Result<WrapperConn> {
        self.transport.wrap(self.inner.accept().await?)
    }
}

impl Reader for Half<MemReader> {
    async fn recv(&mut self, into: &mut Vec<Bytes>) -> Result<()> {
        unless_reset(&self.reset, self.inner.recv(into)).await
    }
}

impl Writer for Half<MemWriter> {
    async fn send(&mut self, batch: &mut Batch) -> Result<()> {
        // The kernel hides the error from an open stream.
        if self.transport.scheme == DATAGRAMS {
            self.transport.check_route()?;
        }
        unless_reset(&self.reset, self.inner.send(batch)).await
    }

    async fn close(&mut self) -> Result<()> {
        unless_reset(&self.reset, self.inner.close()).await
    }
}

async fn unless_reset(reset: &Semaphore, work: impl Future<Output = Result<()>>) -> Result<()> {
    tokio::select! {
        biased;
        _ = reset.acquire() => Err(io::Error::from(io::ErrorKind::ConnectionReset).into()),
        result = work => result,
    }
}

fn build(context: &Context) -> Result<AnyTransport> {
    Ok(AnyTransport::new(context.extensions.get::<Wrapper>().expect("it is configured").clone()))
}
