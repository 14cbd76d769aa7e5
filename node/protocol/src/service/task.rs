//! The tasks that run handlers and send their replies.
//!
//! A task for each call lets tokio spread handlers over its threads. But waking a thread costs more than
//! a quick handler, so one task starts those that arrive together. A handler that has to wait moves to a
//! task of its own, and after a slow one so do all the others. The replies of such a batch share a frame, so their
//! callers wake together, and their next requests share one, too.

use std::{
    convert::Infallible,
    future::{pending, poll_fn, ready},
    mem::{replace, take},
    panic::{AssertUnwindSafe, catch_unwind},
    pin::pin,
    sync::Arc,
    task::{Context, Poll},
    time::Duration,
};

use bytes::Bytes;
use rumormill_endpoint::named::Unflushed;
use rumormill_primitives::task::Boxed;
use rumormill_transport_api::NodeId;
use tokio::time::{Instant, timeout_at};
use tracing::{Instrument, Span, info_span, warn};

use super::{Dropped, Job, Service};
use crate::{
    caller::Caller, compression::compress_reply, error::ErrorKind, handlers::Key, link::ReplyTo,
    send_queue::Queued, wire::Status,
};

impl Service {
    /// Runs a job in a task of its own.
    pub(super) fn spawn(self: &Arc<Self>, key: Key, job: Job) {
        let service = self.clone();
        let span = self.span(&job);
        self.turns.add_runnable();
        let task = async move {
            if service.turns.take().await && !service.on_first_turn(key, &job) {
                return;
            }
            let mut job = Some(job);
            let begin = |cx: &mut Context<'_>| {
                let mut unflushed = Unflushed::default();
                let rest = service.begin(key, job.take()?, &mut Instant::now(), &mut unflushed, cx);
                unflushed.flush_if_alone();
                rest
            };
            if let Some(rest) = poll_once(begin).await {
                // A call may be queued because this one was runnable. One that has ended has seen to that.
                service.start_queued(service.state.lock());
                service.clone().wait_for(rest).await;
            }
        };
        self.tasks.spawn(task.instrument(span));
    }

    /// Returns whether a call that has waited for a thread is still wanted, and starts the next one.
    fn on_first_turn(self: &Arc<Self>, key: Key, job: &Job) -> bool {
        let mut state = self.state.lock();
        let is_wanted = job.deadline > Instant::now() && !self.tasks.is_closed();
        if !is_wanted {
            state.handlers.remove(key);
            state.stats.expired += 1;
        }
        self.start_queued(state);
        is_wanted
    }

    /// Starts the jobs of the batch. Those that are added meanwhile get another task.
    pub(super) async fn run_batch(self: Arc<Self>) {
        let mut batch = take(&mut self.state.lock().batch);
        let mut jobs = batch.drain(..);
        let mut now = Instant::now();
        let until = now + MAX_BATCH_TIME;
        let mut unflushed = Unflushed::default();
        let begin_all = |cx: &mut Context<'_>| {
            for (key, job) in jobs.by_ref() {
                let span = self.span(&job);
                if let Some(rest) =
                    span.in_scope(|| self.begin(key, job, &mut now, &mut unflushed, cx))
                {
                    self.tasks.spawn(self.clone().wait_for(rest).instrument(span));
                }
                if now > until {
                    break;
                }
            }
        };
        poll_once(begin_all).await;
        jobs.for_each(|(key, job)| self.spawn(key, job));
        unflushed.flush();
        // The next batch gets this memory, unless it has begun.
        let mut state = self.state.lock();
        if state.batch.is_empty() {
            state.batch = batch;
        }
    }

    /// Returns the span of a handler. It has no parent: the current span is that of whichever call has started it.
    fn span(&self, job: &Job) -> Span {
        let protocol = &*self.name;
        let span =
            info_span!(parent: None, "handle", protocol, from = %job.from.node, call = job.id);
        self.propagation.extract(protocol, &job.metadata, &span);
        span
    }

    /// Calls the handler, and polls it once. Returns it if it has to wait. `now` is read again afterwards.
    fn begin(
        self: &Arc<Self>,
        key: Key,
        mut job: Job,
        now: &mut Instant,
        unflushed: &mut Unflushed,
        cx: &mut Context<'_>,
    ) -> Option<Waiting> {
        let has_metadata = !job.metadata.is_empty();
        if has_metadata && let Some(metadata) = self.state.lock().handlers.metadata(key) {
            *metadata = take(&mut job.metadata);
        }
        let caller = Caller {
            node: job.from.node,
            deadline: Some(job.deadline),
            handler: self.registration.handler(key),
            has_metadata,
            earlier_hand_overs: job.earlier_hand_overs,
        };
        let polled = without_panic(&self.name, || {
            let mut handling = match take(&mut job.body).expand() {
                Ok(body) => (self.handler)(caller, body),
                Err(refusal) => Box::pin(ready(refusal)),
            };
            (handling.as_mut().poll(cx), handling)
        });
        let start = replace(now, Instant::now());
        self.turns.on_polled(*now - start);
        let reply = match polled {
            Some((Poll::Pending, handling)) => return Some(Waiting { key, job, handling, start }),
            Some((Poll::Ready(reply), _)) => reply,
            None => Status::Panicked.encode(),
        };
        self.finish(key, job, Ok(reply), [start, *now], unflushed);
        None
    }

    /// Waits for a handler until it is dropped, or until the node ends.
    async fn wait_for(self: Arc<Self>, Waiting { key, job, handling, start }: Waiting) {
        let waiting = async {
            let mut handling = pin!(self.resume(handling));
            if let Ok(reply) =
                timeout_at(job.deadline.min(start + WATCH_DELAY), &mut handling).await
            {
                return Ok(reply);
            }
            // Boxed, since the future of each handler is moved, and few of them get here.
            Box::pin(self.wait_while_watching(key, &job, handling)).await
        };
        if let Some(reply) = self.tasks.until_closed(waiting).await {
            let mut unflushed = Unflushed::default();
            self.finish(key, job, reply, [start, Instant::now()], &mut unflushed);
            unflushed.flush_if_alone();
        }
    }

    /// Polls a handler to its end, each time in its turn.
    async fn resume(self: &Arc<Self>, mut handling: Boxed<Bytes>) -> Bytes {
        loop {
            if self.turns.are_needed() {
                self.turns.add_runnable();
                self.turns.take().await;
                self.start_queued(self.state.lock());
            }
            let poll = |cx: &mut Context<'_>| {
                let start = Instant::now();
                let polled = without_panic(&self.name, || handling.as_mut().poll(cx));
                self.turns.on_polled(start.elapsed());
                polled.unwrap_or_else(|| Poll::Ready(Status::Panicked.encode()))
            };
            if let Poll::Ready(reply) = poll_once(poll).await {
                return reply;
            }
            // The handler has the waker of this task.
            let mut is_woken = false;
            poll_fn(|_| if replace(&mut is_woken, true) { Poll::Ready(()) } else { Poll::Pending })
                .await;
        }
    }

    /// Waits for a handler, and meanwhile for the end of its caller.
    async fn wait_while_watching(
        self: &Arc<Self>,
        key: Key,
        job: &Job,
        handling: impl Future<Output = Bytes>,
    ) -> Result<Bytes, Dropped> {
        tokio::select! {
            biased;
            reply = timeout_at(job.deadline, handling) => reply.map_err(|_| Dropped::Expired),
            () = self.limits.cancellation.due(self.watch(key)) => Err(Dropped::Cancelled),
            never = self.watch_caller(key, job) => match never {},
        }
    }

    async fn watch_caller(self: &Arc<Self>, key: Key, job: &Job) -> Infallible {
        if let ReplyTo::Remote(sender, _) = &job.reply_to {
            sender.session_ended(job.from.session, job.arrival).await;
            self.on_caller_ended(key, job.from);
        }
        pending().await
    }

    /// Counts the end of a handler, and queues its reply.
    fn finish(
        self: &Arc<Self>,
        key: Key,
        job: Job,
        reply: Result<Bytes, Dropped>,
        [start, end]: [Instant; 2],
        unflushed: &mut Unflushed,
    ) {
        let Job { from, arrival, deadline, reply_to, reply_compression, .. } = job;
        let reply = reply.map(|reply| match reply_to.too_long(reply.len()) {
            Some(cause) => Status::InvalidReply.with_body(cause.as_bytes()),
            None => reply,
        });
        // The limit above applies to the plain reply, but the link carries the compressed one.
        let reply = reply.map(|reply| {
            let status = Status::of_reply(&reply).unwrap_or(Status::InvalidReply);
            (status, compress_reply(reply, reply_compression))
        });
        let status = match &reply {
            Ok((status, reply)) => Ok((*status, reply.len())),
            Err(dropped) => Err(*dropped),
        };
        if status == Err(Dropped::Cancelled) {
            reply_to.report_dropped();
        }
        let unsent = reply.ok().and_then(|(_, reply)| {
            reply_to.send(reply, &self.tasks.send_queues, arrival..deadline, unflushed)
        });
        let mut state = self.state.lock();
        state.on_handled(key, status, [arrival, start, end]);
        let (Some((reply_to, queued)), Ok((_, len))) = (unsent, status) else {
            return self.start_queued(state);
        };
        let backlog = self.backlog(&state.pace, &reply_to);
        state.add_unsent(from.node, len, backlog);
        self.start_queued(state);

        let service = self.clone();
        self.tasks.spawn(async move {
            let sending = service.wait_until_sent(from.node, &reply_to, queued, len, deadline);
            service.tasks.until_closed(sending).await;
        });
    }

    /// Waits for a reply in the send queue, and starts the calls for whose replies that makes room.
    async fn wait_until_sent(
        self: &Arc<Self>,
        to: NodeId,
        reply_to: &ReplyTo,
        mut queued: Queued,
        len: usize,
        deadline: Instant,
    ) {
        let sent = timeout_at(deadline, queued.sent()).await;
        drop(queued);
        if matches!(sent, Ok(Err(_))) {
            reply_to.report_dropped();
        }
        let is_last = {
            let mut state = self.state.lock();
            state.stats.expired += u64::from(matches!(sent, Ok(Err(ErrorKind::Busy)) | Err(_)));
            let backlog = self.backlog(&state.pace, reply_to);
            state.on_sent(to, len, backlog)
        };
        // The link may be as full as before. Without its limit, all queued calls would run at once.
        if is_last && let ReplyTo::Remote(sender, _) = reply_to {
            self.start_queued(self.state.lock());
            _ = timeout_at(deadline, sender.wait_for_room(len)).await;
        }
        let mut state = self.state.lock();
        state.remove_unsent(to);
        self.start_queued(state);
    }
}

