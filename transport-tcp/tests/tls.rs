//! Tests of what is specific to TLS: identities, sessions, closing, and invalid input.

#![expect(clippy::unwrap_used, reason = "what fails outside of a test function fails its test too")]

mod node;
mod raw_peer;

mod close;
mod peer_identity;
mod refusals;
mod resumption;
mod stalled_handshakes;

mod authorities;
mod network_faults;
mod openssl;
