//! Checks of this repository that no lint makes. The tests apply them.

pub mod errors;
mod finding;
pub mod growth;
pub mod imports;
pub mod markdown;
pub mod modules;
pub mod shape;
pub mod tree;

pub use finding::{Finding, assert_clean};
