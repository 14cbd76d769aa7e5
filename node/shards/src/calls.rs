//! The path of a call or a stream to the value of its key.

use std::{
    future::pending,
    mem::{replace, take},
    sync::Arc,
    time::Duration,
};

use bytes::Bytes;
use rumormill_primitives::task::boxed;
use rumormill_protocol::{Call, Caller, LimitedCodec};
use rumormill_transport_api::{NodeId, with_causes};
use serde::de::DeserializeOwned;
use tokio::{
    sync::oneshot,
    time::{Instant, timeout},
};
use tracing::debug;

use crate::{
    checks,
    entry::Entry,
    handling::{Grace, Handling},
    holder::Holder,
    key::{Cell, Found, Lease},
    key_state::User,
    loads,
    queue::usable,
    saves::Saved,
    shards::Value,
    timers::fire_first,
    tokens::Access,
    wire::{CallHead, Status},
};

/// A request that has arrived for a key.
pub(crate) struct Request<'a> {
    pub(crate) name: &'static str,
    pub(crate) codec: LimitedCodec,
    pub(crate) caller: Caller,
    pub(crate) bytes: &'a [u8],
    pub(crate) usage: Usage,
}

/// What the handler of a request does with the value.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Usage {
    /// It may only read.
    Read,
    /// It sends what it reads at once, so it must not see a change that may be rolled back.
    Stream,
    /// Its save shows whether the value was outdated, so it needs no check.
    Write,
}

/// Runs a handler if this member holds the key. Otherwise tells the caller where to try next.
pub(crate) async fn handle<T, C, F, R>(
    holder: Arc<Holder<T>>,
    handler: F,
    usage: Usage,
    caller: Caller,
    call: Bytes,
) -> Result<Bytes, Bytes>
where
    T: Value,
    C: Call,
    F: FnOnce(Entry<T>, C) -> R,
    R: Future<Output = Result<C::Reply, C::Error>> + Send + 'static,
{
    let codec = C::CODEC.with_max_depth(C::MAX_CODEC_DEPTH);
    let request = Request { name: C::NAME, codec, caller, bytes: &call, usage };
    let (entry, saved, request) = match acquire(&holder, request).await {
        Ok(acquired) => acquired,
        Err(refusal) => return Ok(refusal),
    };
    let begin = |entry| boxed(handler(entry, request));
    let handling = Handling::new(&holder, entry, Grace::FromDeadline(caller), begin);
    // The node is about to end. Its caller then learns that the call may have run, and repeats it if it is idempotent.
    let Some(result) = handling.finish().await else { return pending().await };
    let encoded = match result {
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
    Request { name, codec, caller, bytes, usage }: Request<'_>,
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
    if !lease.has_turn {
        Box::pin(wait_in_queue(&mut lease, name, bytes.len(), caller)).await?;
    }
    let mut has_passed = false;
    let mut may_check = usage != Usage::Write;
    loop {
        let now = Instant::now();
        let found = match lease.enter(now) {
            Found::Moved => return Err(not_here()),
            Found::Value { is_timer_due: true, .. } => {
                lease = Box::pin(wait_for_timer(lease, caller)).await?.ok_or_else(not_here)?;
                continue;
            }
            Found::Value { needs_check: true, .. } if take(&mut may_check) => {
                Box::pin(checks::before_read(&lease, caller.time_left())).await;
                continue;
            }
            Found::Value { .. } if !(usage == Usage::Stream && lease.has_round()) => {
                let (entry, saved) = Entry::new(lease, User::Handler(name), Some(caller), now);
                return Ok((entry, saved, request));
            }
            // The save is queued already. A save for each such request would leave none for the writers to share.
            Found::Value { .. } if !replace(&mut has_passed, true) => {
                Box::pin(lease.pass()).await;
                continue;
            }
            found => found,
        };
        let prepared = Box::pin(loads::prepare(lease, found, caller.time_left())).await;
        lease = prepared
            .map_err(|error| Status::LoadFailed.with_body(with_causes(&*error).as_bytes()))?
            .ok_or_else(not_here)?;
    }
}

/// Waits until a call has its turn, or its key is gone. Refuses a call that could not finish in time.
async fn wait_in_queue<T>(
    lease: &mut Lease<T>,
    name: &'static str,
    len: usize,
    caller: Caller,
) -> Result<(), Bytes> {
    let holder = lease.holder.clone();
    let time_left = caller.time_left();
    {
        let total = &mut holder.table.lock().queued_bytes;
        lease.queued = lease.cell.lock().queue.push(name, len, *total, time_left, Instant::now());
        let Some(queued) = lease.queued else { return Err(busy(&lease.cell, time_left)) };
        *total += queued.bytes;
    }
    let can_finish = tokio::select! {
        biased;
        turn = timeout(usable(time_left), lease.turn()) => {
            turn.is_ok() && lease.cell.lock().queue.can_finish(name, caller.time_left())
        }
        () = holder.closed.wait() => true,
    };
    can_finish.ok_or_else(|| busy(&lease.cell, time_left))
}

/// Lets the key's timer run before a call that has the turn. Refuses the call if that takes too long.
async fn wait_for_timer<T: Value>(
    lease: Lease<T>,
    caller: Caller,
) -> Result<Option<Lease<T>>, Bytes> {
    let cell = lease.cell.clone();
    let time_left = caller.time_left();
    timeout(usable(time_left), fire_first(lease)).await.map_err(|_| busy(&cell, time_left))
}

/// Returns the reply to a call that had so much time, and cannot have its key. It names what hangs, if anything does.
fn busy<T>(cell: &Cell<T>, time_left: Duration) -> Bytes {
    let inner = cell.lock();
    let time = inner.busy_since.elapsed();
    let reason = match inner.state.activity().filter(|_| time >= time_left / 2) {
        Some(activity) => format!("{activity} has been running for {:.1} s", time.as_secs_f64()),
        None => "it has more calls than it can serve in time".into(),
    };
    Status::Busy.with_body(reason.as_bytes())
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
