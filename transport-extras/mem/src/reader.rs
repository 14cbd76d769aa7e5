//! The half of a conn that receives.

use std::{fmt, sync::Arc};

use bytes::Bytes;
use rumormill_transport_api::{Error, Reader, Result};
use tokio::{task::coop, time::Instant};

use crate::{
    network::AddrGuard,
    pipe::Pipe,
    shared_link::SharedLink,
    wait::{Due, wait},
};

/// The [`Reader`] of a [`Mem`](crate::Mem) conn.
///
/// Dropping the reader of a stream makes the peer's writer fail with [`Error::Cut`], once the
/// notice has crossed the link.
pub struct MemReader {
    pipe: Arc<Pipe>,
    on_drop: OnDrop,
    is_finished: bool,
}

/// What happens when a reader is dropped.
pub(crate) enum OnDrop {
    /// The peer is not notified. The guard releases the address once the writer is dropped too.
    Datagram(#[expect(dead_code, reason = "it works by being dropped")] Arc<AddrGuard>),
    /// The peer's writer is notified over this link.
    Stream(Arc<SharedLink>),
}

impl MemReader {
    pub(crate) fn new(pipe: Arc<Pipe>, on_drop: OnDrop) -> Self {
        Self { pipe, on_drop, is_finished: false }
    }

    pub(crate) fn pipe(&self) -> &Pipe {
        &self.pipe
    }
}

impl Reader for MemReader {
    async fn recv(&mut self, into: &mut Vec<Bytes>) -> Result<()> {
        if self.is_finished {
            return Err(Error::Closed);
        }
        coop::consume_budget().await;
        loop {
            // Cancel-safe: messages go from the pipe to `into` without an await in between.
            match self.pipe.take(Instant::now(), into) {
                Ok(Due::Now(())) => return Ok(()),
                Ok(Due::Later(until)) => wait(&self.pipe.readable, until).await,
                Err(error) => {
                    self.is_finished = true;
                    return Err(error);
                }
            }
        }
    }
}

impl Drop for MemReader {
    fn drop(&mut self) {
        match &self.on_drop {
            OnDrop::Datagram(_) => self.pipe.drop_datagram_reader(Instant::now()),
            OnDrop::Stream(back) => self.pipe.drop_stream_reader(back, Instant::now()),
        }
    }
}

impl fmt::Debug for MemReader {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("MemReader").field("is_finished", &self.is_finished).finish_non_exhaustive()
    }
}
