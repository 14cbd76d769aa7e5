//! The process of a node or broker, and its last reload, as JSON.

use std::time::Duration;

use serde_json::{Value, json};

use super::json;
use crate::{admin_server::ReloadRecord, node::Process};

/// The process. What the system does not tell is null.
pub(super) fn process(kind: &str, is_ready: bool, reload: Option<&ReloadRecord>) -> Value {
    let process = Process::current();
    let seconds = |time: Option<Duration>| time.map(|time| time.as_secs_f64());
    json!({
        "kind": kind,
        "version": env!("CARGO_PKG_VERSION"),
        "ready": is_ready,
        "pid": std::process::id(),
        "uptime_seconds": seconds(process.uptime),
        "cpu_seconds": seconds(process.cpu),
        "resident_memory_bytes": process.resident_memory,
        "open_descriptors": process.open_descriptors,
        "max_descriptors": process.max_descriptors,
        "threads": process.threads,
        "last_reload": last_reload(&process, reload),
    })
}

/// What the last reload has changed, or why it was refused, as far as the program has recorded it.
fn last_reload(process: &Process, recorded: Option<&ReloadRecord>) -> Value {
    if let Some(ReloadRecord { at, result }) = recorded {
        let changed = result.as_ref().ok();
        let changed = changed.map(|all| all.iter().map(json::difference).collect::<Value>());
        let problem = result.as_ref().err();
        let value = json!({ "applied": result.is_ok(), "changed": changed, "problem": problem });
        return json::with_time(value, *at);
    }
    process.last_reload.map_or(Value::Null, |last| {
        let value = json!({ "applied": last.is_applied, "changed": null, "problem": null });
        json::with_time(value, last.at)
    })
}
