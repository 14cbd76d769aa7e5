//! Lets a request to a service try its members in a given order, as those to the owners of a key do.

use rumormill_transport_api::NodeId;

use super::Destination;
#[cfg(feature = "typed")]
use crate::items::PendingItems;
use crate::{call::PendingCall, open::PendingOpen};

impl<T, E> PendingCall<T, E> {
    /// Calls the first healthy one of the members that `order` returns. It is asked for each attempt.
    #[doc(hidden)]
    pub fn in_order(mut self, order: impl Fn() -> Vec<NodeId> + Send + Sync + 'static) -> Self {
        self.to.set_order(Box::new(order));
        self
    }
}

impl PendingOpen {
    /// Like [`PendingCall::in_order`].
    #[doc(hidden)]
    pub fn in_order(mut self, order: impl Fn() -> Vec<NodeId> + Send + Sync + 'static) -> Self {
        self.to.set_order(Box::new(order));
        self
    }
}

#[cfg(feature = "typed")]
impl<T, E> PendingItems<T, E> {
    /// Like [`PendingCall::in_order`].
    #[doc(hidden)]
    pub fn in_order(mut self, order: impl Fn() -> Vec<NodeId> + Send + Sync + 'static) -> Self {
        self.open = self.open.in_order(order);
        self
    }
}

impl Destination {
    fn set_order(&mut self, order: Box<dyn Fn() -> Vec<NodeId> + Send + Sync>) {
        if let Self::Service(selection) = self {
            selection.order = Some(order);
        }
    }
}
