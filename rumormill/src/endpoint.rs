//! Encrypted messages between nodes, over any transport.
//!
//! An [`Endpoint`] sends and receives messages for one node of a cluster, over any number of
//! transports and listeners. [`send_to`](Endpoint::send_to) queues a message for an address and
//! never waits. The endpoint dials connections in the background, keeps them open, and dials again
//! when they break. You read received messages from an inbox, each with the authenticated id of its
//! sender.
//!
//! ```
//! use rumormill::{Secret, endpoint::Endpoint};
//!
//! # #[tokio::main(flavor = "current_thread")]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! let secret = Secret::generate();
//! let start = || Endpoint::builder("docs", secret.clone()).listen("tcp://127.0.0.1:0").start();
//! let (alice, _inbox) = start().await?;
//! let (bob, mut inbox) = start().await?;
//!
//! alice.send_to(&bob.addresses()[0], "a rumor")?;
//! let message = inbox.recv().await.ok_or("closed")?;
//! assert_eq!((message.from, &*message.bytes), (alice.node(), &b"a rumor"[..]));
//! # Ok(())
//! # }
//! ```
//!
//! If you address peers by id, create the endpoint with [`Endpoint::start`] instead. You then send
//! with [`Endpoint::send`] and [`Endpoint::request`], and get one [`Inbox`] for each [`Class`] of
//! messages.
//!
//! # Guarantees
//!
//! - **Origin:** a message comes from the node that it names, and no other host can read it. Two
//!   nodes agree on a session key in their handshake, and encrypt their frames with it. A frame
//!   that was replayed, altered, redirected, or sent before a restart is refused and counted
//!   ([`Rejected`]).
//! - **Delivery:** a message arrives at most once. If the endpoint drops a queued message without
//!   sending it, it counts the reason ([`Dropped`]). If a connection breaks after the transport has
//!   accepted a message, that message is *uncertain*: it may or may not have arrived. Use
//!   [`request`](Endpoint::request) or [`transfer`](Endpoint::transfer) if you need an ack.
//! - **Order:** over a stream transport, the messages of one class arrive in order as long as the
//!   connection lasts, with these exceptions:
//!   - A message of up to 64 KiB overtakes a larger one that would delay it for more than a quarter
//!     of a second.
//!   - An urgent message that is too large for a packet may arrive after smaller ones.
//!   - Small messages of `send_to` overtake a queue that has been backed up for seconds.
//!   - When a class moves to a better connection, the first messages on the new connection may
//!     overtake the last ones on the old connection.
//! - **Progress:** a large message is sent in pieces, so it makes progress however slow the link
//!   is. If its connection breaks, the next connection resumes where that one stopped.
//! - **Bounds:** [`Config`] limits the size of every queue and table, and every overflow is
//!   counted.
//!
//! A node with [`Signing::Always`] signs its frames instead of encrypting them, so other hosts on
//! the path can read them. Set [`Config::confidential`] to refuse such nodes over transports that
//! do not encrypt.

pub use rumormill_endpoint::{
    AddressedInbox, AddressedMessage, Admission, AdmitBy, Class, ClassSnapshot, Clock, CloseReport,
    Cluster, Config, Denied, Dropped, Endpoint, EndpointBuilder, Error, Event, FailedTransport,
    Histogram, Inbox, Inboxes, LinksSnapshot, MAX_REVOKED, Message, MessageBatch, MessageRef,
    NoPeer, ParseError, PeerInfo, PeerSender, PeerStatus, QueueLimits, RecentRefusal, Refusal,
    RefusalReason, Rejected, RequestError, Revocations, RouteFault, RouteVerdict, Secret,
    SendError, SendToError, Signing, Snapshot, SystemClock, Ticket, Tickets, TransferError,
    TrySendError, UnreachableAddr,
};

#[doc(no_inline)]
pub use crate::{
    pool::{
        self, ConnFailure, DialDenied, DialFailure, DialPolicy, Jitter, Pool, PooledConn, Retry,
        RetryBudget, TransportSnapshot,
    },
    transport::{IpNetwork, IpNetworkError},
};
