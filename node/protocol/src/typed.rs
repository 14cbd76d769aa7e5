//! Calls with serde types.

use std::{fmt, pin::pin, sync::Arc};

use bytes::Bytes;
use rumormill_codec::{Codec, CodecError, LimitedCodec};
use rumormill_compression::Compression;
use rumormill_primitives::long_buffers;
use rumormill_transport_api::NodeId;
use serde::{Deserialize, Deserializer, Serialize, Serializer, de::DeserializeOwned};

use crate::{
    call::{EncodedCall, PendingCall},
    caller::Caller,
    error::{Cause, Failure},
    protocol::Protocol,
    protocols::Protocols,
    query::Query,
    service_client::Destination,
    unavailable::{Marks, Repetition},
    wire::{Request, RequestKind, Status},
};

/// A request, with the name of its protocol and the types of its reply and its error.
///
/// Its [`Codec`] decides how the types may change. Any other change needs a new version in the name, and a
/// node can serve both during an upgrade.
///
/// ```
/// # mod rumormill { pub use rumormill_protocol::{Call, Caller, Never, Protocol}; }
/// use rumormill::{Call, Caller, Never, Protocol};
/// use serde::{Deserialize, Serialize};
/// # use rumormill_protocol::Protocols;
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
    /// The encoding of the request, the reply and the error.
    const CODEC: Codec = Codec::MarkedMessagePack;
    /// How many [levels](Codec#limits) each of them may have. More levels need a larger stack.
    const MAX_CODEC_DEPTH: u16 = Codec::DEFAULT_MAX_DEPTH;
    /// Whether each of them is compressed. Only the sender's choice counts, so it may change without a new name.
    const COMPRESSION: Compression = Compression::Off;
    /// What the handler returns.
    type Reply: Serialize + DeserializeOwned + Send + 'static;
    /// The error of the handler; [`Never`] if it cannot fail.
    type Error: Serialize + DeserializeOwned + Send + 'static;
    /// Whether the call may run several times, even at once. A call to a [service](crate::ServiceClient) or
    /// to an owner is then also repeated if it may have run. A call to one node never is.
    const IDEMPOTENT: bool = false;

    /// Returns whether an error of the handler means "unavailable, try another member". By default none does.
    ///
    /// Such an error promises that the call has had no effect. A [service](crate::ServiceClient) repeats the call at
    /// another member, even if it is not idempotent, and leaves this one out for a while. If no member takes it, the
    /// caller gets [`Unavailable`](crate::ErrorKind::Unavailable), which names the error without its fields.
    ///
    /// ```
    /// # mod rumormill { pub use rumormill_protocol::Call; }
    /// # use serde::{Deserialize, Serialize};
    /// # #[derive(Serialize, Deserialize)]
    /// # struct Pay;
    /// #[derive(Serialize, Deserialize)]
    /// enum PayError {
    ///     Declined,
    ///     NoDatabase,
    /// }
    ///
    /// impl rumormill::Call for Pay {
    ///     const NAME: &str = "pay/1";
    ///     type Reply = ();
    ///     type Error = PayError;
    ///
    ///     fn is_unavailable(error: &PayError) -> bool {
    ///         matches!(error, PayError::NoDatabase)
    ///     }
    /// }
    /// ```
    fn is_unavailable(_error: &Self::Error) -> bool {
        false
    }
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
        let protocol = Self::encoded(C::NAME, move |caller, body| {
            let (handling, mut marks) = Marks::start(caller, || {
                codec::<C>().decode(&body).map(|request| handler(state.clone(), caller, request))
            });
            async move {
                let reply = match handling {
                    Ok(handling) => marks.run(pin!(handling)).await,
                    Err(error) => {
                        let cause = Cause::of_undecodable_request(error);
                        return Status::InvalidRequest.with_body(cause.as_bytes());
                    }
                };
                let repetition =
                    if C::IDEMPOTENT { Repetition::Harmless } else { Repetition::Harmful(C::NAME) };
                let encoded = match reply {
                    Ok(reply) => encode_reply::<C, _>(Status::Ok, &reply),
                    Err(error) => match marks.cause_of(&error, C::is_unavailable, repetition) {
                        Some(cause) => Ok(Status::Unavailable.with_body(cause.as_bytes())),
                        None => encode_reply::<C, _>(Status::Failed, &error),
                    },
                };
                encoded.unwrap_or_else(|error| {
                    Status::InvalidReply.with_body(Cause::of_unencodable_reply(error).as_bytes())
                })
            }
        });
        protocol.compression(C::COMPRESSION)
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
        let head = Request::head(RequestKind::Call, C::NAME.as_bytes(), expected_len::<C>(request));
        let mut call = EncodedCall::new(
            Arc::clone(&self.0),
            C::NAME.into(),
            codec::<C>().encode(request, head).map_err(Failure::of_unencodable_request),
            (
                |bytes| codec::<C>().decode(&bytes).map_err(Cause::new),
                |bytes| codec::<C>().decode(&bytes).map_err(Cause::new),
            ),
        );
        call.compression = C::COMPRESSION;
        call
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

fn codec<C: Call>() -> LimitedCodec {
    C::CODEC.with_max_depth(C::MAX_CODEC_DEPTH)
}

fn encode_reply<C: Call, T>(status: Status, value: &T) -> Result<Bytes, CodecError>
where
    T: Serialize + DeserializeOwned,
{
    let reply = codec::<C>().encode(value, status.head(expected_len::<C>(value)))?;
    Ok(long_buffers::keep_after_use(reply.into()))
}

/// Returns the room for the encoding of a value. With MessagePack, counting costs as much as encoding.
fn expected_len<C: Call>(value: &impl Serialize) -> usize {
    match C::CODEC {
        Codec::Postcard => codec::<C>().encoded_len(value).unwrap_or(0),
        _ => USUAL_BODY,
    }
}

/// The room that is allocated for a body before its length is known.
const USUAL_BODY: usize = 128;
