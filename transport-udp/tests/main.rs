//! The integration tests of this crate, in one program.

mod bounds;
mod conformance;
mod conns;
mod fallback;
mod flood;
mod icmp_errors;
mod lifetimes;
mod narrow_link;
mod peers;
mod support;
mod wildcard;
