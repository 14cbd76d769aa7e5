//! What members sign, so that others can pass it on: records, accusations and rumors.

pub(crate) mod accusation;
pub(crate) mod batch;
pub(crate) mod condition;
mod features;
pub(crate) mod parts;
pub(crate) mod record;
pub(crate) mod rumor;

pub(crate) mod signer;
