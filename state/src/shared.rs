//! Values that all members write, with the program's own merge function.

mod holder;

use std::{fmt, future::pending, sync::Arc};

use rumormill_protocol::ServeError;
use rumormill_transport_api::excerpt;
use serde::{Serialize, de::DeserializeOwned};
use tokio::{sync::watch, task::AbortHandle};

use self::holder::Holder;
use crate::driver::Driver;

/// The longest encoding of a shared value, in bytes.
pub const MAX_SHARED: usize = 16 << 20;

/// A value that members change independently of each other, and that converges by merging.
///
/// The encoding is postcard, so a changed type needs a new name. Members compare hashes of it: use ordered
/// collections, or equal values look different and are exchanged again and again.
///
/// ```
/// use std::collections::BTreeSet;
///
/// #[derive(Clone, Default, serde::Serialize, serde::Deserialize)]
/// struct Blocked(BTreeSet<String>);
///
/// impl rumormill_state::Merge for Blocked {
///     fn merge(&mut self, other: Self) -> bool {
///         let before = self.0.len();
///         self.0.extend(other.0);
///         self.0.len() > before
///     }
/// }
/// ```
pub trait Merge: Clone + Default + Serialize + DeserializeOwned + Send + Sync + 'static {
    /// Merges `other` into this value, and returns whether that has changed it.
    ///
    /// The result must not depend on the order or the grouping of merges, and merging a value twice, or
    /// the default, must change nothing. It must not block, or use the [`Shared`] that it is called for.
    fn merge(&mut self, other: Self) -> bool;
}

/// This node's copy of a value that all members write. Cheap to clone.
///
/// A change goes to all members that hold the value. The whole value is exchanged with one of them when
/// this node joins, and whenever their hashes differ, as after a lost change or a partition. It lives in
/// memory for as long as any member holds it. This node holds it until the last clone is dropped.
///
/// Each member is trusted with the value: changes are not signed.
pub struct Shared<T: Merge>(Arc<Held<T>>);

/// Why a shared value cannot be used, or a change was refused. Nothing has changed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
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
    /// The name is not allowed.
    #[error(
        "'{name}' is no name of a shared value; write 1 to {MAX_NAME} ASCII characters without spaces, \
         as in 'silences/1'"
    )]
    InvalidName {
        /// The name, shortened and escaped.
        name: Box<str>,
    },
    /// The state of this node has no room for the key that says that it holds the value.
    #[error(transparent)]
    State(#[from] crate::error::StateError),
    /// The change is longer than [`MAX_SHARED`], or postcard cannot encode its type.
    #[error("the change cannot be encoded by postcard in {MAX_SHARED} bytes")]
    Unencodable,
}

/// Ends the holder when the last handle is dropped.
struct Held<T: Merge> {
    holder: Arc<Holder<T>>,
    task: AbortHandle,
}

impl<T: Merge> Shared<T> {
    pub(crate) fn start(driver: Arc<Driver>, name: &str) -> Result<Self, SharedError> {
        if !(1..=MAX_NAME).contains(&name.len())
            || !name.bytes().all(|byte| byte.is_ascii_graphic())
        {
            return Err(SharedError::InvalidName { name: excerpt(name).into() });
        }
        let (holder, task) = Holder::start(driver, name).map_err(|error| match error {
            ServeError::Closed => SharedError::Closed,
            _ => SharedError::Duplicate { name: name.into() },
        })?;
        let held = Held { holder, task };
        held.holder.announce(true)?;
        Ok(Self(Arc::new(held)))
    }

    /// Merges a change into this node's copy, and sends it to the other members. It should have only what
    /// is new. Never waits: changes that cannot be sent at once are merged with each other.
    ///
    /// # Errors
    /// [`SharedError::Closed`] and [`SharedError::Unencodable`].
    pub fn merge(&self, change: T) -> Result<(), SharedError> {
        self.0.holder.merge_local(change)
    }

    /// Reads the present value. Changes wait meanwhile, so `read` must not make one.
    pub fn read<R>(&self, read: impl FnOnce(&T) -> R) -> R {
        read(&self.0.holder.value.borrow())
    }

    /// Returns a receiver of the value, which can wait for its changes.
    pub fn subscribe(&self) -> watch::Receiver<T> {
        self.0.holder.value.subscribe()
    }

    /// Waits until this node has joined, and has merged the value of a member that is synced itself, or of
    /// all members that hold it. Never returns if the node leaves before that. Cancel-safe.
    pub async fn synced(&self) {
        if self.0.holder.is_synced.subscribe().wait_for(|is_synced| *is_synced).await.is_err() {
            pending().await
        }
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
        self.task.abort();
        self.holder.stop();
    }
}

/// What the names of the two protocols of a value leave.
const MAX_NAME: usize = 40;
