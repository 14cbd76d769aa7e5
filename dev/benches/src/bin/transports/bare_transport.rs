//! Byte streams without rumormill, for the bare rivals.

mod quic;
mod sockets;
mod tls;
mod web_transport;

use std::{io, path::Path, time::Duration};

use rumormill_benches::meter::{Measurement, Meter};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};

pub(crate) use self::{
    quic::Quic,
    sockets::{Tcp, Unix},
    tls::Tls,
    web_transport::WebTransport,
};
use crate::case::{Case, Work, per_batch};

/// A kind of byte stream.
pub(crate) trait BareTransport: Sized {
    type Listener;
    /// A connection before its handshake.
    type Accepted;
    type Stream: AsyncRead + AsyncWrite + Unpin + Send + 'static;

    /// Creates what both sides need for `case`.
    fn new(case: Case) -> io::Result<Self>;
    /// Listens and returns the address. A socket file is created in `dir`.
    async fn listen(&self, dir: &Path) -> io::Result<(Self::Listener, String)>;
    async fn accept(&self, listener: &Self::Listener) -> io::Result<Self::Accepted>;
    async fn handshake(&self, accepted: Self::Accepted) -> io::Result<Self::Stream>;
    async fn connect(&self, to: &str) -> io::Result<Self::Stream>;

    /// Sends messages of `size` for `span`.
    async fn send(stream: Self::Stream, size: usize, span: Duration) -> io::Result<Measurement> {
        send(stream, size, span).await
    }

    /// Receives messages of `size` until the end of the stream.
    async fn receive(stream: Self::Stream, _size: usize) -> io::Result<Measurement> {
        receive(stream).await
    }

    /// Ends all connections so that the peer learns of it. Only the listening side passes a
    /// listener.
    async fn shutdown(&self, _listener: Option<Self::Listener>) {}
}

/// Whether handshakes of `case` may resume earlier sessions.
fn resumes(case: Case) -> bool {
    case.work == Work::Resume
}

/// Sends length-prefixed messages, as a user of the bare library would: short ones are copied into
/// a buffer, long ones are written from where they are.
async fn send(
    mut stream: impl AsyncRead + AsyncWrite + Unpin,
    size: usize,
    span: Duration,
) -> io::Result<Measurement> {
    let (message, mut buffered) = (vec![0x5a; size], Vec::new());
    let (meter, mut count) = (Meter::start(), 0);
    while meter.elapsed() < span {
        for _ in 0..per_batch(size) {
            buffered.extend_from_slice(&(size as u32).to_be_bytes());
            if size <= MAX_COPIED_LEN {
                buffered.extend_from_slice(&message);
                continue;
            }
            stream.write_all(&buffered).await?;
            stream.write_all(&message).await?;
            buffered.clear();
        }
        stream.write_all(&buffered).await?;
        stream.flush().await?;
        buffered.clear();
        count += per_batch(size) as u64;
    }
    let measurement = meter.stop(count);
    stream.shutdown().await?;
    // The peer ends the stream when it has received everything. How it ends does not matter.
    let _ = stream.read(&mut [0]).await;
    Ok(measurement)
}

async fn receive(mut stream: impl AsyncRead + Unpin) -> io::Result<Measurement> {
    let (mut buffer, mut messages) = (vec![0; BUFFER], MessageCounter::default());
    let meter = Meter::start();
    loop {
        match stream.read(&mut buffer).await? {
            0 => return Ok(meter.stop(messages.count)),
            len => messages.count_in(&buffer[..len]),
        }
    }
}

/// Counts length-prefixed messages in a byte stream.
#[derive(Default)]
struct MessageCounter {
    count: u64,
    /// The length prefix of the next message, as far as it has arrived.
    len_prefix: [u8; 4],
    len_bytes: usize,
    /// The bytes of the current message that have not arrived yet.
    missing: usize,
}

impl MessageCounter {
    fn count_in(&mut self, mut bytes: &[u8]) {
        while !bytes.is_empty() {
            if self.len_bytes < 4 {
                let len = bytes.len().min(4 - self.len_bytes);
                self.len_prefix[self.len_bytes..][..len].copy_from_slice(&bytes[..len]);
                self.len_bytes += len;
                self.missing = u32::from_be_bytes(self.len_prefix) as usize;
                bytes = &bytes[len..];
                continue;
            }
            let len = bytes.len().min(self.missing);
            std::hint::black_box(&bytes[..len]);
            self.missing -= len;
            bytes = &bytes[len..];
            if self.missing == 0 {
                self.count += 1;
                self.len_bytes = 0;
            }
        }
    }
}

/// The maximum length of a read.
const BUFFER: usize = 256 << 10;
/// The maximum length of a message that is copied into the buffer.
const MAX_COPIED_LEN: usize = 16 << 10;
