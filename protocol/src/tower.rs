//! Typed calls as a `tower::Service`, in both directions.

use std::{
    future::poll_fn,
    task::{Context, Poll},
    time::Duration,
};

use rumormill_transport_api::NodeId;
use tower_service::Service;

use crate::{
    call::PendingCall, caller::Caller, error::CallError, protocol::Protocol, protocols::Protocols,
    service_client::ServiceClient, time_limit::DEFAULT_TIMEOUT, typed::Call,
};

/// The calls to one node, as a `tower::Service` of each type of [`Call`].
#[derive(Clone, Debug)]
pub struct Client {
    protocols: Protocols,
    to: NodeId,
    timeout: Duration,
}

impl Protocols {
    /// Returns a `tower::Service` that calls a node.
    pub fn client(&self, to: NodeId) -> Client {
        Client { protocols: self.clone(), to, timeout: DEFAULT_TIMEOUT }
    }
}

impl Client {
    /// Sets how long each call may take; 10 s by default.
    #[must_use]
    pub fn timeout(mut self, timeout: Duration) -> Self {
        self.timeout = timeout;
        self
    }
}

impl<C: Call> Service<C> for Client {
    type Response = C::Reply;
    type Error = CallError<C::Error>;
    type Future = <PendingCall<C::Reply, C::Error> as IntoFuture>::IntoFuture;

    /// Is always ready, since each call waits for room itself.
    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Self::Error>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: C) -> Self::Future {
        self.protocols.call(self.to, request).timeout(self.timeout).into_future()
    }
}

/// Each call is balanced and repeated as with [`ServiceClient::call`], within its default timeout of 10 s.
impl<C: Call> Service<C> for ServiceClient {
    type Response = C::Reply;
    type Error = CallError<C::Error>;
    type Future = <PendingCall<C::Reply, C::Error> as IntoFuture>::IntoFuture;

    /// Is always ready, since each call waits for a member itself.
    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Self::Error>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: C) -> Self::Future {
        Self::call(self, request).into_future()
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
