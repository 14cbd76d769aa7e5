//! The half of a faulty conn that sends.

use std::{fmt, ops::RangeInclusive, sync::Arc};

use rumormill_transport_api::{Batch, Error, Message, Result, Transport, Writer};
use tokio::select;

use super::{fault_injector::FaultInjector, inner_conn::InnerConn};

/// The [`Writer`] of [`Faulty`](crate::Faulty).
pub struct FaultyWriter<T: Transport> {
    inner: Arc<InnerConn<T>>,
    injector: FaultInjector,
    max_message: usize,
    /// Messages after the faults, which the inner writer has not taken yet.
    outgoing: Batch,
    is_closing: bool,
    state: FaultyWriterState,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum FaultyWriterState {
    Open,
    /// The conn will be cut after the outgoing messages.
    Cutting,
    Finished,
}

impl<T: Transport> FaultyWriter<T> {
    pub(super) fn new(
        inner: Arc<InnerConn<T>>,
        injector: FaultInjector,
        max_message: usize,
    ) -> Self {
        let outgoing = Batch::default();
        Self {
            inner,
            injector,
            max_message,
            outgoing,
            is_closing: false,
            state: FaultyWriterState::Open,
        }
    }

    /// Moves the batch to `outgoing` and applies the faults. After a cut all messages are lost.
    fn take(&mut self, batch: &mut Batch) -> Result<()> {
        let len = batch.largest();
        let max = self.max_message;
        if max < len {
            return Err(Error::TooLarge { len, max });
        }
        if self.state == FaultyWriterState::Open {
            self.state = apply_faults(&mut self.injector, batch, &mut self.outgoing);
        }
        batch.clear();
        Ok(())
    }

    async fn flush(&mut self) -> Result<()> {
        let mut inner = self.inner.writer.acquire()?;
        // Cancel-safe: what `inner` does not take stays in `outgoing`.
        select! {
            biased;
            error = self.inner.until_cut() => return Err(error),
            sent = inner.send(&mut self.outgoing) => sent?,
        }
        match self.state {
            FaultyWriterState::Cutting => Err(self.inner.cut()),
            FaultyWriterState::Open | FaultyWriterState::Finished => Ok(()),
        }
    }

    async fn close_inner(&mut self) -> Result<()> {
        if !self.outgoing.is_empty() || self.state == FaultyWriterState::Cutting {
            self.flush().await?;
        }
        let mut inner = self.inner.writer.acquire()?;
        select! {
            biased;
            error = self.inner.until_cut() => Err(error),
            closed = inner.close() => closed,
        }
    }

    fn refuse_finished(&self) -> Result<()> {
        match self.state {
            FaultyWriterState::Finished => Err(Error::Closed),
            FaultyWriterState::Open | FaultyWriterState::Cutting => Ok(()),
        }
    }

    fn finish(&mut self) {
        self.state = FaultyWriterState::Finished;
        self.outgoing = Batch::default();
    }
}

impl<T: Transport> Writer for FaultyWriter<T> {
    async fn send(&mut self, batch: &mut Batch) -> Result<()> {
        self.refuse_finished()?;
        if self.is_closing {
            return Err(Error::Closed);
        }
        self.take(batch)?;
        let result = self.flush().await;
        if result.is_err() {
            self.finish();
        }
        result
    }

    async fn close(&mut self) -> Result<()> {
        self.refuse_finished()?;
        self.is_closing = true;
        let result = self.close_inner().await;
        self.finish();
        result
    }

    fn packet_range(&self) -> Option<RangeInclusive<usize>> {
        self.inner.writer.acquire().ok()?.packet_range()
    }
}

impl<T: Transport> Drop for FaultyWriter<T> {
    fn drop(&mut self) {
        self.inner.writer.clear();
    }
}

impl<T: Transport> fmt::Debug for FaultyWriter<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("FaultyWriter").field("state", &self.state).finish_non_exhaustive()
    }
}

/// Applies the faults to `batch` and appends the result to `outgoing`. No message can overtake the
/// last one.
fn apply_faults(
    injector: &mut FaultInjector,
    batch: &Batch,
    outgoing: &mut Batch,
) -> FaultyWriterState {
    let mut held = None;
    let cut = batch.iter().any(|message| {
        injector.apply(message, &mut held, |message| push(outgoing, message)).is_break()
    });
    if let Some(message) = held {
        push(outgoing, message);
    }
    if cut { FaultyWriterState::Cutting } else { FaultyWriterState::Open }
}

fn push(outgoing: &mut Batch, message: Message<'_>) {
    outgoing.push_parts(message.parts().iter().cloned());
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Faults, Half, Shared};

    fn with_faults(faults: Faults, batch: &Batch) -> (FaultyWriterState, Vec<Vec<&'static str>>) {
        let shared = Arc::new(Shared { faults, ..Shared::default() });
        let mut outgoing = Batch::default();
        let state =
            apply_faults(&mut FaultInjector::new(shared, 0, Half::Writer), batch, &mut outgoing);
        (state, outgoing.iter().map(names).collect())
    }

    fn names(message: Message<'_>) -> Vec<&'static str> {
        let name = |part| ["a", "b", "bb", "c"].into_iter().find(|name| *name == part).unwrap();
        message.parts().iter().map(name).collect()
    }

    fn three() -> Batch {
        let mut batch = Batch::default();
        batch.push("a");
        batch.push_parts(["b".into(), "bb".into()]);
        batch.push("c");
        batch
    }

    #[test]
    fn parts_stay_parts() {
        let faults = Faults { duplicate: 1.0, ..Faults::default() };
        let (state, outgoing) = with_faults(faults, &three());
        assert_eq!(state, FaultyWriterState::Open);
        let (a, b, c) = (vec!["a"], vec!["b", "bb"], vec!["c"]);
        assert_eq!(outgoing, [a.clone(), a, b.clone(), b, c.clone(), c]);
    }

    #[test]
    fn pairs_change_places_and_the_last_of_an_odd_number_stays() {
        let faults = Faults { reorder: 1.0, ..Faults::default() };
        assert_eq!(with_faults(faults, &three()).1, [vec!["b", "bb"], vec!["a"], vec!["c"]]);
    }

    #[test]
    fn what_stands_before_a_cut_goes_out() {
        let faults = Faults { reorder: 1.0, cut_after: Some(1), ..Faults::default() };
        assert_eq!(with_faults(faults, &three()), (FaultyWriterState::Cutting, vec![vec!["a"]]));
    }
}
