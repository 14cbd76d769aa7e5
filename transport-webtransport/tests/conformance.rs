//! Runs the conformance suite on streams.

use rumormill_transport_conformance::{Fixture, suite};
use rumormill_transport_webtransport::WebTransport;

use crate::support::RawClient;

suite!(Fixture::new(WebTransport::default(), "wt://127.0.0.1:0").raw({
    let client = RawClient::new();
    move |addr| client.clone().dial(addr)
}));
