//! Decides whether the error of a handler is one that it has marked as unavailable.
//!
//! That reply lets a call run again, even if it is not idempotent. The error has the program's type, so it cannot
//! carry the mark itself. It is compared with the marked errors when the handler returns, inside the interceptors.
//! The program's `Debug` has no part in that, since it may hide fields or print anything.

#[cfg(feature = "typed")]
mod typed;

use std::{
    any::type_name,
    borrow::Cow,
    cell::Cell,
    fmt,
    future::poll_fn,
    hash::{BuildHasher, BuildHasherDefault, DefaultHasher},
    mem::{discriminant, replace, take},
    pin::Pin,
    sync::atomic::{AtomicU64, Ordering::Relaxed},
};

use bytes::Bytes;
use tracing::{debug, warn};

use crate::{
    caller::{Caller, HandlerId},
    error::Cause,
};

/// An error that was passed to [`Caller::unavailable`], which knows no more of it than this.
#[derive(Debug)]
pub(crate) struct Mark {
    serial: u64,
    /// Whether the handler has set it, and not another task.
    is_own: bool,
    type_name: &'static str,
    #[cfg_attr(not(feature = "typed"), expect(dead_code, reason = "bytes have no variants"))]
    variant: u64,
    pub(crate) debug: String,
}

/// The marks of a handler.
pub(crate) struct Marks {
    handler: HandlerId,
    /// The serial at which the handler last waited. Its own marks before that have lapsed.
    waited: u64,
    /// The serial below which the marks of other tasks have lapsed.
    lapsed: u64,
}

/// What it means if a mark is mistaken, and its call runs again.
#[derive(Clone, Copy)]
pub(crate) enum Repetition<'a> {
    #[cfg(feature = "typed")]
    Harmless,
    /// The calls of this protocol are not idempotent.
    Harmful(&'a str),
}

/// Restores the handler that was running before, even after a panic.
struct Outer(Option<HandlerId>);

thread_local! {
    /// The handler whose code is running.
    static RUNNING: Cell<Option<HandlerId>> = const { Cell::new(None) };
}

/// Orders marks and polls, so that a poll needs no lock.
static NEXT_SERIAL: AtomicU64 = AtomicU64::new(0);

/// Marks an error for a handler.
pub(crate) fn mark<E: fmt::Debug>(handler: HandlerId, error: &E) {
    let serial = NEXT_SERIAL.fetch_add(1, Relaxed);
    let mark = Mark {
        serial,
        is_own: RUNNING.get() == Some(handler),
        type_name: type_name::<E>(),
        variant: variant_of(error),
        debug: format!("{error:?}"),
    };
    let add = |marks: &mut Vec<Mark>| {
        marks.insert(0, mark);
        marks.truncate(MAX_MARKS);
    };
    handler.with(|handlers, key| handlers.marks(key).map(add));
}

impl Marks {
    /// Calls a handler, which may mark an error before it returns its future.
    pub(crate) fn start<R>(caller: Caller, handler: impl FnOnce() -> R) -> (R, Self) {
        let serial = NEXT_SERIAL.load(Relaxed);
        let marks = Self { handler: caller.handler, waited: serial, lapsed: serial };
        (marks.as_running(handler), marks)
    }

    /// Runs the future of the handler.
    pub(crate) fn run<R: Future>(
        &mut self,
        mut handling: Pin<&mut R>,
    ) -> impl Future<Output = R::Output> {
        let mut before_last_poll = self.lapsed;
        poll_fn(move |cx| {
            let before_poll = NEXT_SERIAL.load(Relaxed);
            let polled = self.as_running(|| handling.as_mut().poll(cx));
            if polled.is_pending() {
                // Even an equal error may follow an effect from now on.
                self.waited = NEXT_SERIAL.load(Relaxed);
                // The mark of another task survives one poll, which may come before that task has returned.
                self.lapsed = replace(&mut before_last_poll, before_poll);
            }
            polled
        })
    }

    /// Returns why the handler is unavailable, if it has returned a marked error. `is_returned` compares a mark
    /// with that error, and returns `None` if their types do not allow it.
    pub(crate) fn cause(
        self,
        repetition: Repetition<'_>,
        is_returned: impl Fn(&Mark) -> Option<bool>,
    ) -> Option<Cause> {
        // This spares ordinary errors a lock that the whole process shares.
        if NEXT_SERIAL.load(Relaxed) == self.lapsed {
            return None;
        }
        for mark in self.handler.with(|handlers, key| handlers.marks(key).map(take))? {
            let is_own = mark.is_own;
            let lapsed = if is_own { self.waited } else { self.lapsed };
            // `?` may have converted the handler's own error. That of another task may have been discarded long ago.
            let is_equal = is_returned(&mark);
            if mark.serial >= lapsed && is_equal.unwrap_or(is_own) {
                if let (None, Repetition::Harmful(protocol)) = (is_equal, repetition) {
                    self.warn_once(protocol, &mark);
                }
                return Some(Cause::of_unavailable(mark.debug));
            }
            debug!(
                is_own,
                mark.type_name, "a mark has lapsed, or is not that of the handler's error"
            );
        }
        None
    }

    fn warn_once(&self, protocol: &str, mark: &Mark) {
        if self.handler.with(|handlers, _| Some(replace(&mut handlers.has_warned, true)))
            == Some(false)
        {
            warn!(
                protocol,
                marked = mark.type_name,
                "a call that is not idempotent may run again, although the handler's error cannot be compared with \
                 the one given to Caller::unavailable; implement Call::is_unavailable instead, or mark the very \
                 bytes that the handler returns"
            );
        }
    }

    /// Runs code of the handler, so that the marks that it sets count as its own.
    fn as_running<T>(&self, code: impl FnOnce() -> T) -> T {
        let _outer = Outer(RUNNING.replace(Some(self.handler)));
        code()
    }
}

impl Drop for Outer {
    fn drop(&mut self) {
        RUNNING.set(self.0);
    }
}

impl Mark {
    /// Returns whether the marked error has these bytes; `None` if it is neither text nor bytes, or they only
    /// add context to it.
    pub(crate) fn is_bytes(&self, error: &[u8]) -> Option<bool> {
        // `Debug` is all that a mark can read of its error. For these types, it is an exact encoding.
        let marked = self.type_name.trim_start_matches('&');
        let texts = [
            type_name::<str>(),
            type_name::<String>(),
            type_name::<Box<str>>(),
            type_name::<Cow<'_, str>>(),
        ];
        let returned = if marked == type_name::<Bytes>() {
            format!("{:?}", Bytes::copy_from_slice(error))
        } else if texts.contains(&marked) {
            format!("{:?}", String::from_utf8_lossy(error))
        } else {
            return None;
        };
        let (_, text) = self.debug.split_once('"')?;
        let has_context = returned.strip_suffix(text).is_some_and(|start| start.ends_with(": "));
        (!has_context).then_some(returned == self.debug)
    }
}

/// Returns a number for the variant of an enum, and the same one for all values of another type.
fn variant_of<E>(error: &E) -> u64 {
    BuildHasherDefault::<DefaultHasher>::new().hash_one(discriminant(error))
}

/// The latest marks that are kept for a handler. An earlier error counts as an ordinary one.
const MAX_MARKS: usize = 16;
