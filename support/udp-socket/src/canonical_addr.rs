//! One form for each address of a peer.

use std::net::SocketAddr;

/// Returns the form in which addresses of peers are table keys: as IPv4 if it is mapped into IPv6,
/// without the flow label, which senders can vary, and without a scope unless the address is
/// link-local.
pub(crate) fn canonical(addr: SocketAddr) -> SocketAddr {
    match addr {
        SocketAddr::V4(_) => addr,
        SocketAddr::V6(v6) => match v6.ip().to_ipv4_mapped() {
            Some(v4) => SocketAddr::from((v4, v6.port())),
            None => {
                let mut plain = v6;
                plain.set_flowinfo(0);
                if !v6.ip().is_unicast_link_local() {
                    plain.set_scope_id(0);
                }
                plain.into()
            }
        },
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_peer_has_one_address() {
        let check = |text: &str, expected: &str| {
            assert_eq!(canonical(text.parse().unwrap()), expected.parse().unwrap(), "{text}");
        };
        check("192.0.2.1:7", "192.0.2.1:7");
        check("[::ffff:192.0.2.1]:7", "192.0.2.1:7");
        check("[2001:db8::1%3]:7", "[2001:db8::1]:7");
        check("[fe80::1%3]:7", "[fe80::1%3]:7");
    }
}
