//! The integration tests of this crate, in one program.

mod api_docs;
mod docs;
mod errors;
mod growth;
mod layers;
mod packages;
mod rust_version;
mod schemes;
mod shape;
mod targets;
mod versions;
