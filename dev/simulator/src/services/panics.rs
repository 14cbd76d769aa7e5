//! Counts the panics of tasks, which tokio would only print.

use std::{cell::Cell, panic, sync::Once};

/// Returns how often this thread has panicked since the first call in the process.
pub(super) fn count() -> usize {
    static HOOK: Once = Once::new();
    HOOK.call_once(|| {
        let previous = panic::take_hook();
        panic::set_hook(Box::new(move |info| {
            PANICS.set(PANICS.get() + 1);
            previous(info);
        }));
    });
    PANICS.get()
}

thread_local! {
    static PANICS: Cell<usize> = const { Cell::new(0) };
}
