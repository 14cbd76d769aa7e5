//! What the transport refuses, and what it lets `reach` judge.

use rumormill_identity::SecretKey;
use rumormill_transport_api::{
    Addr, AddrUse, Context, HostPort, Listener, Result, Target, Transport, with_causes,
};
use tokio::net::TcpListener;
use transport_iroh::{DATAGRAMS, STREAMS};

use crate::build;

/// Parses an address, with a new id for `NODE`.
fn addr(text: &str) -> Addr {
    text.replace("NODE", &SecretKey::generate().node().to_string()).parse().unwrap()
}

#[track_caller]
fn assert_refused<T>(result: Result<T>, expected: &str) {
    let Err(error) = result else { panic!("it was accepted instead of '{expected}'") };
    assert!(with_causes(&error).contains(expected), "{error:?}");
}

#[test]
fn unusable_addresses_name_the_remedy() {
    let iroh = build(STREAMS, &[]).unwrap();
    for (text, purpose, remedy) in [
        ("iroh://127.0.0.1:1", AddrUse::Dial, "write NODE@ip:port"),
        ("iroh://NODE", AddrUse::Dial, "set `transports.iroh.relay`"),
        ("iroh://NODEx", AddrUse::Dial, "is not NODE or NODE@ip:port"),
        ("iroh://NODE@localhost:1", AddrUse::Dial, "as in 192.0.2.1:7946"),
        ("iroh://NODE@0.0.0.0:1", AddrUse::Dial, "write the peer's IP address"),
        ("iroh://NODE?relay=http://127.0.0.1:1", AddrUse::DialReceived, "applies to all addresses"),
        ("iroh://NODE", AddrUse::Listen, "write ip:port"),
        ("iroh://0.0.0.0:0", AddrUse::Listen, "listen at one IP address"),
    ] {
        assert_refused(iroh.check_addr(&addr(text), purpose), remedy);
    }
}

#[test]
fn bad_options_and_a_missing_key_are_refused() {
    assert_refused(build(STREAMS, &[("relay", "localhost:3340")]), "write https://");
    assert_refused(build(DATAGRAMS, &[("relay", "http://127.0.0.1:1")]), "option 'relay'");
    assert_refused((STREAMS.build)(&Context::default()), "Ed25519 key");
}

#[test]
fn an_address_is_described_by_its_ip_address() {
    let iroh = build(STREAMS, &[]).unwrap();
    let hosts = |text| iroh.describe_addr(&addr(text)).unwrap().hosts().to_vec();
    let socket = HostPort::Socket("127.0.0.1:1".parse().unwrap());
    assert_eq!(hosts("iroh://NODE@127.0.0.1:1"), [socket]);
    assert_eq!(hosts("iroh://NODE"), []);
}

#[tokio::test]
async fn a_key_has_one_listener() {
    let iroh = build(STREAMS, &[]).unwrap();
    assert_refused(iroh.listen(&addr("iroh://NODE@127.0.0.1:0")).await, "as another node");
    let _first = iroh.listen(&addr("iroh://127.0.0.1:0")).await.unwrap();
    assert_refused(iroh.listen(&addr("iroh://127.0.0.1:0")).await, "listen at one address");
}

#[tokio::test]
async fn a_listener_with_another_key_is_not_connected() {
    let listener = build(STREAMS, &[]).unwrap().listen(&addr("iroh://127.0.0.1:0")).await.unwrap();
    let (_, socket) = listener.addr().rest().split_once('@').unwrap();
    let target = Target::new(addr(&format!("iroh://NODE@{socket}")));
    assert_refused(build(STREAMS, &[]).unwrap().dial(&target).await, "invalid peer certificate");
}

#[tokio::test]
async fn a_listener_that_needs_a_silent_relay_fails() {
    let silent = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let relay = format!("http://{}", silent.local_addr().unwrap());
    let iroh = build(STREAMS, &[("relay", &relay), ("handshake_timeout", "200ms")]).unwrap();
    assert_refused(iroh.listen(&addr("iroh://0.0.0.0:0")).await, "connecting to the relay");
}
