//! A transport in memory that keeps the contract except for one defect.

use std::{
    collections::BTreeMap,
    fs::File,
    future::pending,
    io,
    sync::{
        Arc, Mutex, MutexGuard,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
};

use rumormill_transport_api::{
    Addr, AddrUse, Caps, Conn, Error, FrameReader, FrameWriter, Framing, Info, Listener, NodeId,
    OptionSpec, PathFault, PeerIdentity, Result, Target, Transport,
};
use tokio::{
    io::{DuplexStream, Join, duplex, join},
    sync::{mpsc, watch},
    task::yield_now,
};

use crate::mutants::{
    defect::Defect,
    halves::{PipeReader, PipeWriter, Shared},
    stream::Watched,
};

/// The transport, with its listeners and its defect.
#[derive(Clone)]
pub(crate) struct Pipe {
    listeners: Arc<Mutex<BTreeMap<String, mpsc::Sender<Incoming>>>>,
    dials: Arc<AtomicU64>,
    defect: Option<Defect>,
    capacity: usize,
}

/// The listener's end of a conn that was dialled.
struct Incoming {
    stream: Ends,
    from: Addr,
    /// Whether the dialer has sent anything. Dials of the transport count as sending at once.
    has_sent: watch::Receiver<bool>,
}

/// The stream to read from and the stream to write to.
pub(crate) type Ends = Join<DuplexStream, DuplexStream>;

impl Pipe {
    pub(crate) fn new(defect: Option<Defect>) -> Self {
        Self { listeners: Arc::default(), dials: Arc::default(), defect, capacity: 64 << 10 }
    }

    /// Sets how many bytes each direction of a conn buffers.
    pub(crate) fn with_capacity(self, capacity: usize) -> Self {
        Self { capacity, ..self }
    }

    fn listeners(&self) -> MutexGuard<'_, BTreeMap<String, mpsc::Sender<Incoming>>> {
        self.listeners.lock().expect("no check panics in here")
    }

    fn has(&self, defect: Defect) -> bool {
        self.defect == Some(defect)
    }

    fn capacity(&self) -> usize {
        if self.has(Defect::NeverWaits) { 1 << 30 } else { self.capacity }
    }

    fn streams(&self) -> (Ends, Ends) {
        let (here, there) = (duplex(self.capacity()), duplex(self.capacity()));
        (join(here.0, there.0), join(there.1, here.1))
    }

    /// Opens a stream beneath the framing.
    pub(crate) async fn raw(self, to: Addr) -> io::Result<Watched> {
        let (sent, has_sent) = watch::channel(false);
        let stream = self.connect(&to, has_sent).await.map_err(io::Error::other)?;
        Ok(Watched { stream, sent })
    }

    async fn connect(&self, to: &Addr, has_sent: watch::Receiver<bool>) -> Result<Ends> {
        let listener = self.listeners().get(to.rest()).cloned();
        let unreachable = |_| {
            let source = io::Error::other("the pipe has no other end");
            if self.has(Defect::RefusalHidden) {
                Error::Unreachable { addr: to.clone(), source }
            } else {
                Error::no_listener(to, source)
            }
        };
        let (local, remote) = self.streams();
        let from = Addr::new("pipe", "dialer")?;
        let incoming = Incoming { stream: remote, from, has_sent };
        match listener {
            Some(listener) => listener.send(incoming).await.map_err(unreachable)?,
            None if self.has(Defect::UnreachableIsPermanent) => {
                return Err(to.malformed("is nobody's"));
            }
            None => return Err(unreachable(mpsc::error::SendError(incoming))),
        }
        Ok(local)
    }

    fn conn(
        &self,
        stream: Ends,
        local: Addr,
        remote: Addr,
        shared: Shared,
    ) -> Conn<PipeReader, PipeWriter> {
        let framing = Framing { max_message: MAX_MESSAGE, ..Framing::default() };
        let (read, write) = stream.into_inner();
        let shared = Arc::new(shared);
        Conn {
            info: Info::new(local, remote, CAPS),
            reader: PipeReader::new(
                FrameReader::new(
                    crate::mutants::stream::DefectiveStream::new(read, self.defect),
                    framing,
                ),
                self.defect,
                shared.clone(),
            ),
            writer: PipeWriter::new(FrameWriter::new(write, framing), self.defect, shared),
        }
    }

    fn check_options(&self, addr: &Addr) -> Result<()> {
        if self.has(Defect::OptionsIgnored) {
            Ok(())
        } else {
            addr.options().check(&[OptionSpec::new("recv_buffer", "0", "")])
        }
    }
}

impl Pipe {
    fn check(&self, addr: &Addr, purpose: AddrUse) -> Result<()> {
        self.check_options(addr)?;
        let port = addr.rest().split_once(':').and_then(|(_, port)| port.parse::<u16>().ok());
        match port {
            Some(0) if purpose == AddrUse::Dial => Err(addr.malformed("has port 0")),
            Some(_) => Ok(()),
            None => Err(addr.malformed("has no port")),
        }
    }
}

impl Transport for Pipe {
    type Reader = PipeReader;
    type Writer = PipeWriter;
    type Listener = PipeListener;

