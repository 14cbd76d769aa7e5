//! The CPU time of other processes, in nanoseconds.

use std::{fs, io, time::Duration};

/// Returns the CPU time of all threads that run in these processes. The times in `stat` are rounded
/// down to hundredths of a second, which is too coarse for processes that have just started.
pub(crate) fn cpu_time(processes: impl IntoIterator<Item = u32>) -> io::Result<Duration> {
    processes.into_iter().map(of_process).sum()
}

fn of_process(process: u32) -> io::Result<Duration> {
    let mut nanos = 0;
    for thread in fs::read_dir(format!("/proc/{process}/task"))? {
        // A thread may end after it was listed.
        let schedstat = fs::read_to_string(thread?.path().join("schedstat")).unwrap_or_default();
        nanos += schedstat.split(' ').next().and_then(|it| it.parse().ok()).unwrap_or(0);
    }
    Ok(Duration::from_nanos(nanos))
}
