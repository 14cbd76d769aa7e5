//! Runs the conformance suite on streams.

use std::time::Duration;

use rumormill_transport_conformance::{Fixture, suite};
use rumormill_transport_webtransport::{Settings, WebTransport};

use crate::support::RawClient;

suite!(fixture());

fn fixture() -> Fixture {
    let mut under_load = Settings::default();
    under_load.handshake = Duration::from_secs(60);
    let client = RawClient::new();
    Fixture::new(WebTransport::default(), "wt://127.0.0.1:0")
        .under_load(WebTransport::new(under_load))
        .raw(move |addr| client.clone().dial(addr))
}
