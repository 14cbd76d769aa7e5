//! Collects the warnings of the nodes on this thread.
#![cfg(feature = "testing")]
#![expect(clippy::unwrap_used, reason = "a test that cannot go on has failed")]

use std::{
    fmt::{Debug, Write},
    sync::mpsc::{Receiver, Sender, channel},
};

use tracing::{
    Dispatch, Event, Level, Metadata, Subscriber,
    field::Field,
    level_filters::LevelFilter,
    span,
    subscriber::{DefaultGuard, set_default},
};

pub(crate) struct Warnings {
    lines: Receiver<String>,
    _default: DefaultGuard,
    /// While there is only one subscriber, the thread that first reaches a warning decides for all whether it is
    /// logged. That may be the thread of another test.
    _second: Dispatch,
}

struct Collector(Sender<String>);

impl Warnings {
    pub(crate) fn capture() -> Self {
        let (sender, lines) = channel();
        Self {
            lines,
            _second: Dispatch::new(Collector(sender.clone())),
            _default: set_default(Collector(sender)),
        }
    }

    /// Returns the warnings since the last call.
    pub(crate) fn take(&self) -> Vec<String> {
        self.lines.try_iter().collect()
    }
}

impl Subscriber for Collector {
    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        metadata.is_event() && *metadata.level() <= Level::WARN
    }

    fn max_level_hint(&self) -> Option<LevelFilter> {
        Some(LevelFilter::WARN)
    }

    fn event(&self, event: &Event<'_>) {
        let mut line = String::new();
        event.record(&mut |field: &Field, value: &dyn Debug| {
            write!(line, " {field}={value:?}").unwrap();
        });
        _ = self.0.send(line);
    }

    fn new_span(&self, _: &span::Attributes<'_>) -> span::Id {
        span::Id::from_u64(1)
    }

    fn record(&self, _: &span::Id, _: &span::Record<'_>) {}

    fn record_follows_from(&self, _: &span::Id, _: &span::Id) {}

    fn enter(&self, _: &span::Id) {}

    fn exit(&self, _: &span::Id) {}
}
