//! The integration tests of this crate: endpoints on a simulated network, in virtual time.

#[cfg(feature = "typed")]
mod balancing;
mod calls;
#[cfg(feature = "compression")]
mod compression;
mod drain;
mod dropped_streams;
#[cfg(feature = "typed")]
mod early_requests;
mod flushing;
mod gone_callers;
mod inbox;
mod interceptor;
#[cfg(feature = "typed")]
mod items;
mod lost_replies;
mod metadata;
mod overload;
mod pauses;
mod queries;
mod refusals;
mod sessions;
mod stream_limit;
mod streams;
mod tasks;
#[cfg(feature = "typed")]
mod typed;

mod peer;
