//! Tests of what is specific to QUIC: shared connections, identities, migration, and limits.

mod harness;
mod proxy;

mod aioquic;
mod bounds;
mod close;
mod early;
mod flood;
mod large_hello;
mod many_peers;
mod names;
mod network_faults;
mod peer_identity;
mod redials;
mod sharing;
mod turns;
