//! Sends a series of bulk messages, and waits until the peer has acked all of them.
//!
//! The messages keep their order, and any loss fails the transfer. So it is complete when the receipt of the last
//! one reports its ack.
//!
//! A peer without an inbox acks messages, too, since acks concern whole frames. So a check of the inbox precedes
//! the last message. One behind it would fail the transfer to a program that drops its inbox once it has read all.

use std::{future::pending, mem::replace, sync::Arc, time::Duration};

use bytes::Bytes;
use rumormill_transport_api::{Addr, AddrUse, Delivery, NodeId, Transport};
use tokio::time::timeout;
use tracing::debug;

use crate::{
    endpoint::Endpoint,
    error::{Error, SendError, TransferError},
    flow::{
        TRANSFERS,
        receipt::{Outcome, Receipt},
    },
    frame::{Class, INBOX_CHECK, Kind, Lane, NO_INBOX, Payload},
    peer::{
        Peer, RequestOutcome,
        id::PeerId,
        requests::{Attempt, OutcomeReceiver},
    },
    shared::inner::EndpointInner,
};

/// The request to a peer whether it has an inbox. Dropping it withdraws the request.
struct InboxCheck<'a> {
    peer: &'a Peer,
    id: u64,
    reply: OutcomeReceiver,
}

/// Acked transfers.
impl Endpoint {
    /// Sends messages of [`Class::Bulk`] to a node over a stream, and waits until it has acked all of them, for at
    /// most `deadline`. It takes them from the iterator as fast as the link and the receiving program allow.
    ///
    /// After `Ok`, a receiver that keeps running and reading gets each of them, once and in order. Its program
    /// may not have read them yet.
    /// A transfer to a node without an inbox fails.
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
        let send = endpoint.send_transferred(&peer, messages.into_iter().map(Into::into));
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

    /// Sends all messages, and returns what has become of the last one.
    async fn send_transferred(
        &self,
        peer: &Arc<Peer>,
        mut messages: impl Iterator<Item = Bytes>,
    ) -> Result<Outcome, TransferError> {
        let Some(mut message) = messages.next() else { return Ok(Outcome::Acked) };
        // Before a check is queued, so that a transfer that cannot begin sends nothing.
        self.shared.check(peer, message.len())?;
        let mut next = messages.next();
        if next.is_some() {
            // It only saves sending much data in vain.
            let mut first_check = self.check_inbox(peer).await?;
            let refused = async {
                if first_check.has_inbox().await != Some(false) {
                    pending().await
                }
            };
            let queueing = async {
                while let Some(following) = next.take() {
                    let payload = Payload::message(Class::Bulk, replace(&mut message, following));
                    self.queue_transferred(peer, payload, None).await?;
                    next = messages.next();
                }
                Ok::<_, SendError>(())
            };
            tokio::select! {
                biased;
                () = refused => return Err(TransferError::NoInbox),
                queued = queueing => queued?,
            }
        }
        let check = self.check_inbox(peer).await?;
        let (receipt, tracker) = Receipt::new();
        self.queue_transferred(peer, Payload::message(Class::Bulk, message), Some(receipt)).await?;
        let outcome = tracker.outcome().await;
        self.shared.check_open()?;
        if outcome == Outcome::Acked {
            self.confirm_inbox(peer, check).await?;
        }
        Ok(outcome)
    }

    /// Waits for the reply to the last check of a transfer whose messages are acked.
    async fn confirm_inbox(
        &self,
        peer: &Arc<Peer>,
        check: InboxCheck<'_>,
    ) -> Result<(), TransferError> {
        let mut reply = self.await_check(peer, check).await?;
        // Requests end when gossip declares their peer failed, while a transfer may outlast that.
        if reply.is_none() {
            reply = self.await_check(peer, self.check_inbox(peer).await?).await?;
        }
        match reply {
            Some(true) => Ok(()),
            Some(false) => Err(TransferError::NoInbox),
            None => Err(TransferError::Lost),
        }
    }

    /// Waits for the reply to a check, and repeats the check meanwhile. A peer gives its replies up when a conn
    /// ends and it cannot dial.
    async fn await_check(
        &self,
        peer: &Arc<Peer>,
        mut check: InboxCheck<'_>,
    ) -> Result<Option<bool>, SendError> {
        let mut wait = CHECK_TIMEOUT;
        loop {
            if let Ok(reply) = timeout(wait, check.has_inbox()).await {
                return Ok(reply);
            }
            debug!("the check of the inbox has no reply, and is repeated");
            self.queue_transferred(peer, check.payload(), None).await?;
            wait = wait.saturating_mul(2);
        }
    }

    /// Queues a check behind the earlier messages of transfers.
    async fn check_inbox<'a>(&self, peer: &'a Arc<Peer>) -> Result<InboxCheck<'a>, SendError> {
        let id = self.shared.next_request_id();
        let check = InboxCheck { peer, id, reply: peer.requests.add(id, Attempt::First) };
        self.queue_transferred(peer, check.payload(), None).await?;
        Ok(check)
    }

    async fn queue_transferred(
        &self,
        peer: &Arc<Peer>,
        payload: Payload,
        mut receipt: Option<Receipt>,
    ) -> Result<(), SendError> {
        let len = payload.bytes.len();
        self.shared.check(peer, len)?;
        loop {
            peer.pause.wait().await;
            peer.outbox.wait_for_room(TRANSFERS, len).await?;
            let payload = payload.clone();
            let queued = self.shared.queue(peer, Lane::Bulk, Class::Bulk, len, |outbox| {
                outbox.push_with_receipt(Lane::Bulk, TRANSFERS, payload, &mut receipt)
            });
            if queued != Err(SendError::Full) {
                return queued;
            }
        }
    }
}

impl InboxCheck<'_> {
    fn payload(&self) -> Payload {
        let bytes = Bytes::copy_from_slice(&self.id.to_be_bytes());
        Payload { class: Class::Bulk, kind: Kind::Reply(INBOX_CHECK), bytes }
    }

    /// Waits for the reply. Returns `None` if none can come. Cancel-safe.
    async fn has_inbox(&mut self) -> Option<bool> {
        match (&mut self.reply).await {
            Ok((RequestOutcome::Reply(reply), _)) => Some(reply.first() != Some(&NO_INBOX)),
            _ => None,
        }
    }
}

impl Drop for InboxCheck<'_> {
    fn drop(&mut self) {
        self.peer.requests.withdraw(self.id);
    }
}

/// How long the reply to a check may lag behind the last ack before the check is first repeated.
const CHECK_TIMEOUT: Duration = Duration::from_millis(500);
