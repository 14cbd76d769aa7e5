//! What the handlers and the tasks of one member's shards share: the tokens and the keys.

use std::{
    collections::BTreeMap,
    error::Error,
    panic::{AssertUnwindSafe, catch_unwind},
    sync::Arc,
};

use rumormill_primitives::{
    sync::{Mutex, RwLock},
    task::Boxed,
};
use rumormill_protocol::Protocols;
use rumormill_state::{ClusterState, Member, Owners, Selector};
use rumormill_transport_api::NodeId;
use tokio::sync::{Notify, watch};

use crate::{
    event::{Event, Stats},
    tokens::Tokens,
};

/// The shards of one placement at one member.
pub(crate) struct Holder<T> {
    pub(crate) name: Box<str>,
    pub(crate) own: NodeId,
    pub(crate) partitions: u32,
    /// Matches the members that announce the placement, and that its own selector matches.
    pub(crate) selector: Selector,
    pub(crate) state: ClusterState,
    pub(crate) protocols: Protocols,
    pub(crate) owners: Owners,
    pub(crate) table: Mutex<Table<T>>,
    pub(crate) load: Box<dyn Fn(String) -> Boxed<Result<T, BoxError>> + Send + Sync>,
    pub(crate) merge: RwLock<Option<Arc<Merge<T>>>>,
    pub(crate) on_event: RwLock<Option<Arc<OnEvent<T>>>>,
    /// Notified when a partition arrives, is gone, or can be frozen, and when the owners change.
    pub(crate) changed: Notify,
    /// Makes the member ask for the partitions that it owns and lacks.
    pub(crate) lacks: Notify,
    /// The member asks for one set of partitions at a time.
    pub(crate) asking: tokio::sync::Mutex<()>,
    pub(crate) is_closed: watch::Sender<bool>,
}

/// Only a member that has the token of a partition has keys in it.
pub(crate) struct Table<T> {
    pub(crate) tokens: Tokens,
    pub(crate) keys: Vec<BTreeMap<Arc<str>, Cell<T>>>,
    pub(crate) last_offer: u64,
    pub(crate) stats: Stats,
}

/// The value of a key. It is `None` before the key is loaded and after it is removed, and only while it has users.
pub(crate) type Cell<T> = Arc<tokio::sync::Mutex<Option<T>>>;
pub(crate) type BoxError = Box<dyn Error + Send + Sync>;
type Merge<T> = dyn Fn(&mut T, T) + Send + Sync;
type OnEvent<T> = dyn Fn(Event<T>) + Send + Sync;

impl<T> Holder<T> {
    pub(crate) fn stats(&self) -> Stats {
        let table = self.table.lock();
        let keys = table.keys.iter().map(BTreeMap::len).sum();
        Stats { keys, partitions: table.tokens.count(), ..table.stats.clone() }
    }

    pub(crate) fn report(&self, event: Event<T>) {
        let on_event = self.on_event.read().clone();
        if let Some(on_event) = on_event {
            without_panic(|| on_event(event)).unwrap_or_default();
        }
    }

    /// Returns the epoch of a live member.
    pub(crate) fn epoch_of(&self, member: NodeId) -> Option<u64> {
        self.state.view().get(member).map(Member::epoch)
    }

    /// Runs no further handlers. The keys that are left are the program's.
    pub(crate) fn close(&self) {
        self.table.lock().tokens.close();
        self.is_closed.send_replace(true);
    }
}

/// Runs code of the program, whose panic must not cost other keys their move. The panic hook reports it.
pub(crate) fn without_panic<R>(code: impl FnOnce() -> R) -> Result<R, BoxError> {
    catch_unwind(AssertUnwindSafe(code)).map_err(|_| "the program has panicked".into())
}

/// Returns the tag by which a member announces the shards with this name.
pub(crate) fn tag(name: &str) -> String {
    format!("shards/{name}")
}
