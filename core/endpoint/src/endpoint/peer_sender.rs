//! A sender of bulk messages to one peer.

use std::{borrow::Cow, fmt, sync::Arc};

use bytes::Bytes;
use rumormill_transport_api::{Batch, Delivery, NodeId};

use crate::{
    endpoint::Endpoint,
    error::SendError,
    flow::Flow,
    frame::{Class, Lane, Payload},
    peer::{
        Peer,
        outbox::{Outbox, Pushed},
    },
    shared::inner::EndpointInner,
};

/// Sends messages of [`Class::Bulk`] to one peer.
///
/// It finds the peer once instead of for each message, takes many messages at a time, gives back
/// those for which there is no room, and can wait for room. Clones and [`Endpoint::send`] use the same
/// queue. When the peer was removed, it only returns [`SendError::UnknownPeer`].
///
/// `Ok` means only that a message was queued. If the peer cannot be reached, its queue is dropped with a warning
/// in the log, and later sends still succeed. [`Endpoint::transfer`] reports whether messages have arrived.
///
/// ```
/// # use rumormill_endpoint::{Endpoint, SendError};
/// # use rumormill_transport_api::{Batch, NodeId};
/// # async fn example(endpoint: &Endpoint, node: NodeId) -> Result<(), Box<dyn std::error::Error>> {
/// let sender = endpoint.sender(node)?;
/// sender.send("waits for room").await?;
/// let mut batch = Batch::default();
/// (0..1000_u64).for_each(|id| _ = batch.push_slice(&id.to_be_bytes()));
/// sender.send_batch(&mut batch).await?;
/// # Ok(())
/// # }
/// ```
#[derive(Clone)]
pub struct PeerSender {
    endpoint: Arc<EndpointInner>,
    peer: Arc<Peer>,
    _counted: Arc<()>,
}

/// A message that was not queued, and why.
#[derive(Clone, PartialEq, Eq, thiserror::Error)]
#[error("{reason}")]
#[non_exhaustive]
pub struct TrySendError {
    /// The message.
    pub message: Bytes,
    /// The reason.
    pub reason: SendError,
}

rumormill_primitives::readable_debug!(TrySendError);

impl Endpoint {
    /// Returns a sender of messages to one peer.
    ///
    /// # Errors
    /// [`SendError::UnknownPeer`].
    pub fn sender(&self, to: NodeId) -> Result<PeerSender, SendError> {
        let peer = self.inner.carrier(to, Delivery::Stream).ok_or(SendError::UnknownPeer)?;
        Ok(PeerSender { endpoint: self.inner.clone(), _counted: peer.senders.clone(), peer })
    }
}

impl PeerSender {
    /// The id of the peer.
    pub fn node(&self) -> NodeId {
        self.peer.node()
    }

    /// Queues a message. Never waits.
    /// `Ok` means queued, not arrived.
    ///
    /// # Errors
    /// [`TrySendError`], which has the message.
    pub fn try_send(&self, message: impl Into<Bytes>) -> Result<(), TrySendError> {
        let message = message.into();
        let payload = Payload::message(Class::Bulk, message.clone());
        let queued = self.queue_one(message.len(), |outbox| outbox.push(Lane::Bulk, payload));
        queued.map_err(|reason| TrySendError { message, reason })
    }

    /// Queues a copy of a message. Never waits. No other way copies a message less often.
    /// `Ok` means queued, not arrived.
    ///
    /// # Errors
    /// [`SendError`].
    pub fn try_send_slice(&self, message: &[u8]) -> Result<(), SendError> {
        self.queue_one(message.len(), |outbox| outbox.push_slice(message))
    }

    /// Queues the messages of `batch`, and removes them from it. Never waits.
    /// `Ok` means queued, not arrived.
    ///
    /// # Errors
    /// [`SendError`]. Those that were not queued stay in `batch`: all of them, or with
    /// [`SendError::Full`] the last ones.
    pub fn try_send_batch(&self, batch: &mut Batch) -> Result<(), SendError> {
        if batch.is_empty() {
            return Ok(());
        }
        let mut count = 0;
        self.queue(batch.largest(), |peer| {
            peer.pause.admit(batch.len(), batch.bytes())?;
            let pushed = peer.outbox.push_all(batch)?;
            count = pushed.count as usize;
            Ok(pushed)
        })?;
        batch.remove_first(count);
        if batch.is_empty() { Ok(()) } else { Err(SendError::Full) }
    }

