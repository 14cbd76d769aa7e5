//! The state of a faulty reader: messages that were received and not yet delivered. It has no clock
//! and does not wait.

use std::time::Duration;

use bytes::Bytes;
use rumormill_transport_api::{Delivery, Error};
use tokio::time::Instant;

use super::{delay_queue::DelayQueue, fault_injector::FaultInjector};

/// Received messages in three stages: fresh, perhaps held for reordering, and queued until they are
/// due.
#[derive(Debug)]
pub(super) struct RecvState {
    /// Messages from the inner transport, before any fault.
    pub(super) fresh: Vec<Bytes>,
    injector: FaultInjector,
    held: Option<Arrival>,
    queue: DelayQueue,
    end: Option<End>,
}

/// The next step of a reader.
pub(super) enum Step {
    /// Return, because messages were appended.
    Deliver,
    /// Fail with this error.
    Fail(Error),
    /// Cut the conn.
    Cut,
    /// Wait until this time, if there is one, and if `read` is set, also for the inner transport.
    Wait { until: Option<Instant>, read: bool },
}

#[derive(Clone, Debug)]
struct Arrival {
    at: Instant,
    delay: Duration,
    message: Bytes,
}

/// The end of the conn, which is delayed like messages.
#[derive(Debug)]
struct End {
    due: Instant,
    /// The error of the inner transport, or `None` if a fault cut the conn.
    error: Option<Error>,
}

impl RecvState {
    pub(super) fn new(injector: FaultInjector, delivery: Delivery) -> Self {
        let queue = DelayQueue::new(injector.shared.clone(), delivery);
        Self { fresh: Vec::new(), injector, held: None, queue, end: None }
    }

    /// Appends messages that are due to `into`, and returns the next step.
    pub(super) fn advance(&mut self, now: Instant, into: &mut Vec<Bytes>) -> Step {
        self.release_expired(now);
        self.apply_faults(now);
        if self.queue.pop_due(now, into) > 0 {
            return Step::Deliver;
        }
        let until = self.next_wake();
        match self.end.take_if(|end| end.due <= now && self.queue.first_due().is_none()) {
            Some(End { error: Some(error), .. }) => Step::Fail(error),
            Some(End { error: None, .. }) => Step::Cut,
            None => Step::Wait { until, read: self.end.is_none() && self.queue.has_room() },
        }
    }

    /// Records that the inner transport ended after the fresh messages.
    pub(super) fn finish(&mut self, now: Instant, error: Error) {
        self.apply_faults(now);
        self.end_with(now, Some(error));
    }

    fn apply_faults(&mut self, now: Instant) {
        let Self { fresh, injector, held, queue, .. } = self;
        let cut = fresh.drain(..).any(|message| {
            let arrival = Arrival { at: now, delay: injector.next_delay(), message };
            injector.apply(arrival, held, |arrival| arrival.enqueue(queue, now)).is_break()
        });
        if cut {
            self.end_with(now, None);
        }
    }

    /// Sets the end, unless a fault has cut the conn before.
    fn end_with(&mut self, now: Instant, error: Option<Error>) {
        self.release_held(now);
        let due = now + self.injector.base_delay();
        self.end.get_or_insert(End { due, error });
    }

    fn release_expired(&mut self, now: Instant) {
        if let Some(expiry) = self.expiry().filter(|expiry| *expiry <= now) {
            self.release_held(expiry);
        }
    }

    fn release_held(&mut self, now: Instant) {
        if let Some(arrival) = self.held.take() {
            arrival.enqueue(&mut self.queue, now);
        }
    }

    /// Returns when to call `advance` again if nothing arrives. The end waits for queued messages.
    fn next_wake(&self) -> Option<Instant> {
        let due = self.queue.first_due().or_else(|| self.end.as_ref().map(|end| end.due));
        due.into_iter().chain(self.expiry()).min()
    }

