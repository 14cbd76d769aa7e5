//! Measures how deeply spans nest. A chain of them that grows with the load overflows the stack when it ends.

use std::sync::Arc;

use rumormill_primitives::sync::Mutex;
use tracing::{
    Event, Metadata, Subscriber,
    span::{Attributes, Id, Record},
    subscriber::with_default,
};

/// Runs `work` with a subscriber for all spans. Also returns the name of a span that nests too deeply.
pub(super) fn watch<T>(work: impl FnOnce() -> T) -> (T, Option<&'static str>) {
    let depths = Arc::new(Depths::default());
    let result = with_default(depths.clone(), work);
    (result, *depths.too_deep.lock())
}

/// A subscriber for one thread. The id of a span is its depth.
#[derive(Default)]
struct Depths {
    entered: Mutex<Vec<Id>>,
    too_deep: Mutex<Option<&'static str>>,
}

impl Subscriber for Depths {
    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        metadata.is_span()
    }

    fn new_span(&self, span: &Attributes<'_>) -> Id {
        let entered = self.entered.lock();
        let parent = if span.is_contextual() { entered.last() } else { span.parent() };
        let depth = parent.map_or(0, Id::into_u64) + 1;
        if depth > MAX_DEPTH {
            *self.too_deep.lock() = Some(span.metadata().name());
        }
        Id::from_u64(depth)
    }

    fn enter(&self, span: &Id) {
        self.entered.lock().push(span.clone());
    }

    fn exit(&self, _: &Id) {
        self.entered.lock().pop();
    }

    fn record(&self, _: &Id, _: &Record<'_>) {}

    fn record_follows_from(&self, _: &Id, _: &Id) {}

    fn event(&self, _: &Event<'_>) {}
}

/// A call in a handler has a depth of 2.
const MAX_DEPTH: u64 = 3;

#[cfg(test)]
mod tests {
    use tracing::{Span, info_span};

    use super::*;

    #[test]
    fn a_span_that_begins_in_the_one_before_it_forms_a_chain() {
        let chain = |next: fn() -> Span| (0..10).fold(Span::none(), |last, _| last.in_scope(next));
        assert_eq!(watch(|| chain(|| info_span!("handle"))).1, Some("handle"));
        assert_eq!(watch(|| chain(|| info_span!(parent: None, "handle"))).1, None);
    }
}
