//! Calls with serde types, encoded by postcard.

use std::{fmt, sync::Arc};

use bytes::Bytes;
use rumormill_transport_api::NodeId;
use serde::{Deserialize, Deserializer, Serialize, Serializer, de::DeserializeOwned};

use crate::{
    call::{DEFAULT_TIMEOUT, EncodedCall, PendingCall},
    caller::Caller,
    protocol::Protocol,
    protocols::Protocols,
    query::Query,
    service_client::Destination,
    wire::{Request, RequestKind, Status},
};

/// A request, with the name of its protocol and the types of its reply and its error.
///
/// The encoding is postcard, which has no names of fields. So a changed type needs a new version in
/// the name, and a node can serve both during an upgrade. Variants can be appended to an enum.
///
/// ```
/// use rumormill_protocol::{Call, Caller, Never, Protocol, Protocols};
/// use serde::{Deserialize, Serialize};
/// # use rumormill_transport_api::NodeId;
///
/// #[derive(Serialize, Deserialize)]
/// struct Add(u32, u32);
///
/// impl Call for Add {
///     const NAME: &str = "add/1";
///     type Reply = u64;
///     type Error = Never;
/// }
///
/// async fn add(_state: (), _caller: Caller, Add(a, b): Add) -> Result<u64, Never> {
///     Ok(u64::from(a) + u64::from(b))
/// }
///
/// # async fn example(node: Protocols, member: NodeId) -> Result<(), Box<dyn std::error::Error>> {
/// node.serve(Protocol::calls((), add))?;
/// assert_eq!(node.call(member, Add(40, 2)).await?, 42);
/// # Ok(())
/// # }
/// ```
pub trait Call: Serialize + DeserializeOwned + Send + 'static {
    /// The name of the protocol, with a version, as in `kv/get/1`.
    const NAME: &str;
    /// What the handler returns.
    type Reply: Serialize + DeserializeOwned + Send + 'static;
    /// The error of the handler; [`Never`] if it cannot fail.
    type Error: Serialize + DeserializeOwned + Send + 'static;
    /// Whether the call may run several times, even at once. A call to a [service](crate::ServiceClient) or
    /// to an owner is then also repeated if it may have run. A call to one node never is.
    const IDEMPOTENT: bool = false;
}

/// The error of a handler that cannot fail: `Infallible`, with serde's traits.
// Complete: it has no values.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Never {}

impl Protocol {
    /// Returns the protocol of the calls of type `C`. A request that is no `C` is refused with
    /// [`InvalidRequest`](crate::ErrorKind::InvalidRequest).
    ///
    /// The future of a handler is dropped when the deadline of its call passes.
    pub fn calls<C, S, F, R>(state: S, handler: F) -> Self
    where
        C: Call,
        S: Clone + Send + Sync + 'static,
        F: Fn(S, Caller, C) -> R + Send + Sync + 'static,
        R: Future<Output = Result<C::Reply, C::Error>> + Send + 'static,
    {
        Self::encoded(C::NAME, move |caller, body| {
            let handling = decode(body).map(|request| handler(state.clone(), caller, request));
            async move {
                let Some(handling) = handling else { return Status::InvalidRequest.encode() };
                let reply = match handling.await {
                    Ok(reply) => encode(reply_head(Status::Ok), &reply),
                    Err(error) => encode(reply_head(Status::Failed), &error),
                };
                reply.map_or_else(|| Status::InvalidReply.encode(), Bytes::from)
            }
        })
    }
}

impl Protocols {
    /// Calls a node, which may be this one.
    pub fn call<C: Call>(&self, to: NodeId, request: C) -> PendingCall<C::Reply, C::Error> {
        PendingCall { to: Destination::Node(to), call: self.encode(&request) }
    }

    /// Makes the same call to many nodes.
    pub fn query<C: Call>(
        &self,
        nodes: impl IntoIterator<Item = NodeId>,
        request: C,
    ) -> Query<C::Reply, C::Error> {
        Query::new(nodes, self.encode(&request))
    }

    pub(crate) fn encode<C: Call>(&self, request: &C) -> EncodedCall<C::Reply, C::Error> {
        let head = Request::head(RequestKind::Call, C::NAME.as_bytes(), USUAL_BODY);
        EncodedCall {
            dispatcher: Arc::clone(&self.0),
            name: C::NAME.into(),
            request: encode(head, request),
            timeout: DEFAULT_TIMEOUT,
            decode: (decode, decode),
        }
    }
}

impl fmt::Display for Never {
    fn fmt(&self, _: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {}
    }
}

impl std::error::Error for Never {}

impl Serialize for Never {
    fn serialize<S: Serializer>(&self, _: S) -> Result<S::Ok, S::Error> {
        match *self {}
    }
}

impl<'de> Deserialize<'de> for Never {
    fn deserialize<D: Deserializer<'de>>(_: D) -> Result<Self, D::Error> {
        Err(serde::de::Error::custom("this handler cannot fail"))
    }
}

fn reply_head(status: Status) -> Vec<u8> {
    let mut head = Vec::with_capacity(USUAL_BODY);
    head.push(status as u8);
    head
}

fn encode(head: Vec<u8>, value: &impl Serialize) -> Option<Vec<u8>> {
    postcard::to_extend(value, head).ok()
}

/// Refuses bytes behind the value, which show that the sender has another type.
fn decode<T: DeserializeOwned>(bytes: Bytes) -> Option<T> {
    let (value, rest) = postcard::take_from_bytes(&bytes).ok()?;
    rest.is_empty().then_some(value)
}

/// The room that is allocated for a body before its length is known.
const USUAL_BODY: usize = 128;