    fn expiry(&self) -> Option<Instant> {
        self.held.as_ref().map(|held| held.at + REORDER_TIMEOUT)
    }
}

impl Arrival {
    fn enqueue(self, queue: &mut DelayQueue, now: Instant) {
        queue.push(now, self.delay, self.message);
    }
}

/// How long a message waits to be overtaken. The docs of `Faults::reorder` name it.
const REORDER_TIMEOUT: Duration = Duration::from_millis(5);

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::{Faults, Half, Shared};

    fn recv_state(faults: Faults) -> RecvState {
        let shared = Arc::new(Shared { faults, ..Shared::default() });
        RecvState::new(FaultInjector::new(shared, 0, Half::Reader), Delivery::Datagram)
    }

    /// Lets `fresh` arrive. Returns the delivered messages and the time of the next step.
    fn arrive(to: &mut RecvState, now: Instant, fresh: &[&'static str]) -> (Vec<Bytes>, Wait) {
        to.fresh.extend(fresh.iter().map(|text| Bytes::from(*text)));
        let mut into = Vec::new();
        let wait = match to.advance(now, &mut into) {
            Step::Wait { until, .. } => until,
            _ => None,
        };
        (into, wait)
    }

    type Wait = Option<Instant>;

    #[test]
    fn a_message_held_for_reordering_is_released_after_the_timeout() {
        let (start, mut held) =
            (Instant::now(), recv_state(Faults { reorder: 1.0, ..Faults::default() }));
        let expiry = start + REORDER_TIMEOUT;
        assert_eq!(arrive(&mut held, start, &["a"]), (vec![], Some(expiry)));
        let almost = expiry - Duration::from_nanos(1);
        assert_eq!(arrive(&mut held, almost, &[]), (vec![], Some(expiry)));
        assert_eq!(arrive(&mut held, expiry, &[]), (vec!["a".into()], None));
        assert_eq!(arrive(&mut held, expiry, &["b", "c"]).0, ["c", "b"]);
        assert_eq!(held.injector.shared.counts.tally().reordered, 1);
    }

    #[test]
    fn the_end_comes_after_held_messages() {
        let (start, delay) = (Instant::now(), Duration::from_secs(1));
        let mut held = recv_state(Faults { reorder: 1.0, delay, ..Faults::default() });
        held.fresh.push("a".into());
        held.finish(start, Error::Closed);
        assert_eq!(arrive(&mut held, start, &[]), (vec![], Some(start + delay)));
        assert_eq!(arrive(&mut held, start + delay, &[]).0, ["a"]);
        let step = held.advance(start + delay, &mut Vec::new());
        assert!(matches!(step, Step::Fail(Error::Closed)));
    }

    #[test]
    fn a_cut_comes_before_the_end_that_stands_behind_it() {
        let (start, mut cut) =
            (Instant::now(), recv_state(Faults { cut_after: Some(1), ..Faults::default() }));
        cut.fresh.extend(["a".into(), "b".into()]);
        cut.finish(start, Error::Closed);
        assert_eq!(arrive(&mut cut, start, &[]).0, ["a"]);
        assert!(matches!(cut.advance(start, &mut Vec::new()), Step::Cut));
    }

    #[test]
    fn nothing_is_read_into_a_full_queue_or_after_the_end() {
        let reads = |recv_state: &mut RecvState| {
            let step = recv_state.advance(Instant::now(), &mut Vec::new());
            matches!(step, Step::Wait { read: true, .. })
        };
        let mut late = recv_state(Faults { delay: Duration::from_secs(9), ..Faults::default() });
        assert!(reads(&mut late));
        late.fresh.resize(10_000, Bytes::new());
        assert!(!reads(&mut late));
        let mut ended = recv_state(Faults { delay: Duration::from_secs(9), ..Faults::default() });
        ended.finish(Instant::now(), Error::Closed);
        assert!(!reads(&mut ended));
    }
}
