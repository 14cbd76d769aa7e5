//! The integration tests of this crate, in one program.

mod broker;
mod http;
mod member;
mod node;
mod pool;
mod rumor;
mod transports;
