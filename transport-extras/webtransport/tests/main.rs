//! Tests of the WebTransport transport.

mod support;

mod certificates;
mod conformance;
mod datagram_conformance;
mod http3;
mod redials;
