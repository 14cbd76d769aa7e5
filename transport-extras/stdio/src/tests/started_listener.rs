//! A listener for the programs that this process starts: they hand over their standard input and
//! output, so that a test has both ends of a conn.

use std::{
    fs,
    io::{self, IoSlice, IoSliceMut, PipeReader, PipeWriter, stderr, stdin},
    mem::MaybeUninit,
    os::{
        fd::{AsFd, BorrowedFd, OwnedFd},
        unix::fs::symlink,
    },
    path::PathBuf,
};

use rumormill_transport_api::{
    Addr, AddrUse, Caps, Error, Info, Listener, Result, Target, Transport,
};
use rustix::{
    cmsg_space,
    net::{
        RecvAncillaryBuffer, RecvAncillaryMessage, RecvFlags, SendAncillaryBuffer,
        SendAncillaryMessage, SendFlags, recvmsg, sendmsg,
    },
};
use tokio::{io::Interest, net::UnixDatagram};

use super::child;
use crate::{
    Settings, Stdio, StdioConn, StdioReader, StdioWriter, conn,
    dial::program_of,
    own_addr,
    standard_streams::{input, output},
    streams::{Input, Output},
};

/// A transport that dials as [`Stdio`] does, and listens at the path of a program: this one, by way of a
/// shell.
pub(super) struct StartedTransport(Stdio);

impl StartedTransport {
    /// `addr` is the only one at which it listens.
    pub(super) fn new(addr: &str) -> Self {
        let addr: Addr = addr.parse().expect("an address");
        let socket = socket_path(&addr);
        let socket = socket.to_str().expect("UTF-8");
        Self(child::starting("hand over", &[(SOCKET, socket)]))
    }
}

impl Transport for StartedTransport {
    type Reader = StdioReader;
    type Writer = StdioWriter;
    type Listener = StartedListener;

    fn caps(&self) -> Caps {
        self.0.caps()
    }

    async fn dial(&self, target: &Target) -> Result<StdioConn> {
        self.0.dial(target).await
    }

    async fn listen(&self, addr: &Addr) -> Result<StartedListener> {
        self.check_addr(addr, AddrUse::Listen)?;
        let socket = UnixDatagram::bind(socket_path(addr))
            .map_err(|_| Error::InUse { addr: addr.clone() })?;
        let addr = addr.clone().without_options();
        symlink("/bin/sh", addr.rest())?;
        Ok(StartedListener { socket, addr, settings: self.0.settings.clone() })
    }

    fn check_addr(&self, addr: &Addr, _: AddrUse) -> Result<()> {
        self.0.check_addr(addr, AddrUse::Dial)
    }
}

pub(super) struct StartedListener {
    socket: UnixDatagram,
    addr: Addr,
    settings: Settings,
}

impl Listener for StartedListener {
    type Reader = StdioReader;
    type Writer = StdioWriter;

    fn addr(&self) -> &Addr {
        &self.addr
    }

    async fn accept(&mut self) -> Result<StdioConn> {
        loop {
            // Cancel-safe: a datagram is received in one call, or not at all.
            let received =
                when_ready(&self.socket, Interest::READABLE, || receive(self.socket.as_fd()));
            // Without free descriptors, the system drops those of the program.
            let Ok([from, to]) = <[OwnedFd; 2]>::try_from(received.await?) else { continue };
            let info = Info::new(self.addr.clone(), own_addr()?, self.settings.caps());
            return Ok(conn(info, input(from)?, output(to)?, None, &self.settings));
        }
    }
}

impl Drop for StartedListener {
    fn drop(&mut self) {
        fs::remove_file(self.addr.rest()).expect("the link to the shell");
        fs::remove_file(socket_path(&self.addr)).expect("the socket");
    }
}

/// Hands over the standard streams of this process to the listener of the test.
pub(super) fn hand_over() {
    let socket = std::os::unix::net::UnixDatagram::unbound().expect("a socket");
    let path = std::env::var_os(SOCKET).expect("the listener's socket");
    // The listener may be gone.
    if socket.connect(path).is_ok() {
        // The harness has standard output.
        send(socket.as_fd(), [stdin().as_fd(), stderr().as_fd()]).unwrap_or_default();
    }
}

/// Connects two pipes to a listener, without a program.
pub(super) async fn dial_raw(addr: Addr) -> io::Result<tokio::io::Join<Input, Output>> {
    let (their_input, our_output): (PipeReader, PipeWriter) = io::pipe()?;
    let (our_input, their_output) = io::pipe()?;
    let socket = UnixDatagram::unbound()?;
    socket.connect(socket_path(&addr))?;
    let streams = [their_input.as_fd(), their_output.as_fd()];
    when_ready(&socket, Interest::WRITABLE, || send(socket.as_fd(), streams)).await?;
    Ok(tokio::io::join(input(our_input.into())?, output(our_output.into())?))
}

fn socket_path(addr: &Addr) -> PathBuf {
    let program = program_of(addr).expect("the path of a program");
    program.with_extension("socket")
}

async fn when_ready<T>(
    socket: &UnixDatagram,
    interest: Interest,
    mut call: impl FnMut() -> io::Result<T>,
) -> io::Result<T> {
    loop {
        socket.ready(interest).await?;
        match socket.try_io(interest, &mut call) {
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => (),
            done => return done,
        }
    }
}

fn send(socket: BorrowedFd<'_>, streams: [BorrowedFd<'_>; 2]) -> io::Result<()> {
    let mut space = [MaybeUninit::uninit(); cmsg_space!(ScmRights(2))];
    let mut control = SendAncillaryBuffer::new(&mut space);
    assert!(control.push(SendAncillaryMessage::ScmRights(&streams)), "there is space for both");
    sendmsg(socket, &[IoSlice::new(b"!")], &mut control, SendFlags::empty())?;
    Ok(())
}

fn receive(socket: BorrowedFd<'_>) -> io::Result<Vec<OwnedFd>> {
    let mut space = [MaybeUninit::uninit(); cmsg_space!(ScmRights(2))];
    let mut control = RecvAncillaryBuffer::new(&mut space);
    recvmsg(socket, &mut [IoSliceMut::new(&mut [0])], &mut control, RecvFlags::empty())?;
    let mut streams = Vec::new();
    for message in control.drain() {
        if let RecvAncillaryMessage::ScmRights(received) = message {
            // Programs that are started later must not inherit them.
            streams.extend(received.map_while(|stream| stream.try_clone().ok()));
        }
    }
    Ok(streams)
}

const SOCKET: &str = "RUMORMILL_STDIO_SOCKET";
