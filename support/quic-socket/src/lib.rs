//! What the transports over QUIC share.
//!
//! - [`bind`] opens a UDP socket, and [`DialSockets`] chooses one for each dial.
//! - [`transport_config`] sets the loss detection and the [`CongestionControl`] of a connection.
#![cfg_attr(docsrs, feature(doc_cfg))]

#[cfg(not(any(feature = "aws-lc-rs", feature = "ring")))]
compile_error!(
    "QUIC needs a provider of cryptography: enable the cargo feature `ring` or `aws-lc-rs`"
);

mod congestion;
mod dial_ports;
mod narrow_path;
mod sockets;
mod udp_socket;
mod write_each;

pub use congestion::{CONGESTION, CongestionControl, congestion_control, transport_config};
pub use dial_ports::Lease;
pub use narrow_path::check_mtu;
pub use sockets::{DialSockets, KernelBuffers, bind};
pub use udp_socket::UdpSocket;
pub use write_each::poll_write_each;
