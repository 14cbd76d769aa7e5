//! Runs the conformance suite on datagrams.

use rumormill_transport_conformance::{Fixture, suite};
use rumormill_transport_webtransport::{Settings, WebTransport};

suite!(fixture());

fn fixture() -> Fixture {
    let options = [("datagrams", "true")].into_iter().collect();
    let settings = Settings::default().with(&options).expect("settings");
    let mut under_load = settings.clone();
    under_load.handshake = std::time::Duration::from_secs(60);
    Fixture::new(WebTransport::new(settings), "wt://127.0.0.1:0")
        .under_load(WebTransport::new(under_load))
        .without_raw()
}
