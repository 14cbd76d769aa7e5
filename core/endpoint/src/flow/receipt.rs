//! Reports to the sender of a message whether it was acked.

use std::sync::Arc;

use tokio::sync::SetOnce;

/// Travels with a message from its queue to its frame. Dropping it reports that the message was given up, so
/// only an ack can look like a success.
#[derive(Debug)]
pub struct Receipt(Arc<SetOnce<Outcome>>);

/// The part of a [`Receipt`] that the sender keeps.
#[derive(Clone, Debug)]
pub struct Tracker(Arc<SetOnce<Outcome>>);

/// What has become of a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Outcome {
    Acked,
    GivenUp,
}

impl Receipt {
    /// Returns the receipt for a message, and the tracker that it reports to.
    pub fn new() -> (Self, Tracker) {
        let outcome = Arc::new(SetOnce::new());
        (Self(outcome.clone()), Tracker(outcome))
    }

    pub(crate) fn on_acked(self) {
        let is_first = self.0.set(Outcome::Acked).is_ok();
        debug_assert!(is_first, "invariant: a receipt reports once");
    }
}

impl Drop for Receipt {
    fn drop(&mut self) {
        // An error means that the message was acked.
        self.0.set(Outcome::GivenUp).ok();
    }
}

impl Tracker {
    /// Whether the message is neither acked nor given up.
    pub fn is_under_way(&self) -> bool {
        !self.0.initialized()
    }

    pub(crate) async fn outcome(&self) -> Outcome {
        *self.0.wait().await
    }
}
