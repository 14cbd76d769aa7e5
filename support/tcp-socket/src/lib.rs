//! Dialing and listening over TCP, for the transports that use it.
//!
//! - [`dial`] resolves a name at each dial and tries its addresses as Happy Eyeballs does (RFC
//!   8305).
//! - [`ListeningSocket`] binds an address and accepts streams. At `[::]` it accepts IPv6 only.
//! - [`ProxyProtocol`] lists the load balancers that may report a client's real address to a
//!   listener.
//! - [`Settings`] are the options of both.
//! - With the feature `tls`, the module `tls` has the halves of a TLS stream.
#![cfg_attr(docsrs, feature(doc_cfg))]

mod dial;
mod listen;

mod connected;
mod proxy_protocol;
mod settings;

#[cfg(feature = "tls")]
pub mod tls;

pub use connected::Connected;
pub use dial::dial;
#[doc(hidden)]
pub use dial::dial_around;
pub use listen::ListeningSocket;
pub use proxy_protocol::ProxyProtocol;
pub use settings::Settings;

/// What the fuzz targets call.
#[doc(hidden)]
pub mod __fuzz {
    pub use crate::proxy_protocol::{Parsed, parse};
}
