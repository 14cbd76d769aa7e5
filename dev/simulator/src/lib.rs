//! Simulated clusters in virtual time, under a seed: invariant checks and measurements.
//!
//! There are two simulators, since each finds faults that the other cannot. [`network`] has only the
//! state machines of membership. It runs hundreds of clusters in a second and a thousand members in
//! one, and shows a checker each step of each member. [`nodes`] has the whole nodes that users start,
//! on the network of `rumormill::testing`. [`services`] runs calls, streams, topics and state on such nodes.
//! [`soak`] runs them for days, to find what accumulates, and [`scale`] runs large clusters of both kinds, to
//! find what grows. [`delays`] times their broadcasts while members change.

pub mod delays;
pub mod figures;
pub mod network;
pub mod nodes;
pub mod scale;
pub mod services;
pub mod soak;

mod counts;
mod fault_log;
mod sweep;
mod transition;

pub use counts::Counts;
pub use sweep::{requested_seeds, seed_factor, sweep};
