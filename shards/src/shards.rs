//! The handle of a member that holds shards, and the path of a call to its handler.

use std::{fmt, sync::Arc, time::Duration};

use bytes::Bytes;
use rumormill_protocol::{Call, Caller, Protocol, ServeError};
use rumormill_transport_api::{NodeId, with_causes};
use serde::{Serialize, de::DeserializeOwned};
use tokio::time::{Instant, timeout};
use tracing::debug;

use crate::{
    client::{ShardCall, ShardClient, protocol_name},
    driver::Hosted,
    entry::{Entry, Visit},
    event::{Event, Stats},
    holder::{BoxError, Holder},
    key::{Found, Lease},
    queue::{MAX_CALLS, usable},
    receiver, store,
    tokens::Access,
    wire::{CallHead, Status},
};

/// The keys of a placement, each with a value of type `T` in the memory of one member. `node.shards` returns it.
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

/// An async function or closure that writes a key to a store, or deletes it for `None`. It is cloned for each save.
pub trait Save<'a, T: 'a>:
    FnOnce(String, Option<&'a mut T>) -> <Self as Save<'a, T>>::Future
{
    /// What it returns.
    type Future: Future<Output = Result<(), BoxError>> + Send;
}

impl<'a, T: 'a, F, R> Save<'a, T> for F
where
    F: FnOnce(String, Option<&'a mut T>) -> R,
    R: Future<Output = Result<(), BoxError>> + Send,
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
    /// The future of a handler is dropped when the deadline of its call passes. What it has changed until then, or
    /// until a panic, stays. A call that the queue of its key would make late fails with `Busy`.
    ///
    /// Each call counts as a change for [`save`](Self::save). Serve those that only read with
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
        self.serve_entry(async move |mut entry: Entry<T>, request: C| {
            handler(&mut entry, request).await
        })
    }

    /// As [`serve`](Self::serve), for a handler that needs the key or the caller, removes the key, or only reads.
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
        let name = protocol_name::<C>(&self.holder.name);
        let state = (self.holder.clone(), handler);
        let protocol = Protocol::bytes(&name, state, |(holder, handler), caller, request| {
            handle(holder, handler, caller, request)
        });
        self.holder.protocols.serve(protocol.concurrency(MAX_CALLS).compression(C::COMPRESSION))
    }

    /// Calls the handler of a key, wherever that is: see [`ShardClient::call`].
    pub fn call<C: Call>(&self, key: impl AsRef<str>, request: C) -> ShardCall<C> {
        self.client.call(key, request)
    }

    /// Sets how a key is written to the store from which `load` reads. Call it before `serve`.
    ///
    /// It runs before the reply to each call that has changed the key, and gets `None` for a removal. The calls that
    /// are queued meanwhile share the next save. It may change the value, for example to raise a version.
    ///
    /// If it fails, panics or takes a minute, the calls that wait for it fail with
    /// [`NotSaved`](rumormill_protocol::ErrorKind::NotSaved), and the key is loaded again.
    ///
    /// ```
    /// # #[derive(Clone)] struct Database;
    /// # impl Database {
    /// #     async fn put(&self, _: String, _: Option<&mut u64>) -> Result<(), Box<dyn std::error::Error + Send + Sync>> { Ok(()) }
    /// # }
    /// # fn example(counters: rumormill::Shards<u64>, database: Database) {
    /// counters.save(async move |key, counter| database.put(key, counter).await);
    /// # }
    /// ```
    pub fn save<F>(&self, save: F)
    where
        // The first bound lets a closure leave out the types of its arguments, and the second makes its future `Send`.
        F: AsyncFnOnce(String, Option<&mut T>) -> Result<(), BoxError>,
        F: for<'a> Save<'a, T> + Clone + Send + Sync + 'static,
    {
        self.holder.table.lock().save = Some(store::erase(save));
        self.holder.inherits.notify_one();
    }

    /// Drops each key from memory that has had no call for so long, once it is saved. Its next call loads it again.
    /// Without [`save`](Self::save), its changes end with it.
    pub fn evict_after(&self, idle_time: Duration) {
        self.holder.evict_after.send_replace(Some(idle_time));
    }

    /// Returns the keys that this member holds. A visit does not keep them from being evicted.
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
    /// loaded later wins, and the other one is reported as [`Event::Duplicate`]. With [`save`](Self::save), the store
    /// decides instead.
    pub fn merge(&self, merge: impl Fn(&mut T, T) + Send + Sync + 'static) {
        *self.holder.merge.write() = Some(Arc::new(merge));
    }

    /// Sets the function that gets what could not be kept. It should not block. Each such event is also counted and
    /// logged.
    pub fn on_event(&self, on_event: impl Fn(Event<T>) + Send + Sync + 'static) {
        *self.holder.on_event.write() = Some(Arc::new(on_event));
    }

    /// Waits until the node leaves, and returns the keys that no member has taken, with their values. That happens
    /// if all members leave together, or if the deadline of the leave is too short. A later call returns none.
    ///
    /// A key whose hand-over was cut off is among them, although the other member may have it, too. Keys that are
    /// [saved](Self::save) are not.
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
        let holder = &self.holder;
        holder.awaited.set();
        holder.closed.wait().await;
        holder.idle().await;
        let mut table = holder.table.lock();
        let has_store = table.save.is_some();
        let cells = Vec::from_iter((0..holder.partitions).flat_map(|it| table.clear(it)));
        drop(table);
        let unsaved = cells.iter().filter_map(|(key, cell)| {
            let mut state = cell.state.lock();
            Some((key.to_string(), state.is_unsaved(has_store).then(|| state.value.take())??))
        });
        unsaved.chain(receiver::cut_off(holder)).collect()
    }

    /// What this member holds now, and what it has moved. The metrics of the node have the same.
    pub fn stats(&self) -> Stats {
        self.holder.stats()
    }
}

