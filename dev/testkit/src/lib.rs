//! What the tests of all crates share: skipping, waiting, quick and full runs, warnings, certificates and network
//! namespaces.
//!
//! It depends on no other crate of the workspace, so that the tests of each of them can use it.

#[cfg(feature = "certificates")]
mod certificates;
mod extent;
mod namespaces;
mod skip;
mod wait;
mod warnings;

#[cfg(feature = "certificates")]
pub use crate::certificates::{Authority, Certificate, KeyType};
pub use crate::{
    extent::{is_full_run, quick_or_full, rows},
    namespaces::in_namespaces,
    skip::skip,
    wait::{Wait, soon, until},
    warnings::Warnings,
};
