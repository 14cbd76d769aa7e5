//! Messages over the standard input and output of a program: scheme `stdio`.
//!
//! Editors and tool servers talk to each other in this way. Dialling `stdio:///path/to/program` starts
//! the program, and the started program listens at `stdio://`.
//!
//! Messages are framed as `rumormill-transport-api` defines it: the length in four big-endian bytes,
//! then the payload.
//!
//! # Dialling
//! - The address has an absolute path, or a name that is looked up in `PATH`. There is no shell:
//!   the [settings](Settings) give the arguments, additional environment variables, and the working
//!   directory. You can also set them in the address, as in
//!   `stdio://ssh?args=host%20my-server%20--fast`. The program inherits the environment, except for
//!   the secret of a cluster, an invitation and a ticket.
//! - The program inherits standard error, and should write its logs there.
//! - The connection ends when both of its halves are dropped. The program then reads end-of-file,
//!   and should exit. If it is still running after [`Settings::grace`], it is killed. In both cases
//!   this process waits for it, so no zombie is left, and a runtime that shuts down waits for it,
//!   too. After a shutdown with a timeout, call [`wait_for_programs`].
//! - If this process is killed, a program that reads its input notices that at once. A program that
//!   does not read keeps running, because there is no portable way to stop it.
//! - If the program fails, the reader returns a [`Cut`](rumormill_transport_api::Error::Cut) with its
//!   exit status.
//! - **An address that comes from outside never starts a program.** Addresses that other nodes
//!   advertise, or that arrive through an API, are checked as
//!   [`DialReceived`](rumormill_transport_api::AddrUse::DialReceived), and this transport refuses
//!   all of them.
//!
//! # Listening
//! - The listener accepts a single connection, and then returns
//!   [`Finished`](rumormill_transport_api::Error::Finished). A process can listen once.
//! - On Unix, the listener takes standard input and output away from the rest of the process: what other
//!   code prints goes to standard error, and does not get between the messages. Elsewhere, a program
//!   must not print anything to standard output.
//! - A terminal is refused.
//!
//! If one side writes text instead of messages, the reader's error quotes it.
//!
//! # Closing
//! Each direction closes independently ([`End::Half`](rumormill_transport_api::End)). A dropped
//! writer looks like a closed one. On Windows, the program sees when the dialer closes its writer,
//! but the dialer sees the end of the program's output only when the program exits.
//!
//! The operating system does not identify the process at the other end, so a dial cannot expect an
//! identity.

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