    fn caps(&self) -> Caps {
        CAPS
    }

    async fn dial(&self, target: &Target) -> Result<Conn<PipeReader, PipeWriter>> {
        if !self.has(Defect::ExpectationIgnored) {
            target.refuse_expectation()?;
            target.refuse_from()?;
        }
        self.check(&target.addr, AddrUse::Dial)?;
        if self.has(Defect::DialLeavesTask) {
            let task = tokio::spawn(pending::<()>());
            yield_now().await;
            task.abort();
        }
        let is_unserved =
            self.has(Defect::ThousandthLost) && 700 <= self.dials.fetch_add(1, Relaxed);
        let (_, has_sent) = watch::channel(true);
        let stream = if is_unserved {
            self.streams().0
        } else {
            self.connect(&target.addr, has_sent).await?
        };
        let remote = if self.has(Defect::AddressUnresolved) {
            Addr::new("pipe", "host:0")?
        } else {
            target.addr.clone()
        };
        let mut conn = self.conn(stream, Addr::new("pipe", "dialer")?, remote, Shared::default());
        let proven = |name| if self.has(Defect::NameLost) { "127.0.0.1" } else { name };
        conn.info.proof = target.addr.name().map(|name| PeerIdentity::Name(proven(name).into()));
        if self.has(Defect::ProofWithoutEncryption) {
            conn.info.proof = Some(PeerIdentity::Node(NodeId([1; 32])));
        }
        Ok(conn)
    }

    async fn redial(
        &self,
        target: &Target,
        fault: PathFault,
    ) -> Result<Conn<PipeReader, PipeWriter>> {
        let conn = self.dial(target).await?;
        if self.has(Defect::RedialIsDead) && fault == PathFault::Stalled {
            let Info { local, remote, .. } = conn.info;
            return Ok(self.conn(self.streams().0, local, remote, Shared::default()));
        }
        Ok(conn)
    }

    async fn listen(&self, addr: &Addr) -> Result<PipeListener> {
        self.check(addr, AddrUse::Listen)?;
        if self.has(Defect::TuningIsFatal) && addr.options().get("recv_buffer").is_some() {
            return Err(Error::io("setting a buffer", io::ErrorKind::OutOfMemory.into()));
        }
        let mut listeners = self.listeners();
        let name = match addr.rest().strip_suffix(":0") {
            Some(host) => (1..)
                .map(|port| format!("{host}:{port}"))
                .find(|name| !listeners.contains_key(name)),
            None => Some(addr.rest().to_string()),
        };
        let name = name.expect("there are ports enough");
        if listeners.contains_key(&name) && !self.has(Defect::AddressStolen) {
            return Err(Error::InUse { addr: addr.clone() });
        }
        let (listener, incoming) = mpsc::channel(2000);
        listeners.insert(name.clone(), listener);
        let (alive, _) = watch::channel(());
        Ok(PipeListener {
            pipe: self.clone(),
            addr: Addr::new("pipe", &name)?,
            incoming,
            waiting: None,
            alive,
        })
    }

    fn check_addr(&self, addr: &Addr, purpose: AddrUse) -> Result<()> {
        if self.has(Defect::CheckTooStrict) && purpose == AddrUse::Dial {
            return Err(addr.malformed("is refused for no reason"));
        }
        self.check(addr, purpose)
    }
}

/// The listener of [`Pipe`].
pub(crate) struct PipeListener {
    pipe: Pipe,
    addr: Addr,
    incoming: mpsc::Receiver<Incoming>,
    waiting: Option<Incoming>,
    alive: watch::Sender<()>,
}

impl Drop for PipeListener {
    fn drop(&mut self) {
        self.pipe.listeners().remove(self.addr.rest());
    }
}

impl Listener for PipeListener {
    type Reader = PipeReader;
    type Writer = PipeWriter;

    fn addr(&self) -> &Addr {
        &self.addr
    }

    async fn accept(&mut self) -> Result<Conn<PipeReader, PipeWriter>> {
        if self.waiting.is_none() {
            let is_busy = 40 <= self.incoming.len();
            let next = self.incoming.recv().await.ok_or(Error::Finished)?;
            if self.pipe.has(Defect::AcceptLosesConn) && is_busy {
                yield_now().await;
            }
            self.waiting = Some(next);
        }
        if self.pipe.has(Defect::AcceptEnds) && File::open("/dev/null").is_err() {
            return Err(Error::Finished);
        }
        if self.pipe.has(Defect::HandshakeInLine) {
            let waiting = self.waiting.as_mut().expect("there is one");
            let _ = waiting.has_sent.wait_for(|has_sent| *has_sent).await;
        }
        let Incoming { stream, from, .. } = self.waiting.take().expect("there is one");
        let listener = self.pipe.has(Defect::ConnsEndWithListener).then(|| self.alive.subscribe());
        let shared = Shared::with(listener);
        Ok(self.pipe.conn(stream, self.addr.clone(), from, shared))
    }
}

pub(crate) const MAX_MESSAGE: usize = 4 << 20;
const CAPS: Caps = Caps { local_only: true, ..Caps::STREAM }.with_max_message(MAX_MESSAGE);
