//! A transport for messages as lines of hexadecimal text over TCP, with the scheme `line` and
//! addresses such as `line://host:port`.
//!
//! A message is one line of lower-case digits, two for each byte, so that a person can take part
//! with `nc`. It is an example of a transport with a format of its own. If yours is a plain byte
//! stream, return `FrameReader` and `FrameWriter` instead, and leave out half of this crate.

mod listen;
mod reader;
mod writer;

pub use listen::LinePort;
pub use reader::LineReader;
pub use writer::LineWriter;

use std::{io, net::SocketAddr, sync::Arc};

use rumormill_transport_api::{
    Addr, AddrInfo, AddrSyntax, AddrUse, AnyTransport, Caps, Conn, Counters, Error, Factory,
    HostPort, Info, IpProtocol, OptionSpec, Options, Result, Target, Transport, submit,
};
use tokio::net::{TcpStream, lookup_host};

/// The factory by which the registry finds this transport.
pub const FACTORY: Factory = Factory {
    scheme: "line",
    provider: concat!(env!("CARGO_PKG_NAME"), " ", env!("CARGO_PKG_VERSION")),
    caps: Caps::STREAM,
    options: &[OptionSpec::new("max_message", "10MiB", "the longest message, both ways")],
    build: |context| {
        let settings = Settings::default().with(&context.options)?;
        Ok(AnyTransport::new(Line { settings, counters: context.counters.clone() }))
    },
};

submit! { FACTORY }

/// What an address may contain. With this syntax, a path is refused as a mistake.
const SYNTAX: AddrSyntax = AddrSyntax::HostPort;

/// The transport. Its addresses have the scheme `line`.
#[derive(Debug, Default)]
pub struct Line {
    settings: Settings,
    counters: Arc<Counters>,
}

/// The settings of the transport.
#[derive(Clone, Copy, Debug)]
pub struct Settings {
    /// The maximum length of a message in bytes, in both directions.
    pub max_message: usize,
}

impl Default for Settings {
    fn default() -> Self {
        Self { max_message: Caps::MAX_MESSAGE }
    }
}

impl Settings {
    fn with(self, options: &Options) -> Result<Self> {
        options.check(FACTORY.options)?;
        let max_message = options.size("max_message", 1..=1 << 30)?;
        Ok(Self { max_message: max_message.unwrap_or(self.max_message) })
    }

    fn caps(self) -> Caps {
        Caps::STREAM.with_max_message(self.max_message)
    }

    fn conn(self, stream: TcpStream, remote: SocketAddr) -> io::Result<LineConn> {
        stream.set_nodelay(true)?;
        let local = addr(stream.local_addr()?).map_err(io::Error::other)?;
        let remote = addr(remote).map_err(io::Error::other)?;
        let (read, write) = stream.into_split();
        Ok(Conn {
            info: Info::new(local, remote, self.caps()),
            reader: LineReader::new(read, self.max_message),
            writer: LineWriter::new(write, self.max_message),
        })
    }
}

type LineConn = Conn<LineReader, LineWriter>;

impl Transport for Line {
    type Reader = LineReader;
    type Writer = LineWriter;
    type Listener = LinePort;

    fn caps(&self) -> Caps {
        self.settings.caps()
    }

    async fn dial(&self, target: &Target) -> Result<LineConn> {
        // A target that the transport cannot honour is an error, and is never ignored.
        target.refuse_expectation()?;
        target.refuse_from()?;
        let settings = self.settings.with(target.addr.options())?;
        let to = resolve(SYNTAX.parse(&target.addr, AddrUse::Dial)?).await;
        let result = match to {
            Ok(to) => TcpStream::connect(to).await.and_then(|stream| settings.conn(stream, to)),
            Err(error) => Err(error),
        };
        result.map_err(|source| match source.kind() {
            // By this error, nodes tell a crashed member from a silent one.
            io::ErrorKind::ConnectionRefused => Error::no_listener(&target.addr, source),
            _ => Error::Unreachable { addr: target.addr.clone(), source },
        })
    }

    async fn listen(&self, at: &Addr) -> Result<LinePort> {
        let settings = self.settings.with(at.options())?;
        LinePort::bind(at, settings, self.counters.clone()).await
    }

    // This protocol has no use for the name of a host.
    fn prefers_resolved_addrs(&self) -> bool {
        true
    }

    // Lets programs notice that another listener needs the same port.
    fn describe_addr(&self, addr: &Addr) -> Result<AddrInfo> {
        Ok(SYNTAX.describe(addr)?.with_ip_protocol(IpProtocol::Tcp))
    }

    // Lets programs refuse a misspelt address in a configuration before they use it.
    fn check_addr(&self, addr: &Addr, purpose: AddrUse) -> Result<()> {
        self.settings.with(addr.options())?;
        SYNTAX.parse(addr, purpose).map(drop)
    }
}

/// Returns the first address of a host. (rumormill's TCP transport tries all of them.)
async fn resolve(host_port: HostPort) -> io::Result<SocketAddr> {
    match host_port {
        HostPort::Socket(addr) => Ok(addr),
        HostPort::Name { host, port } => {
            lookup_host((&*host, port)).await?.next().ok_or(io::ErrorKind::NotFound.into())
        }
    }
}

fn addr(socket_addr: SocketAddr) -> Result<Addr> {
    Addr::new(FACTORY.scheme, &socket_addr.to_string())
}
