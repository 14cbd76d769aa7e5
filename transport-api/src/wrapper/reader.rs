//! The reader of a wrapper, which decodes each message.

use std::{mem, sync::Arc};

use bytes::Bytes;
use tokio::runtime::Handle;
use tracing::debug;

use super::Wrapper;
use crate::{AnyReader, Caps, Counters, Delivery, Error, Reader, ReceivedBatch, Result};

pub(super) struct WrappedReader<W> {
    inner: AnyReader,
    wrapper: W,
    caps: Caps,
    counters: Arc<Counters>,
    /// The messages of one call of the inner reader that were not decoded yet.
    encoded: Vec<Bytes>,
    /// The error that follows them.
    end: Option<Error>,
}

impl<W: Wrapper> WrappedReader<W> {
    pub(super) fn new(inner: AnyReader, wrapper: W, caps: Caps, counters: Arc<Counters>) -> Self {
        Self { inner, wrapper, caps, counters, encoded: Vec::new(), end: None }
    }

    fn decode_into(&mut self, into: &mut Vec<Bytes>) {
        let max = self.caps.max_message;
        let mut decoded_bytes = 0;
        let mut taken = 0;
        while taken < self.encoded.len() && decoded_bytes < MAX_DECODED_BYTES {
            let decoded = self.wrapper.decode(mem::take(&mut self.encoded[taken]), max);
            taken += 1;
            let error = match decoded {
                Ok(message) if message.len() > max => Error::TooLarge { len: message.len(), max },
                Ok(message) => {
                    decoded_bytes += message.len();
                    into.push(message);
                    continue;
                }
                Err(error) => error,
            };
            if self.caps.delivery == Delivery::Stream {
                // Later messages would leave a gap.
                self.end = Some(error);
                return self.encoded.clear();
            }
            // The datagram may be forged, so it must not end the conn.
            debug!(%error, "the wrapper has rejected a datagram");
            self.counters.messages_rejected.add(1);
        }
        self.encoded.drain(..taken);
    }
}

impl<W: Wrapper> Reader for WrappedReader<W> {
    async fn recv(&mut self, into: &mut Vec<Bytes>) -> Result<()> {
        let before = into.len();
        while into.len() == before {
            if self.encoded.is_empty() {
                if let Some(end) = &mut self.end {
                    return Err(mem::replace(end, Error::Closed));
                }
                // Cancel-safe: messages land in `self.encoded` or nowhere.
                self.end = self.inner.recv(&mut self.encoded).await.err();
            }
            self.decode_into(into);
        }
        Ok(())
    }

    async fn recv_batch(&mut self, into: &mut ReceivedBatch) -> Result<()> {
        // A decoded message is no longer in the inner reader's buffer.
        self.recv(into.single()).await
    }

    fn runtime(&self) -> Option<&Handle> {
        self.inner.runtime()
    }
}

/// The bytes after which a call leaves further messages to the next one. Otherwise a thousand short messages
/// could expand to gigabytes at once.
const MAX_DECODED_BYTES: usize = 1 << 20;
