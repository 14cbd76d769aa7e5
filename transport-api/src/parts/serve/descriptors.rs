//! Reports that the process has no free file descriptor.

use std::{error, fs, io};

use rumormill_primitives::{EventLimiter, sync::Mutex};
use tokio::time::Instant;

use super::MAX_REPORTS;
use crate::with_causes;

/// Logs a warning if something has failed for want of a file descriptor: with the system's reason,
/// and how many descriptors are open and may be, as far as the system tells (Linux does). Returns
/// whether that was the reason of `error`.
///
/// There is one such warning a minute in a process, whatever has failed. Later failures are counted,
/// and the next warning has their number.
pub fn warn_if_descriptors_are_exhausted(error: &(dyn error::Error + 'static)) -> bool {
    if !is_exhaustion(error) {
        return false;
    }
    let mut reports = REPORTS.lock();
    if let Some(unreported) = reports.admit(Instant::now()) {
        drop(reports);
        let error = with_causes(error);
        tracing::warn!(
            %error,
            open_descriptors = open(),
            max_descriptors = limit(),
            unreported = (unreported > 0).then_some(unreported),
            "no file descriptor is free: no conn can be accepted or dialled; raise the limit \
             (LimitNOFILE, ulimit -n), or allow fewer conns"
        );
    }
    true
}

fn is_exhaustion(error: &(dyn error::Error + 'static)) -> bool {
    let source = error.downcast_ref::<io::Error>().and_then(io::Error::raw_os_error);
    match source {
        Some(code) => cfg!(unix) && [EMFILE, ENFILE].contains(&code),
        None => error.source().is_some_and(is_exhaustion),
    }
}

/// Returns the number of open descriptors. It needs no free one.
fn open() -> Option<u64> {
    // Linux tells it as the size of this directory since 6.2, and 0 before.
    fs::metadata("/proc/self/fd").ok().map(|directory| directory.len()).filter(|len| *len > 0)
}

/// Returns the soft limit.
#[cfg(unix)]
fn limit() -> Option<u64> {
    rustix::process::getrlimit(rustix::process::Resource::Nofile).current
}

#[cfg(not(unix))]
fn limit() -> Option<u64> {
    None
}

/// The codes of "too many open files" in this process, and in the whole system: the same on all
/// systems like Unix.
const EMFILE: i32 = 24;
const ENFILE: i32 = 23;
static REPORTS: Mutex<EventLimiter> = Mutex::new(EventLimiter::new(MAX_REPORTS));

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_missing_descriptors_are_exhaustion() {
        let error = |code| crate::Error::io("accepting", io::Error::from_raw_os_error(code));
        assert_eq!(
            [23, 24, 12].map(|code| is_exhaustion(&error(code))),
            [cfg!(unix), cfg!(unix), false]
        );
        assert!(!is_exhaustion(&crate::Error::Finished));
    }
}
