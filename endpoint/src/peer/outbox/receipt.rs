//! Reports to the sender of a message whether it was acked.

use tokio::sync::oneshot;

/// Travels with a message from its queue to its frame. Dropping it reports that the message was given up, so
/// only an ack can look like a success.
#[derive(Debug)]
pub(crate) struct Receipt(oneshot::Sender<()>);

/// What has become of a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Outcome {
    Acked,
    GivenUp,
}

impl Receipt {
    pub(crate) fn new() -> (Self, impl Future<Output = Outcome>) {
        let (sender, acked) = oneshot::channel();
        (Self(sender), async { acked.await.map_or(Outcome::GivenUp, |()| Outcome::Acked) })
    }

    pub(crate) fn on_acked(self) {
        // An error means that the sender has stopped waiting.
        self.0.send(()).ok();
    }
}
