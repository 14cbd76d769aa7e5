//! Calls the holder of a key, and follows the key when it moves.

use std::{fmt, marker::PhantomData, pin::pin, sync::Arc, time::Duration};

use bytes::Bytes;
use rumormill_endpoint::Retry;
use rumormill_primitives::task::Boxed;
use rumormill_protocol::{
    Attempts, Call, CallError, Caller, Compression, Error, ErrorKind, Items, LimitedCodec,
    Protocols, StreamCall,
};
use rumormill_state::{Owners, Placement, Selector};
use rumormill_transport_api::{NodeId, excerpt};
use serde::{Serialize, de::DeserializeOwned};
use tokio::time::{Instant, sleep_until};
use tracing::debug;

use crate::{
    error::ShardsError,
    holder::tag,
    leave::serve_confirmations,
    waits::{doubling, retry_at},
    wire::{CallHead, Status},
};

/// Calls the keys of [`Shards`](crate::Shards), and holds none. `shard_client` of a node or a client returns it.
///
/// It is cheap to clone and does not keep its node running.
#[derive(Clone)]
pub struct ShardClient(Arc<Inner>);

struct Inner {
    name: Box<str>,
    tag: String,
    own: NodeId,
    protocols: Protocols,
    owners: Owners,
}

/// A call to a key, which is made when it is awaited.
///
/// # Cancel safety
/// If the future is dropped, the handler may or may not run.
#[must_use = "a call is made when it is awaited"]
pub struct ShardCall<C> {
    client: ShardClient,
    key: Box<str>,
    attempts: Attempts,
    call: PhantomData<fn() -> C>,
}

/// A stream from a key, which is opened when this is awaited. Dropping the future cancels it.
#[must_use = "a stream is opened when this is awaited"]
pub struct ShardStreamCall<C>(ShardCall<C>);

/// The result of a call that has reached its end.
type Outcome<C> = Result<<C as Call>::Reply, CallError<<C as Call>::Error>>;

/// Why an attempt has not got the result of a handler.
enum Miss {
    NotHere(Option<NodeId>),
    /// Another attempt follows. No handler has run, or the call is idempotent.
    Gone(Error),
    /// The call ends with this error.
    Failed(Error),
}

impl ShardClient {
    /// Returns a client of the node `own`. `follow` returns the owners of a placement.
    #[doc(hidden)]
    pub fn new(
        own: NodeId,
        protocols: Protocols,
        placement: Placement,
        follow: impl FnOnce(Placement) -> Owners,
    ) -> Result<Self, ShardsError> {
        let name: Box<str> = placement.name().into();
        let selector = selector(&placement)?;
        let owners = follow(placement.among(selector));
        serve_confirmations(&protocols, &owners);
        Ok(Self(Arc::new(Inner { tag: tag(&name), name, own, protocols, owners })))
    }

    /// Calls the handler of a key at the member that holds it.
    ///
    /// The call follows a key that has moved, and waits while it moves, within its deadline. That is safe for any
    /// request, since no handler has run. A call whose holder has failed meanwhile is repeated only if its type is
    /// idempotent. If the key cannot be loaded, the call fails with [`Unavailable`](ErrorKind::Unavailable), and if it
    /// cannot be saved, with [`NotSaved`](ErrorKind::NotSaved).
    pub fn call<C: Call>(&self, key: impl AsRef<str>, request: C) -> ShardCall<C> {
        let codec = C::CODEC.with_max_depth(C::MAX_CODEC_DEPTH);
        self.prepare(C::NAME, key.as_ref(), &request, codec, C::COMPRESSION)
    }

    /// Opens a stream of items from a key, at the member that holds it.
    ///
    /// The opening follows the key as a call does, and is repeated if the holder fails meanwhile. When the key moves, is
    /// removed or has to be loaded again, the stream ends with [`Moved`](ErrorKind::Moved). That also happens if its
    /// holder crashes.
    pub fn call_stream<C: StreamCall>(
        &self,
        key: impl AsRef<str>,
        request: C,
    ) -> ShardStreamCall<C> {
        let codec = C::CODEC.with_max_depth(C::MAX_CODEC_DEPTH);
        ShardStreamCall(self.prepare(C::NAME, key.as_ref(), &request, codec, Compression::Off))
    }

