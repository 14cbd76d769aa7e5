//! The half of a conn that sends.

pub(crate) mod datagram;
pub(crate) mod stream;

use std::fmt;

use rumormill_transport_api::{Batch, Error, Result, Writer};

use self::{datagram::DatagramWriter, stream::StreamWriter};

/// The [`Writer`] of a [`Mem`](crate::Mem) conn.
pub struct MemWriter {
    kind: WriterKind,
    max_message: usize,
    is_closing: bool,
    is_finished: bool,
}

pub(crate) enum WriterKind {
    Datagram(DatagramWriter),
    Stream(StreamWriter),
}

impl MemWriter {
    pub(crate) fn new(kind: WriterKind, max_message: usize) -> Self {
        Self { kind, max_message, is_closing: false, is_finished: false }
    }

    fn check(&self, batch: &Batch) -> Result<()> {
        match (self.is_closing || self.is_finished, batch.largest()) {
            (true, _) => Err(Error::Closed),
            (false, len) if self.max_message < len => {
                Err(Error::TooLarge { len, max: self.max_message })
            }
            (false, _) => Ok(()),
        }
    }
}

impl Writer for MemWriter {
    async fn send(&mut self, batch: &mut Batch) -> Result<()> {
        self.check(batch)?;
        let sent = match &mut self.kind {
            WriterKind::Datagram(writer) => {
                writer.send(batch).await;
                Ok(())
            }
            WriterKind::Stream(writer) => writer.send(batch).await,
        };
        self.is_finished = sent.is_err();
        sent
    }

    async fn close(&mut self) -> Result<()> {
        if self.is_finished {
            return Err(Error::Closed);
        }
        self.is_closing = true;
        let closed = match &mut self.kind {
            WriterKind::Datagram(writer) => {
                writer.close();
                Ok(())
            }
            WriterKind::Stream(writer) => writer.close().await,
        };
        self.is_finished = true;
        closed
    }
}

impl fmt::Debug for MemWriter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("MemWriter")
            .field("max_message", &self.max_message)
            .field("is_finished", &self.is_finished)
            .finish_non_exhaustive()
    }
}
