//! Decides when the socket of a worker is worth a look in the system's table. Pure.
//!
//! That table has the sockets of all programs on the host, so workers that are idle or reply must not cause a read.

use std::time::Duration;

use tokio::time::Instant;

use crate::admin::tcp_table::Acks;

/// What is known about the path to a worker.
pub(super) struct Contact {
    acks: Acks,
    /// When the worker last replied, or its host was seen to ack.
    heard_at: Instant,
    /// Since when a call has been without a reply. The deadline of that call does not end this.
    unanswered_since: Option<Instant>,
}

impl Contact {
    pub(super) fn new(now: Instant) -> Self {
        Self { acks: Acks::Timely, heard_at: now, unanswered_since: None }
    }

    /// Whether its host acks nothing. It gets no calls meanwhile, and a new worker may replace it.
    pub(super) fn is_cut_off(&self) -> bool {
        self.acks == Acks::CutOff
    }

    pub(super) fn needs_check(&self, now: Instant) -> bool {
        // Without calls, only the table shows that a worker is back.
        self.is_cut_off() || (self.is_overdue(now) && now - self.heard_at >= MIN_SILENCE)
    }

    pub(super) fn on_call(&mut self, now: Instant) {
        self.unanswered_since.get_or_insert(now);
    }

    pub(super) fn on_reply(&mut self, open_calls: usize, now: Instant) {
        self.heard_at = now;
        self.unanswered_since = (open_calls > 0).then_some(now);
    }

    pub(super) fn on_check(&mut self, acks: Acks, open_calls: usize, now: Instant) {
        self.acks = acks;
        if acks == Acks::Timely {
            self.heard_at = now;
            // The worker has got its calls, and need not reply after their deadlines.
            if open_calls == 0 && self.is_overdue(now) {
                self.unanswered_since = None;
            }
        }
    }

    fn is_overdue(&self, now: Instant) -> bool {
        self.unanswered_since.is_some_and(|since| now - since >= REPLY_TIMEOUT)
    }
}

/// After this time without a reply, a call counts as unanswered.
const REPLY_TIMEOUT: Duration = Duration::from_secs(1);
/// The system takes longer than this to show a host as cut off.
const MIN_SILENCE: Duration = Duration::from_secs(10);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_unanswered_call_begins_checks_and_acks_end_them() {
        let start = Instant::now();
        let at = |seconds| start + Duration::from_secs(seconds);
        let mut contact = Contact::new(start);
        assert!(!contact.needs_check(at(100)), "it is idle");
        contact.on_call(at(100));
        assert!(!contact.needs_check(at(100)), "the call is new");
        contact.on_reply(0, at(100));
        assert!(!contact.needs_check(at(200)), "it has replied");

        contact.on_call(at(200));
        assert!(contact.needs_check(at(201)));
        contact.on_check(Acks::Timely, 1, at(201));
        assert!(!contact.needs_check(at(204)), "it is only slow");
        for (second, acks) in [(220, Acks::Late), (223, Acks::CutOff), (226, Acks::Timely)] {
            assert!(contact.needs_check(at(second)), "before {acks:?}");
            contact.on_check(acks, 0, at(second));
        }
        assert!(!contact.needs_check(at(300)), "the call has ended, and the host acks");
    }
}