    fn prepare<C: Serialize + DeserializeOwned>(
        &self,
        name: &str,
        key: &str,
        request: &C,
        codec: LimitedCodec,
        compression: Compression,
    ) -> ShardCall<C> {
        let head = CallHead { is_lost: false, key };
        let name = protocol_name(name, &self.0.name);
        let put_head = |bytes: &mut _| head.put(bytes);
        let attempts =
            self.0.protocols.internals().attempts(name, put_head, request, codec, compression);
        ShardCall { client: self.clone(), key: key.into(), attempts, call: PhantomData }
    }

    pub(crate) fn owners(&self) -> &Owners {
        &self.0.owners
    }
}

impl<C> ShardCall<C> {
    /// Sets how long the call may take with all its attempts; 10 s by default, and a day at most.
    pub fn timeout(mut self, timeout: Duration) -> Self {
        self.attempts.set_timeout(timeout);
        self
    }

    /// Adds a pair to the metadata, as [`PendingCall::metadata`](rumormill_protocol::PendingCall::metadata) does.
    pub fn metadata(mut self, key: &str, value: &str) -> Self {
        self.attempts.add_metadata(key, value);
        self
    }

    /// Makes this call on behalf of the one that a handler serves, as
    /// [`PendingCall::inherit`](rumormill_protocol::PendingCall::inherit) does.
    pub fn inherit(mut self, caller: Caller) -> Self {
        self.attempts.inherit(caller);
        self
    }

    /// Makes attempts until one has reached the holder. Each gets its member, and whether hints have led nowhere.
    async fn follow_key<T, E, A>(
        &self,
        deadline: Instant,
        attempt: impl Fn(NodeId, bool) -> A,
    ) -> Result<T, E>
    where
        A: Future<Output = Result<Result<T, E>, Miss>>,
        E: From<Error>,
    {
        let client = &*self.client.0;
        let name = self.attempts.name();
        let own_error = |kind, reason: &str| Error::with_reason(kind, client.own, name, reason);
        let mut last_error: Option<Error> = None;
        let mut is_lost = false;
        let mut failures = 0;
        loop {
            let owner = client.owners.current().owner(&*self.key);
            // A draining holder still has the key, or knows where it is. The new owner may have died unnoticed, and a
            // call to it would then fail as if it had run. But an owner that has been heard since goes first, because
            // a drained host may be switched off.
            let is_alive = |since| {
                owner.is_some_and(|it| {
                    it == client.own || client.protocols.internals().has_heard(it, since)
                })
            };
            let former = client.owners.draining_owner(&self.key, &client.tag);
            let former = former.filter(|(_, since)| !is_lost && !is_alive(*since));
            let mut next = former.map(|(former, _)| former).or(owner);
            let mut tried = Vec::new();
            // A call to a failed member would wait for its dial, even after the key has got another owner. And one
            // without the tag is about to end or has restarted, so a call to it could fail as if it had run.
            while let Some(to) = next.take().filter(|to| client.owners.has_tag(*to, &client.tag)) {
                match attempt(to, is_lost).await {
                    Ok(outcome) => return outcome,
                    Err(Miss::NotHere(hint)) => {
                        tried.push(to);
                        next = hint.filter(|hint| !tried.contains(hint) && tried.len() < MAX_HOPS);
                        // The owner has to ask the members if its hint leads back to it.
                        is_lost |= hint.is_some() && next.is_none();
                    }
                    Err(Miss::Gone(error)) => {
                        debug!(%error, "a member has not served a call to a key");
                        is_lost = true;
                        // The caller has to learn if any attempt may have run.
                        last_error = last_error.filter(Error::may_have_run).or(Some(error));
                    }
                    Err(Miss::Failed(error)) => return Err(after(last_error, error).into()),
                }
            }
            if client.owners.has_ended() {
                return Err(own_error(ErrorKind::Closed, &ErrorKind::Closed.to_string()).into());
            }
            failures += 1;
            let next_attempt = retry_at(RETRY, failures);
            if next_attempt >= deadline {
                let not_joined = client.protocols.internals().why_not_joined();
                let reason = if owner.is_some() { NO_HOLDER } else { NO_OWNER };
                let reason = not_joined.as_deref().unwrap_or(reason);
                return Err(last_error
                    .unwrap_or_else(|| own_error(ErrorKind::NoMember, reason))
                    .into());
            }
            sleep_until(next_attempt).await;
        }
    }
}

