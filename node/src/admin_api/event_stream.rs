//! The event stream of one client, as the body of its response.

use std::{
    convert::Infallible,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
    time::SystemTime,
};

use bytes::Bytes;
use hyper::body::{Body, Frame};
use rumormill_gossip::{Subscription, TopicError};

use tokio::sync::{OwnedSemaphorePermit, watch};

use super::event_log::{EventLog, Position};
use crate::{
    Node,
    admin::{
        auth::Grant,
        counters::{AdminCounters, GaugeGuard, add},
        response::line,
    },
    json::{End, Event, EventKind, Snapshot},
};

/// A response body without an end, with one event a line. Events for which the client has no room
/// yet wait in the log. When the log drops events before the client has taken them, a line says so.
pub(super) struct EventStream {
    next: Pin<Box<dyn Future<Output = (Option<Event>, StreamState)> + Send>>,
    is_over: bool,
}

/// The source of an event stream.
pub(super) struct StreamState {
    /// The first line.
    pub(super) head: Option<Snapshot>,
    /// The events of the node. Its sender is dropped when the stream has to end.
    pub(super) log: watch::Receiver<EventLog>,
    pub(super) position: Position,
    /// The bytes of a payload that the client wants.
    pub(super) max_payload: usize,
    /// The stream ends when this is revoked.
    pub(super) grant: Grant,
    /// The topic whose messages the client wants in place of the events of the log.
    pub(super) topic: Option<FollowedTopic>,
    pub(super) counters: Arc<AdminCounters>,
    pub(super) _permits: (OwnedSemaphorePermit, GaugeGuard),
    pub(super) is_over: bool,
}

/// The topic that an event stream follows.
pub(super) struct FollowedTopic {
    name: String,
    subscription: Subscription,
}

impl FollowedTopic {
    pub(super) fn new(node: &Node, name: String) -> Result<Self, TopicError> {
        let subscription = node.topic(&name)?.subscribe();
        Ok(Self { name, subscription })
    }

    /// Waits for the next event. Returns `None` once membership has ended.
    async fn next(&mut self, max_payload: usize) -> Option<EventKind> {
        let event = self.subscription.recv().await?;
        Some(EventKind::of_topic(&self.name, &event, max_payload))
    }
}

impl EventStream {
    pub(super) fn new(state: StreamState) -> Self {
        Self { next: Box::pin(state.next()), is_over: false }
    }
}

impl Body for EventStream {
    type Data = Bytes;
    type Error = Infallible;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Infallible>>> {
        if self.is_over {
            return Poll::Ready(None);
        }
        let Poll::Ready((value, state)) = self.next.as_mut().poll(context) else {
            return Poll::Pending;
        };
        let Some(value) = value else {
            self.is_over = true;
            return Poll::Ready(None);
        };
        self.next = Box::pin(state.next());
        Poll::Ready(Some(Ok(Frame::data(line(&value).into()))))
    }
}

impl StreamState {
    /// Waits for the next line. Returns it with the state for the line after it.
    async fn next(mut self) -> (Option<Event>, Self) {
        if self.is_over {
            return (None, self);
        }
        let next = match self.head.take() {
            Some(head) => Ok(now(EventKind::Node(head))),
            None => self.next_event().await,
        };
        self.is_over = next.is_err();
        let end = |reason: &str| now(EventKind::End(End { reason: reason.into() }));
        (Some(next.unwrap_or_else(end)), self)
    }

    /// Waits for the next event. Returns why there is none, once the token was replaced, or the log has
    /// ended and all events were taken.
    async fn next_event(&mut self) -> Result<Event, &'static str> {
        if let Some(topic) = &mut self.topic {
            return tokio::select! {
                biased;
                () = self.grant.revoked() => Err(TOKEN_REPLACED),
                event = topic.next(self.max_payload) => event.map(now).ok_or(NODE_LEFT),
            };
        }
        let position = self.position;
        let event = tokio::select! {
            biased;
            () = self.grant.revoked() => return Err(TOKEN_REPLACED),
            log = self.log.wait_for(|log| log.end() != position) => {
                log.ok().and_then(|log| log.take(&mut self.position)).ok_or(NODE_LEFT)?
            }
        };
        add(&self.counters.missed, event.missed().unwrap_or_default());
        Ok(event.json(self.max_payload))
    }
}

fn now(kind: EventKind) -> Event {
    Event { kind, at: SystemTime::now().into() }
}

const NODE_LEFT: &str = "the node has left";
const TOKEN_REPLACED: &str = "the token was replaced";
