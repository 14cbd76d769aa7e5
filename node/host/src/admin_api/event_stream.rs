//! The event stream of one client, as the body of its response.

use std::{
    convert::Infallible,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, ready},
    time::{Duration, SystemTime},
};

use bytes::Bytes;
use http_body_util::BodyExt;
use hyper::{
    Response,
    body::{Body, Frame},
};
use rumormill_gossip::{Subscription, TopicError};

use tokio::{
    sync::watch,
    time::{Instant, Sleep, sleep_until},
};

use super::{
    call_results::QueryResults,
    event_log::{EventLog, Position},
    handler::Request,
    limit::RequestPermit,
    member_watch::MemberWatch,
    served::Server,
};
use crate::{
    admin::{
        auth::Grant,
        counters::{AdminCounters, GaugeGuard, add},
        response::{self, line, stream_response},
    },
    json::{End, Event, EventKind, Snapshot},
    node::Node,
};

/// A response body without an end, with one event a line. Events for which the client has no room
/// yet wait in the log. When the log drops events before the client has taken them, a line says so.
struct EventStream {
    next: Pin<Box<dyn Future<Output = (Event, StreamState)> + Send>>,
    heartbeat: Pin<Box<Sleep>>,
    /// The heartbeats since the last line.
    spaces: usize,
    max_spaces: usize,
    /// What ends a long line of them. Clients of `/watch` take each line for a list, so there it is the last one.
    filler: EventKind,
    is_over: bool,
}

/// The source of an event stream.
pub(super) struct StreamState {
    /// The first line.
    pub(super) head: Option<Snapshot>,
    /// The bytes of a payload that the client wants.
    pub(super) max_payload: usize,
    feed: Feed,
    /// The events of the node. Its sender is dropped when the stream has to end.
    log: watch::Receiver<EventLog>,
    /// The stream ends when this is revoked.
    grant: Grant,
    counters: Arc<AdminCounters>,
    _permits: (RequestPermit, GaugeGuard),
}

/// What a stream has after its head.
pub(super) enum Feed {
    Calls(Server),
    Log(Position),
    Members(Box<MemberWatch>),
    Results(Box<QueryResults>),
    Topic(FollowedTopic),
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
            ready!(self.heartbeat.as_mut().poll(context));
            return Poll::Ready(Some(Ok(self.encode(None))));
        };
        self.is_over = matches!(value.kind, EventKind::End(_));
        self.next = Box::pin(state.next());
        Poll::Ready(Some(Ok(self.encode(Some(value)))))
    }
}

impl EventStream {
    fn new(
        next: impl Future<Output = (Event, StreamState)> + Send + 'static,
        max_spaces: usize,
    ) -> Self {
        Self {
            next: Box::pin(next),
            heartbeat: Box::pin(sleep_until(Instant::now() + HEARTBEAT_INTERVAL)),
            spaces: 0,
            max_spaces,
            filler: EventKind::Heartbeat,
            is_over: false,
        }
    }

    /// Returns the line of an event, or else a heartbeat. Readers of JSON do not notice a space before a line.
    fn encode(&mut self, event: Option<Event>) -> Frame<Bytes> {
        self.heartbeat.as_mut().reset(Instant::now() + HEARTBEAT_INTERVAL);
        if event.is_none() && self.spaces < self.max_spaces {
            self.spaces += 1;
            return Frame::data(Bytes::from_static(b" "));
        }
        self.spaces = 0;
        let event = event.unwrap_or_else(|| now(self.filler.clone()));
        let frame = Frame::data(line(&event).into());
        if matches!(event.kind, EventKind::Members(_)) {
            self.filler = event.kind;
        }
        frame
    }
}

impl StreamState {
    /// Returns a stream without a head, which has whole payloads.
    pub(super) fn new(request: &Request<'_>, feed: Feed, permit: RequestPermit) -> Self {
        let counters = request.handler.counters.clone();
        Self {
            head: None,
            max_payload: usize::MAX,
            feed,
            log: request.handler.log.clone(),
            grant: request.grant.clone(),
            _permits: (permit, counters.stream()),
            counters,
        }
    }

    pub(super) fn into_response(self) -> Response<response::Body> {
        // Python's `http.client` yields the spaces of a broken stream as a last line, which would end a worker.
        let max_spaces = if matches!(self.feed, Feed::Calls(_)) { 0 } else { MAX_SPACES };
        stream_response(EventStream::new(self.next(), max_spaces).boxed_unsync())
    }

    /// Waits for the next line. Returns it with the state for the line after it.
    async fn next(mut self) -> (Event, Self) {
        let next = match self.head.take() {
            Some(head) => Ok(now(EventKind::Node(head))),
            None => self.next_event().await,
        };
        let end = |reason: &str| now(EventKind::End(End { reason: reason.into() }));
        (next.unwrap_or_else(end), self)
    }

    /// Waits for the next event. Returns why there is none, once the token was replaced or the feed has ended.
    async fn next_event(&mut self) -> Result<Event, &'static str> {
        let Self { feed, log, grant, counters, max_payload, .. } = self;
        let next = async {
            let kind = match feed {
                Feed::Calls(server) => {
                    let call = server.next().await.map(EventKind::Call);
                    call.ok_or_else(|| if server.is_stopped() { STOPPED } else { End::NODE_LEFT })
                }
                Feed::Log(position) => {
                    let log = log.wait_for(|log| log.end() != *position).await;
                    let event =
                        log.ok().and_then(|log| log.take(position)).ok_or(End::NODE_LEFT)?;
                    add(&counters.missed, event.missed().unwrap_or_default());
                    return Ok(event.json(*max_payload));
                }
                Feed::Members(watch) => tokio::select! {
                    biased;
                    _ = log.wait_for(|_| false) => Err(End::NODE_LEFT),
                    list = watch.next() => list.map(EventKind::Members).ok_or(End::NODE_LEFT),
                },
                Feed::Results(results) => {
                    results.next().await.map(EventKind::Result).ok_or(End::QUERY_COMPLETE)
                }
                Feed::Topic(topic) => topic.next(*max_payload).await.ok_or(End::NODE_LEFT),
            };
            kind.map(now)
        };
        tokio::select! {
            biased;
            () = grant.revoked() => Err(TOKEN_REPLACED),
            event = next => event,
        }
    }
}

fn now(kind: EventKind) -> Event {
    Event { kind, at: SystemTime::now().into() }
}

/// Among the usual clients and proxies, httpx has the shortest default timeout for a read: 5 s.
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(2);
/// The heartbeats in one line, which last nine hours. The readers of Go and asyncio fail at a line of 64 KiB.
const MAX_SPACES: usize = 16 << 10;
const STOPPED: &str = "the protocol is served no longer";
const TOKEN_REPLACED: &str = "the token was replaced";

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn heartbeats_make_no_endless_line() {
        let mut stream = EventStream::new(std::future::pending(), MAX_SPACES);
        for filler in [EventKind::Heartbeat, EventKind::Members(Default::default())] {
            stream.encode(Some(now(filler.clone())));
            let mut line = Vec::new();
            while !line.ends_with(b"\n") && line.len() < 64 << 10 {
                line.extend(stream.encode(None).into_data().unwrap());
            }
            assert_eq!(serde_json::from_slice::<Event>(&line).unwrap().kind, filler);
        }
    }
}