impl<C> ShardStreamCall<C> {
    /// Sets how long it may take until the handler begins; 10 s by default. The items have no deadline.
    pub fn timeout(self, timeout: Duration) -> Self {
        Self(self.0.timeout(timeout))
    }

    /// Adds a pair to the metadata, as [`ShardCall::metadata`] does.
    pub fn metadata(self, key: &str, value: &str) -> Self {
        Self(self.0.metadata(key, value))
    }

    /// Opens the stream on behalf of the call that a handler serves, as [`ShardCall::inherit`] does.
    pub fn inherit(self, caller: Caller) -> Self {
        Self(self.0.inherit(caller))
    }
}

/// Returns the placement's selector, with the tag by which members announce shards of so many partitions.
pub(crate) fn selector(placement: &Placement) -> Result<Selector, ShardsError> {
    let name = placement.name();
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"_-./".contains(&byte);
    if !(1..=MAX_NAME).contains(&name.len()) || !name.bytes().all(is_allowed) {
        return Err(ShardsError::InvalidName { name: excerpt(name).into() });
    }
    if placement.has_replicas() {
        return Err(ShardsError::Replicas);
    }
    Ok(placement.selector().with_tag(&tag(name), &placement.partition_count().to_string()))
}

pub(crate) fn protocol_name(call: &str, placement: &str) -> String {
    [call, "@", placement].concat()
}

/// Whether the member is leaving, gone or still starting, and repeating the call is safe.
fn may_repeat(error: &Error, is_idempotent: bool) -> bool {
    match error.kind() {
        ErrorKind::Busy => error.is_leaving(),
        ErrorKind::NotSent | ErrorKind::UnknownProtocol | ErrorKind::Unreachable => true,
        ErrorKind::Lost | ErrorKind::PeerGone | ErrorKind::PeerRestarted | ErrorKind::Reset => {
            is_idempotent
        }
        _ => false,
    }
}

/// Returns the last error of a call, with the kind of an earlier one if only that says that the call may have run.
fn after(earlier: Option<Error>, last: Error) -> Error {
    let Some(earlier) = earlier.filter(|it| it.may_have_run() && !last.may_have_run()) else {
        return last;
    };
    let reason = format!("{}, and in the next attempt {}", earlier.reason(), last.reason());
    Error::with_reason(earlier.kind(), earlier.node(), earlier.protocol(), &reason)
}

fn decode<C: Call>(
    reply: Result<Bytes, CallError>,
    key: &str,
    error: impl Fn(ErrorKind, &str) -> Error,
) -> Result<Outcome<C>, Miss> {
    let codec = C::CODEC.with_max_depth(C::MAX_CODEC_DEPTH);
    let undecodable = |why: &dyn fmt::Display| {
        let reason = format!("the reply cannot be decoded: {why}");
        CallError::Other(error(ErrorKind::InvalidReply, &reason))
    };
    let reply = match reply {
        Ok(reply) => reply,
        Err(CallError::Failed(bytes)) => {
            return Ok(Err(codec
                .decode(&bytes)
                .map_or_else(|why| undecodable(&why), CallError::Failed)));
        }
        Err(CallError::Other(error)) if may_repeat(&error, C::IDEMPOTENT) => {
            return Err(Miss::Gone(error));
        }
        Err(CallError::Other(error)) => return Err(Miss::Failed(error)),
        Err(other) => return Ok(Err(undecodable(&format_args!("{other:?}")))),
    };
    Ok(codec.decode(body_of(&reply, key, &error)?).map_err(|why| undecodable(&why)))
}