/// Runs a handler of the protocol `name`. Returns `None` if it panics.
pub(crate) async fn catch_panic<T>(name: &str, handler: impl Future<Output = T>) -> Option<T> {
    let mut handler = pin!(handler);
    let mut poll =
        |cx: &mut Context<'_>| without_panic(name, || handler.as_mut().poll(cx).map(Some));
    poll_fn(|cx| poll(cx).unwrap_or(Poll::Ready(None))).await
}

/// A handler that was polled once.
struct Waiting {
    key: Key,
    job: Job,
    handling: Boxed<Bytes>,
    start: Instant,
}

/// Runs code of the program for the protocol `name`. Returns `None` if it panics.
pub(crate) fn without_panic<T>(name: &str, handler: impl FnOnce() -> T) -> Option<T> {
    let result = catch_unwind(AssertUnwindSafe(handler));
    result.inspect_err(|_| warn!(protocol = name, "a handler panicked")).ok()
}

/// Calls a function with the context of this task.
async fn poll_once<T>(mut poll: impl FnMut(&mut Context<'_>) -> T) -> T {
    poll_fn(|cx| Poll::Ready(poll(cx))).await
}

/// How long a handler runs before its caller is watched, and before it can be dropped for the lack of one.
/// Quicker handlers are spared that cost.
const WATCH_DELAY: Duration = Duration::from_millis(50);
/// The time after which the rest of a batch gets a task for each call.
const MAX_BATCH_TIME: Duration = Duration::from_micros(500);
