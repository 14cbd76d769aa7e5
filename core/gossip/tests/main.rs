//! The integration tests of this crate, in one program.

mod cluster;
mod crashes;
mod key_conflicts;
mod reachability;
mod relay;
