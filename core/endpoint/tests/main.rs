//! The integration tests of this crate, in one program.

mod addressed;
mod datagram_pieces;
mod endpoint;
mod endpoint_leaks;
mod hostile;
mod packet_sizes;
mod peer_sender;
mod pool;
mod pool_leaks;
mod python_interop;
mod refusals;
mod resilience;
mod restarts;
mod routes;
mod scenario;
mod sealing;
mod seeds;
mod vectors;
