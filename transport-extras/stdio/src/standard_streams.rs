//! The standard input and output of this process, as a listener takes them.

#[cfg(not(unix))]
mod other;
#[cfg(unix)]
mod unix;

#[cfg(not(unix))]
pub(crate) use other::StandardStreams;
#[cfg(unix)]
pub(crate) use unix::StandardStreams;
#[cfg(all(test, unix))]
pub(crate) use unix::{input, output};

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

/// Whether a listener or a conn has the streams, which belong to the whole process.
static ARE_TAKEN: AtomicBool = AtomicBool::new(false);

/// Takes the streams, unless they are taken. Returns whether it did.
fn take() -> bool {
    !ARE_TAKEN.swap(true, Relaxed)
}

fn give_back() {
    ARE_TAKEN.store(false, Relaxed);
}
