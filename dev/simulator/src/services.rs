//! Whole nodes that run a service: calls, queries, streams, topics, state, a shared value, owners, and the
//! example store, all at once and under faults that overlap.
//!
//! [`run`] carries out the steps of a [`Scenario`](crate::nodes::Scenario) while each process works. Then
//! all faults end, the nodes get time to agree, and each of them makes some last operations, which have to
//! succeed. [`violations`] checks the [`History`] of all that. The same scenario has the same history.
//!
//! A scenario whose nodes only join, leave and restart one at a time is *orderly*. In it no operation on a
//! ready member may fail, nothing that a node has accepted may be missing, and no gap may occur.
//!
//! A scenario that has only slow links, floods and joins is *loaded*. In it no member may be dropped, and the
//! nodes have to recover while the links are still slow. It runs a second time on quick links, which shows
//! the bytes and the time that its work needs. A link below 1 Mbit/s counts as a fault instead: no data may be
//! wrong, and the cluster has to recover once the link does.

mod runner;

mod history;

mod check;

mod named_scenarios;
mod random_scenario;
mod shrink;

mod links;
mod panics;
mod process;
mod random;
mod recorder;
mod spans;
mod workload;

pub use check::violations;
pub use history::History;
pub use named_scenarios::{SCENARIOS, named_scenario};
pub use random_scenario::random_scenario;
pub use runner::run;
pub use shrink::shrink;
