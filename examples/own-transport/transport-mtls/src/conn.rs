//! A conn that ends when the certificate of its peer does.

use std::{io, net::Shutdown, sync::Arc};

use rumormill_identity::tls::WatchGuard;
use rumormill_transport_api::{
    AnyConn, AnyReader, AnyWriter, Batch, FrameReader, FrameWriter, Framing, Info, Reader, Result,
    Writer, bytes::Bytes,
};
use tokio::net::TcpStream;
use tokio_rustls::TlsStream;

/// A second handle of a socket, which can end the conn while TLS owns the first one.
pub(crate) struct Socket(std::net::TcpStream);

impl Socket {
    pub(crate) fn share(stream: TcpStream) -> io::Result<(Self, TcpStream)> {
        stream.set_nodelay(true)?;
        let stream = stream.into_std()?;
        Ok((Self(stream.try_clone()?), TcpStream::from_std(stream)?))
    }

    pub(crate) fn shut_down(self) {
        // It fails only if the conn has ended already.
        self.0.shutdown(Shutdown::Both).ok();
    }
}

pub(crate) fn open(stream: TlsStream<TcpStream>, mut info: Info, guard: WatchGuard) -> AnyConn {
    info.renewal = guard.renewal();
    let guard = Arc::new(guard);
    let (read, write) = tokio::io::split(stream);
    let reader =
        Watched { half: FrameReader::new(read, Framing::default()), _guard: guard.clone() };
    let writer = Watched { half: FrameWriter::new(write, Framing::default()), _guard: guard };
    AnyConn { info, reader: AnyReader::new(reader), writer: AnyWriter::new(writer) }
}

/// A half of a conn. The certificate is watched until both halves are dropped.
struct Watched<T> {
    half: T,
    _guard: Arc<WatchGuard>,
}

impl<T: Reader> Reader for Watched<T> {
    async fn recv(&mut self, into: &mut Vec<Bytes>) -> Result<()> {
        self.half.recv(into).await
    }
}

impl<T: Writer> Writer for Watched<T> {
    async fn send(&mut self, batch: &mut Batch) -> Result<()> {
        self.half.send(batch).await
    }

    async fn close(&mut self) -> Result<()> {
        self.half.close().await
    }
}
