//! TCP and Unix sockets of the system.

use std::{fs::File, io, os::fd::OwnedFd, path::Path, time::Duration};

use rumormill_benches::meter::Measurement;
use tokio::net::{TcpListener, TcpStream, UnixListener, UnixStream};

use super::BareTransport;
use crate::{case::Case, raw};

pub(crate) struct Tcp;

impl BareTransport for Tcp {
    type Listener = TcpListener;
    type Accepted = TcpStream;
    type Stream = TcpStream;

    fn new(_: Case) -> io::Result<Self> {
        Ok(Self)
    }

    async fn listen(&self, _dir: &Path) -> io::Result<(TcpListener, String)> {
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let addr = listener.local_addr()?.to_string();
        Ok((listener, addr))
    }

    async fn accept(&self, listener: &TcpListener) -> io::Result<TcpStream> {
        Ok(listener.accept().await?.0)
    }

    async fn handshake(&self, accepted: TcpStream) -> io::Result<TcpStream> {
        Ok(accepted)
    }

    async fn connect(&self, to: &str) -> io::Result<TcpStream> {
        TcpStream::connect(to).await
    }

    async fn send(stream: TcpStream, size: usize, span: Duration) -> io::Result<Measurement> {
        raw::send(blocking_tcp(stream)?, size, span)
    }

    async fn receive(stream: TcpStream, size: usize) -> io::Result<Measurement> {
        raw::receive(blocking_tcp(stream)?, size)
    }
}

pub(crate) struct Unix;

impl BareTransport for Unix {
    type Listener = UnixListener;
    type Accepted = UnixStream;
    type Stream = UnixStream;

    fn new(_: Case) -> io::Result<Self> {
        Ok(Self)
    }

    async fn listen(&self, dir: &Path) -> io::Result<(UnixListener, String)> {
        let path = dir.join(format!("{}.bare", std::process::id()));
        Ok((UnixListener::bind(&path)?, path.display().to_string()))
    }

    async fn accept(&self, listener: &UnixListener) -> io::Result<UnixStream> {
        Ok(listener.accept().await?.0)
    }

    async fn handshake(&self, accepted: UnixStream) -> io::Result<UnixStream> {
        Ok(accepted)
    }

    async fn connect(&self, to: &str) -> io::Result<UnixStream> {
        UnixStream::connect(to).await
    }

    async fn send(stream: UnixStream, size: usize, span: Duration) -> io::Result<Measurement> {
        raw::send(blocking_unix(stream)?, size, span)
    }

    async fn receive(stream: UnixStream, size: usize) -> io::Result<Measurement> {
        raw::receive(blocking_unix(stream)?, size)
    }
}

/// Turns a socket into a blocking one, which is the fastest that the kernel offers.
fn blocking_tcp(stream: TcpStream) -> io::Result<File> {
    let stream = stream.into_std()?;
    stream.set_nonblocking(false)?;
    Ok(OwnedFd::from(stream).into())
}

fn blocking_unix(stream: UnixStream) -> io::Result<File> {
    let stream = stream.into_std()?;
    stream.set_nonblocking(false)?;
    Ok(OwnedFd::from(stream).into())
}
