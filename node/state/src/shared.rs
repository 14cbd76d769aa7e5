//! Values that all members write, with the program's own merge function.

mod holder;

mod backlog;
mod first_sync;
mod holders;
mod journal;
mod offers;
mod value;
mod wire;

use std::{fmt, sync::Arc};

use rumormill_codec::{Codec, CodecError};
use rumormill_protocol::ServeError;
use rumormill_transport_api::{NodeId, excerpt};
use serde::{Serialize, de::DeserializeOwned};
use tokio::sync::watch;

use self::holder::Holder;
pub use self::wire::recode_shared;
use crate::driver::Driver;

/// The longest encoding to which [`Shared::merge`] lets a value grow, in bytes.
pub const MAX_SHARED: usize = 16 << 20;

/// A value that members change independently of each other, and that converges by merging.
///
/// Its [`Codec`] decides how the type may change; any other change needs a new name. Members compare hashes of
/// the encoding: use ordered collections, or equal values look different and are exchanged again and again.
///
/// ```
/// # mod rumormill { pub use rumormill_state as state; }
/// use std::collections::BTreeSet;
///
/// #[derive(Clone, Default, serde::Serialize, serde::Deserialize)]
/// struct Blocked(BTreeSet<String>);
///
/// impl rumormill::state::Merge for Blocked {
///     fn merge(&mut self, other: Self) -> bool {
///         let before = self.0.len();
///         self.0.extend(other.0);
///         self.0.len() > before
///     }
/// }
/// ```
pub trait Merge: Clone + Default + Serialize + DeserializeOwned + Send + Sync + 'static {
    /// The encoding of the value and of its changes.
    const CODEC: Codec = Codec::MarkedMessagePack;
    /// How many [levels](Codec#limits) the value may have. More levels need a larger stack.
    const MAX_CODEC_DEPTH: u16 = Codec::DEFAULT_MAX_DEPTH;

    /// Merges `other` into this value, and returns whether that has changed it.
    ///
    /// The result must not depend on the order or the grouping of merges, and merging a value twice, or
    /// the default, must change nothing. It must not block, or use the [`Shared`] that it is called for.
    /// If it panics for a change of another member, the panic is logged and the change is tried again later.
    fn merge(&mut self, other: Self) -> bool;
}

/// This node's copy of a value that all members write. Cheap to clone.
///
/// A change goes once to each member that holds the value, and a lost one is sent again. The whole value
/// is sent to a joiner, and to a holder that has missed more than the others still keep. It lives in
/// memory for as long as any member holds it. This node holds it until the last clone is dropped, and then
/// still delivers the changes that it has accepted, as it does when it leaves.
///
/// Each member is trusted with the value: changes are not signed.
pub struct Shared<T: Merge>(Arc<Held<T>>);

/// Why a shared value cannot be used, or a change was refused. Nothing has changed.
#[derive(Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum SharedError {
    /// The node has left.
    #[error("the node has left")]
    Closed,
    /// The node holds a value with this name already.
    #[error("this node holds the shared value '{name}' already; clone its handle")]
    Duplicate {
        /// The name.
        name: Box<str>,
    },
    /// The cluster does not admit this node, so no member would get the change.
    #[error(transparent)]
    Excluded(rumormill_gossip::Exclusion),
    /// The value of another holder cannot be used: it has another type or codec, has outgrown its limit, or
    /// makes [`Merge::merge`] panic. This node goes on with what it has.
    #[error(
        "the shared value of {node} cannot be merged; give a changed type or codec a new name, and \
         look for a panic or a full value in the logs of both nodes"
    )]
    Incompatible {
        /// The holder.
        node: NodeId,
    },
    /// The name is not allowed.
    #[error(
        "'{name}' is no name of a shared value; write 1 to {MAX_NAME} ASCII characters without spaces, \
         as in 'silences/1'"
    )]
    InvalidName {
        /// The name, shortened and escaped.
        name: Box<str>,
    },
    /// The node has not found its cluster for a minute. It goes on looking.
    #[error("{reason}")]
    NotJoined {
        /// What the node is waiting for.
        reason: Box<str>,
    },
    /// Live holders have not sent the value for a minute. This node goes on with what it has.
    #[error("{node} holds the shared value but does not send it; check the connection to it")]
    NoReply {
        /// One of those holders.
        node: NodeId,
    },
    /// The state of this node has no room for the key that says that it holds the value.
    #[error(transparent)]
    State(#[from] crate::error::StateError),
    /// The change would make the value grow beyond [`MAX_SHARED`].
    #[error(
        "the shared value would take {len} bytes, and {MAX_SHARED} are the limit; remove entries, or split it"
    )]
    TooLarge {
        /// The length that its encoding would have.
        len: usize,
    },
    /// The change is too deep for the other holders, or leaves out a field that postcard needs.
    #[error("the change would not arrive: {reason}")]
    Undecodable {
        /// What the codec reported.
        reason: CodecError,
    },
    /// The change is longer than [`MAX_SHARED`], or the codec cannot encode it.
    #[error(
        "the change is longer than {MAX_SHARED} bytes, or has no encoding; postcard cannot carry \
         #[serde(flatten)] or a collection of unknown length"
    )]
    Unencodable,
}

