//! The tasks that run handlers and send their replies.
//!
//! A task for each call lets tokio spread handlers over its threads. But waking a thread costs more than
//! a quick handler, so one task starts those that arrive together. A handler that has to wait moves to a
//! task of its own, and after a slow one so do all the others.

use std::{
    future::poll_fn,
    mem::{replace, take},
    panic::{AssertUnwindSafe, catch_unwind},
    pin::pin,
    sync::Arc,
    task::{Context, Poll},
    time::Duration,
};

use bytes::Bytes;
use tokio::time::{Instant, timeout_at};
use tracing::{Instrument, Span, info_span, warn};

use super::{Boxed, Job, Service};
use crate::wire::Status;

impl Service {
    /// Runs a job in a task of its own.
    pub(super) fn spawn(self: &Arc<Self>, job: Job) {
        let service = self.clone();
        let span = self.span(&job);
        let task = async move {
            let mut job = Some(job);
            let begin = |cx: &mut Context<'_>| service.begin(job.take()?, &mut Instant::now(), cx);
            if let Some(rest) = poll_once(begin).await {
                service.clone().wait_for(rest).await;
            }
        };
        tokio::spawn(task.instrument(span));
    }

    /// Starts the jobs of the batch. Those that are added meanwhile get another task.
    pub(super) async fn run_batch(self: Arc<Self>) {
        let mut jobs = take(&mut self.state.lock().batch).into_iter();
        let mut now = Instant::now();
        let until = now + MAX_BATCH_TIME;
        let begin_all = |cx: &mut Context<'_>| {
            for job in jobs.by_ref() {
                let span = self.span(&job);
                if let Some(rest) = span.in_scope(|| self.begin(job, &mut now, cx)) {
                    tokio::spawn(self.clone().wait_for(rest).instrument(span));
                }
                if now > until {
                    break;
                }
            }
        };
        poll_once(begin_all).await;
        jobs.for_each(|job| self.spawn(job));
    }

    fn span(&self, job: &Job) -> Span {
        info_span!("handle", protocol = &*self.name, from = %job.from, call = job.id)
    }

    /// Calls the handler, and polls it once. Returns it if it has to wait. `now` is read again afterwards.
    fn begin(
        self: &Arc<Self>,
        mut job: Job,
        now: &mut Instant,
        cx: &mut Context<'_>,
    ) -> Option<Waiting> {
        let polled = without_panic(&self.name, || {
            let mut handling = (self.handler)(job.from, job.deadline, take(&mut job.body));
            (handling.as_mut().poll(cx), handling)
        });
        let start = replace(now, Instant::now());
        let reply = match polled {
            Some((Poll::Pending, handling)) => return Some(Waiting { job, handling, start }),
            Some((Poll::Ready(reply), _)) => reply,
            None => Status::Panicked.encode(),
        };
        self.finish(job, Some(reply), [start, *now]);
        None
    }

    /// Waits for a handler until its deadline, or until the node ends.
    async fn wait_for(self: Arc<Self>, Waiting { job, handling, start }: Waiting) {
        let handling = catch_panic(&self.name, handling);
        if let Some(reply) = self.until_closed(timeout_at(job.deadline, handling)).await {
            let reply = reply.map(|reply| reply.unwrap_or_else(|| Status::Panicked.encode()));
            self.finish(job, reply.ok(), [start, Instant::now()]);
        }
    }

    /// Counts the end of a handler, and sends its reply; `None` if its deadline has passed.
    fn finish(self: &Arc<Self>, job: Job, reply: Option<Bytes>, [start, end]: [Instant; 2]) {
        let Job { from, arrival, deadline, reply_to, .. } = job;
        let reply = reply.map(|reply| {
            if reply_to.carries(reply.len()) { reply } else { Status::InvalidReply.encode() }
        });
        let status = reply.as_deref().and_then(Status::of_reply);
        let blocked = reply.and_then(|reply| reply_to.try_send(reply).err());
        self.update(|state| {
            state.on_handled(status, [arrival, start, end]);
            if blocked.is_some() {
                *state.blocked.entry(from).or_default() += 1;
            }
        });
        let Some((reply_to, reply)) = blocked else { return };
        let service = self.clone();
        tokio::spawn(async move {
            let sending = timeout_at(deadline, reply_to.send(reply));
            if let Some(sent) = service.until_closed(sending).await {
                service.update(|state| state.on_unblocked(from, sent.is_err()));
            }
        });
    }

    async fn until_closed<T>(&self, future: impl Future<Output = T>) -> Option<T> {
        let mut is_closed = self.is_closed.clone();
        tokio::select! {
            biased;
            output = future => Some(output),
            _ = is_closed.wait_for(|is_closed| *is_closed) => None,
        }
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
    job: Job,
    handling: Boxed<Bytes>,
    start: Instant,
}

fn without_panic<T>(name: &str, handler: impl FnOnce() -> T) -> Option<T> {
    let result = catch_unwind(AssertUnwindSafe(handler));
    result.inspect_err(|_| warn!(protocol = name, "a handler panicked")).ok()
}

/// Calls a function with the context of this task.
async fn poll_once<T>(mut poll: impl FnMut(&mut Context<'_>) -> T) -> T {
    poll_fn(|cx| Poll::Ready(poll(cx))).await
}

/// The time after which the rest of a batch gets a task for each call.
const MAX_BATCH_TIME: Duration = Duration::from_micros(500);
