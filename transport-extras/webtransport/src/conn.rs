//! The halves of a conn, which has a stream or datagrams.

use std::sync::Arc;

use quinn::{RecvStream, SendStream};
use rumormill_transport_api::{
    Addr, Batch, Conn, Counters, FrameReader, FrameWriter, Info, Reader, ReceivedBatch, Result,
    Writer, bytes::Bytes,
};

use crate::{
    Settings, WtConn,
    datagrams::{DatagramReader, DatagramWriter, Peer},
    session::Session,
    streams::{ByteReader, ByteWriter},
};

/// The half of a conn that receives.
pub struct WtReader(ReaderKind);

/// The half of a conn that sends.
pub struct WtWriter(WriterKind);

enum ReaderKind {
    Datagrams(DatagramReader),
    Stream(FrameReader<ByteReader>),
}

enum WriterKind {
    Datagrams(DatagramWriter),
    Stream(FrameWriter<ByteWriter>),
}

/// Returns the conn over a session: over its stream, or its datagrams if it has none.
pub(crate) fn conn(
    session: Session,
    stream: Option<(SendStream, RecvStream)>,
    local: Addr,
    remote: Addr,
    settings: &Settings,
    counters: Arc<Counters>,
    peer: Peer,
) -> WtConn {
    let session = Arc::new(session);
    let caps = settings.caps();
    let framing = settings.framing;
    let (reader, writer) = match stream {
        Some((send, recv)) => (
            ReaderKind::Stream(FrameReader::new(ByteReader::new(recv, session.clone()), framing)),
            WriterKind::Stream(FrameWriter::new(ByteWriter::new(send, session), framing)),
        ),
        None => (
            ReaderKind::Datagrams(DatagramReader::new(
                session.clone(),
                caps.max_message,
                counters.clone(),
            )),
            WriterKind::Datagrams(DatagramWriter::new(session, caps.max_message, peer, counters)),
        ),
    };
    let info = Info::new(local, remote, caps);
    Conn { info, reader: WtReader(reader), writer: WtWriter(writer) }
}

// Cancel-safe, like the halves inside.
impl Reader for WtReader {
    async fn recv(&mut self, into: &mut Vec<Bytes>) -> Result<()> {
        match &mut self.0 {
            ReaderKind::Datagrams(reader) => reader.recv(into).await,
            ReaderKind::Stream(reader) => reader.recv(into).await,
        }
    }

    async fn recv_batch(&mut self, into: &mut ReceivedBatch) -> Result<()> {
        match &mut self.0 {
            ReaderKind::Datagrams(reader) => reader.recv_batch(into).await,
            ReaderKind::Stream(reader) => reader.recv_batch(into).await,
        }
    }
}

// Cancel-safe, like the halves inside.
impl Writer for WtWriter {
    async fn send(&mut self, batch: &mut Batch) -> Result<()> {
        match &mut self.0 {
            WriterKind::Datagrams(writer) => writer.send(batch).await,
            WriterKind::Stream(writer) => writer.send(batch).await,
        }
    }

    async fn close(&mut self) -> Result<()> {
        match &mut self.0 {
            WriterKind::Datagrams(writer) => writer.close().await,
            WriterKind::Stream(writer) => writer.close().await,
        }
    }
}
