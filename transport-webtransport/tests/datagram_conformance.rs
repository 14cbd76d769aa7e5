//! Runs the conformance suite on datagrams.

use rumormill_transport_conformance::{Fixture, suite};
use rumormill_transport_webtransport::WebTransport;

use crate::conformance::settings;

suite!(fixture());

fn fixture() -> Fixture {
    let options = [("datagrams", "true")].into_iter().collect();
    let settings = settings().with(&options).expect("settings");
    Fixture::new(WebTransport::new(settings), "wt://127.0.0.1:0").without_raw()
}
