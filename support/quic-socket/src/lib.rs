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
mod narrow_path;
mod sockets;
mod udp_socket;

pub use congestion::{CONGESTION, CongestionControl, congestion_control, transport_config};
#[doc(hidden)]
pub use narrow_path::check_mtu;
pub use sockets::{DialSockets, KernelBuffers, bind};
#[doc(hidden)]
pub use udp_socket::UdpSocket;
