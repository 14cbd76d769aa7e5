//! Work that may block without a bound, such as a name look-up or a read from a network file system.
//!
//! A runtime that is dropped waits for all functions of `spawn_blocking`, so such work would keep a program from
//! ending.

use std::{convert::Infallible, io, sync::mpsc, thread, time::Duration};

use tokio::task::spawn_blocking;

/// Runs `work` on a new thread, for which no runtime waits. The caller has to limit the number of these threads.
///
/// # Errors
/// If the system refuses the thread. `work` is dropped then.
///
/// # Panics
/// Outside of a runtime.
pub fn spawn_detached(name: &str, work: impl FnOnce() + Send + 'static) -> io::Result<()> {
    let (running, ended) = mpsc::sync_channel::<Infallible>(0);
    thread::Builder::new().name(name.into()).spawn(move || {
        let _running = running;
        work();
    })?;
    // A paused clock would jump to the caller's timeout at once, but not while a blocking task runs.
    spawn_blocking(move || ended.recv_timeout(HOLD_TIMEOUT));
    Ok(())
}

/// How long the work holds up a paused clock, and the end of the runtime.
const HOLD_TIMEOUT: Duration = Duration::from_millis(500);
