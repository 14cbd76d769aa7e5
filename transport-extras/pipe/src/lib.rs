//! Messages over Windows named pipes: scheme `pipe`, addresses `pipe://name`.
//!
//! Messages are framed as `rumormill-transport-api` defines it: the length in four big-endian bytes, then the payload.
//! Nothing leaves the machine, so nothing is encrypted.
//!
//! # The name
//! - `pipe://app` is the pipe `\\.\pipe\app`. A name has up to 247 characters, without slashes, backslashes and control
//!   characters. Case makes no difference.
//! - **Access**: only processes of the listener's user may connect. If the listener runs with
//!   elevated rights, any elevated process of an administrator may connect. Other machines are
//!   refused. There is no setting that admits others, because Windows would also let them take
//!   clients from the listener.
//! - **A name in use is refused** with `Error::InUse`. It stays in use until the
//!   listener and all of its connections are closed at both ends.
//!
//! # Dialling
//! - If clients come faster than the listener accepts them, a dial waits. It is
//!   `Error::NoListener` only if no process listens.
//! - The first process that listens at the name gets the connections, even if it belongs to another
//!   user. The transport cannot prove an identity, so nodes and brokers authenticate their peers
//!   themselves.
//! - The address of a dialer is always `pipe://`, without a name.
//!
//! # Closing
//! Each direction closes independently (`End::Half`), with an empty pipe message as the signal. The
//! peer sees a normal end of the stream whether the writer was closed or dropped, unless it was
//! dropped in the middle of a message.
//!
//! The fields of `Settings` document all settings and their defaults. The same names are options in addresses and
//! configuration. On other systems this crate is empty, and the scheme `pipe` is unknown.

#![cfg(windows)]

mod listen;
mod settings;

pub use listen::PipeListener;
pub use settings::Settings;

use std::{io, sync::Arc};

use rumormill_named_pipe::{
    PipeName, PipeReader as ReadHalf, PipeStream, PipeWriter as WriteHalf, connect,
};
use rumormill_transport_api::{
    Addr, AddrUse, AnyTransport, Caps, Conn, Counters, Error, Factory, FrameReader, FrameWriter,
    Info, Result, Target, Transport, submit,
};

/// The half of a pipe conn that receives.
pub type PipeReader = FrameReader<ReadHalf>;
/// The half of a pipe conn that sends.
pub type PipeWriter = FrameWriter<WriteHalf>;
/// A pipe conn.
pub type PipeConn = Conn<PipeReader, PipeWriter>;

/// Registers this crate under the scheme `pipe`.
pub const FACTORY: Factory = Factory {
    scheme: "pipe",
    provider: concat!(env!("CARGO_PKG_NAME"), " ", env!("CARGO_PKG_VERSION")),
    caps: settings::CAPS,
    options: Settings::OPTIONS,
    build: |context| {
        let settings = Settings::default().with(&context.options)?;
        Ok(AnyTransport::new(Pipe { settings, counters: context.counters.clone() }))
    },
};

submit! { FACTORY }

/// The transport over named pipes.
#[derive(Clone, Debug, Default)]
pub struct Pipe {
    settings: Settings,
    counters: Arc<Counters>,
}

impl Pipe {
    /// Creates a transport with these settings. Options in an address override them.
    pub fn new(settings: Settings) -> Self {
        Self { settings, counters: Arc::default() }
    }
}

impl Transport for Pipe {
    type Reader = PipeReader;
    type Writer = PipeWriter;
    type Listener = PipeListener;

    fn caps(&self) -> Caps {
        self.settings.caps()
    }

    async fn dial(&self, target: &Target) -> Result<PipeConn> {
        target.refuse_expectation()?;
        target.refuse_from()?;
        dial(&target.addr, &self.settings.with(target.addr.options())?).await
    }

    async fn listen(&self, addr: &Addr) -> Result<PipeListener> {
        PipeListener::bind(addr, self.settings.with(addr.options())?, self.counters.clone())
    }

    fn check_addr(&self, addr: &Addr, _: AddrUse) -> Result<()> {
        self.settings.with(addr.options())?;
        pipe_name(addr).map(drop)
    }
}

async fn dial(addr: &Addr, settings: &Settings) -> Result<PipeConn> {
    let stream = connect(&pipe_name(addr)?).await.map_err(|source| failure(addr, source))?;
    Ok(conn(stream, unnamed_addr()?, addr.clone().without_options(), settings))
}

fn failure(addr: &Addr, source: io::Error) -> Error {
    match source.kind() {
        io::ErrorKind::NotFound => Error::no_listener(addr, source),
        io::ErrorKind::PermissionDenied => Error::Refused {
            problem: "the pipe belongs to another user, or to a process with elevated rights"
                .into(),
        },
        _ => Error::io(format!("dialling {addr}"), source),
    }
}

/// Returns the conn over `stream`, with these addresses.
fn conn(stream: PipeStream, local: Addr, remote: Addr, settings: &Settings) -> PipeConn {
    let (reader, writer) = stream.into_split();
    PipeConn {
        info: Info::new(local, remote, settings.caps()),
        reader: FrameReader::new(reader, settings.framing),
        writer: FrameWriter::new(writer, settings.framing),
    }
}

/// Returns the address of a dialer, which is empty.
fn unnamed_addr() -> Result<Addr> {
    Addr::new(FACTORY.scheme, "")
}

/// Returns the pipe that `addr` names.
///
/// # Errors
/// [`Error::Address`] for a name that no pipe can have.
fn pipe_name(addr: &Addr) -> Result<PipeName> {
    addr.rest()
        .parse()
        .map_err(|error: rumormill_named_pipe::Error| addr.malformed(error.to_string()))
}
