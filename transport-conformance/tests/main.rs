//! The integration tests of this crate, in one program.

mod compression;
mod datagram_handshake;
mod dial_from;
mod mutants;
mod unrun;
