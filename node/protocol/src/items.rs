//! Calls whose reply is a stream of typed items.
//!
//! Each is a [`Stream`](crate::Stream), which brings the back-pressure and the cancellation. The caller's
//! direction carries the request, and the other one the items. A stream only ends if it is complete, so its
//! end is the success of the call.

mod receiver;
mod sender;

use rumormill_codec::Codec;
use rumormill_compression::Compression;
use serde::{Serialize, de::DeserializeOwned};

pub use self::{
    receiver::{Items, PendingItems},
    sender::ItemSender,
};

/// A request whose reply is a stream of items, with the name of its protocol and its types.
///
/// The request takes at most 1 MiB, and an item 16 MiB.
///
/// ```
/// # mod rumormill { pub use rumormill_protocol::{CallError, ItemSender, Protocol, StreamCall}; }
/// use rumormill::{CallError, ItemSender, Protocol, StreamCall};
/// # use rumormill_protocol::Protocols;
/// # use rumormill_transport_api::NodeId;
///
/// #[derive(serde::Serialize, serde::Deserialize)]
/// struct Count {
///     to: u32,
/// }
///
/// impl StreamCall for Count {
///     const NAME: &str = "count/1";
///     type Item = u32;
///     type Error = String;
/// }
///
/// async fn count(_state: (), request: Count, items: ItemSender<u32>) -> Result<(), CallError<String>> {
///     for number in 1..=request.to {
///         items.send(&number).await?;
///     }
///     Ok(())
/// }
///
/// # async fn example(node: Protocols, member: NodeId) -> Result<(), Box<dyn std::error::Error>> {
/// node.serve(Protocol::stream_calls((), count))?;
/// let mut numbers = node.call_stream(member, Count { to: 3 }).await?;
/// while let Some(number) = numbers.next().await {
///     println!("{}", number?);
/// }
/// # Ok(())
/// # }
/// ```
pub trait StreamCall: Serialize + DeserializeOwned + Send + 'static {
    /// The name of the protocol, with a version, as in `logs/tail/1`.
    const NAME: &str;
    /// The encoding of the request, the items and the error.
    const CODEC: Codec = Codec::MarkedMessagePack;
    /// How many [levels](Codec#limits) each of them may have. More levels need a larger stack.
    const MAX_CODEC_DEPTH: u16 = Codec::DEFAULT_MAX_DEPTH;
    /// Whether the items and the error are compressed. Only the sender's choice counts, so it may change without a new name.
    const COMPRESSION: Compression = Compression::Off;
    /// What the handler sends.
    type Item: Serialize + DeserializeOwned + Send + 'static;
    /// The error with which the handler can end; [`Never`](crate::Never) if it cannot fail.
    type Error: Serialize + DeserializeOwned + Send + 'static;

    /// Like [`Call::is_unavailable`](crate::Call::is_unavailable). After the first item, each error is an ordinary one.
    fn is_unavailable(_error: &Self::Error) -> bool {
        false
    }
}

/// How a stream has found its handler.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Routing {
    Direct,
    /// It has followed a shard's key, and ends with [`Moved`](crate::ErrorKind::Moved) when that is gone.
    ByKey,
}

/// A longer request is not sent, or else refused. Each open stream may hold one while it arrives.
const MAX_REQUEST: usize = 1 << 20;
