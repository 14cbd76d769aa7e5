//! Calls the holder of a key, and follows the key when it moves.

use std::{fmt, marker::PhantomData, sync::Arc, time::Duration};

use bytes::Bytes;
use rumormill_primitives::task::Boxed;
use rumormill_protocol::{Call, CallError, Caller, Error, ErrorKind, Protocols};
use rumormill_state::{Owners, Placement, Selector};
use rumormill_transport_api::{NodeId, excerpt};
use tokio::time::{Instant, sleep_until};
use tracing::debug;

use crate::{
    error::ShardsError,
    holder::tag,
    wire::{CallHead, Status},
};

/// Calls the keys of [`Shards`](crate::Shards), and holds none. `shard_client` of a node or a client returns it.
///
/// It is cheap to clone and does not keep its node running.
#[derive(Clone)]
pub struct ShardClient(Arc<Inner>);

struct Inner {
    name: Box<str>,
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
    /// The head and the request, or why the request has no encoding.
    request: Result<Vec<u8>, String>,
    timeout: Option<Duration>,
    metadata: Vec<(String, String)>,
    inherited: Option<Caller>,
    call: PhantomData<fn() -> C>,
}

/// The result of a call that has reached its end.
type Outcome<C> = Result<<C as Call>::Reply, CallError<<C as Call>::Error>>;

/// Why another attempt follows. No handler has run, or the call is idempotent.
enum Miss {
    NotHere(Option<NodeId>),
    Gone(Error),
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
        let name = placement.name().into();
        let selector = selector(&placement)?;
        Ok(Self(Arc::new(Inner {
            name,
            own,
            protocols,
            owners: follow(placement.among(selector)),
        })))
    }

    /// Calls the handler of a key at the member that holds it.
    ///
    /// The call follows a key that has moved, and waits while it moves, within its deadline. That is safe for any
    /// request, since no handler has run. A call whose holder has failed meanwhile is repeated only if its type is
    /// idempotent. If `load` fails, the call fails with [`Unavailable`](ErrorKind::Unavailable).
    pub fn call<C: Call>(&self, key: impl AsRef<str>, request: C) -> ShardCall<C> {
        let key = key.as_ref();
        let codec = C::CODEC.with_max_depth(C::MAX_CODEC_DEPTH);
        let request = codec.encode(&request, CallHead { is_lost: false, key }.encode());
        ShardCall {
            client: self.clone(),
            key: key.into(),
            request: request.map_err(|error| format!("the request cannot be encoded: {error}")),
            timeout: None,
            metadata: Vec::new(),
            inherited: None,
            call: PhantomData,
        }
    }

    pub(crate) fn owners(&self) -> &Owners {
        &self.0.owners
    }
}

impl<C: Call> ShardCall<C> {
    /// Sets how long the call may take with all its attempts; 10 s by default, and a day at most.
    pub fn timeout(self, timeout: Duration) -> Self {
        Self { timeout: Some(timeout.min(MAX_TIMEOUT)), ..self }
    }

    /// Adds a pair to the metadata, as [`PendingCall::metadata`](rumormill_protocol::PendingCall::metadata) does.
    pub fn metadata(mut self, key: &str, value: &str) -> Self {
        self.metadata.push((key.into(), value.into()));
        self
    }

    /// Makes this call on behalf of the one that a handler serves, as
    /// [`PendingCall::inherit`](rumormill_protocol::PendingCall::inherit) does.
    pub fn inherit(self, caller: Caller) -> Self {
        Self { inherited: Some(caller), ..self }
    }

    async fn run(mut self, deadline: Instant) -> Outcome<C> {
        let client = self.client.0.clone();
        let name = protocol_name::<C>(&client.name);
        let own_error = |kind, reason: &str| Error::with_reason(kind, client.own, &name, reason);
        let request = std::mem::replace(&mut self.request, Ok(Vec::new()));
        let mut request =
            request.map_err(|reason| own_error(ErrorKind::InvalidRequest, &reason))?;
        let mut last_error: Option<Error> = None;
        let mut delay = MIN_DELAY;
        loop {
            let owner = client.owners.current().owner(&*self.key);
            let mut next = owner;
            let mut tried = Vec::new();
            // A call to a failed member would wait for its dial, even after the key has got another owner.
            while let Some(to) = next.take().filter(|to| client.owners.is_live(*to)) {
                match self.attempt(to, &name, &request, deadline).await {
                    Ok(outcome) => return outcome,
                    Err(Miss::NotHere(hint)) => {
                        tried.push(to);
                        next = hint.filter(|hint| !tried.contains(hint) && tried.len() < MAX_HOPS);
                        // The owner has to ask the members if its hint leads back to it.
                        request[0] |= u8::from(hint.is_some() && next.is_none());
                    }
                    Err(Miss::Gone(error)) => {
                        debug!(%error, "a member has not served a call to a key");
                        request[0] = 1;
                        // The caller has to learn if any attempt may have run.
                        last_error = last_error.filter(Error::may_have_run).or(Some(error));
                    }
                }
            }
            if client.owners.has_ended() {
                return Err(own_error(ErrorKind::Closed, &ErrorKind::Closed.to_string()).into());
            }
            if Instant::now() + delay >= deadline {
                let not_joined = client.protocols.why_not_joined();
                let reason = if owner.is_some() { NO_HOLDER } else { NO_OWNER };
                let reason = not_joined.as_deref().unwrap_or(reason);
                return Err(last_error
                    .unwrap_or_else(|| own_error(ErrorKind::NoMember, reason))
                    .into());
            }
            sleep_until(Instant::now() + delay).await;
            delay = (2 * delay).min(MAX_DELAY);
        }
    }

