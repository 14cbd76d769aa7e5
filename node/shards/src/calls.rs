//! The path of a call or a stream to the value of its key.

use std::{mem::replace, sync::Arc};

use bytes::Bytes;
use rumormill_protocol::{Call, Caller, LimitedCodec};
use rumormill_transport_api::{NodeId, with_causes};
use serde::de::DeserializeOwned;
use tokio::{
    sync::oneshot,
    time::{Instant, timeout},
};
use tracing::debug;

use crate::{
    entry::Entry,
    holder::Holder,
    key::{Found, Lease},
    queue::usable,
    shards::Value,
    store::{self, Saved},
    tokens::Access,
    wire::{CallHead, Status},
};

/// A request that has arrived for a key.
pub(crate) struct Request<'a> {
    pub(crate) name: &'static str,
    pub(crate) codec: LimitedCodec,
    pub(crate) caller: Caller,
    pub(crate) bytes: &'a [u8],
    /// Whether the handler sends what it reads at once, so that it must not see a change that may be rolled back.
    pub(crate) needs_saved_value: bool,
}

/// Runs a handler if this member holds the key. Otherwise tells the caller where to try next.
pub(crate) async fn handle<T, C, F, R>(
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
    let codec = C::CODEC.with_max_depth(C::MAX_CODEC_DEPTH);
    let request = Request { name: C::NAME, codec, caller, bytes: &call, needs_saved_value: false };
    let (entry, saved, request) = match acquire(&holder, request).await {
        Ok(acquired) => acquired,
        Err(refusal) => return Ok(refusal),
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

/// Waits for the value of a key, and returns it with the result of its save and the decoded request. The error is the
/// reply that refuses the request.
pub(crate) async fn acquire<T: Value, C: DeserializeOwned>(
    holder: &Arc<Holder<T>>,
    Request { name, codec, caller, bytes, needs_saved_value }: Request<'_>,
) -> Result<(Entry<T>, Option<oneshot::Receiver<Saved>>, C), Bytes> {
    let Some((head, request)) = CallHead::decode(bytes) else {
        return Err(Status::InvalidRequest.with_body(b"it has no key"));
    };
    let owners = holder.owners.current();
    let partition = owners.partition(head.key);
    // Without an owner, this member may be on the smaller side of a split, or removed from the cluster.
    let Some(&owner) = owners.partition_owners(partition).first() else {
        return Err(Status::not_here(None));
    };
    let not_here = || Status::not_here(hint(holder, partition, owner, head));
    // No call waits here for a partition, since it would keep the calls of other partitions from their handlers.
    let mut lease = Lease::take(holder, partition, head.key).ok_or_else(not_here)?;
    let request = codec
        .decode(request)
        .map_err(|error| Status::InvalidRequest.with_body(error.to_string().as_bytes()))?;
    // Boxed, as the load is, since the future of each call is moved and few of them wait.
    if !lease.has_turn && !Box::pin(wait_in_queue(&mut lease, name, bytes.len(), caller)).await {
        return Err(Status::Busy.with_body(b"it has more calls than it can serve in time"));
    }
    let mut has_passed = false;
    loop {
        let now = Instant::now();
        let found = match lease.enter(now) {
            Found::Moved => return Err(not_here()),
            Found::Value { has_store } if !(needs_saved_value && lease.has_round()) => {
                let (entry, saved) = Entry::new(lease, has_store, Some((caller, name)), now);
                return Ok((entry, saved, request));
            }
            // The save is queued already. A save for each such request would leave none for the writers to share.
            Found::Value { .. } if !replace(&mut has_passed, true) => {
                Box::pin(lease.pass()).await;
                continue;
            }
            found => found,
        };
        let prepared = Box::pin(store::prepare(lease, found, caller.time_left())).await;
        lease = prepared
            .map_err(|error| Status::LoadFailed.with_body(with_causes(&*error).as_bytes()))?
            .ok_or_else(not_here)?;
    }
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
        lease.queued = lease.cell.lock().queue.push(name, len, *total, caller.time_left(), now);
        let Some(queued) = lease.queued else { return false };
        *total += queued.bytes;
    }
    tokio::select! {
        biased;
        turn = timeout(usable(caller.time_left()), lease.turn()) => {
            turn.is_ok() && lease.cell.lock().queue.can_finish(name, caller.time_left())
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
