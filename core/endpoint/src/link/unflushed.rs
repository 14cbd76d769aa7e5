//! Lets a sender write its own messages, instead of waking the task of the conn for them.

use std::sync::Arc;

use crate::link::{FlushIf, Link};

/// Messages that are queued, although their conn was not woken. Dropping this wakes it.
///
/// A flush encrypts and makes a system call, so its caller should hold no lock. It never waits: what the conn
/// cannot take at once is left to its task.
#[derive(Debug, Default)]
pub struct Unflushed(Option<Arc<Link>>);

impl Unflushed {
    /// Notes a message for a conn, which needs nothing if it is woken already.
    pub(crate) fn of(link: &Arc<Link>) -> Self {
        Self((!link.is_woken()).then(|| link.clone()))
    }

    /// Adds later messages. If the earlier ones are for another conn, that one is woken.
    pub(crate) fn add(&mut self, mut later: Self) {
        match (&self.0, later.0.take()) {
            (Some(earlier), Some(link)) if Arc::ptr_eq(earlier, &link) => (),
            (_, Some(link)) => *self = Self(Some(link)),
            (_, None) => (),
        }
    }

    /// Writes the messages if the conn is idle. For a sender that knows that no more follow.
    pub fn flush(self) {
        self.flush_if(FlushIf::Idle);
    }

    /// Like [`flush`](Self::flush), unless the conn has other senders, whose messages could share the frame.
    pub fn flush_if_alone(self) {
        self.flush_if(FlushIf::Alone);
    }

    fn flush_if(mut self, condition: FlushIf) {
        self.0.take_if(|link| link.flush(condition));
    }
}

impl Drop for Unflushed {
    fn drop(&mut self) {
        self.0.iter().for_each(|link| link.wake());
    }
}

/// The bytes that are written in the task of a sender, and under the lock of their conn.
pub(crate) const MAX_FLUSHED_BYTES: usize = 32 << 10;
