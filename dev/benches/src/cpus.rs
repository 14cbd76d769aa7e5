//! Which processor each of the two processes runs on.

use std::{process::Child, sync::OnceLock};

use rustix::thread::{CpuSet, Pid, sched_getaffinity, sched_setaffinity};

use crate::Outcome;

/// Gives this thread the first processor and `peer` the last one, if there are several.
///
/// Otherwise, the system moves the two processes together and apart as it likes, and a round trip
/// takes 8 or 60 microseconds, whatever is measured.
pub(crate) fn separate(peer: &Child) -> Outcome<()> {
    static CPUS: OnceLock<Vec<usize>> = OnceLock::new();
    let all = sched_getaffinity(None)?;
    let cpus = CPUS.get_or_init(|| (0..CpuSet::MAX_CPU).filter(|cpu| all.is_set(*cpu)).collect());
    if let [first, .., last] = cpus[..] {
        let pid = Pid::from_raw(i32::try_from(peer.id())?);
        sched_setaffinity(None, &only(first))?;
        sched_setaffinity(pid, &only(last))?;
    }
    Ok(())
}

fn only(cpu: usize) -> CpuSet {
    let mut cpus = CpuSet::new();
    cpus.set(cpu);
    cpus
}
