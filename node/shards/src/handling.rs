//! Runs the handler of a key, and decides what happens when its time is over.
//!
//! A protocol drops a handler at the deadline of its call. If the call has begun late, that happens in an ordinary wait,
//! and would leave half a change. So a handler that has borrowed its value mutably goes on in a task of its own.

use std::{future::pending, sync::Arc, thread::panicking, time::Duration};

use rumormill_primitives::task::{Boxed, boxed};
use rumormill_protocol::Caller;
use rumormill_transport_api::excerpt;
use tokio::time::timeout;
use tracing::{Instrument, debug};

use crate::{
    entry::Entry,
    holder::Holder,
    key::Cell,
    key_state::{Loan, User},
    shards::Value,
};

/// A handler that has been given the value of its key. Dropping this cancels it.
pub(crate) struct Handling<'a, T: Value, R: Send + 'static> {
    holder: &'a Arc<Holder<T>>,
    cell: Arc<Cell<T>>,
    loan: Loan,
    /// `None` once it has ended.
    future: Option<Boxed<R>>,
    grace: Grace,
}

/// For how long a writer goes on when it is cancelled.
#[derive(Clone, Copy)]
pub(crate) enum Grace {
    None,
    FromNow,
    FromDeadline(Caller),
}

impl<'a, T: Value, R: Send + 'static> Handling<'a, T, R> {
    pub(crate) fn new(
        holder: &'a Arc<Holder<T>>,
        entry: Entry<T>,
        grace: Grace,
        handler: impl FnOnce(Entry<T>) -> Boxed<R>,
    ) -> Self {
        let (cell, loan) = entry.loan();
        Self { holder, cell, loan, future: Some(handler(entry)), grace }
    }

    /// Waits for the handler. Returns `None` if it still has its key when a leave cannot wait any longer.
    pub(crate) async fn finish(mut self) -> Option<R> {
        let cancelled = async {
            self.holder.handlers_cancelled.wait().await;
            if self.cell.lock().state.current(self.loan).is_none() {
                pending().await
            }
        };
        let output = tokio::select! {
            biased;
            output = self.future.as_mut().expect("invariant: a handler ends once") => output,
            () = cancelled => return None,
        };
        self.future = None;
        Some(output)
    }

    /// Lets a writer go on for so long, without its caller.
    fn prolong(&self, future: Boxed<R>, time: Duration) {
        debug!(key = excerpt(&self.cell.key), "a late handler may finish its change");
        let holder = self.holder.clone();
        let cell = self.cell.clone();
        let loan = self.loan;
        let task = async move {
            let future = Some(future);
            let rest = Handling { holder: &holder, cell, loan, future, grace: Grace::None };
            drop(timeout(time, rest.finish()).await);
        };
        self.holder.clone().spawn(boxed(task.in_current_span()));
    }
}

impl<T: Value, R: Send + 'static> Drop for Handling<'_, T, R> {
    fn drop(&mut self) {
        // The entry reports a panic.
        let Some(future) = self.future.take().filter(|_| !panicking()) else { return };
        let loan = self.cell.lock().state.current(self.loan);
        let is_writing = loan.is_some_and(|loan| loan.is_writing);
        let user = self.loan.user;
        let may_go_on = is_writing && !self.holder.handlers_cancelled.is_set();
        match self.grace {
            Grace::FromNow if may_go_on => return self.prolong(future, GRACE),
            Grace::FromDeadline(caller) if may_go_on => {
                return self.prolong(future, caller.time_left() + GRACE);
            }
            // A timer has no caller that would notice.
            _ if is_writing || user == User::Timer => {
                let reason =
                    format!("{user} has not ended in time; {}", self.holder.fate_of_changes());
                self.cell.lock().state.on_cancelled(self.loan);
                self.holder.warn_of_key(&self.cell.key, "a handler is cancelled", &reason);
            }
            _ if loan.is_some() => debug!(key = excerpt(&self.cell.key), "a reader is cancelled"),
            // It has dropped its entry, as the handlers of streams do.
            _ => return,
        }
        self.holder.count_cancelled();
    }
}

/// How long a writer may go on without its caller.
const GRACE: Duration = Duration::from_secs(5);
