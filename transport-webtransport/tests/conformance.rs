//! Runs the conformance suite on streams.

use std::time::Duration;

use rumormill_transport_conformance::{Fixture, suite};
use rumormill_transport_webtransport::{Settings, WebTransport};

use crate::support::RawClient;

suite!(Fixture::new(WebTransport::new(settings()), "wt://127.0.0.1:0").raw({
    let client = RawClient::new();
    move |addr| client.clone().dial(addr)
}));

/// One thread does both sides of a thousand handshakes, which takes long on a busy machine.
pub(crate) fn settings() -> Settings {
    let mut settings = Settings::default();
    settings.handshake = Duration::from_secs(30);
    settings
}
