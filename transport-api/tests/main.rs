//! The integration tests of this crate, in one program.

mod dial_ports;
mod frame;
mod handshakes;
mod serve;
mod wrapper;
