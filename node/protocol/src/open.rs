//! Opening a stream.
//!
//! Over datagrams the request or its reply may be lost, so the request is repeated. All attempts are one
//! request with one id, and only the start of the peer for which the first one has left gets the others.
//!
//! An opener that knows its whole request may send it right behind the open, which saves a round trip. That is
//! ordinary data of the stream: it is limited by the windows, and sent again if the peer could not place it.

use std::{convert::Infallible, future::pending, mem::DropGuard, pin::Pin, time::Duration};

use bytes::Bytes;
use rumormill_endpoint::{
    RequestError, SendError,
    named::{NamedKind, NamedSender, OpenRequest},
};
use rumormill_transport_api::NodeId;
use tokio::time::{Instant, timeout_at};

use crate::{
    call::{explain, local},
    caller::Caller,
    error::{CallError, Error, ErrorKind, Failure},
    handlers::Origin,
    link::Link,
    metadata::{Metadata, MetadataError},
    protocols::Protocols,
    send_queue::time_left,
    service_client::Destination,
    stream::{
        Stream,
        driver::{Driver, Opening},
    },
    time_limit::TimeLimit,
    wire::{Request, RequestKind, Status},
};

/// A stream that is opened when this is awaited. Dropping the future resets it.
#[derive(Debug)]
#[must_use = "a stream is opened when this is awaited"]
pub struct PendingOpen {
    pub(crate) protocols: Protocols,
    pub(crate) to: Destination,
    pub(crate) name: Box<str>,
    pub(crate) metadata: Result<Metadata, MetadataError>,
    pub(crate) limit: TimeLimit,
    /// Whether a leave of this node waits for the stream. It does not wait for the items of its own calls.
    pub(crate) delays_leave: bool,
}

impl PendingOpen {
    /// Sets how long opening may take; 10 s by default. The stream itself has no deadline.
    pub fn timeout(mut self, timeout: Duration) -> Self {
        self.limit.timeout = Some(timeout);
        self
    }

    /// Adds a pair to the metadata, as [`PendingCall::metadata`](crate::PendingCall::metadata) does.
    pub fn metadata(mut self, key: &str, value: &str) -> Self {
        self.metadata =
            self.metadata.and_then(|mut metadata| metadata.insert(key, value).map(|()| metadata));
        self
    }

    /// Takes on the deadline and the metadata of a handler's call, as
    /// [`PendingCall::inherit`](crate::PendingCall::inherit) does. The deadline applies to the opening.
    pub fn inherit(mut self, caller: Caller) -> Self {
        self.limit.inherited = caller.deadline;
        self.metadata =
            self.metadata.and_then(|mut own| own.inherit(&caller.metadata()).map(|()| own));
        self
    }

    /// Opens a stream whose outgoing direction is `request`, and begins to send that without waiting for the reply.
    /// Returns the rest of it, which the caller has to write before it shuts the stream down.
    #[doc(hidden)]
    pub async fn with_request<'a>(&self, request: &'a [u8]) -> Result<(Stream, &'a [u8]), Error> {
        let stream = self.open(Some(request)).await?;
        let written = stream.driver.written() as usize;
        Ok((stream, &request[written..]))
    }

    /// Opens the stream at its node, or at a member of its service.
    async fn open(&self, early: Option<&[u8]>) -> Result<Stream, Error> {
        let timer = self.protocols.0.called.start(&self.name);
        let opened = self.open_at_destination(early, self.limit.deadline()).await;
        timer
            .stop(opened.map_err(CallError::Other))
            .map_err(|CallError::<Infallible>::Other(error)| error)
    }

    async fn open_at_destination(
        &self,
        early: Option<&[u8]>,
        deadline: Instant,
    ) -> Result<Stream, Error> {
        let open_at = |to, early| async move {
            self.open_at(to, early, deadline).await.map_err(|failure| self.fail(to, failure))
        };
        match &self.to {
            Destination::Node(to) => open_at(*to, early).await,
            // No member could take it, so it fails at once, and spends no retry.
            Destination::Service(_) if self.metadata.is_err() => {
                open_at(self.protocols.0.node, None).await
            }
            Destination::Service(selection) => {
                // Streams have no queue. Nothing is sent early: a silent member that has the request may have run
                // its handler, so no other member could take over.
                let attempt = |to, _| async move { Ok(open_at(to, None).await?) };
                let opened = selection.run(&self.name, deadline, attempt).await;
                opened.map_err(|CallError::<Infallible>::Other(error)| error)
            }
        }
    }

    /// Counts a failure, and returns its error.
    pub(crate) fn fail(&self, to: NodeId, failure: Failure) -> Error {
        self.protocols.0.count_error(failure.kind);
        failure.at(to, &self.name)
    }

    async fn open_at(
        &self,
        to: NodeId,
        early: Option<&[u8]>,
        deadline: Instant,
    ) -> Result<Stream, Failure> {
        let dispatcher = &*self.protocols.0;
        let metadata = self.metadata.as_ref().map_err(Clone::clone)?;
        let link = dispatcher.link_for_request(to, &self.name)?;
        // Added before the request, since the other side may write before its reply arrives.
        let id = dispatcher.next_id();
        let driver = dispatcher
            .streams
            .add(to, id, link.clone(), Opening::Accepted)
            .ok_or(ErrorKind::Busy)?;
        // Removes and resets the stream unless it is opened.
        let unopened = DropGuard::new((), |()| {
            driver.give_up_unacked();
            dispatcher.streams.remove(to, driver.id());
        });
        let early = early.filter(|bytes| dispatcher.streams.may_send_early(to, bytes.len()));
        let tracked = self.delays_leave.then(|| dispatcher.track_stream(&self.name)).flatten();
        let mut request = Request::head(RequestKind::Open, self.name.as_bytes(), 8);
        request.extend_from_slice(&(id ^ 1).to_be_bytes());
        let request = Request::with_metadata(&request, metadata);
        let replied = match &link {
            Link::Local(..) => local(dispatcher, &link, request, deadline).await.map(|it| (it, 0)),
            Link::Remote(sender) => remote(sender, &driver, request, early, deadline).await,
        };
        let ((status, body), session) = replied.map_err(|kind| explain(dispatcher, to, kind))?;
        if status != Status::Ok {
            dispatcher.streams.on_refused_by(to);
            return Err(Failure::of_reply(status, &body));
        }
        DropGuard::dismiss(unopened);
        let peer = Origin { session, node: to };
        Ok(Stream::start(dispatcher, peer, driver, &self.name, Metadata::new(), None, tracked))
    }
}

