//! Turns an error that its handler has marked into the reply "unavailable".
//!
//! That reply lets a call run again, even if it is not idempotent. So a mark lapses when its handler goes on to
//! wait for something: the error that it returns later may be another one, and may follow an effect.

use std::{
    cell::Cell,
    task::{Context, Poll},
};

use bytes::Bytes;
use rumormill_transport_api::task::Boxed;
use tracing::debug;

use super::Service;
use crate::{error::Cause, handlers::Key, link::ReplyTo, wire::Status};

thread_local! {
    /// Whether this thread has set a mark since it last polled a handler. It spares the other polls a lock.
    static HAS_MARKED: Cell<bool> = const { Cell::new(false) };
}

impl Service {
    /// Notes why the error of a handler will mean that it is unavailable.
    pub(crate) fn set_unavailable(&self, key: Key, cause: Cause) {
        if let Some(unavailable) = self.state.lock().handlers.unavailable(key) {
            *unavailable = Some(cause);
            HAS_MARKED.set(true);
        }
    }

    /// Polls a handler. If it has set a mark and waits, the mark lapses.
    pub(super) fn poll_handler(
        &self,
        key: Key,
        handling: &mut Boxed<Bytes>,
        cx: &mut Context<'_>,
    ) -> Poll<Bytes> {
        let polled = handling.as_mut().poll(cx);
        if HAS_MARKED.take() && polled.is_pending() && self.take_mark(key).is_some() {
            debug!(
                "the handler goes on after it has marked an error as unavailable, so the mark lapses"
            );
        }
        polled
    }

    /// Returns the reply that replaces an error which its handler has marked.
    pub(super) fn unavailable(&self, key: Key, reply: &[u8], reply_to: &ReplyTo) -> Option<Bytes> {
        Status::of_reply(reply).filter(|status| *status == Status::Failed)?;
        let cause = self.take_mark(key)?;
        Some(reply_to.unavailable().with_body(cause.as_bytes()))
    }

    fn take_mark(&self, key: Key) -> Option<Cause> {
        self.state.lock().handlers.unavailable(key)?.take()
    }
}
