//! A plug-in whose conns stay in this process, and whose capabilities and addresses a test chooses.

use std::{collections::BTreeMap, io, sync::Arc};

use rumormill::{
    Addr, Registry,
    transport::{
        AddrInfo, AnyTransport, Batch, Caps, Conn, Context, Error, Factory, FrameReader,
        FrameWriter, Framing, Info, Listener, OptionSpec, Result, Target, Transport, Writer,
        bytes::Bytes,
    },
};
use rumormill_primitives::sync::Mutex;
use tokio::{
    io::{DuplexStream, duplex},
    sync::mpsc,
};

/// The transport `own`. Its clones share their listeners, and find them by the text of the address.
#[derive(Clone)]
pub(super) struct PlugIn {
    caps: Caps,
    describe: Describe,
    /// Where accepted conns seem to come from.
    source: &'static str,
    listeners: Arc<Mutex<BTreeMap<String, mpsc::Sender<OwnConn>>>>,
    sent: Arc<Mutex<Vec<Bytes>>>,
}

pub(super) type Describe = fn(&Addr) -> Result<AddrInfo>;
type OwnConn = Conn<FrameReader<DuplexStream>, RecordingWriter>;

impl PlugIn {
    pub(super) fn new(caps: Caps, describe: Describe) -> Self {
        Self { caps, describe, source: "", listeners: Arc::default(), sent: Arc::default() }
    }

    pub(super) fn with_source(self, source: &'static str) -> Self {
        Self { source, ..self }
    }

    /// Returns the linked transports and this one.
    pub(super) fn registry(&self) -> Registry {
        const OPTIONS: &[OptionSpec] = &[OptionSpec::new("alpn", "", "has no effect")];
        let build = |context: &Context| {
            Ok(AnyTransport::new(context.extensions.get::<Self>().unwrap().clone()))
        };
        let factory =
            Factory { scheme: "own", provider: "a test", caps: self.caps, options: OPTIONS, build };
        let mut registry = Registry::linked().unwrap();
        registry.register(factory).unwrap();
        let mut context = Context::default();
        context.extensions.insert(self.clone());
        registry.configure("own", context).unwrap();
        registry
    }

    /// Whether any conn has carried this text in the clear.
    pub(super) fn has_carried(&self, text: &str) -> bool {
        self.sent.lock().concat().windows(text.len()).any(|bytes| bytes == text.as_bytes())
    }

    pub(super) fn first_message(&self) -> Bytes {
        self.sent.lock()[0].clone()
    }

    fn conn(
        &self,
        local: &Addr,
        remote: &Addr,
        read: DuplexStream,
        write: DuplexStream,
    ) -> OwnConn {
        let inner = FrameWriter::new(write, Framing::default());
        Conn {
            info: Info::new(local.clone(), remote.clone(), self.caps),
            reader: FrameReader::new(read, Framing::default()),
            writer: RecordingWriter { inner, sent: self.sent.clone() },
        }
    }
}

impl Transport for PlugIn {
    type Reader = FrameReader<DuplexStream>;
    type Writer = RecordingWriter;
    type Listener = OwnListener;

    fn caps(&self) -> Caps {
        self.caps
    }

    async fn dial(&self, target: &Target) -> Result<OwnConn> {
        target.refuse_expectation()?;
        target.refuse_from()?;
        let to = &target.addr;
        let from = &Addr::new("own", self.source)?;
        let up = duplex(1 << 16);
        let down = duplex(1 << 16);
        let accepted = self.conn(to, from, up.0, down.0);
        match self.listeners.lock().get(to.rest()) {
            Some(listener) if listener.try_send(accepted).is_ok() => {
                Ok(self.conn(from, to, down.1, up.1))
            }
            _ => Err(Error::no_listener(to, io::Error::other("closed"))),
        }
    }

    async fn listen(&self, addr: &Addr) -> Result<OwnListener> {
        let (sender, conns) = mpsc::channel(1024);
        self.listeners.lock().insert(addr.rest().into(), sender);
        Ok(OwnListener { addr: addr.clone(), conns })
    }

    fn describe_addr(&self, addr: &Addr) -> Result<AddrInfo> {
        (self.describe)(addr)
    }
}

pub(super) struct OwnListener {
    addr: Addr,
    conns: mpsc::Receiver<OwnConn>,
}

impl Listener for OwnListener {
    type Reader = FrameReader<DuplexStream>;
    type Writer = RecordingWriter;

    fn addr(&self) -> &Addr {
        &self.addr
    }

    async fn accept(&mut self) -> Result<OwnConn> {
        self.conns.recv().await.ok_or(Error::Finished)
    }
}

pub(super) struct RecordingWriter {
    inner: FrameWriter<DuplexStream>,
    sent: Arc<Mutex<Vec<Bytes>>>,
}

impl Writer for RecordingWriter {
    async fn send(&mut self, batch: &mut Batch) -> Result<()> {
        self.sent.lock().extend(batch.iter().map(|message| message.to_bytes()));
        self.inner.send(batch).await
    }

    async fn close(&mut self) -> Result<()> {
        self.inner.close().await
    }
}