    async fn attempt(
        &self,
        to: NodeId,
        name: &str,
        request: &[u8],
        deadline: Instant,
    ) -> Result<Outcome<C>, Miss> {
        let mut call =
            self.client.0.protocols.call_bytes(to, name, request).compression(C::COMPRESSION);
        if let Some(caller) = self.inherited {
            call = call.inherit(caller);
        }
        for (key, value) in &self.metadata {
            call = call.metadata(key, value);
        }
        match call.timeout(deadline.saturating_duration_since(Instant::now())).await {
            Err(CallError::Other(error)) if may_repeat::<C>(&error) => Err(Miss::Gone(error)),
            reply => decode::<C>(reply, |kind, reason| Error::with_reason(kind, to, name, reason)),
        }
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

pub(crate) fn protocol_name<C: Call>(placement: &str) -> String {
    [C::NAME, "@", placement].concat()
}

/// Whether the member is leaving, gone or still starting, and repeating the call is safe.
fn may_repeat<C: Call>(error: &Error) -> bool {
    match error.kind() {
        ErrorKind::Busy => error.is_leaving(),
        ErrorKind::NotSent | ErrorKind::UnknownProtocol | ErrorKind::Unreachable => true,
        ErrorKind::Lost | ErrorKind::PeerGone | ErrorKind::PeerRestarted => C::IDEMPOTENT,
        _ => false,
    }
}

fn decode<C: Call>(
    reply: Result<Bytes, CallError>,
    error: impl Fn(ErrorKind, &str) -> Error,
) -> Result<Outcome<C>, Miss> {
    let codec = C::CODEC.with_max_depth(C::MAX_CODEC_DEPTH);
    let fail = |kind, what: &str, why: &dyn fmt::Display| {
        CallError::Other(error(kind, &format!("{what}: {why}")))
    };
    let undecodable =
        |why: &dyn fmt::Display| fail(ErrorKind::InvalidReply, "the reply cannot be decoded", why);
    let reply = match reply {
        Ok(reply) => reply,
        Err(CallError::Failed(bytes)) => {
            return Ok(Err(codec
                .decode(&bytes)
                .map_or_else(|why| undecodable(&why), CallError::Failed)));
        }
        Err(CallError::Other(error)) => return Ok(Err(error.into())),
        Err(other) => return Ok(Err(undecodable(&format_args!("{other:?}")))),
    };
    let Some((status, body)) = Status::decode(&reply) else {
        return Ok(Err(undecodable(&"its status is unknown")));
    };
    let (kind, what) = match status {
        Status::Replied => return Ok(codec.decode(body).map_err(|why| undecodable(&why))),
        Status::NotHere => return Err(Miss::NotHere(body.try_into().ok().map(NodeId))),
        Status::LoadFailed => (ErrorKind::Unavailable, "the key cannot be loaded"),
        Status::InvalidRequest => {
            (ErrorKind::InvalidRequest, "the handler cannot decode the request")
        }
        Status::InvalidReply => (ErrorKind::InvalidReply, "the reply cannot be encoded"),
        Status::Busy => (ErrorKind::Busy, "the key is busy"),
    };
    Ok(Err(fail(kind, what, &String::from_utf8_lossy(body))))
}

impl<C: Call> IntoFuture for ShardCall<C> {
    type Output = Outcome<C>;
    type IntoFuture = Boxed<Self::Output>;

    fn into_future(self) -> Self::IntoFuture {
        let inherited = self.inherited.map(|caller| caller.time_left());
        let timeout = self.timeout.into_iter().chain(inherited).min();
        Box::pin(self.run(Instant::now() + timeout.unwrap_or(DEFAULT_TIMEOUT)))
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

const NO_OWNER: &str = "no ready member has announced these shards, or fewer than min_members; check the members' \
                        readiness, and the name, selector and partitions of the placement";
const NO_HOLDER: &str =
    "the key is still moving, or the members have not agreed in time where it is";
/// The name is a part of those of protocols, which have 64 characters.
const MAX_NAME: usize = 32;
/// The members that a call tries in a row. Then it waits, and begins at the owner again.
const MAX_HOPS: usize = 4;
/// The first wait for a key that moves. It doubles up to the next one, which a call is late at most.
const MIN_DELAY: Duration = Duration::from_millis(2);
const MAX_DELAY: Duration = Duration::from_millis(100);
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(10);
const MAX_TIMEOUT: Duration = Duration::from_secs(24 * 3600);
