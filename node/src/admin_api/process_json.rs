//! The process of a node or broker, and its last reload, as JSON.

use crate::{
    admin::server::ReloadRecord,
    json::{self, LastReload, ReloadOutcome},
    metrics::Process,
};

/// The process. What the system does not report is null.
pub(super) fn process(kind: &str, is_ready: bool, reload: Option<&ReloadRecord>) -> json::Process {
    let process = Process::current();
    json::Process {
        kind: kind.into(),
        version: env!("CARGO_PKG_VERSION").into(),
        ready: is_ready,
        pid: std::process::id(),
        uptime_seconds: process.uptime.map(|time| time.as_secs_f64()),
        cpu_seconds: process.cpu.map(|time| time.as_secs_f64()),
        resident_memory_bytes: process.resident_memory,
        open_descriptors: process.open_descriptors,
        max_descriptors: process.max_descriptors,
        threads: process.threads,
        last_reload: reload.map(recorded).or_else(|| unrecorded(&process)),
        uplink: None,
    }
}

/// What a reload has changed, or why it was refused.
fn recorded(ReloadRecord { at, result }: &ReloadRecord) -> LastReload {
    LastReload {
        outcome: ReloadOutcome { applied: result.is_ok(), at: (*at).into() },
        changed: result.as_ref().ok().map(|changed| changed.iter().map(Into::into).collect()),
        problem: result.as_ref().err().cloned(),
    }
}

/// The last reload of a program that records none.
fn unrecorded(process: &Process) -> Option<LastReload> {
    let last = process.last_reload?;
    let outcome = ReloadOutcome { applied: last.is_applied, at: last.at.into() };
    Some(LastReload { outcome, changed: None, problem: None })
}