    /// Queues the messages of `batch`, and removes them from it. Waits for room as [`send`](Self::send)
    /// does.
    /// `Ok` means queued, not arrived.
    ///
    /// # Errors
    /// [`SendError`] for all reasons but [`SendError::Full`]. Those that were not queued stay in
    /// `batch`.
    ///
    /// # Cancel safety
    /// As after an error.
    pub async fn send_batch(&self, batch: &mut Batch) -> Result<(), SendError> {
        while !batch.is_empty() {
            self.wait_for_room(batch.largest()).await?;
            match self.try_send_batch(batch) {
                Ok(()) | Err(SendError::Full) => (),
                Err(reason) => return Err(reason),
            }
        }
        Ok(())
    }

    /// Queues a message once the ones before it were sent, up to a mebibyte.
    /// `Ok` means queued, not arrived.
    ///
    /// # Errors
    /// [`TrySendError`] for all reasons but [`SendError::Full`].
    ///
    /// # Cancel safety
    /// If the future is dropped, the message was not queued.
    pub async fn send(&self, message: impl Into<Bytes>) -> Result<(), TrySendError> {
        let mut message = message.into();
        loop {
            if let Err(reason) = self.wait_for_room(message.len()).await {
                return Err(TrySendError { message, reason });
            }
            match self.try_send(message) {
                Err(TrySendError { message: refused, reason: SendError::Full }) => {
                    message = refused
                }
                sent => return sent,
            }
        }
    }

    /// Like [`send`](Self::send), for a copy of `message`.
    /// `Ok` means queued, not arrived.
    ///
    /// # Errors
    /// [`SendError`] for all reasons but [`SendError::Full`].
    ///
    /// # Cancel safety
    /// As for [`send`](Self::send).
    pub async fn send_slice(&self, message: &[u8]) -> Result<(), SendError> {
        loop {
            self.wait_for_room(message.len()).await?;
            match self.try_send_slice(message) {
                Err(SendError::Full) => (),
                sent => return sent,
            }
        }
    }

    /// Waits until at least half of the queue is free, and less than a mebibyte is queued. More would
    /// only wait longer. Other senders may take the room.
    ///
    /// # Errors
    /// [`SendError::Closed`], [`SendError::UnknownPeer`].
    ///
    /// # Cancel safety
    /// Dropping the future changes nothing.
    pub async fn ready(&self) -> Result<(), SendError> {
        self.wait_for_room(0).await
    }

    async fn wait_for_room(&self, len: usize) -> Result<(), SendError> {
        let peer = self.carrier();
        self.endpoint.shared.check(&peer, len)?;
        let Peer { pause, outbox, .. } = &**peer;
        if pause.until().is_none() && outbox.is_ready_for(Flow::DEFAULT, len)? {
            return Ok(());
        }
        let has_room = async {
            pause.wait().await;
            outbox.wait_for_room(Flow::DEFAULT, len).await
        };
        tokio::select! {
            biased;
            () = self.endpoint.tasks.closed() => Err(SendError::Closed),
            has_room = has_room => has_room,
        }
    }

    fn queue_one(
        &self,
        len: usize,
        push: impl FnOnce(&Outbox) -> Result<Pushed, SendError>,
    ) -> Result<(), SendError> {
        self.queue(len, |peer| peer.pause.admit(1, len).and_then(|()| push(&peer.outbox)))
    }

    fn queue(
        &self,
        len: usize,
        push: impl FnOnce(&Peer) -> Result<Pushed, SendError>,
    ) -> Result<(), SendError> {
        let peer = self.carrier();
        self.endpoint.shared.queue(&peer, Lane::Bulk, Class::Bulk, len, |_| push(&peer))
    }

    /// Returns the peer that leads to the node now. A node that restarts or moves comes back on another channel.
    fn carrier(&self) -> Cow<'_, Arc<Peer>> {
        if self.peer.id.is_main() && self.peer.has_connected_features() {
            return Cow::Borrowed(&self.peer);
        }
        let current = self.endpoint.carrier(self.peer.node(), Delivery::Stream);
        // A node that was removed in between has other requests.
        let current = current.filter(|peer| Arc::ptr_eq(&peer.requests, &self.peer.requests));
        current.map_or(Cow::Borrowed(&self.peer), Cow::Owned)
    }
}

impl fmt::Debug for PeerSender {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("PeerSender").field("node", &self.node()).finish_non_exhaustive()
    }
}
