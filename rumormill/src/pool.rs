//! A pool of connections for raw requests and replies.
//!
//! A [`Pool`] dials targets on demand, hands each connection to one user at a time, and keeps it for the
//! next one. It needs no endpoint: the peer may be any server that replies to each message with one
//! message.
//!
//! ```
//! use std::{sync::Arc, time::Duration};
//!
//! use rumormill::{
//!     Registry,
//!     pool::{Idempotency, Limits, Pool},
//!     transport::{Limits as Serving, Target, serve},
//! };
//!
//! # #[tokio::main(flavor = "current_thread")]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! let registry = Arc::new(Registry::linked()?);
//! let listener = registry.listen(&"tcp://127.0.0.1:0".parse()?).await?;
//! let echo = serve(listener, Serving::default(), async |_, request| Some(request));
//!
//! let pool = Pool::new(registry, Limits::default());
//! let target = Target::new(echo.addr().clone());
//! let second = Duration::from_secs(1);
//! for request in ["one", "two", "three"] {
//!     let reply = pool.request(&target, request, Idempotency::Idempotent, second).await?;
//!     assert_eq!(reply, request);
//! }
//! assert_eq!((pool.snapshot().created, pool.snapshot().reused), (1, 2));
//! pool.close(second).await;
//! # Ok(())
//! # }
//! ```
//!
//! # Guarantees
//!
//! - **No reply reaches the wrong user.** A connection is reused only if every request on it got its one
//!   reply. If a use is cancelled, fails, times out or panics, the connection is closed.
//! - **A connection is checked before it is reused:** its reader is polled once, without waiting. The
//!   connection is dropped if it has ended, or if the peer has sent an unsolicited message. The check
//!   takes no data from a connection that is reused.
//! - **A server is verified** if the transport encrypts: by the id in [`Target::expect`](crate::transport::Target::expect) or in the address
//!   (`?expect=NODEID`), by the hash of its certificate, or by an authority. Without any of these, a dial fails with
//!   [`Unverified`](crate::transport::Error::Unverified), except to a loopback address or `localhost`.
//! - **Everything is bounded** by [`Limits`]: connections, idle connections, waiting checkouts and their time.
//! - **No target takes the whole pool,** and the pool of an endpoint never displaces a connection to a peer.
//! - **An idle connection is closed, not dropped,** so the messages that were sent over it arrive.
//! - **Nothing is left** after [`close`](Pool::close): no task and no idle connection. If the last clone
//!   is dropped instead, that takes up to 5 s.
//!
//! The check cannot notice a peer that leaves just afterwards. [`Pool::request`] then sends an
//! idempotent request once more, over a new connection; for any other one it returns
//! [`Error::Uncertain`].
//!
//! Nor can it notice an unsolicited message that has arrived only in part. So use a pool only for
//! peers that send nothing but replies.

pub use rumormill_pool::{
    ConnFailure, DialDenied, DialFailure, DialPolicy, Ended, Error, Idempotency, Jitter, Limits,
    Pool, PooledConn, Retry, RetryBudget, Snapshot, TransportSnapshot,
};
