//! Runs the conformance suite on streams.

use std::time::Duration;

use rumormill_transport_conformance::{Fixture, suite};
use rumormill_transport_webtransport::{Settings, WebTransport};

use crate::support::RawClient;

suite!(fixture());

fn fixture() -> Fixture {
    let mut under_load = Settings::default();
    under_load.handshake = Duration::from_secs(60);
    let mut dialling = Settings::default();
    // Two checks wait for a dial to time out, which takes three times this long.
    dialling.handshake = Duration::from_secs(2);
    let client = RawClient::new();
    Fixture::new(WebTransport::new(under_load.clone()), "wt://127.0.0.1:0")
        .dial_from(WebTransport::new(dialling))
        .under_load(WebTransport::new(under_load))
        .raw(move |addr| client.clone().dial(addr))
}
