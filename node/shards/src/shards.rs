//! The handle of a member that holds shards.

use std::{
    fmt,
    sync::Arc,
    time::{Duration, SystemTime},
};

use rumormill_primitives::task::boxed;
use rumormill_protocol::{Call, CallError, ItemSender, Protocol, ServeError, StreamCall};
use serde::{Serialize, de::DeserializeOwned};

use crate::{
    calls::{self, Usage},
    client::{ShardCall, ShardClient, ShardStreamCall, protocol_name},
    driver::Hosted,
    entry::{Entry, Visit},
    error::ShardsError,
    event::{Event, Stats},
    holder::{BoxError, Holder},
    janitor, leftovers,
    queue::MAX_CALLS,
    streams::{self, MAX_STREAMS},
    timers::{self, Timers},
};

/// The keys of a placement, each with a value of type `T` in the memory of one member. `node.shards` and
/// `node.stored_shards` return it.
///
/// The values move with their keys when members join, drain and leave. They are encoded with the default codec for
/// that, so `T` can gain a field with `#[serde(default)]` in a rolling upgrade.
///
/// It is cheap to clone and does not keep its node running. The node holds the shards until it ends, even if all
/// clones are dropped.
pub struct Shards<T> {
    pub(crate) holder: Arc<Holder<T>>,
    pub(crate) client: ShardClient,
}

/// The value of a key of [`Shards`]: any type that serde can encode and decode.
pub trait Value: Serialize + DeserializeOwned + Send + 'static {}

impl<T: Serialize + DeserializeOwned + Send + 'static> Value for T {}

/// An async function or closure that returns the value of a key that no member has. It is cloned for each key.
pub trait Load<T>:
    FnOnce(String) -> <Self as Load<T>>::Future + Clone + Send + Sync + 'static
{
    /// What it returns.
    type Future: Future<Output = Result<T, BoxError>> + Send + 'static;
}

impl<T, F, R> Load<T> for F
where
    F: FnOnce(String) -> R + Clone + Send + Sync + 'static,
    R: Future<Output = Result<T, BoxError>> + Send + 'static,
{
    type Future = R;
}

