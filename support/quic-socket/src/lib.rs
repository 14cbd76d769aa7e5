//! What the transports over QUIC share.
//!
//! - [`bind`] opens a UDP socket, and [`DialSockets`] chooses one for each dial.

mod sockets;

pub use sockets::{DialSockets, KernelBuffers, bind};
