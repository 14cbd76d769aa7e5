//! Messages over Unix stream sockets: scheme `unix`, addresses `unix:///absolute/path`.
//!
//! Messages are framed as `rumormill-transport-api` defines it: the length in four big-endian
//! bytes, then the payload. Nothing leaves the machine, so nothing is encrypted. The kernel
//! identifies the process at the other end
//! ([`PeerIdentity::Process`](rumormill_transport_api::PeerIdentity)).
//!
//! # The socket file
//! - **Access**: processes that may write to the file may connect. [`Settings::mode`] sets its
//!   permissions, whatever the umask, and defaults to 0660. The file never has wider permissions,
//!   and no process can connect before the mode is fully applied.
//! - **Directory**: a listener creates it with the mode 0755 if its parent exists.
//!   It must belong to this process's user or to root. No other user may
//!   be able to write to it, unless its sticky bit keeps users from replacing each other's files,
//!   as in `/tmp`. The directories above it are up to the operator. A path has at most 107 bytes
//!   (103 outside of Linux). Relative paths and abstract sockets (`@name`) are refused: they mean
//!   something else in another directory or container, and an abstract socket has no permissions.
//! - **A socket in use is never replaced.** The listener holds a lock (flock(2)) on `path.lock`
//!   beside the file as long as it lives. Another listener that finds it locked gets
//!   [`InUse`](rumormill_transport_api::Error::InUse). It gets the same error if a process accepts
//!   connections there without holding the lock. Of many listeners that start at once, one
//!   succeeds.
//! - **A stale socket is replaced**: the file of a process that ended without removing it refuses
//!   connections. Anything else at the path, such as a file, a directory or a symlink, is refused
//!   and left unchanged. On systems other than Linux, a stale socket of another program is refused
//!   too, because it looks like the socket of a busy listener.
//! - **Dropping the listener** removes the file and the lock if they are still its own. This
//!   library does not handle signals. To leave no files behind, handle SIGTERM and SIGINT in your
//!   program, and drop the listener at shutdown. The files that a `kill -9` leaves are stale, and
//!   the next listener replaces them.
//!
//! # Dialling
//! - The kernel completes a dial without waiting for the listener to accept it. If the backlog is
//!   full, a dial is [`Busy`](rumormill_transport_api::Error::Busy) and can be repeated later.
//!   Outside of Linux it is [`NoListener`](rumormill_transport_api::Error::NoListener), as without
//!   a listener.
//! - The first process that listens at the path gets the connections. To be sure of its user, expect a
//!   [`Uid`](rumormill_transport_api::Expect::Uid). Names and keys cannot be proven here.
//! - The address of a dialer is always `unix://`, without a path, even if another program has bound
//!   its socket to a name.
//!
//! # Closing
//! Each direction closes independently ([`End::Half`](rumormill_transport_api::End)). The kernel
//! cannot tell a dropped writer from a closed one. The peer sees a normal end of the stream in both
//! cases, unless the writer was dropped in the middle of a message. If a connection is dropped with
//! unread input, its peer reads everything that was sent, and then gets the error `Cut`.
//!
//! The fields of [`Settings`] document all settings and their defaults. The same names are options
//! in addresses and configuration. On systems without Unix sockets this crate is empty.

#![cfg(unix)]

mod dial;
mod listen;
mod path;
mod settings;

pub use listen::UnixListener;
pub use settings::Settings;

use std::{io, sync::Arc};

use rumormill_transport_api::{
    Addr, AddrUse, AnyTransport, Caps, Conn, Counters, Factory, FrameReader, FrameWriter, Info,
    PeerIdentity, Result, Target, Transport, inventory, request_buffer_size,
};
use socket2::SockRef;
use tokio::net::{
    UnixStream,
    unix::{OwnedReadHalf, OwnedWriteHalf},
};

/// The half of a Unix conn that receives.
pub type UnixReader = FrameReader<OwnedReadHalf>;
/// The half of a Unix conn that sends.
pub type UnixWriter = FrameWriter<OwnedWriteHalf>;
/// A Unix conn.
pub type UnixConn = Conn<UnixReader, UnixWriter>;

/// Registers this crate under the scheme `unix`.
pub const FACTORY: Factory = Factory {
    scheme: "unix",
    provider: concat!(env!("CARGO_PKG_NAME"), " ", env!("CARGO_PKG_VERSION")),
    caps: settings::CAPS,
    options: Settings::OPTIONS,
    build: |context| {
        let settings = Settings::default().with(&context.options)?;
        Ok(AnyTransport::new(Unix { settings, counters: context.counters.clone() }))
    },
};

inventory::submit! { FACTORY }

/// The Unix transport.
#[derive(Clone, Debug, Default)]
pub struct Unix {
    settings: Settings,
    counters: Arc<Counters>,
}

impl Unix {
    /// Creates a transport with these settings. Options in an address override them.
    pub fn new(settings: Settings) -> Self {
        Self { settings, counters: Arc::default() }
    }
}

impl Transport for Unix {
    type Reader = UnixReader;
    type Writer = UnixWriter;
    type Listener = UnixListener;

    fn caps(&self) -> Caps {
        self.settings.caps()
    }

    async fn dial(&self, target: &Target) -> Result<UnixConn> {
        target.refuse_from()?;
        dial::dial(target, &self.settings.with(target.addr.options())?)
    }

    async fn listen(&self, addr: &Addr) -> Result<UnixListener> {
        UnixListener::bind(addr, self.settings.with(addr.options())?, self.counters.clone())
    }

    fn check_addr(&self, addr: &Addr, _: AddrUse) -> Result<()> {
        self.settings.with(addr.options())?;
        path::parse(addr).map(drop)
    }
}

/// Sets the options of `stream`.
fn prepare(stream: &UnixStream, settings: &Settings) {
    if let Some(bytes) = settings.send_buffer.or(DEFAULT_SEND_BUFFER) {
        request_buffer_size("send_buffer", bytes as usize, |size| {
            SockRef::from(stream).set_send_buffer_size(size)
        });
    }
}

/// Returns the identity of the peer process as the kernel knows it: the process that connected, or
/// the one that started to listen.
fn peer_identity(stream: &UnixStream) -> io::Result<PeerIdentity> {
    let peer = stream.peer_cred()?;
    // Linux returns 0 for a process in another PID namespace.
    let pid = peer.pid().and_then(|pid| u32::try_from(pid).ok()).filter(|pid| *pid != 0);
    Ok(PeerIdentity::Process { uid: peer.uid(), gid: peer.gid(), pid })
}

/// Returns the conn over `stream`, with these addresses.
fn conn(
    stream: UnixStream,
    local: Addr,
    remote: Addr,
    proof: PeerIdentity,
    settings: &Settings,
) -> UnixConn {
    let (reader, writer) = stream.into_split();
    UnixConn {
        info: Info { proof: Some(proof), ..Info::new(local, remote, settings.caps()) },
        reader: FrameReader::new(reader, settings.framing),
        writer: FrameWriter::new(writer, settings.framing),
    }
}

/// Returns the address of a dialer, which is always `unix://`, since a path that a client has bound
/// proves nothing.
fn unnamed_addr() -> Result<Addr> {
    Addr::new(FACTORY.scheme, "")
}

/// What Linux allows any process to set. This is also its default, but it doubles what is set. It
/// wakes a writer that waits when three quarters of its buffer are free, and with the default the
/// reader has nothing left to read before the writer has written again.
const DEFAULT_SEND_BUFFER: Option<u32> =
    if cfg!(any(target_os = "android", target_os = "linux")) { Some(208 << 10) } else { None };
