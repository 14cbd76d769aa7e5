//! Conns in stream mode: reliable, in order, with an end for each direction.

use std::sync::Arc;

use rumormill_transport_api::{Batch, Conn, Info, Result};
use tokio::{task::coop, time::Instant};

use crate::{
    MemConn,
    pipe::{CloseReason, Pipe},
    reader::{MemReader, OnDrop},
    wait::{Due, wait},
    writer::{MemWriter, WriterKind},
};

/// Creates one end of a conn over two pipes.
pub(crate) fn conn(info: Info, incoming: &Arc<Pipe>, outgoing: &Arc<Pipe>) -> MemConn {
    let on_drop = OnDrop::Stream(outgoing.link().clone());
    let writer = WriterKind::Stream(StreamWriter::new(outgoing.clone()));
    let writer = MemWriter::new(writer, info.caps.max_message);
    Conn { info, reader: MemReader::new(incoming.clone(), on_drop), writer }
}

/// The sending half of a stream. Dropping it without a close cuts the stream off.
pub(crate) struct StreamWriter {
    pipe: Arc<Pipe>,
    backlog: Batch,
    /// The index of the first message of `backlog` that has not been sent.
    next: usize,
    is_ended: bool,
}

impl StreamWriter {
    fn new(pipe: Arc<Pipe>) -> Self {
        Self { pipe, backlog: Batch::default(), next: 0, is_ended: false }
    }

    pub(crate) async fn send(&mut self, batch: &mut Batch) -> Result<()> {
        self.backlog.append(batch);
        self.flush().await?;
        coop::consume_budget().await;
        Ok(())
    }

    pub(crate) async fn close(&mut self) -> Result<()> {
        self.flush().await?;
        self.end(CloseReason::Closed);
        Ok(())
    }

    async fn flush(&mut self) -> Result<()> {
        loop {
            // Cancel-safe: `next` records what has been sent, and there is no await in between.
            match self.pipe.push(&self.backlog, &mut self.next, Instant::now()) {
                Ok(Due::Now(())) => break self.clear_backlog(),
                Ok(Due::Later(until)) => wait(&self.pipe.writable, until).await,
                Err(error) => {
                    self.clear_backlog();
                    self.is_ended = true;
                    return Err(error);
                }
            }
        }
        Ok(())
    }

    fn clear_backlog(&mut self) {
        self.backlog.clear();
        self.next = 0;
    }

    fn end(&mut self, reason: CloseReason) {
        self.is_ended = true;
        self.pipe.end(reason, Instant::now());
    }
}

impl Drop for StreamWriter {
    fn drop(&mut self) {
        if !self.is_ended {
            self.end(CloseReason::Cut);
        }
    }
}
