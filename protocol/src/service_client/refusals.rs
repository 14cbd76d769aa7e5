//! The protocols that one member does not serve for this caller. Pure.
//!
//! During a rolling upgrade, a member lacks a new protocol and serves all others. So a refusal is no failure
//! of the member, and only the calls of that protocol avoid it.

use std::time::Duration;

use tokio::time::Instant;

/// The protocols that a member has refused and not served since, each with the end of its back-off.
#[derive(Debug, Default)]
pub(super) struct Refusals(Vec<(Box<str>, Instant)>);

impl Refusals {
    pub(super) fn add(&mut self, protocol: &str, now: Instant) {
        self.remove(protocol);
        if self.0.len() == MAX_PROTOCOLS {
            self.0.remove(0);
        }
        self.0.push((protocol.into(), now + BACK_OFF));
    }

    /// Forgets the refusal of a protocol. Returns whether there was one.
    pub(super) fn remove(&mut self, protocol: &str) -> bool {
        let index = self.0.iter().position(|(refused, _)| **refused == *protocol);
        index.map(|index| self.0.remove(index)).is_some()
    }

    /// Returns the end of the back-off for a protocol, even if that has passed.
    pub(super) fn end_of(&self, protocol: &str) -> Option<Instant> {
        self.0.iter().find(|(refused, _)| **refused == *protocol).map(|(_, end)| *end)
    }

    /// Returns the next end of a back-off for any protocol.
    pub(super) fn next_end(&self, now: Instant) -> Option<Instant> {
        self.0.iter().map(|(_, end)| *end).filter(|end| *end > now).min()
    }
}

/// After this time, a call finds out whether the member serves the protocol now.
const BACK_OFF: Duration = Duration::from_secs(5);
/// Beyond it, the oldest refusal is forgotten.
const MAX_PROTOCOLS: usize = 16;
