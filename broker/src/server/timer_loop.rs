//! The task that wakes topics at their deadlines.

use std::sync::Arc;

use super::{deferred::Deferred, inner::BrokerInner};

/// Wakes topics at their deadlines until it is aborted.
pub(crate) async fn timer_loop(inner: Arc<BrokerInner>) {
    let mut deferred = Deferred::new(&inner);
    loop {
        let topic = inner.timer.next().await;
        deferred.with(&topic, |state, now, out| {
            state.scheduled = None;
            state.topic.wake(now, out);
        });
        deferred.run();
    }
}
