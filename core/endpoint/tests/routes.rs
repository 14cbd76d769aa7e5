//! Tests of several routes to a peer: which one is used, what happens when it fails, and when it is
//! restored.

mod node;
mod transports;
mod verdicts;

mod blocked;
mod closed;
mod crossed_dials;
mod datagrams;
mod failover;
mod half_broken;
mod inbound_peers;
mod late_dials;
mod local_faults;
mod long_messages;
mod namespaces;
mod nat;
mod races;
mod random_faults;
mod route_tests;
mod sizes;
mod sockets;
mod stale;
mod starved;
mod status;
