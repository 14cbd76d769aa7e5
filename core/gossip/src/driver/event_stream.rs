//! Membership events as a `Stream`.

use std::{
    fmt,
    pin::Pin,
    task::{Context, Poll, ready},
};

use futures_core::Stream;
use tokio::sync::{
    broadcast::{
        Receiver,
        error::{RecvError, TryRecvError},
    },
    watch,
};

use crate::{Event, KeyConflict};

/// Membership events as a `Stream`, which ends when membership does.
pub struct EventStream(Option<Receiving>);

/// This many events were dropped, because the stream was polled too late. Later ones follow.
// Complete: it is a count.
#[derive(Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("{0} events were missed; poll the stream more often")]
pub struct MissedEvents(pub u64);

rumormill_primitives::readable_debug!(MissedEvents);

type Item = Result<Event, MissedEvents>;

/// A call of `recv`, which returns its source, too.
type Receiving = Pin<Box<dyn Future<Output = (Option<Item>, EventSource)> + Send + Sync>>;

struct EventSource {
    events: Receiver<Event>,
    /// Closed when membership ends. The channel of the events stays open as long as its `Gossip`.
    membership: watch::Receiver<Option<KeyConflict>>,
}

impl EventStream {
    pub(super) fn new(
        events: Receiver<Event>,
        membership: watch::Receiver<Option<KeyConflict>>,
    ) -> Self {
        Self(Some(EventSource { events, membership }.receive()))
    }
}

impl Stream for EventStream {
    type Item = Item;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Item>> {
        let Some(receiving) = &mut self.0 else { return Poll::Ready(None) };
        let (item, source) = ready!(receiving.as_mut().poll(context));
        self.0 = item.is_some().then(|| source.receive());
        Poll::Ready(item)
    }
}

impl fmt::Debug for EventStream {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("EventStream")
    }
}

impl EventSource {
    fn receive(mut self) -> Receiving {
        Box::pin(async move { (self.recv().await, self) })
    }

    async fn recv(&mut self) -> Option<Item> {
        tokio::select! {
            biased;
            received = self.events.recv() => match received {
                Ok(event) => Some(Ok(event)),
                Err(RecvError::Lagged(missed)) => Some(Err(MissedEvents(missed))),
                Err(RecvError::Closed) => None,
            },
            // An event may have come just before the end.
            _ = self.membership.wait_for(|_| false) => match self.events.try_recv() {
                Ok(event) => Some(Ok(event)),
                Err(TryRecvError::Lagged(missed)) => Some(Err(MissedEvents(missed))),
                Err(TryRecvError::Closed | TryRecvError::Empty) => None,
            },
        }
    }
}
