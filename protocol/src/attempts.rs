//! A call whose attempts a layer above the protocols directs.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use rumormill_transport_api::NodeId;
use tokio::time::Instant;

use crate::{
    call::EncodedCall,
    caller::Caller,
    error::{CallError, Failure},
    protocols::Protocols,
    service_client::Queueing,
    typed::Call,
    wire::{Request, RequestKind},
};

/// A call that may be sent to several nodes in turn. It has one deadline and one set of metadata, and the metrics
/// count it once.
#[doc(hidden)]
pub struct Attempts {
    call: EncodedCall<Bytes, Bytes>,
    /// Where the body begins in the request.
    body_start: usize,
}

#[doc(hidden)]
impl Protocols {
    /// Prepares a call of the protocol `name`. Its body is what `put_prefix` appends, and then the encoded request.
    pub fn attempts<C: Call>(
        &self,
        name: String,
        put_prefix: impl FnOnce(&mut Vec<u8>),
        request: &C,
    ) -> Attempts {
        let mut bytes = Request::head(RequestKind::Call, name.as_bytes(), USUAL_BODY_LEN);
        let body_start = bytes.len();
        put_prefix(&mut bytes);
        let encoded = C::CODEC.with_max_depth(C::MAX_CODEC_DEPTH).encode(request, bytes);
        let request = encoded.map_err(Failure::of_unencodable_request);
        let mut call = EncodedCall::new(Arc::clone(&self.0), name.into(), request, (Ok, Ok));
        call.compression = C::COMPRESSION;
        Attempts { call, body_start }
    }

    /// Whether this node serves a protocol of calls with this name.
    pub fn serves(&self, name: &str) -> bool {
        self.0.service(name).is_some()
    }

    /// Whether anything has arrived from a peer after this time.
    pub fn has_heard(&self, peer: NodeId, since: Instant) -> bool {
        let ago = || self.0.endpoint.upgrade()?.peer_status(peer)?.last_heard;
        ago().is_some_and(|ago| ago < since.elapsed())
    }
}

impl Attempts {
    pub fn name(&self) -> &str {
        &self.call.name
    }

    pub fn set_timeout(&mut self, timeout: Duration) {
        self.call.limit.timeout = Some(timeout);
    }

    pub fn add_metadata(&mut self, key: &str, value: &str) {
        self.call.add_metadata(key, value);
    }

    pub fn inherit(&mut self, caller: Caller) {
        self.call.inherit(caller);
    }

    /// Returns the deadline of a call that begins now.
    pub fn deadline(&self) -> Instant {
        self.call.limit.deadline()
    }

    /// Awaits `attempts`, and counts its result as that of this call. An invalid request fails at once instead.
    pub async fn count<T, E>(
        &self,
        attempts: impl Future<Output = Result<T, CallError<E>>>,
    ) -> Result<T, CallError<E>> {
        let EncodedCall { dispatcher, name, request, .. } = &self.call;
        let timer = dispatcher.called.start(name);
        if let Err(failure) = request {
            return timer.stop(Err(failure.clone().at(dispatcher.node, name).into()));
        }
        timer.stop(attempts.await)
    }

    /// Makes one attempt, whose body begins with `first_byte` in place of the prefix's first byte.
    pub fn send(
        &self,
        to: NodeId,
        first_byte: u8,
        deadline: Instant,
    ) -> impl Future<Output = Result<Bytes, CallError>> {
        let mut request = self.call.request.clone();
        if let Ok(request) = &mut request {
            request[self.body_start] = first_byte;
        }
        self.call.attempt(to, Queueing::Allowed, request, deadline)
    }
}

/// Most requests fit in so many bytes, and need no second allocation.
const USUAL_BODY_LEN: usize = 128;