/// An async function or closure of `&mut T` and a request, whose future is `Send`.
pub trait Handler<'a, T: 'a, C: Call>:
    FnOnce(&'a mut T, C) -> <Self as Handler<'a, T, C>>::Future
{
    /// What it returns.
    type Future: Future<Output = Result<C::Reply, C::Error>> + Send;
}

impl<'a, T: 'a, C: Call, F, R> Handler<'a, T, C> for F
where
    F: FnOnce(&'a mut T, C) -> R,
    R: Future<Output = Result<C::Reply, C::Error>> + Send,
{
    type Future = R;
}

impl<T: Value> Shards<T> {
    /// Serves the calls of type `C`. The handler runs at the member that holds the key, for one call of a key at a
    /// time, and for different keys at once. It is cloned for each call.
    ///
    /// The future of a handler is dropped 5 s after the deadline of its call. If that happens, or if it panics, a
    /// warning names the key. With a store, its changes are then dropped, and without one they stay. A call that the
    /// queue of its key would make late fails with `Busy`.
    ///
    /// Each call counts as a change, which a [store](crate::Store) has to save. Serve those that only read with
    /// [`serve_entry`](Self::serve_entry).
    ///
    /// A partition moves only when its handlers have ended. So a handler that calls a key of its own partition during
    /// a move waits until that call times out.
    ///
    /// # Errors
    /// [`ServeError`]. The protocol is called `C::NAME`, an `@` and the name of the placement.
    pub fn serve<C, F>(&self, handler: F) -> Result<(), ServeError>
    where
        C: Call,
        F: for<'a> Handler<'a, T, C> + Clone + Send + Sync + 'static,
    {
        self.serve_for(Usage::Write, async move |mut entry: Entry<T>, request: C| {
            handler(&mut entry, request).await
        })
    }

    /// As [`serve`](Self::serve), for a handler that needs the key or the caller, removes the key, or only reads.
    /// One that has not borrowed its entry mutably is dropped at the deadline of its call.
    ///
    /// ```
    /// # use rumormill::shards::Shards;
    /// # #[derive(serde::Serialize, serde::Deserialize)] struct Checkout;
    /// # impl rumormill::Call for Checkout { const NAME: &str = "checkout/1"; type Reply = Vec<String>; type Error = rumormill::Never; }
    /// # fn example(carts: Shards<Vec<String>>) -> Result<(), Box<dyn std::error::Error>> {
    /// carts.serve_entry(async |cart, Checkout| Ok(cart.remove()))?;
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// As for `serve`.
    pub fn serve_entry<C, F, R>(&self, handler: F) -> Result<(), ServeError>
    where
        C: Call,
        F: FnOnce(Entry<T>, C) -> R + Clone + Send + Sync + 'static,
        R: Future<Output = Result<C::Reply, C::Error>> + Send + 'static,
    {
        self.serve_for(Usage::Read, handler)
    }

    fn serve_for<C, F, R>(&self, usage: Usage, handler: F) -> Result<(), ServeError>
    where
        C: Call,
        F: FnOnce(Entry<T>, C) -> R + Clone + Send + Sync + 'static,
        R: Future<Output = Result<C::Reply, C::Error>> + Send + 'static,
    {
        let name = protocol_name(C::NAME, &self.holder.name);
        let state = (self.holder.clone(), handler);
        let protocol = Protocol::bytes(&name, state, move |(holder, handler), caller, request| {
            calls::handle(holder, handler, usage, caller, request)
        });
        self.holder.protocols.serve(protocol.concurrency(MAX_CALLS).compression(C::COMPRESSION))
    }

    /// Serves the streams of type `C`. The handler begins in the key's queue, with a value that is saved. It reads what
    /// it needs, **drops the entry,** and then sends items for as long as it likes. One that keeps the entry for 10 s is
    /// dropped.
    ///
    /// When the key moves, is removed or has to be loaded again, the handler is dropped, and its caller gets
    /// [`Moved`](rumormill_protocol::ErrorKind::Moved) after the items that were sent. An open stream keeps its key from
    /// being evicted.
    ///
    /// ```
    /// # use rumormill::{Never, Shards, StreamCall};
    /// # #[derive(serde::Serialize, serde::Deserialize)] struct List;
    /// # impl StreamCall for List { const NAME: &str = "list/1"; type Item = String; type Error = Never; }
    /// # fn example(carts: Shards<Vec<String>>) -> Result<(), Box<dyn std::error::Error>> {
    /// carts.serve_stream(async |cart, List, items| {
    ///     let products = cart.clone();
    ///     drop(cart);
    ///     for product in &products {
    ///         items.send(product).await?;
    ///     }
    ///     Ok(())
    /// })?;
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// As for [`serve`](Self::serve).
    pub fn serve_stream<C, F, R>(&self, handler: F) -> Result<(), ServeError>
    where
        C: StreamCall,
        F: FnOnce(Entry<T>, C, ItemSender<C::Item>) -> R + Clone + Send + Sync + 'static,
        R: Future<Output = Result<(), CallError<C::Error>>> + Send + 'static,
    {
        let name = protocol_name(C::NAME, &self.holder.name);
        let holder = self.holder.clone();
        let protocol = Protocol::routed_stream_calls::<C, _, _>(&name, |caller, request, items| {
            streams::handle(holder, handler, caller, request, items)
        });
        self.holder.protocols.serve(protocol.concurrency(MAX_STREAMS))
    }

    /// Gives each key a timer. `time` returns when it is due, or `None` for no timer. It is evaluated after each load,
    /// handler and hand-over, so it has to be quick, and must not call these shards.
    ///
    /// When that time has come by the node's clock, `handler` runs before the key's calls, for at most a minute. It has
    /// to clear or move the time, or remove the key. If it does not, or if its change cannot be saved, it runs again after
    /// a back-off of up to 10 s. A key with a timer is not evicted.
    ///
    /// A store keeps the time with the value, so the timer fires even after a crash.
    ///
    /// ```
    /// # #[derive(serde::Serialize, serde::Deserialize)] struct Session { expires: Option<std::time::SystemTime> }
    /// # fn example(sessions: rumormill::Shards<Session>) -> Result<(), Box<dyn std::error::Error>> {
    /// sessions.timer(|session| session.expires, async |session| drop(session.remove()))?;
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// [`ShardsError::SecondTimer`], if the keys have a timer already.
    pub fn timer<F, R>(
        &self,
        time: impl Fn(&T) -> Option<SystemTime> + Send + Sync + 'static,
        handler: F,
    ) -> Result<(), ShardsError>
    where
        F: FnOnce(Entry<T>) -> R + Clone + Send + Sync + 'static,
        R: Future<Output = ()> + Send + 'static,
    {
        let holder = &self.holder;
        let mut table = holder.table.lock();
        if table.timers.is_some() {
            return Err(ShardsError::SecondTimer { name: holder.name.clone() });
        }
        let handler = Arc::new(move |entry| boxed(handler.clone()(entry)));
        table.timers = Some(Timers::new(Box::new(time), handler, holder.clock));
        (0..holder.partitions).for_each(|partition| table.schedule_all(partition));
        drop(table);
        holder.clone().spawn(boxed(timers::run(holder.clone())));
        if holder.has_store() {
            holder.clone().spawn(boxed(janitor::run(holder.clone())));
        }
        Ok(())
    }

    /// Opens a stream from a key, wherever that is: see [`ShardClient::call_stream`].
    pub fn call_stream<C: StreamCall>(
        &self,
        key: impl AsRef<str>,
        request: C,
    ) -> ShardStreamCall<C> {
        self.client.call_stream(key, request)
    }

    /// Calls the handler of a key, wherever that is: see [`ShardClient::call`].
    pub fn call<C: Call>(&self, key: impl AsRef<str>, request: C) -> ShardCall<C> {
        self.client.call(key, request)
    }

    /// Sets the function that runs after each successful save of a value, before the replies to its calls. Notify
    /// watchers here, so that none sees a change that is rolled back. It should not block.
    ///
    /// It runs at most once for a save, and not if the holder crashes first. So give an effect that must happen to a
    /// [timer](Self::timer). It runs neither for a removal, nor without a store. What it changes in the value causes no
    /// further save.
    ///
    /// ```
    /// # #[derive(serde::Serialize, serde::Deserialize)]
    /// # struct Room { price: u64, #[serde(skip)] prices: tokio::sync::watch::Sender<u64> }
    /// # fn example(rooms: rumormill::Shards<Room>) {
    /// rooms.on_saved(|_key, room| _ = room.prices.send_replace(room.price));
    /// # }
    /// ```
    pub fn on_saved(&self, on_saved: impl Fn(&str, &mut T) + Send + Sync + 'static) {
        *self.holder.on_saved.write() = Some(Arc::new(on_saved));
    }

    /// Drops each key from memory that has had no call for so long, once it is saved. Its next call loads it again.
    /// Without a store, its changes end with it. A key with a timer or an open stream stays.
    pub fn evict_after(&self, idle_time: Duration) {
        self.holder.evict_after.send_replace(Some(idle_time));
    }

    /// Returns the keys that this member has in memory. A visit does not keep them from being evicted. It asks no store,
    /// so it lacks the stored keys that have not been called since they moved here.
    ///
    /// ```
    /// # async fn example(carts: rumormill::shards::Shards<Vec<String>>) {
    /// let mut visit = carts.visit();
    /// while let Some(cart) = visit.next().await {
    ///     if cart.is_empty() {
    ///         cart.remove();
    ///     }
    /// }
    /// # }
    /// ```
    pub fn visit(&self) -> Visit<T> {
        Visit::new(self.holder.clone())
    }

    /// Sets how a second copy of a key is added to this member's, as after a split. Without it, the copy that was
    /// loaded later wins unless it was only read, and the other one is reported as [`Event::Duplicate`]. With a
    /// store, the row decides instead.
    pub fn merge(&self, merge: impl Fn(&mut T, T) + Send + Sync + 'static) {
        *self.holder.merge.write() = Some(Arc::new(merge));
    }

    /// Sets the function that gets what could not be kept. It should not block. Each such event is also counted and
    /// logged.
    pub fn on_event(&self, on_event: impl Fn(Event<T>) + Send + Sync + 'static) {
        *self.holder.on_event.write() = Some(Arc::new(on_event));
    }

    /// Waits until the node leaves, and returns the keys that no member has taken, with their values. That happens
    /// if all members leave together, if the deadline of the leave is too short, or if a value cannot be encoded or
    /// decoded. It returns each key once.
    ///
    /// A key whose hand-over was cut off is among them, although the other member may have it, too. Keys that a
    /// store has are not, and neither is one whose [`Entry`] the program still has.
    ///
    /// Call it in a hook of `before_leave`. No other member loads these keys until the hooks have ended, and the
    /// hand-over leaves a quarter of their time to such a hook.
    ///
    /// ```
    /// # async fn write(_: String, _: u64) -> std::io::Result<()> { Ok(()) }
    /// # fn example(node: rumormill::Node, counters: rumormill::Shards<u64>) -> Result<(), Box<dyn std::error::Error>> {
    /// node.before_leave("counters", async move |_node, _deadline| {
    ///     for (key, counter) in counters.remaining().await {
    ///         write(key, counter).await?;
    ///     }
    ///     Ok(())
    /// })?;
    /// # Ok(()) }
    /// ```
    pub async fn remaining(&self) -> Vec<(String, T)> {
        leftovers::remaining(&self.holder).await
    }

    /// What this member holds now, and what it has moved. The metrics of the node have the same.
    pub fn stats(&self) -> Stats {
        self.holder.stats()
    }
}

impl<T> Clone for Shards<T> {
    fn clone(&self) -> Self {
        Self { holder: self.holder.clone(), client: self.client.clone() }
    }
}

impl<T> fmt::Debug for Shards<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Shards").field(&self.holder.name).finish()
    }
}
