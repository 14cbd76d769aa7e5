//! The members of a service as a `tower::discover::Discover`.

use std::{
    collections::{BTreeMap, VecDeque},
    convert::Infallible,
    fmt,
    pin::Pin,
    task::{Context, Poll, ready},
};

use futures_core::Stream;
use rumormill_primitives::task::Boxed;
use rumormill_transport_api::NodeId;
use tower::discover::Change;

use super::ServiceClient;

/// The members of a service as tower's `Discover`, which [`ServiceClient::discover`] returns.
///
/// A member is inserted when it is ready and matches, and removed when it drains, fails or leaves. One that
/// has restarted is removed and inserted again. A slow reader gets the present members, and not each step.
/// The stream ends when this node has left.
#[must_use = "a stream does nothing until it is polled"]
pub struct ServiceDiscover<F> {
    client: ServiceClient,
    connect: F,
    /// The members that the reader has once it has read `unread`.
    known: Epochs,
    unread: VecDeque<Change<NodeId, ()>>,
    waiting: Option<Boxed<Option<Epochs>>>,
}

type Epochs = BTreeMap<NodeId, u64>;

impl ServiceClient {
    /// Returns the members as tower's `Discover`, for its balancers. `connect` returns the `tower::Service` of
    /// a member, such as a lazy channel of tonic. Balancing and retries are then up to tower.
    ///
    /// tower's balancer reads the changes only when it has a request, and has no deadline while there is no
    /// member. An idle connection stays open until then, so a server closes its own when it drains.
    pub fn discover<S, F: FnMut(NodeId) -> S>(&self, connect: F) -> ServiceDiscover<F> {
        ServiceDiscover {
            client: self.clone(),
            connect,
            known: Epochs::new(),
            unread: VecDeque::new(),
            waiting: None,
        }
    }

    /// Waits until the members differ from `known`, and returns them; `None` once the node has left.
    async fn members_other_than(self, known: Epochs) -> Option<Epochs> {
        loop {
            let changed = self.0.changed.notified();
            {
                let current = self.0.members.lock();
                if current.is_closed {
                    return None;
                }
                let members: Epochs =
                    current.candidates().map(|member| (member.id, member.epoch)).collect();
                if members != known {
                    return Some(members);
                }
            }
            changed.await;
        }
    }
}

impl<S, F: FnMut(NodeId) -> S> Stream for ServiceDiscover<F> {
    type Item = Result<Change<NodeId, S>, Infallible>;

    fn poll_next(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let Self { client, connect, known, unread, waiting } = self.get_mut();
        if unread.is_empty() {
            let start = || Box::pin(client.clone().members_other_than(known.clone())) as Boxed<_>;
            let members = ready!(waiting.get_or_insert_with(start).as_mut().poll(context));
            *waiting = None;
            let Some(members) = members else { return Poll::Ready(None) };
            unread.extend(missing(known, &members).map(Change::Remove));
            unread.extend(missing(&members, known).map(|id| Change::Insert(id, ())));
            *known = members;
        }
        Poll::Ready(unread.pop_front().map(|change| match change {
            Change::Insert(id, ()) => Ok(Change::Insert(id, connect(id))),
            Change::Remove(id) => Ok(Change::Remove(id)),
        }))
    }
}

// The closure is never pinned.
impl<F> Unpin for ServiceDiscover<F> {}

impl<F> fmt::Debug for ServiceDiscover<F> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ServiceDiscover").field("service", &self.client).finish_non_exhaustive()
    }
}

/// Returns the members of `these` whose start is not in `others`.
fn missing(these: &Epochs, others: &Epochs) -> impl Iterator<Item = NodeId> {
    these.iter().filter(|(id, epoch)| others.get(id) != Some(epoch)).map(|(id, _)| *id)
}
