//! Replaces the conn between a client and its broker without a break in their frames.
//!
//! A reconnect would lose the messages of fanout topics, the replies to requests, and the claims on jobs. That is too
//! much for the renewal of a certificate.

use std::{
    mem,
    sync::{Arc, Weak},
    time::Duration,
};

use bytes::Bytes;
use rumormill_transport_api::{AnyReader, AnyWriter, Batch, Error, Reader, Result, Writer};
use tokio::{
    runtime::Handle,
    sync::{Mutex, mpsc, oneshot},
    time::timeout,
};

use crate::wire::MOVED;

/// Moves a reader and a writer to another conn.
#[derive(Clone, Debug)]
pub(crate) struct Handover {
    readers: mpsc::Sender<NextReader>,
    writer: Weak<Mutex<AnyWriter>>,
    /// The deadline of each step. The wait for the peer's last frame has that of the read loop, since a long backlog
    /// may come first.
    idle: Duration,
}

/// The reader of the next conn, the frames that it has read already, and where the one that it replaces goes.
type NextReader = (AnyReader, Vec<Bytes>, oneshot::Sender<AnyReader>);

impl Handover {
    /// Returns the halves of a conn in a form that can move.
    pub(crate) fn new(
        reader: AnyReader,
        writer: AnyWriter,
        idle: Duration,
    ) -> (Self, AnyReader, AnyWriter) {
        let (readers, next) = mpsc::channel(1);
        let writer = Arc::new(Mutex::new(writer));
        let handover = Self { readers, writer: Arc::downgrade(&writer), idle };
        let reader = MovingReader { current: reader, next, has_peer_moved: false };
        (handover, AnyReader::new(reader), AnyWriter::new(MovingWriter(writer)))
    }

    /// Moves a client to a conn that the broker has accepted, and closes the one before it. Returns `None` if a conn
    /// has ended in the meantime.
    pub(crate) async fn lead(&self, reader: AnyReader, mut writer: AnyWriter) -> Option<()> {
        self.send_moved(&mut writer).await?;
        let writer = self.replace_writer(writer).await?;
        self.close(self.replace_reader(reader, Vec::new()).await?, writer).await;
        Some(())
    }

    /// Accepts a conn at the broker, and moves to it when the client has. Otherwise as [`lead`](Self::lead).
    pub(crate) async fn follow(&self, mut reader: AnyReader, mut writer: AnyWriter) -> Option<()> {
        self.send_moved(&mut writer).await?;
        // The client may have given up on this conn, and then tries another one.
        let mut frames = Vec::new();
        timeout(self.idle, reader.recv(&mut frames)).await.ok();
        frames.first().filter(|frame| **frame == MOVED)?;
        let reader = self.replace_reader(reader, frames.split_off(1)).await?;
        self.close(reader, self.replace_writer(writer).await?).await;
        Some(())
    }

    async fn replace_reader(&self, reader: AnyReader, frames: Vec<Bytes>) -> Option<AnyReader> {
        let (sender, replaced) = oneshot::channel();
        self.readers.send((reader, frames, sender)).await.ok()?;
        replaced.await.ok()
    }

    async fn replace_writer(&self, writer: AnyWriter) -> Option<AnyWriter> {
        let mut current = self.writer.upgrade()?.lock_owned().await;
        // This comes first, so that nothing follows the last frame even if the future is dropped.
        let mut replaced = mem::replace(&mut *current, writer);
        drop(current);
        self.send_moved(&mut replaced).await?;
        Some(replaced)
    }

    async fn send_moved(&self, writer: &mut AnyWriter) -> Option<()> {
        let mut batch = Batch::from_iter([Bytes::from_static(MOVED)]);
        timeout(self.idle, writer.send(&mut batch)).await.ok()?.ok()
    }

    /// Closes a conn that both sides have left. Dropping it with unread input would destroy what is in transit.
    async fn close(&self, mut reader: AnyReader, mut writer: AnyWriter) {
        timeout(self.idle, writer.close()).await.ok();
        timeout(self.idle, reader.recv(&mut Vec::new())).await.ok();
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
                let (next, frames, replaced) = self.next.recv().await.ok_or(Error::Closed)?;
                replaced.send(mem::replace(&mut self.current, next)).ok();
                self.has_peer_moved = false;
                into.extend(frames);
                continue;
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

#[cfg(test)]
mod tests {
    use rumormill_transport_api::{FrameReader, FrameWriter, Framing};
    use tokio::io::{duplex, split};

    use super::*;

    type Halves = (AnyReader, AnyWriter);

    fn conn() -> [Halves; 2] {
        <[_; 2]>::from(duplex(1024)).map(split).map(|(read, write)| {
            let reader = AnyReader::new(FrameReader::new(read, Framing::default()));
            (reader, AnyWriter::new(FrameWriter::new(write, Framing::default())))
        })
    }

    async fn exchange(mut reader: AnyReader, mut writer: AnyWriter) -> (AnyReader, AnyWriter) {
        let expected: Vec<Bytes> = (0..1000).map(|number| format!("{number}").into()).collect();
        let send = async {
            for frame in &expected {
                writer.send(&mut Batch::from_iter([frame.clone()])).await.unwrap();
                tokio::task::yield_now().await;
            }
        };
        let mut frames = Vec::new();
        let receive = async {
            while frames.len() < expected.len() {
                reader.recv(&mut frames).await.unwrap();
            }
        };
        tokio::join!(biased; send, receive);
        assert_eq!(frames, expected);
        (reader, writer)
    }

    #[tokio::test(start_paused = true)]
    async fn frames_keep_their_order_although_the_client_has_given_up_on_one_conn() {
        let [client, broker] =
            conn().map(|(reader, writer)| Handover::new(reader, writer, Duration::from_secs(30)));
        let [abandoned, unused] = conn();
        let [mut of_client, of_broker] = conn();
        let lead = async {
            drop(abandoned);
            of_client.0.recv(&mut Vec::new()).await.unwrap();
            client.0.lead(of_client.0, of_client.1).await
        };
        let all = async {
            tokio::join!(
                biased;
                broker.0.follow(unused.0, unused.1),
                broker.0.follow(of_broker.0, of_broker.1),
                lead,
                exchange(client.1, client.2),
                exchange(broker.1, broker.2),
            )
        };
        let (first, second, led, ..) = rumormill_testkit::soon(all).await;
        assert_eq!((first, second, led), (None, Some(()), Some(())));
    }
}
