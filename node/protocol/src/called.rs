//! Counts the calls that a node makes, by protocol.

use std::collections::BTreeMap;

use rumormill_primitives::sync::Mutex;
use tokio::time::Instant;

use crate::{
    error::{CallError, ErrorKind},
    stats::CallStats,
    wire::MAX_NAME,
};

/// The counters of the protocols that a node has called.
#[derive(Default)]
pub(crate) struct Called(Mutex<BTreeMap<Box<str>, CallStats>>);

/// A call that has begun. Dropping it counts the call as cancelled.
pub(crate) struct CallTimer<'a> {
    called: &'a Called,
    protocol: &'a str,
    start: Instant,
}

impl Called {
    pub(crate) fn start<'a>(&'a self, protocol: &'a str) -> CallTimer<'a> {
        CallTimer { called: self, protocol, start: Instant::now() }
    }

    pub(crate) fn update(&self, protocol: &str, update: impl FnOnce(&mut CallStats)) {
        let mut protocols = self.0.lock();
        if let Some(stats) = protocols.get_mut(protocol) {
            return update(stats);
        }
        let has_room = protocols.len() < MAX_PROTOCOLS && (1..=MAX_NAME).contains(&protocol.len());
        update(protocols.entry(if has_room { protocol } else { OTHERS }.into()).or_default());
    }

    pub(crate) fn stats(&self) -> BTreeMap<Box<str>, CallStats> {
        self.0.lock().clone()
    }
}

impl CallTimer<'_> {
    /// Counts the result of the call, and returns it.
    pub(crate) fn stop<T, E>(self, result: Result<T, CallError<E>>) -> Result<T, CallError<E>> {
        let latency = self.start.elapsed();
        // A mistyped name, or one that an operator has tried, must not take the place of a protocol.
        let is_unknown = matches!(&result, Err(error) if error.kind() == Some(ErrorKind::UnknownProtocol))
            && !self.called.0.lock().contains_key(self.protocol);
        self.called.update(if is_unknown { OTHERS } else { self.protocol }, |stats| {
            stats.latency.record(latency);
            match result.as_ref().map_err(CallError::kind) {
                Ok(_) => stats.ok += 1,
                Err(None) => stats.failed += 1,
                Err(Some(kind)) => *stats.errors.entry(kind).or_default() += 1,
            }
        });
        std::mem::forget(self);
        result
    }
}

impl Drop for CallTimer<'_> {
    fn drop(&mut self) {
        self.called.update(self.protocol, |stats| stats.cancelled += 1);
    }
}

/// Further protocols are counted together, and so are names that no protocol can have.
const MAX_PROTOCOLS: usize = 256;
/// It has a space, so no protocol has this name.
const OTHERS: &str = "other protocols";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn protocols_beyond_the_limit_are_counted_together() {
        let called = Called::default();
        (0..MAX_PROTOCOLS + 10).for_each(|number| drop(called.start(&number.to_string())));
        let stats = called.stats();
        assert_eq!((stats.len(), stats[OTHERS].cancelled), (MAX_PROTOCOLS + 1, 10));
    }
}
