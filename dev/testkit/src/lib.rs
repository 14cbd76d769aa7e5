//! What the tests of all crates share: skipping, waiting, certificates and network namespaces.
//!
//! It depends on no other crate of the workspace, so that the tests of each of them can use it.

#[cfg(feature = "certificates")]
mod certificates;
mod namespaces;
mod skip;
mod wait;

#[cfg(feature = "certificates")]
pub use crate::certificates::{Authority, Certificate, KeyType};
pub use crate::{
    namespaces::in_namespaces,
    skip::skip,
    wait::{Wait, soon, until},
};
