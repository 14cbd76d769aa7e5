//! Addresses and node ids, as text and in the records of members.

use std::sync::LazyLock;

use rumormill_gossip::{pack, unpack};
use rumormill_registry::Registry;
use rumormill_transport_api::{Addr, AddrUse, HostPort, NodeId};
use rumormill_transport_mem as mem;
use rumormill_transport_quic as quic;
use rumormill_transport_tcp as tcp;
use rumormill_transport_udp as udp;
#[cfg(unix)]
use rumormill_transport_unix as unix;

/// All transports. None of them is built.
static REGISTRY: LazyLock<Registry> = LazyLock::new(|| {
    let factories = [
        mem::FACTORY,
        quic::FACTORY,
        tcp::FACTORY,
        tcp::tls::FACTORY,
        udp::FACTORY,
        #[cfg(unix)]
        unix::FACTORY,
    ];
    Registry::of(factories).expect("invariant: each scheme has one provider")
});

/// Parses an address or a node id, and formats it again.
///
/// # Panics
/// If that gives another one, or if an error could control a terminal.
pub fn addresses(input: &[u8]) {
    if let Ok(addr) = unpack(input) {
        check(&addr);
    }
    let Ok(text) = str::from_utf8(input) else { return };
    match text.parse::<Addr>() {
        Ok(addr) => check(&addr),
        Err(error) => check_text(&error.to_string()),
    }
    match text.parse::<NodeId>() {
        Ok(node) => assert_eq!(node.to_string(), text.to_ascii_lowercase()),
        Err(error) => check_text(&error.to_string()),
    }
}

fn check(addr: &Addr) {
    let text = addr.to_string();
    assert!(text.len() <= Addr::MAX_LEN, "{text}");
    check_text(&text);
    assert_eq!(text.parse::<Addr>().ok().as_ref(), Some(addr));
    if let Some(packed) = pack(addr) {
        assert_eq!(unpack(&packed).ok(), Some(addr.clone().without_options()));
    }
    for purpose in [AddrUse::Dial, AddrUse::Listen] {
        if let Err(error) = HostPort::parse_for(addr, purpose) {
            check_text(&error.to_string());
        }
        if let Err(error) = REGISTRY.check_addr(addr, purpose) {
            check_text(&error.to_string());
        }
    }
}

/// Checks a text that is logged or printed.
pub(crate) fn check_text(text: &str) {
    assert!(!text.contains(char::is_control), "{text:?} has a control character");
}
