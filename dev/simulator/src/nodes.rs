//! Whole nodes in virtual time, under a seed: those of `rumormill::testing`, over links with
//! programmed faults.
//!
//! A [`Scenario`] says what happens to a cluster. [`run`] runs it and returns a [`RunReport`] with
//! a log of all events. The same scenario has the same log each time. A [`Check`] reads the log and
//! finds what must not happen. [`checks`] returns all of them, and [`violations`] applies them to a
//! report. `tests/nodes/named_scenarios.rs` shows their use.

mod scenario;

mod runner;

mod log;
mod network_stats;
mod report;

mod check;
mod ground_truth;

mod summary;

mod named_scenarios;
pub(crate) mod random_clocks;
mod random_scenario;

pub(crate) mod clocks;
pub(crate) mod node;
pub(crate) mod partitions;
mod shared_log;

pub use check::{Check, Violation, checks, violations};
pub use ground_truth::{GroundTruth, ProcessState};
pub use log::{
    Cluster, ExitReason, LogEntry, LogEvent, MemberView, MessageId, NodeStats, ProcessId,
};
pub use named_scenarios::{SCENARIOS, named_scenario};
pub use random_clocks::random_clock_scenario;
pub use random_scenario::random_scenario;
pub use report::{RunReport, StatusHistory};
pub use rumormill::{Preset, testing::Transports};
pub use runner::run;
pub use scenario::{
    Bandwidth, CrashKind, Flood, FloodKind, NodeIndex, RestartAddr, Scenario, Step,
};
pub use summary::summary;

/// Returns the scenario of a seed.
pub type ScenarioOfSeed = fn(u64) -> Scenario;

/// The names and descriptions of random scenarios, each with the function that makes one of a seed.
pub const RANDOM_SCENARIOS: &[(&str, &str, ScenarioOfSeed)] = &[
    ("random", "random faults of nodes and their network", random_scenario),
    ("random-clocks", "the same, and clocks are set and keys copied", random_clock_scenario),
];
