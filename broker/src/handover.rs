//! Replaces the conn between a client and its broker without a break in their frames.
//!
//! A reconnect would lose the messages of fanout topics, the replies to requests, and the claims on jobs. That is too
//! much for the renewal of a certificate.

use std::{
    mem,
    sync::{Arc, Weak},
};

use bytes::Bytes;
use rumormill_transport_api::{AnyReader, AnyWriter, Batch, Error, Reader, Result, Writer};
use tokio::{
    runtime::Handle,
    sync::{Mutex, mpsc, oneshot},
};

use crate::{Side, wire::MOVED};

/// Moves a reader and a writer to another conn.
#[derive(Clone, Debug)]
pub(crate) struct Handover {
    readers: mpsc::Sender<NextReader>,
    writer: Weak<Mutex<AnyWriter>>,
}

/// The reader of the next conn, and where the one that it replaces goes.
type NextReader = (AnyReader, oneshot::Sender<AnyReader>);

impl Handover {
    /// Returns the halves of a conn in a form that can move.
    pub(crate) fn new(reader: AnyReader, writer: AnyWriter) -> (Self, AnyReader, AnyWriter) {
        let (readers, next) = mpsc::channel(1);
        let writer = Arc::new(Mutex::new(writer));
        let handover = Self { readers, writer: Arc::downgrade(&writer) };
        let reader = MovingReader { current: reader, next, has_peer_moved: false };
        (handover, AnyReader::new(reader), AnyWriter::new(MovingWriter(writer)))
    }

    /// Moves to a conn, and closes the one before it. Returns `None` if that has ended in the meantime. The caller
    /// sets a deadline.
    pub(crate) async fn move_to(
        &self,
        side: Side,
        reader: AnyReader,
        writer: AnyWriter,
    ) -> Option<()> {
        // The broker moves second. Otherwise it could write to a conn that the client has given up on.
        let (mut reader, mut writer) = if side == Side::Client {
            let writer = self.replace_writer(writer).await?;
            (self.replace_reader(reader).await?, writer)
        } else {
            (self.replace_reader(reader).await?, self.replace_writer(writer).await?)
        };
        // Dropping a conn with unread input destroys what is in transit to the peer.
        writer.close().await.ok();
        reader.recv(&mut Vec::new()).await.ok();
        Some(())
    }

    async fn replace_reader(&self, reader: AnyReader) -> Option<AnyReader> {
        let (sender, replaced) = oneshot::channel();
        self.readers.send((reader, sender)).await.ok()?;
        replaced.await.ok()
    }

    async fn replace_writer(&self, writer: AnyWriter) -> Option<AnyWriter> {
        let mut current = self.writer.upgrade()?.lock_owned().await;
        // This comes first, so that nothing follows the last frame even if the future is dropped.
        let mut replaced = mem::replace(&mut *current, writer);
        drop(current);
        replaced.send(&mut Batch::from_iter([Bytes::from_static(MOVED)])).await.ok()?;
        Some(replaced)
    }
}

struct MovingReader {
    current: AnyReader,
    next: mpsc::Receiver<NextReader>,
    has_peer_moved: bool,
}

impl Reader for MovingReader {
    // Cancel-safe: both waits are, and the state changes right after each of them.
    async fn recv(&mut self, into: &mut Vec<Bytes>) -> Result<()> {
        let len = into.len();
        while into.len() == len {
            if self.has_peer_moved {
                let (next, replaced) = self.next.recv().await.ok_or(Error::Closed)?;
                replaced.send(mem::replace(&mut self.current, next)).ok();
                self.has_peer_moved = false;
            }
            let received = self.current.recv(into).await;
            self.has_peer_moved =
                into.len() > len && into.pop_if(|frame| *frame == MOVED).is_some();
            // The end of the old conn may arrive together with its last frame.
            if !self.has_peer_moved {
                received?;
            }
        }
        Ok(())
    }

    fn runtime(&self) -> Option<&Handle> {
        self.current.runtime()
    }
}

struct MovingWriter(Arc<Mutex<AnyWriter>>);

impl Writer for MovingWriter {
    async fn send(&mut self, batch: &mut Batch) -> Result<()> {
        self.0.lock().await.send(batch).await
    }

    async fn close(&mut self) -> Result<()> {
        self.0.lock().await.close().await
    }
}