impl IntoFuture for PendingOpen {
    type Output = Result<Stream, Error>;
    type IntoFuture = Pin<Box<dyn Future<Output = Self::Output> + Send>>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(async move { self.open(None).await })
    }
}

/// Sends a request until it has a reply. Returns its status and body, and the session that has sent it.
async fn remote(
    sender: &NamedSender,
    driver: &Driver,
    mut request: Vec<u8>,
    early: Option<&[u8]>,
    deadline: Instant,
) -> Result<((Status, Bytes), u64), ErrorKind> {
    let mut open = sender.open_request();
    Request::stamp(&mut request, open.id(), time_left(deadline)?);
    let request = Bytes::from(request);
    let attempts = async {
        queue(sender, &request).await?;
        tokio::select! {
            biased;
            reply = repeat(sender, &mut open, driver, &request) => reply,
            never = send_early(sender, driver, early) => match never {},
        }
    };
    let Ok(reply) = timeout_at(deadline, attempts).await else {
        return Err(if open.withdraw() { ErrorKind::Timeout } else { ErrorKind::NotSent });
    };
    let reply = reply?;
    open.withdraw();
    Ok((reply, open.session().ok_or(ErrorKind::Lost)?))
}

async fn queue(sender: &NamedSender, request: &Bytes) -> Result<(), ErrorKind> {
    loop {
        sender.wait_for_room(request.len()).await.map_err(ErrorKind::of_send)?;
        match sender.try_send(NamedKind::Request, request.clone()) {
            Err(SendError::Full) => (),
            sent => return sent.map_err(ErrorKind::of_send),
        }
    }
}

async fn send_early(sender: &NamedSender, driver: &Driver, early: Option<&[u8]>) -> Infallible {
    // Without a conn, the data would stay queued after its open is withdrawn.
    // Datagrams could overtake the open, and only a probe would find that they were dropped.
    if let Some(bytes) = early
        && sender.status().is_some_and(|status| !status.has_datagrams)
    {
        driver.send_early(bytes).await;
    }
    pending().await
}

async fn repeat(
    sender: &NamedSender,
    open: &mut OpenRequest<'_>,
    driver: &Driver,
    request: &Bytes,
) -> Result<(Status, Bytes), ErrorKind> {
    let mut wait = RETRY_TIMEOUT;
    let mut until = Instant::now() + wait;
    loop {
        match timeout_at(until, open.reply()).await {
            Ok(Ok(reply)) => return Status::decode(reply).ok_or(ErrorKind::InvalidReply),
            Ok(Err(RequestError::Lost | RequestError::ReplyDropped)) if open.bind() => (),
            Ok(Err(failure)) => return Err(ErrorKind::of_request(failure)),
            // The reply is lost, and the peer may forget the stream before it gets a repetition.
            Err(_) if driver.is_accepted() => return Ok((Status::Ok, Bytes::new())),
            Err(_) => {
                if open.bind() {
                    sender.send_or_drop(NamedKind::Request, request.clone());
                }
                wait += RETRY_TIMEOUT;
                until = Instant::now() + wait;
            }
        }
    }
}

/// How long the first request of an open may take before it is repeated. Each later one gets as much more.
const RETRY_TIMEOUT: Duration = Duration::from_millis(500);
