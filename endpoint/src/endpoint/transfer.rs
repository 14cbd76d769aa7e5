//! Sends a series of bulk messages, and waits until the peer has acked all of them.
//!
//! The messages keep their order, and any loss fails the transfer. So it is complete when the receipt of the last
//! one reports its ack.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use rumormill_transport_api::{Addr, AddrUse, Delivery, NodeId, Transport};
use tokio::time::timeout;

use crate::{
    endpoint::Endpoint,
    error::{Error, SendError, TransferError},
    flow::{
        TRANSFERS,
        receipt::{Outcome, Receipt},
    },
    frame::{Class, Lane, Payload},
    peer::{Peer, id::PeerId},
    shared::inner::EndpointInner,
};

/// Acked transfers.
impl Endpoint {
    /// Sends messages of [`Class::Bulk`] to a node over a stream, and waits until it has acked all of them, for at
    /// most `deadline`. It takes them from the iterator as fast as the link and the receiving program allow.
    ///
    /// After `Ok`, a receiver that keeps running and reading gets each of them, once and in order. Its program
    /// may not have read them yet. If the peer is older than 0.9, some can still be lost when a conn ends.
    /// Concurrent transfers to one node interleave.
    ///
    /// `addr` is where the node listens. It is dialled whenever there is no conn, as [`Config::retry`] says, and
    /// stays a route to the node. It may have come from a peer, and is checked as by [`send_to`](Self::send_to).
    /// With `None`, only known routes and open conns are used.
    ///
    /// ```
    /// # use std::time::Duration;
    /// # use rumormill_endpoint::{Endpoint, TransferError};
    /// # use rumormill_transport_api::{Addr, NodeId};
    /// # async fn example(endpoint: &Endpoint, node: NodeId, addr: &Addr) -> Result<(), TransferError> {
    /// endpoint.transfer(node, Some(addr), ["first", "last"], Duration::from_secs(60)).await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// [`TransferError`].
    ///
    /// # Cancel safety
    /// If the future is dropped, any of the messages may still arrive.
    ///
    /// [`Config::retry`]: crate::Config::retry
    pub async fn transfer(
        &self,
        to: NodeId,
        addr: Option<&Addr>,
        messages: impl IntoIterator<Item = impl Into<Bytes>>,
        deadline: Duration,
    ) -> Result<(), TransferError> {
        let endpoint = &self.inner;
        let peer = endpoint.transfer_peer(to, addr)?;
        let mut transfer = peer.transfers.begin();
        let send = async {
            let mut messages = messages.into_iter();
            let Some(mut message) = messages.next().map(Into::into) else {
                return Ok(Outcome::Acked);
            };
            while let Some(next) = messages.next().map(Into::into) {
                endpoint.queue_transferred(&peer, message, None).await?;
                message = next;
            }
            let (receipt, tracker) = Receipt::new();
            endpoint.queue_transferred(&peer, message, Some(receipt)).await?;
            let outcome = tracker.outcome().await;
            endpoint.shared.check_open().map(|()| outcome)
        };
        let outcome = tokio::select! {
            biased;
            () = endpoint.tasks.closed() => return Err(SendError::Closed.into()),
            Ok(error) = &mut transfer.failure => return Err(error),
            sent = timeout(deadline, send) => sent.map_err(|_| TransferError::Timeout)??,
        };
        // Another thread may have given an earlier message up just now.
        match (transfer.failure.try_recv(), outcome) {
            (Ok(error), _) => Err(error),
            (Err(_), Outcome::GivenUp) => Err(TransferError::Lost),
            (Err(_), Outcome::Acked) => Ok(()),
        }
    }
}

impl EndpointInner {
    /// Returns the peer that carries a whole transfer.
    fn transfer_peer(&self, to: NodeId, addr: Option<&Addr>) -> Result<Arc<Peer>, TransferError> {
        let Some(addr) = addr.map(|addr| self.registry.addr_for_peers(addr)) else {
            return Ok(self.carrier(to, Delivery::Stream).ok_or(SendError::UnknownPeer)?);
        };
        let transport = self.transport(&addr)?;
        transport.check_addr(&addr, AddrUse::DialReceived).map_err(Error::from)?;
        if transport.caps().delivery != Delivery::Stream {
            return Err(TransferError::NoStream);
        }
        // Unlike a channel, the main peer accepts no other node at the address.
        Ok(self.found_peer(PeerId::Main(to), &addr, None)?)
    }

    async fn queue_transferred(
        &self,
        peer: &Arc<Peer>,
        message: Bytes,
        mut receipt: Option<Receipt>,
    ) -> Result<(), SendError> {
        let len = message.len();
        self.shared.check(peer, len)?;
        loop {
            peer.pause.wait().await;
            peer.outbox.wait_for_room(TRANSFERS, len).await?;
            let payload = Payload::message(Class::Bulk, message.clone());
            let queued = self.shared.queue(peer, Lane::Bulk, Class::Bulk, len, |outbox| {
                outbox.push_with_receipt(Lane::Bulk, TRANSFERS, payload, &mut receipt)
            });
            if queued != Err(SendError::Full) {
                return queued;
            }
        }
    }
}
