//! A transport over [iroh](https://docs.rs/iroh), with which nodes reach each other by key.
//!
//! `use transport_iroh as _;` adds two schemes to a program: `iroh` for streams, and `iroh+dgram`
//! for datagrams. Each conn is one QUIC connection. iroh uses the node's key, so its handshake
//! proves the node. The README describes addresses, options and limits.

mod transport;

mod address;
mod settings;

mod driver;
mod listener;
mod socket;

mod datagram;
mod mode;
mod stream;

use rumormill_transport_api::{AnyTransport, Factory, submit};

use crate::{datagram::Datagrams, mode::Mode, stream::Streams, transport::Iroh};

/// The factory of `iroh://`, whose messages arrive once and in order.
pub const STREAMS: Factory = factory::<Streams>();
/// The factory of `iroh+dgram://`, whose messages may be lost.
pub const DATAGRAMS: Factory = factory::<Datagrams>();

submit! { STREAMS }
submit! { DATAGRAMS }

const fn factory<M: Mode>() -> Factory {
    Factory {
        scheme: M::SCHEME,
        provider: concat!(env!("CARGO_PKG_NAME"), " ", env!("CARGO_PKG_VERSION")),
        caps: M::CAPS,
        options: M::OPTIONS,
        build: |context| Ok(AnyTransport::new(Iroh::<M>::new(context)?)),
    }
}
