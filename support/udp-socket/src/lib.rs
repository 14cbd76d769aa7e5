//! Connections over UDP sockets, for the transports that use them.
//!
//! - [`Sockets`] dials and listens. A socket has a bounded table of the peers that it talks to, and a
//!   connection is an entry in it. The docs of `rumormill-transport-udp` describe it.
//! - A [`Gate`] can decide which peers a listener accepts, before the listener stores any state for
//!   them.
//! - [`Settings`] are the options of both.

mod sockets;

mod conn;
mod conn_inner;
mod listener;
mod other_addrs;
mod settings;

mod path;

mod fragmentation;
mod gso;
mod socket;

mod conn_table;
mod demux;
mod inbox;
mod recv_batch;

mod batch_socket;
mod kernel;

pub use conn::{UdpReader, UdpWriter};
pub use conn_inner::DatagramSender;
pub use demux::{Gate, Verdict};
pub use listener::UdpListener;
pub use settings::{MAX_MESSAGE, Settings, check_dialled};
pub use sockets::Sockets;
