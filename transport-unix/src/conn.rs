//! Turns a connected stream into a conn.
//!
//! A dialer's address is always `unix://`, since a path that a client has bound proves nothing.

use std::io;

use rumormill_transport_api::{Addr, FrameReader, FrameWriter, Info, PeerIdentity, Result};
use socket2::SockRef;
use tokio::net::UnixStream;

use crate::{FACTORY, Settings, UnixConn};

/// Sets the options of `stream`.
pub(crate) fn prepare(stream: &UnixStream, settings: &Settings) -> io::Result<()> {
    let bytes = settings.send_buffer.or(DEFAULT_SEND_BUFFER);
    bytes.map_or(Ok(()), |bytes| SockRef::from(stream).set_send_buffer_size(bytes as usize))
}

/// Returns the identity of the peer process as the kernel knows it: the process that connected, or
/// the one that started to listen.
pub(crate) fn peer_identity(stream: &UnixStream) -> io::Result<PeerIdentity> {
    let peer = stream.peer_cred()?;
    // Linux returns 0 for a process in another PID namespace.
    let pid = peer.pid().and_then(|pid| u32::try_from(pid).ok()).filter(|pid| *pid != 0);
    Ok(PeerIdentity::Process { uid: peer.uid(), gid: peer.gid(), pid })
}

/// Returns the conn over `stream`, with these addresses.
pub(crate) fn conn(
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

/// Returns the address of a dialer, which is empty.
pub(crate) fn unnamed_addr() -> Result<Addr> {
    Addr::new(FACTORY.scheme, "")
}

/// What Linux allows any process to set. This is also its default, but it doubles what is set. It
/// wakes a writer that waits when three quarters of its buffer are free, and with the default the
/// reader has nothing left to read before the writer has written again.
const DEFAULT_SEND_BUFFER: Option<u32> =
    if cfg!(any(target_os = "android", target_os = "linux")) { Some(208 << 10) } else { None };
