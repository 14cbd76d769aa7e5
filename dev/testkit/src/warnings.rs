//! Collects the warnings and errors that are logged on a thread.

use std::{
    fmt::{Debug, Write},
    sync::{Arc, Mutex, MutexGuard},
};

use tracing::{
    Dispatch, Event, Level, Metadata, Subscriber,
    field::Field,
    level_filters::LevelFilter,
    span,
    subscriber::{DefaultGuard, set_default},
};

/// The warnings of this thread, until it is dropped. Each is a line with its fields as `name=value`.
#[derive(Debug)]
pub struct Warnings {
    collector: Collector,
    _default: DefaultGuard,
    /// While there is only one subscriber, the thread that first reaches a warning decides for all whether it is
    /// logged. That may be the thread of another test.
    _second: Dispatch,
}

#[derive(Clone, Debug, Default)]
struct Collector(Arc<Mutex<Vec<String>>>);

impl Warnings {
    /// Begins to collect.
    #[must_use]
    pub fn capture() -> Self {
        let collector = Collector::default();
        Self {
            _second: Dispatch::new(Collector::default()),
            _default: set_default(collector.clone()),
            collector,
        }
    }

    /// Returns the warnings so far.
    pub fn all(&self) -> Vec<String> {
        self.collector.lines().clone()
    }

    /// Returns those that contain each of these texts.
    pub fn find(&self, texts: &[&str]) -> Vec<String> {
        let mut lines = self.all();
        lines.retain(|line| texts.iter().all(|text| line.contains(text)));
        lines
    }

    /// Returns the warnings so far, and forgets them.
    pub fn take(&self) -> Vec<String> {
        std::mem::take(&mut self.collector.lines())
    }
}

impl Collector {
    fn lines(&self) -> MutexGuard<'_, Vec<String>> {
        self.0.lock().expect("invariant: nothing panics with the lock")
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
            write!(line, " {field}={value:?}").expect("invariant: a string has room");
        });
        self.lines().push(line);
    }

    fn new_span(&self, _: &span::Attributes<'_>) -> span::Id {
        span::Id::from_u64(1)
    }

    fn record(&self, _: &span::Id, _: &span::Record<'_>) {}

    fn record_follows_from(&self, _: &span::Id, _: &span::Id) {}

    fn enter(&self, _: &span::Id) {}

    fn exit(&self, _: &span::Id) {}
}
