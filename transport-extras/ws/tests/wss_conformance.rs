//! Runs the conformance suite on WebSocket over TLS.

use std::sync::Arc;

use rumormill_identity::SecretKey;
use rumormill_transport_conformance::{Fixture, suite};
use rumormill_transport_ws::wss::{Settings, Wss};
use tokio::net::TcpStream;

suite!(fixture());

/// The checks of hostile bytes run on `ws`, which reads the same frames.
fn fixture() -> Fixture {
    let credentials = Arc::new(SecretKey::generate().credentials());
    let wss = Wss::new(Settings::default(), credentials).expect("a transport");
    Fixture::new(wss, "wss://127.0.0.1:0")
        .without_raw()
        .silent(|addr| TcpStream::connect(addr.rest().to_string()))
}