/// Runs a handler if this member holds the key. Otherwise tells the caller where to try next.
async fn handle<T, C, F, R>(
    holder: Arc<Holder<T>>,
    handler: F,
    caller: Caller,
    call: Bytes,
) -> Result<Bytes, Bytes>
where
    T: Value,
    C: Call,
    F: FnOnce(Entry<T>, C) -> R,
    R: Future<Output = Result<C::Reply, C::Error>>,
{
    let Some((head, request)) = CallHead::decode(&call) else {
        return Ok(Status::InvalidRequest.with_body(b"it has no key"));
    };
    let owners = holder.owners.current();
    let partition = owners.partition(head.key);
    // Without an owner, this member may be on the smaller side of a split, or removed from the cluster.
    let Some(&owner) = owners.partition_owners(partition).first() else {
        return Ok(Status::not_here(None));
    };
    let not_here = || Ok(Status::not_here(hint(&holder, partition, owner, head)));
    // No call waits here for a partition, since it would keep the calls of other partitions from their handlers.
    let Some(mut lease) = Lease::take(&holder, partition, head.key) else { return not_here() };
    let codec = C::CODEC.with_max_depth(C::MAX_CODEC_DEPTH);
    let request = match codec.decode(request) {
        Ok(request) => request,
        Err(error) => return Ok(Status::InvalidRequest.with_body(error.to_string().as_bytes())),
    };
    // Boxed, as the load is, since the future of each call is moved and few of them wait.
    if !lease.has_turn && !Box::pin(wait_in_queue(&mut lease, C::NAME, call.len(), caller)).await {
        return Ok(Status::Busy.with_body(b"it has more calls than it can serve in time"));
    }
    let (entry, saved) = loop {
        let now = Instant::now();
        let found = match lease.enter(now) {
            Found::Moved => return not_here(),
            Found::Value { has_store } => {
                break Entry::new(lease, has_store, Some((caller, C::NAME)), now);
            }
            found => found,
        };
        lease = match Box::pin(store::prepare(lease, found, caller.time_left())).await {
            Ok(Some(lease)) => lease,
            Ok(None) => return not_here(),
            Err(error) => return Ok(Status::LoadFailed.with_body(with_causes(&*error).as_bytes())),
        };
    };
    let encoded = match handler(entry, request).await {
        Ok(reply) => codec.encode(&reply, Status::Replied.head()).map(Bytes::from).map(Ok),
        Err(error) => codec.encode(&error, Vec::new()).map(Bytes::from).map(Err),
    };
    if let Some(saved) = saved
        && let Err(error) = saved.await.unwrap_or_else(|_| Err("its node has ended".into()))
    {
        return Ok(Status::NotSaved.with_body(error.as_bytes()));
    }
    encoded.unwrap_or_else(|error| Ok(Status::InvalidReply.with_body(error.to_string().as_bytes())))
}

/// Waits until a call has its turn, or its key is gone. Returns false if the call could not finish in time.
async fn wait_in_queue<T>(
    lease: &mut Lease<T>,
    name: &'static str,
    len: usize,
    caller: Caller,
) -> bool {
    let holder = lease.holder.clone();
    {
        let total = &mut holder.table.lock().queued_bytes;
        let now = Instant::now();
        lease.queued =
            lease.cell.state.lock().queue.push(name, len, *total, caller.time_left(), now);
        let Some(queued) = lease.queued else { return false };
        *total += queued.bytes;
    }
    tokio::select! {
        biased;
        turn = timeout(usable(caller.time_left()), lease.turn()) => {
            turn.is_ok() && lease.cell.state.lock().queue.can_finish(name, caller.time_left())
        }
        () = holder.closed.wait() => true,
    }
}

/// Returns the member that the caller of a key should try instead of this one. Without one, it has to wait.
fn hint<T>(
    holder: &Holder<T>,
    partition: u32,
    owner: NodeId,
    head: CallHead<'_>,
) -> Option<NodeId> {
    let Access::Absent { hint } = holder.table.lock().tokens.access(partition) else { return None };
    let view = holder.state.view();
    let is_candidate =
        |hint: &NodeId| view.get(*hint).is_some_and(|it| it.matches(holder.placement.selector()));
    let hint = hint.filter(is_candidate);
    if owner != holder.own {
        return hint.or(Some(owner));
    }
    if hint.is_none() || head.is_lost {
        debug!(
            placement = &*holder.name,
            partition, "a call needs a partition whose holder is unknown"
        );
        holder.lacks.notify_one();
    }
    hint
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
