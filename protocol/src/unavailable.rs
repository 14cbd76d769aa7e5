//! Decides whether the error of a handler is one that it has marked as unavailable.
//!
//! That reply lets a call run again, even if it is not idempotent. The error has the program's type, so it cannot
//! carry the mark itself. It is compared with the marked errors when the handler returns, inside the interceptors.

use std::{
    any::type_name,
    cell::RefCell,
    fmt,
    future::poll_fn,
    mem::{replace, take},
    pin::Pin,
    sync::atomic::{AtomicU64, Ordering::Relaxed},
};

use bytes::Bytes;
use tracing::debug;

use crate::{
    caller::{Caller, HandlerId},
    error::Cause,
};

/// An error that was passed to [`Caller::unavailable`], which knows no more of it than this.
#[derive(Debug)]
pub(crate) struct Mark {
    serial: u64,
    type_name: &'static str,
    pub(crate) debug: String,
}

/// The marks of a handler.
pub(crate) struct Marks {
    handler: HandlerId,
    /// Those that the handler has set itself since it last waited.
    own: Vec<Mark>,
    /// The serial below which the marks of other tasks have lapsed.
    lapsed: u64,
}

tokio::task_local! {
    /// The marks of the handler whose code is running.
    static RUNNING: RefCell<Marks>;
}

/// Orders marks and polls, so that a poll needs no lock.
static NEXT_SERIAL: AtomicU64 = AtomicU64::new(0);

/// Marks an error for a handler.
pub(crate) fn mark<E: fmt::Debug>(handler: HandlerId, error: &E) {
    let serial = NEXT_SERIAL.fetch_add(1, Relaxed);
    let mark = Mark { serial, type_name: type_name::<E>(), debug: format!("{error:?}") };
    let add = |marks: &mut Vec<Mark>| {
        marks.insert(0, mark);
        marks.truncate(MAX_MARKS);
    };
    if RUNNING.try_with(|marks| marks.borrow().handler == handler).unwrap_or(false) {
        RUNNING.with(|marks| add(&mut marks.borrow_mut().own));
    } else {
        handler.with(|handlers, key| handlers.marks(key).map(add));
    }
}

impl Marks {
    /// Calls a handler, which may mark an error before it returns its future.
    pub(crate) fn start<R>(caller: Caller, handler: impl FnOnce() -> R) -> (R, Self) {
        let mut marks =
            Self { handler: caller.handler, own: Vec::new(), lapsed: NEXT_SERIAL.load(Relaxed) };
        (marks.collect(handler), marks)
    }

    /// Runs the future of the handler.
    pub(crate) fn run<R: Future>(
        &mut self,
        mut handling: Pin<&mut R>,
    ) -> impl Future<Output = R::Output> {
        let mut before_last_poll = self.lapsed;
        poll_fn(move |cx| {
            let before_poll = NEXT_SERIAL.load(Relaxed);
            let polled = self.collect(|| handling.as_mut().poll(cx));
            if polled.is_pending() {
                // Even an equal error may follow an effect from now on.
                if !take(&mut self.own).is_empty() {
                    debug!("the handler waits after it has marked an error, so the mark lapses");
                }
                // The mark of another task survives one poll, which may come before that task has returned.
                self.lapsed = replace(&mut before_last_poll, before_poll);
            }
            polled
        })
    }

    /// Returns why the handler is unavailable, if it has returned a marked error. `is_returned` compares a mark
    /// with that error, and returns `None` if their types do not allow it.
    pub(crate) fn cause(self, is_returned: impl Fn(&Mark) -> Option<bool>) -> Option<Cause> {
        // This spares ordinary errors a lock that the whole process shares.
        if NEXT_SERIAL.load(Relaxed) == self.lapsed {
            return None;
        }
        let of_other_tasks = self.handler.with(|handlers, key| handlers.marks(key).map(take));
        let own = self.own.into_iter().map(|mark| (mark, true));
        let others = of_other_tasks.into_iter().flatten().map(|mark| (mark, false));
        for (mark, is_own) in own.chain(others) {
            // `?` may have converted the handler's own error. That of another task may have been discarded long ago.
            if mark.serial >= self.lapsed && is_returned(&mark).unwrap_or(is_own) {
                return Some(Cause::of_unavailable(mark.debug));
            }
            debug!(
                is_own,
                mark.type_name, "a mark has lapsed, or is not that of the handler's error"
            );
        }
        None
    }

    /// Runs code of the handler, and notes the marks that it sets.
    fn collect<T>(&mut self, code: impl FnOnce() -> T) -> T {
        let running = Self { own: take(&mut self.own), ..*self };
        RUNNING.sync_scope(RefCell::new(running), || {
            let output = code();
            self.own = RUNNING.with(|marks| take(&mut marks.borrow_mut().own));
            output
        })
    }
}

impl Mark {
    /// Returns whether the marked error has these bytes; `None` if it is neither text nor bytes, or they only
    /// add context to it.
    pub(crate) fn is_bytes(&self, error: &[u8]) -> Option<bool> {
        let returned = if self.debug.starts_with("b\"") {
            format!("{:?}", Bytes::copy_from_slice(error))
        } else if self.debug.starts_with('"') {
            format!("{:?}", String::from_utf8_lossy(error))
        } else {
            return None;
        };
        let (_, text) = self.debug.split_once('"')?;
        let has_context = returned.strip_suffix(text).is_some_and(|start| start.ends_with(": "));
        (!has_context).then_some(returned == self.debug)
    }

    /// Returns whether the marked error equals this one; `None` if that cannot be told.
    #[cfg(feature = "typed")]
    pub(crate) fn is_value<E>(&self, error: &E) -> Option<bool>
    where
        E: serde::Serialize + serde::de::DeserializeOwned + 'static,
    {
        match <dyn std::any::Any>::downcast_ref::<String>(error) {
            Some(text) => self.is_bytes(text.as_bytes()),
            None if self.type_name == type_name::<E>() => {
                rumormill_codec::matches_debug(error, &self.debug)
            }
            None => None,
        }
    }
}

/// The latest marks that are kept for a handler. An earlier error counts as an ordinary one.
const MAX_MARKS: usize = 16;
