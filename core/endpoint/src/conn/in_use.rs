//! Lets a dialer wait until the task of its conn has taken that into use.
//!
//! A message that is sent earlier finds no conn, and causes a second dial. That conn then replaces the first one, and
//! both sides send their unacked frames again.

use std::{convert::Infallible, future::pending};

use tokio::sync::oneshot;

/// The moment at which a conn is offered to its peer.
#[must_use]
pub(crate) struct InUse(oneshot::Receiver<Infallible>);

impl InUse {
    /// Also returns a future that the task has to poll after the conn, which offers itself in its first poll.
    pub(crate) fn new() -> (impl Future<Output = Infallible>, Self) {
        let (sender, receiver) = oneshot::channel();
        let notice = async move {
            drop(sender);
            pending().await
        };
        (notice, Self(receiver))
    }

    /// Waits until the conn is offered, or its task has ended.
    pub(crate) async fn wait(self) {
        let Err(_closed) = self.0.await;
    }
}
