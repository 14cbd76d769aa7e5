//! How nodes get their tickets: from a cluster's secret, or by an invitation of an issuer.
//!
//! All of it makes ordinary tickets and lists, so nodes of all versions admit the same members.

pub use rumormill_host::tickets::{Invitation, IssueRefusal, Secret, StateDir, StateError};