rumormill_primitives::readable_debug!(SharedError);

/// Releases the holder when the last handle is dropped.
struct Held<T: Merge> {
    holder: Arc<Holder<T>>,
}

impl<T: Merge> Shared<T> {
    pub(crate) fn start(driver: Arc<Driver>, name: &str) -> Result<Self, SharedError> {
        if !(1..=MAX_NAME).contains(&name.len())
            || !name.bytes().all(|byte| byte.is_ascii_graphic())
        {
            return Err(SharedError::InvalidName { name: excerpt(name).into() });
        }
        let holder = Holder::start(driver, name).map_err(|error| match error {
            ServeError::Closed => SharedError::Closed,
            _ => SharedError::Duplicate { name: name.into() },
        })?;
        let held = Held { holder };
        held.holder.announce(true)?;
        Ok(Self(Arc::new(held)))
    }

    /// Merges a change into this node's copy, and sends it to the other members. It should have only what
    /// is new. Never waits: changes that cannot be sent at once are merged with each other.
    ///
    /// # Errors
    /// [`SharedError::Closed`], [`SharedError::Excluded`], [`SharedError::TooLarge`], [`SharedError::Undecodable`] and
    /// [`SharedError::Unencodable`]. A full value still takes the changes that do not make it longer.
    pub fn merge(&self, change: T) -> Result<(), SharedError> {
        self.0.holder.merge_local(change)
    }

    /// Reads the present value. Changes wait meanwhile, so `read` must not make one.
    pub fn read<R>(&self, read: impl FnOnce(&T) -> R) -> R {
        read(&self.0.holder.current.borrow())
    }

    /// Returns a receiver of the value, which can wait for its changes.
    pub fn subscribe(&self) -> watch::Receiver<T> {
        self.0.holder.current.subscribe()
    }

    /// Waits until this node has found its cluster, and has merged the value of a member that is synced itself, or of
    /// all members that hold it. While it cannot get that value, it logs why, and this goes on waiting. It also
    /// returns once the node has left. Cancel-safe.
    pub async fn synced(&self) {
        self.0.holder.synced(Result::is_ok).await.unwrap_or_default();
    }

    /// Waits like [`synced`](Self::synced), but returns an error if this node cannot get the value. Cancel-safe.
    ///
    /// # Errors
    /// [`SharedError::Closed`], [`SharedError::Incompatible`] and [`SharedError::NoReply`]. After the last
    /// two the node keeps trying, so a later call succeeds once it has the value, or those holders are gone.
    pub async fn try_synced(&self) -> Result<(), SharedError> {
        self.0.holder.try_synced().await
    }
}

impl<T: Merge> Clone for Shared<T> {
    fn clone(&self) -> Self {
        Self(self.0.clone())
    }
}

impl<T: Merge> fmt::Debug for Shared<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Shared").field(&self.0.holder.key()).finish()
    }
}

impl<T: Merge> Drop for Held<T> {
    fn drop(&mut self) {
        self.holder.release();
    }
}

/// What the names of the two protocols of a value leave.
const MAX_NAME: usize = 40;