/// Returns what follows the status of a reply, or the error with which the holder has refused the request.
fn body_of<'a>(
    reply: &'a [u8],
    key: &str,
    error: impl Fn(ErrorKind, &str) -> Error,
) -> Result<&'a [u8], Miss> {
    let Some((status, body)) = Status::decode(reply) else {
        return Err(Miss::Failed(error(
            ErrorKind::InvalidReply,
            "the reply cannot be decoded: its status is unknown",
        )));
    };
    let (kind, what) = match status {
        Status::Replied => return Ok(body),
        Status::NotHere => return Err(Miss::NotHere(body.try_into().ok().map(NodeId))),
        Status::LoadFailed => (ErrorKind::Unavailable, "cannot be loaded"),
        Status::InvalidRequest => (ErrorKind::InvalidRequest, "cannot decode the request"),
        Status::InvalidReply => (ErrorKind::InvalidReply, "cannot encode its reply"),
        Status::Busy => (ErrorKind::Busy, "is busy"),
        Status::NotSaved => (ErrorKind::NotSaved, "cannot be saved"),
    };
    let reason = format!("the key '{}' {what}: {}", excerpt(key), String::from_utf8_lossy(body));
    Err(Miss::Failed(error(kind, &reason)))
}

impl<C: Call> IntoFuture for ShardCall<C> {
    type Output = Outcome<C>;
    type IntoFuture = Boxed<Self::Output>;

    fn into_future(self) -> Self::IntoFuture {
        let deadline = self.attempts.deadline();
        Box::pin(async move {
            let Self { attempts, key, .. } = &self;
            let attempt = |to, is_lost: bool| async move {
                let reply = attempts.send(to, is_lost.into(), deadline).await;
                let error =
                    |kind, reason: &str| Error::with_reason(kind, to, attempts.name(), reason);
                decode::<C>(reply, key, error)
            };
            attempts.count(pin!(self.follow_key(deadline, attempt))).await
        })
    }
}

impl<C: StreamCall> IntoFuture for ShardStreamCall<C> {
    type Output = Result<Items<C::Item, C::Error>, Error>;
    type IntoFuture = Boxed<Self::Output>;

    fn into_future(self) -> Self::IntoFuture {
        let deadline = self.0.attempts.deadline();
        Box::pin(async move {
            let ShardCall { attempts, key, client: ShardClient(client), .. } = &self.0;
            let attempt = |to, is_lost: bool| async move {
                let error =
                    |kind, reason: &str| Error::with_reason(kind, to, attempts.name(), reason);
                // A watcher learns of a failed holder before the owners do, and must not wait for a dial to it.
                let is_gone = |_: &_| !client.owners.has_tag(to, &client.tag);
                let opened = tokio::select! {
                    biased;
                    opened = attempts.open::<C>(to, is_lost.into(), deadline) => opened,
                    Some(_) = client.owners.wait_for(is_gone) => return Err(Miss::NotHere(None)),
                };
                match opened {
                    Ok((head, items)) => body_of(&head, key, error).map(|_| Ok(items)),
                    // Any stream can end with its holder, so a handler has to bear being started again.
                    Err(error) if may_repeat(&error, true) => Err(Miss::Gone(error)),
                    Err(error) => Err(Miss::Failed(error)),
                }
            };
            self.0.follow_key(deadline, attempt).await
        })
    }
}

impl fmt::Debug for ShardClient {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("ShardClient").field(&self.0.name).finish()
    }
}

impl<C: Call> fmt::Debug for ShardCall<C> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("ShardCall").field(&C::NAME).field(&self.key).finish()
    }
}

impl<C: StreamCall> fmt::Debug for ShardStreamCall<C> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("ShardStreamCall").field(&C::NAME).field(&self.0.key).finish()
    }
}

const NO_OWNER: &str = "no ready member has announced these shards, or fewer than min_members; check the members' \
                        readiness, and the name, selector and partitions of the placement";
const NO_HOLDER: &str =
    "the key is still moving, or the members have not agreed in time where it is";
/// The name is a part of those of protocols, which have 64 characters.
const MAX_NAME: usize = 32;
/// The members that a call tries in a row. Then it waits, and begins at the owner again.
const MAX_HOPS: usize = 4;
/// The waits for a key that moves. A call is late by at most the longest one.
const RETRY: Retry = doubling(Duration::from_millis(2), Duration::from_millis(100));
