//! Messages over the standard input and output of a program: scheme `stdio`.
//!
//! Editors and tool servers talk to each other in this way. Dialling `stdio:///path/to/program` starts
//! the program, and the started program listens at `stdio://`.
//!
//! Messages are framed as `rumormill-transport-api` defines it: the length in four big-endian bytes,
//! then the payload.
//!
//! # Dialling
//! - The address has an absolute path, or a name that is looked up in `PATH`. There is no shell: the
//!   [settings](Settings) have the arguments, further variables of the environment, and the directory.
//!   In an address, that is `stdio://ssh?args=host%20my-server%20--fast`.
//!   The program inherits the environment, except for the secret of a cluster, an invitation and a ticket.
//! - The program writes its messages for people to standard error, which it inherits.
//! - The connection ends when both of its halves are dropped. The program reads the end of its input then,
//!   and should end, too. After [`Settings::grace`] it is killed. In both cases this process waits for
//!   it, so no zombie is left, and a runtime that shuts down waits for it, too. After a shutdown with a
//!   timeout, call [`wait_for_programs`].
//! - If this process is killed, a program that reads its input notices that at once. Others go on: no
//!   portable way ends them.
//! - If the program fails, the reader returns a [`Cut`](rumormill_transport_api::Error::Cut) with its
//!   exit status.
//! - **An address from another program starts nothing.** Transports are asked about addresses that
//!   other nodes advertise, or that arrive by an API, as
//!   [`DialReceived`](rumormill_transport_api::AddrUse::DialReceived), and this one refuses all.
//!
//! # Listening
//! - The listener returns a single connection, and is [`Finished`](rumormill_transport_api::Error::Finished)
//!   then. A process can listen once.
//! - On Unix, the listener takes standard input and output away from the rest of the process: what other
//!   code prints goes to standard error, and does not get between the messages. Elsewhere, a program
//!   must not print anything to standard output.
//! - A terminal is refused.
//!
//! If one side writes text instead of messages, the reader's error quotes it.
//!
//! # Closing
//! Each direction ends by itself ([`End::Half`](rumormill_transport_api::End)). A dropped writer looks
//! like a closed one. On Windows the program reads the end of its input, but this side reads that of the
//! program's output only when the program ends.
//!
//! The operating system does not tell who is at the other end, so no identity can be expected.

mod dial;
mod listen;

mod process;
mod reader;
mod settings;
mod standard_streams;
mod streams;

pub use listen::StdioListener;
pub use process::wait_for_programs;
pub use reader::StdioReader;
pub use settings::Settings;
pub use streams::Output;

use rumormill_transport_api::{
    Addr, AddrUse, AnyTransport, Caps, Conn, Error, Factory, FrameReader, FrameWriter, Info,
    Result, Target, Transport, inventory,
};

use crate::{process::ExitReceiver, streams::Input};

/// The half of a conn that sends.
pub type StdioWriter = FrameWriter<Output>;
/// A conn to a program, or to the process that has started this one.
pub type StdioConn = Conn<StdioReader, StdioWriter>;

/// Registers this crate under the scheme `stdio`.
pub const FACTORY: Factory = Factory {
    scheme: "stdio",
    provider: concat!(env!("CARGO_PKG_NAME"), " ", env!("CARGO_PKG_VERSION")),
    caps: settings::CAPS,
    options: Settings::OPTIONS,
    build: |context| Ok(AnyTransport::new(Stdio::new(Settings::default().with(&context.options)?))),
};

inventory::submit! { FACTORY }

/// The transport over standard input and output.
#[derive(Clone, Debug, Default)]
pub struct Stdio {
    settings: Settings,
}

impl Stdio {
    /// Creates a transport with these settings. Options in an address override them.
    pub fn new(settings: Settings) -> Self {
        Self { settings }
    }
}

impl Transport for Stdio {
    type Reader = StdioReader;
    type Writer = StdioWriter;
    type Listener = StdioListener;

    fn caps(&self) -> Caps {
        self.settings.caps()
    }

    async fn dial(&self, target: &Target) -> Result<StdioConn> {
        target.refuse_expectation()?;
        target.refuse_from()?;
        dial::dial(&target.addr, &self.settings.with(target.addr.options())?)
    }

    async fn listen(&self, addr: &Addr) -> Result<StdioListener> {
        StdioListener::new(addr, &self.settings.with(addr.options())?)
    }

    fn check_addr(&self, addr: &Addr, purpose: AddrUse) -> Result<()> {
        self.settings.with(addr.options())?;
        match purpose {
            AddrUse::Listen => listen::check(addr),
            AddrUse::Dial => dial::program_of(addr).map(drop),
            _ => Err(Error::unsupported(
                "an address of stdio:// that another program has sent",
                "write it into the configuration of this one",
            )),
        }
    }
}

/// Makes a conn. `exit` belongs to the program at the other end, if this process has started it.
fn conn(
    info: Info,
    input: Input,
    output: Output,
    exit: Option<ExitReceiver>,
    settings: &Settings,
) -> StdioConn {
    StdioConn {
        info,
        reader: StdioReader::new(FrameReader::new(input, settings.framing), exit),
        writer: FrameWriter::new(output, settings.framing),
    }
}

/// Returns the address of this process.
fn own_addr() -> Result<Addr> {
    Addr::new(FACTORY.scheme, "")
}

#[cfg(all(test, unix))]
mod tests;
