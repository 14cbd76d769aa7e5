//! The handle of a member that holds shards, and the path of a call to its handler.

use std::{fmt, mem::take, sync::Arc};

use bytes::Bytes;
use rumormill_protocol::{Call, Caller, Protocol, ServeError};
use rumormill_transport_api::{NodeId, with_causes};
use serde::{Serialize, de::DeserializeOwned};
use tokio::time::timeout;
use tracing::debug;

use crate::{
    client::{ShardCall, ShardClient, protocol_name},
    entry::{Entry, Lease, Visit},
    event::{Event, Stats},
    holder::{BoxError, Holder},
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
    /// until a panic, stays. A call that has waited for its key for four fifths of its time fails with `Busy`.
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

    /// As [`serve`](Self::serve), for a handler that needs the key or the caller, or removes the key.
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

    /// Returns the keys that this member holds, to save or expire them.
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

    /// Sets how a second copy of a key is added to this member's, as after a split. Without it, that copy is
    /// reported as [`Event::Duplicate`].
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
    /// A key whose hand-over was cut off is among them, although its receiver may have it, too.
    pub async fn remaining(&self) -> Vec<(String, T)> {
        // The holder has the sender, so this cannot fail.
        drop(self.holder.is_closed.subscribe().wait_for(|is_closed| *is_closed).await);
        let keys = Vec::from_iter(self.holder.table.lock().keys.iter_mut().flat_map(take));
        let mut remaining = Vec::with_capacity(keys.len());
        for (key, cell) in keys {
            remaining.extend(cell.lock().await.take().map(|value| (key.to_string(), value)));
        }
        remaining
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
    let lease = match lease(&holder, head) {
        Ok(lease) => lease,
        Err(hint) => return Ok(Status::not_here(hint)),
    };
    let codec = C::CODEC.with_max_depth(C::MAX_CODEC_DEPTH);
    let request = match codec.decode(request) {
        Ok(request) => request,
        Err(error) => return Ok(Status::InvalidRequest.with_body(error.to_string().as_bytes())),
    };
    // In an overload of the key, each handler would otherwise begin just before its deadline, and none would end.
    let Ok(mut value) = timeout(caller.time_left() / 5 * 4, lease.lock()).await else {
        return Ok(Status::Busy.with_body(b"its earlier calls have not ended in time"));
    };
    if value.is_none() {
        match (holder.load)(head.key.to_owned()).await {
            Ok(loaded) => *value = Some(loaded),
            Err(error) => return Ok(Status::LoadFailed.with_body(with_causes(&*error).as_bytes())),
        }
    }
    let entry = Entry::new(value, lease, Some(caller)).expect("invariant: it was loaded");
    let encoded = match handler(entry, request).await {
        Ok(reply) => codec.encode(&reply, vec![Status::Replied as u8]).map(Bytes::from).map(Ok),
        Err(error) => codec.encode(&error, Vec::new()).map(Bytes::from).map(Err),
    };
    encoded.unwrap_or_else(|error| Ok(Status::InvalidReply.with_body(error.to_string().as_bytes())))
}

/// Enters the partition of a key, or returns the member that the caller should try. Without one, it has to wait.
///
/// No call waits here for a partition, since it would keep the calls of other partitions from their handlers.
fn lease<T>(holder: &Arc<Holder<T>>, head: CallHead<'_>) -> Result<Lease<T>, Option<NodeId>> {
    let owners = holder.owners.current();
    let partition = owners.partition(head.key);
    // Without an owner, this member may be on the smaller side of a split, or removed from the cluster.
    let owner = *owners.partition_owners(partition).first().ok_or(None)?;
    let hint = match Lease::take(holder, partition, head.key) {
        Ok(lease) => return Ok(lease),
        Err(Access::Absent { hint }) => hint,
        Err(Access::Moving | Access::Granted) => return Err(None),
    };
    let view = holder.state.view();
    let is_candidate =
        |hint: &NodeId| view.get(*hint).is_some_and(|it| it.matches(&holder.selector));
    let hint = hint.filter(is_candidate);
    if owner != holder.own {
        return Err(hint.or(Some(owner)));
    }
    if hint.is_none() || head.is_lost {
        debug!(
            placement = &*holder.name,
            partition, "a call needs a partition whose holder is unknown"
        );
        holder.lacks.notify_one();
    }
    Err(hint)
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

/// The calls of one type that run or wait for their key. Further ones are queued, as for any protocol. This is more
/// than a protocol's default, so that the callers of one slow key leave room for other keys.
const MAX_CALLS: usize = 4096;
