//! The CPU time and memory of another process.

use std::{fs, time::Duration};

use crate::Outcome;

/// The resources that a process has used.
#[derive(Clone, Copy, Default)]
pub(crate) struct Usage {
    /// The CPU time in user and kernel mode. The kernel counts in hundredths of a second.
    pub(crate) cpu: Duration,
    /// The resident memory in bytes.
    pub(crate) resident: u64,
}

impl Usage {
    /// Reads the usage of the process with this id.
    pub(crate) fn of(process: u32) -> Outcome<Self> {
        let read = |file| fs::read_to_string(format!("/proc/{process}/{file}"));
        let stat = read("stat")?;
        // The program's name in parentheses may contain any character. After it, 11 fields precede
        // the CPU times.
        let (_, fields) = stat.rsplit_once(") ").ok_or("stat is short")?;
        let ticks: u64 =
            fields.split(' ').skip(11).take(2).filter_map(|it| it.parse::<u64>().ok()).sum();
        let statm = read("statm")?;
        let pages: u64 = statm.split(' ').nth(1).ok_or("statm is short")?.parse()?;
        let second = rustix::param::clock_ticks_per_second();
        Ok(Self {
            cpu: Duration::from_millis(1000 * ticks / second),
            resident: pages * rustix::param::page_size() as u64,
        })
    }
}
