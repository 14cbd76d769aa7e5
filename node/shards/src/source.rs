//! Where the values of keys come from: a function of the program, or a store.

use std::{future::poll_fn, pin::pin, sync::Arc, task::Poll, time::Duration};

use rumormill_primitives::task::{BoxFuture, Boxed, boxed};
use tokio::time::timeout;

use crate::{
    holder::{BoxError, without_panic},
    shards::{Load, Value},
    store::{Change, DueKey, DuePage, SaveOutcome, Store},
};

/// The argument in which `node.shards` and `node.stored_shards` differ.
pub struct Source<T> {
    pub(crate) load: Box<LoadFn<T>>,
    pub(crate) store: Option<Arc<dyn ErasedStore<T>>>,
}

/// The methods of a [`Store`] besides its load, as a trait object.
pub(crate) trait ErasedStore<T>: Send + Sync {
    fn save<'a>(
        &'a self,
        key: &'a str,
        change: Change<'a, T>,
    ) -> BoxFuture<'a, Outcome<SaveOutcome>>;

    fn due<'a>(&'a self, page: &'a DuePage) -> BoxFuture<'a, Outcome<Vec<DueKey>>>;
}

/// Returns a value, and the version of its row.
type LoadFn<T> = dyn Fn(String) -> Boxed<Outcome<(T, Option<i64>)>> + Send + Sync;
type Outcome<T> = Result<T, BoxError>;

impl<T: Value> Source<T> {
    /// Creates a source whose values are never saved.
    pub fn in_memory(load: impl Load<T>) -> Self {
        let load = move |key| {
            let load = load.clone();
            boxed(async move { Ok((load(key).await?, None)) })
        };
        Self { load: Box::new(load), store: None }
    }

    /// Creates a source that loads from a store, and saves to it.
    pub fn stored(store: impl Store<T>) -> Self {
        let store = Arc::new(store);
        let reader = store.clone();
        let load = move |key: String| {
            let reader = reader.clone();
            boxed(async move { reader.load(&key).await })
        };
        Self { load: Box::new(load), store: Some(store) }
    }
}

impl<T> Source<T> {
    pub(crate) fn store(&self) -> &dyn ErasedStore<T> {
        self.store.as_deref().expect("invariant: only a holder with a store asks for it")
    }
}

impl<T: Value, S: Store<T>> ErasedStore<T> for S {
    fn save<'a>(
        &'a self,
        key: &'a str,
        change: Change<'a, T>,
    ) -> BoxFuture<'a, Outcome<SaveOutcome>> {
        Box::pin(Store::save(self, key, change))
    }

    fn due<'a>(&'a self, page: &'a DuePage) -> BoxFuture<'a, Outcome<Vec<DueKey>>> {
        Box::pin(Store::due(self, page))
    }
}

/// Runs a request to the store, and turns a panic or the lack of an answer into an error.
pub(crate) async fn guarded<R>(request: impl Future<Output = Outcome<R>>) -> Outcome<R> {
    let mut request = pin!(request);
    let request = poll_fn(|cx| {
        without_panic(|| request.as_mut().poll(cx)).unwrap_or_else(|panic| Poll::Ready(Err(panic)))
    });
    timeout(STORE_TIMEOUT, request).await.unwrap_or_else(|_| Err(TIMED_OUT.into()))
}

/// How long a request to the store may take, so that a dead connection does not block a key for good.
pub(crate) const STORE_TIMEOUT: Duration = Duration::from_secs(60);
pub(crate) const TIMED_OUT: &str = "the store has not answered in time";
