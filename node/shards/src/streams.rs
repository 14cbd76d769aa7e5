//! Runs the handlers of streams. A stream holds nothing of its key once its handler has dropped the entry, and ends
//! with the value that the handler has read.

use std::{future::pending, pin::pin, sync::Arc, time::Duration};

use bytes::Bytes;
use rumormill_primitives::task::boxed;
use rumormill_protocol::{CallError, Caller, Error, ErrorKind, ItemSender, StreamCall};
use rumormill_transport_api::excerpt;
use tokio::{task::coop::unconstrained, time::timeout};
use tracing::{debug, warn};

use crate::{
    calls::{Request, Usage, acquire},
    entry::Entry,
    handling::{Grace, Handling},
    holder::Holder,
    shards::Value,
    wire::Status,
};

/// Runs a handler if this member holds the key. Otherwise tells the caller where to try next.
pub(crate) async fn handle<T, C, F, R>(
    holder: Arc<Holder<T>>,
    handler: F,
    caller: Caller,
    call: Bytes,
    items: ItemSender<C::Item>,
) -> Result<(), CallError<C::Error>>
where
    T: Value,
    C: StreamCall,
    F: FnOnce(Entry<T>, C, ItemSender<C::Item>) -> R,
    R: Future<Output = Result<(), CallError<C::Error>>> + Send + 'static,
{
    let codec = C::CODEC.with_max_depth(C::MAX_CODEC_DEPTH);
    let request = Request { name: C::NAME, codec, caller, bytes: &call, usage: Usage::Stream };
    // Boxed, since the future of a stream lives much longer than it waits for its key.
    let (mut entry, saved, request) = match Box::pin(acquire(&holder, request)).await {
        Ok(acquired) => acquired,
        Err(refusal) => return Ok(items.send_head(&refusal).await?),
    };
    items.send_head(&Status::Replied.head()).await?;
    let key = excerpt(entry.key());
    let released = entry.on_release();
    let moved = || Error::with_reason(ErrorKind::Moved, holder.own, C::NAME, "");
    let ending = async {
        let placement = &*holder.name;
        let Ok(released) = timeout(HOLD_TIMEOUT, released).await else {
            warn!(placement, key, protocol = C::NAME, "a stream is ended: {HELD}");
            return Error::with_reason(ErrorKind::Timeout, holder.own, C::NAME, HELD);
        };
        // A handler that has removed its key owns the value.
        let Ok(ended) = released else { return pending().await };
        tokio::select! {
            biased;
            () = ended.wait() => (),
            () = holder.closed.wait() => (),
        }
        debug!(placement, key, "a stream ends with the value of its key");
        moved()
    };
    // A handler that uses up the budget of its task must not hide the end.
    let mut ending = pin!(unconstrained(ending));
    let begin = |entry| boxed(handler(entry, request, items));
    let result = tokio::select! {
        biased;
        result = Handling::new(&holder, entry, Grace::FromNow, begin).finish() => result.ok_or_else(moved)?,
        error = &mut ending => return Err(error.into()),
    };
    let is_saved = async {
        let Some(saved) = saved else { return true };
        matches!(saved.await, Ok(Ok(())))
    };
    // A stream is not complete if its handler has returned because the value was dropped, or if its change is undone.
    tokio::select! {
        biased;
        error = ending => Err(error.into()),
        is_saved = is_saved => if is_saved { result } else { Err(moved().into()) },
    }
}

/// The streams of one type that are open. Further ones fail with `Busy`, and one node may have three quarters.
pub(crate) const MAX_STREAMS: usize = 1 << 18;
/// For so long, a handler may keep the calls of its key waiting. They begin to fail then.
const HOLD_TIMEOUT: Duration = Duration::from_secs(10);
const HELD: &str = "its handler has kept the key for 10 s; drop the entry before you send items";
