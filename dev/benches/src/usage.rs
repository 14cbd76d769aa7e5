//! What the kernel has counted: the CPU time and memory of a process, and the traffic of the loopback.

use std::{fs, time::Duration};

use crate::Outcome;

/// The resources that a process has used.
#[derive(Clone, Copy, Default)]
pub struct Usage {
    /// The CPU time in user and kernel mode. The kernel counts in hundredths of a second.
    pub cpu: Duration,
    /// The resident memory in bytes.
    pub resident: u64,
}

impl Usage {
    /// Reads the usage of the process with this id.
    pub fn of(process: u32) -> Outcome<Self> {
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

/// Returns the CPU time of all threads that run in a process, to the nanosecond. That of [`Usage`] is too coarse
/// for short runs. The kernel counts this one whenever a thread waits.
pub fn cpu_time(process: u32) -> Outcome<Duration> {
    let mut nanos = 0;
    for thread in fs::read_dir(format!("/proc/{process}/task"))? {
        // A thread may end after it was listed.
        let Ok(stat) = fs::read_to_string(thread?.path().join("schedstat")) else { continue };
        nanos += stat.split(' ').next().ok_or("schedstat is empty")?.parse::<u64>()?;
    }
    Ok(Duration::from_nanos(nanos))
}

/// Returns the bytes and packets that the loopback device has carried, with IP headers.
pub fn loopback_traffic() -> Outcome<(u64, u64)> {
    let devices = fs::read_to_string("/proc/net/dev")?;
    let line = devices.lines().find_map(|line| line.trim().strip_prefix("lo:"));
    let mut figures = line.ok_or("no loopback")?.split_whitespace().map(str::parse);
    let bytes = figures.next().ok_or("no bytes")??;
    let packets = figures.next().ok_or("no packets")??;
    Ok((bytes, packets))
}
