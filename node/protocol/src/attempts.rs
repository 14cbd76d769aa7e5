//! A call whose attempts a layer above the protocols directs.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use rumormill_codec::LimitedCodec;
use rumormill_compression::Compression;
use rumormill_transport_api::NodeId;
use serde::{Serialize, de::DeserializeOwned};
use tokio::time::Instant;

use crate::{
    call::EncodedCall,
    caller::Caller,
    error::{CallError, Error, Failure},
    items::{Items, PendingItems, StreamCall},
    protocols::{Protocols, internals::ProtocolsInternals},
    service_client::Queueing,
    wire::{Request, RequestKind},
};

/// A call that may be sent to several nodes in turn. It has one deadline and one set of metadata, and the metrics
/// count it once.
pub struct Attempts {
    call: EncodedCall<Bytes, Bytes>,
    /// Where the body begins in the request.
    body_start: usize,
}

impl ProtocolsInternals<'_> {
    /// Prepares a call of the protocol `name`. Its body is what `put_prefix` appends, and then the encoded request.
    pub fn attempts(
        &self,
        name: String,
        put_prefix: impl FnOnce(&mut Vec<u8>),
        request: &(impl Serialize + DeserializeOwned),
        codec: LimitedCodec,
        compression: Compression,
    ) -> Attempts {
        let mut bytes = Request::head(RequestKind::Call, name.as_bytes(), USUAL_BODY_LEN);
        let body_start = bytes.len();
        put_prefix(&mut bytes);
        let encoded = codec.encode(request, bytes);
        let request = encoded.map_err(Failure::of_unencodable_request);
        let mut call = EncodedCall::new(Arc::clone(&self.0), name.into(), request, (Ok, Ok));
        call.compression = compression;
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
    /// Returns the name of the protocol.
    pub fn name(&self) -> &str {
        &self.call.name
    }

    /// Sets the time for all attempts together.
    pub fn set_timeout(&mut self, timeout: Duration) {
        self.call.limit.timeout = Some(timeout);
    }

    /// Adds metadata to each attempt.
    pub fn add_metadata(&mut self, key: &str, value: &str) {
        self.call.add_metadata(key, value);
    }

    /// Passes the deadline and the metadata of a caller on.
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
        self.call.attempt(to, Queueing::Allowed, self.request(first_byte), deadline)
    }

    /// Makes one attempt as a call for a stream of items, and returns those with the head that precedes them.
    pub async fn open<C: StreamCall>(
        &self,
        to: NodeId,
        first_byte: u8,
        deadline: Instant,
    ) -> Result<(Bytes, Items<C::Item, C::Error>), Error> {
        let mut open = Protocols(self.call.dispatcher.clone()).open(to, self.name());
        open.metadata = Ok(self.call.metadata.clone());
        open.limit.inherited = Some(deadline);
        let body = self.request(first_byte).map(|mut request| request.split_off(self.body_start));
        PendingItems::new(open, body, (Ok, Ok)).routed::<C>().await
    }

    fn request(&self, first_byte: u8) -> Result<Vec<u8>, Failure> {
        let mut request = self.call.request.clone()?;
        request[self.body_start] = first_byte;
        Ok(request)
    }
}

/// Most requests fit in so many bytes, and need no second allocation.
const USUAL_BODY_LEN: usize = 128;
