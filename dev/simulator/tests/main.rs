//! The integration tests of this crate, in one program.

mod delays;
mod network;
mod nodes;
mod outages;
mod peers;
mod services;
mod slow_links;
mod soak;
