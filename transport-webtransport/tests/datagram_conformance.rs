//! Runs the conformance suite on datagrams.

use rumormill_transport_conformance::{Fixture, suite};
use rumormill_transport_webtransport::{Settings, WebTransport};

suite!(fixture());

fn fixture() -> Fixture {
    let options = [("datagrams", "true")].into_iter().collect();
    let settings = Settings::default().with(&options).expect("settings");
    let mut under_load = settings.clone();
    under_load.handshake = std::time::Duration::from_secs(60);
    let mut dialling = settings;
    // Two checks wait for a dial to time out, which takes three times this long.
    dialling.handshake = std::time::Duration::from_secs(2);
    Fixture::new(WebTransport::new(under_load.clone()), "wt://127.0.0.1:0")
        .dial_from(WebTransport::new(dialling))
        .under_load(WebTransport::new(under_load))
        .without_raw()
}
