//! Typed calls as a `tower::Service`, in both directions.

use std::{
    future::poll_fn,
    task::{Context, Poll},
    time::Duration,
};

use rumormill_transport_api::NodeId;
use tokio::time::Instant;
use tower_service::Service;

use crate::{
    call::PendingCall,
    caller::Caller,
    error::CallError,
    metadata::{Metadata, MetadataError},
    protocol::Protocol,
    protocols::Protocols,
    service_client::ServiceClient,
    time_limit::MAX_TIMEOUT,
    typed::Call,
};

/// The calls to one node, as a `tower::Service` of each type of [`Call`] and of [`CallRequest`].
#[derive(Clone, Debug)]
pub struct Client {
    protocols: Protocols,
    to: NodeId,
    timeout: Option<Duration>,
}

/// A [`Call`] with metadata and a deadline, as the request of a `tower::Service`. Layers can add to both.
///
/// ```
/// # use std::time::Duration;
/// # use rumormill_protocol::{Call, CallRequest, Caller};
/// # fn example(find: impl Call, caller: Caller) {
/// let request = CallRequest::new(find).inherit(caller).metadata("tenant", "acme").timeout(Duration::from_secs(2));
/// # }
/// ```
#[derive(Clone, Debug)]
#[must_use = "a request does nothing until a service is called with it"]
pub struct CallRequest<C> {
    /// The call itself.
    pub call: C,
    metadata: Result<Metadata, MetadataError>,
    inherited: Metadata,
    deadline: Option<Instant>,
}

impl<C: Call> CallRequest<C> {
    /// Returns a request without metadata, which has the timeout of its service.
    pub fn new(call: C) -> Self {
        Self { call, metadata: Ok(Metadata::new()), inherited: Metadata::new(), deadline: None }
    }

    /// Adds a pair to the metadata, as [`PendingCall::metadata`] does.
    pub fn metadata(mut self, key: &str, value: &str) -> Self {
        self.metadata = self.metadata.and_then(|mut own| own.insert(key, value).map(|()| own));
        self
    }

    /// Lets the call end this long from now, unless it has an earlier deadline. The time that it spends in
    /// layers counts, and its clones share the deadline.
    pub fn timeout(self, timeout: Duration) -> Self {
        self.until(Some(Instant::now() + timeout.min(MAX_TIMEOUT)))
    }

    /// Takes on the deadline and the metadata of a handler's call, as [`PendingCall::inherit`] does.
    pub fn inherit(self, caller: Caller) -> Self {
        Self { inherited: caller.metadata(), ..self.until(caller.deadline) }
    }

    fn until(self, deadline: Option<Instant>) -> Self {
        Self { deadline: self.deadline.into_iter().chain(deadline).min(), ..self }
    }

    fn send(self, make: impl FnOnce(C) -> PendingCall<C::Reply, C::Error>) -> Reply<C> {
        let mut pending = make(self.call);
        let call = &mut pending.call;
        call.limit.inherited = self.deadline;
        let merged = self.metadata.and_then(|mut own| {
            own.inherit(&call.metadata)?;
            own.inherit(&self.inherited)?;
            Ok(own)
        });
        match merged {
            Ok(metadata) => call.metadata = metadata,
            Err(error) => call.request = Err(error.into()),
        }
        pending.into_future()
    }
}

type Reply<C> = <PendingCall<<C as Call>::Reply, <C as Call>::Error> as IntoFuture>::IntoFuture;

impl Protocols {
    /// Returns a `tower::Service` that calls a node.
    pub fn client(&self, to: NodeId) -> Client {
        Client { protocols: self.clone(), to, timeout: None }
    }
}

impl Client {
    /// Sets how long each call may take at most. By default, a call without a deadline may take 10 s.
    #[must_use]
    pub fn timeout(mut self, timeout: Duration) -> Self {
        self.timeout = Some(timeout);
        self
    }
}

impl<C: Call> Service<C> for Client {
    type Response = C::Reply;
    type Error = CallError<C::Error>;
    type Future = Reply<C>;

    /// Is always ready, since each call waits for room itself.
    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Self::Error>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: C) -> Self::Future {
        self.call(CallRequest::new(request))
    }
}

impl<C: Call> Service<CallRequest<C>> for Client {
    type Response = C::Reply;
    type Error = CallError<C::Error>;
    type Future = Reply<C>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Self::Error>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: CallRequest<C>) -> Self::Future {
        request.send(|call| {
            let mut pending = self.protocols.call(self.to, call);
            pending.call.limit.timeout = self.timeout;
            pending
        })
    }
}

/// Each call is balanced and repeated as with [`ServiceClient::call`], within its default timeout of 10 s.
impl<C: Call> Service<C> for ServiceClient {
    type Response = C::Reply;
    type Error = CallError<C::Error>;
    type Future = Reply<C>;

    /// Is always ready, since each call waits for a member itself.
    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Self::Error>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: C) -> Self::Future {
        Self::call(self, request).into_future()
    }
}

impl<C: Call> Service<CallRequest<C>> for ServiceClient {
    type Response = C::Reply;
    type Error = CallError<C::Error>;
    type Future = Reply<C>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Self::Error>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: CallRequest<C>) -> Self::Future {
        request.send(|call| Self::call(self, call))
    }
}

impl Protocol {
    /// Returns the protocol of the calls of type `C`, which a clone of `service` handles.
    pub fn service<C, S>(service: S) -> Self
    where
        C: Call,
        S: Service<(Caller, C), Response = C::Reply, Error = C::Error, Future: Send>,
        S: Clone + Send + Sync + 'static,
    {
        Self::calls(service, |mut service: S, caller, request: C| async move {
            poll_fn(|cx| service.poll_ready(cx)).await?;
            service.call((caller, request)).await
        })
    }
}
