//! An IPv6 address without brackets, where the port may be left out.

use std::net::{Ipv6Addr, SocketAddr};

/// What such a text means. A template that writes `$IP:7946` makes `fd00::2:7946`, which is also an address.
// Complete: the last group is a port, is none, or may be one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BareIpv6 {
    /// An address whose last group is unlikely to be a port.
    Address(Ipv6Addr),
    /// An address whose last group may as well be a port.
    Ambiguous(Ipv6Addr),
    /// An address and a port.
    WithPort(SocketAddr),
}

impl BareIpv6 {
    /// Returns `None` for any other text. `default_port` is the port of an address that has none.
    pub fn parse(text: &str, default_port: u16) -> Option<Self> {
        let whole = text.parse().ok();
        let Some(socket) = split_port(text) else { return whole.map(Self::Address) };
        let Some(whole) = whole else { return Some(Self::WithPort(socket)) };
        // People give hosts short numbers, and servers of DNS often the number of their port.
        Some(match socket.port() {
            port @ 1024.. if port == default_port => Self::WithPort(socket),
            80 | 443 | 1024.. => Self::Ambiguous(whole),
            port if port == default_port => Self::Ambiguous(whole),
            _ => Self::Address(whole),
        })
    }
}

fn split_port(text: &str) -> Option<SocketAddr> {
    let (ip, port) = text.rsplit_once(':')?;
    format!("[{ip}]:{port}").parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_group_is_a_port_if_it_has_to_be_or_is_the_default() {
        for (text, expected) in [
            ("fd00::2:7946", "Some(WithPort([fd00::2]:7946))"),
            (":::7946", "Some(WithPort([::]:7946))"),
            ("fd00::2:17946", "Some(WithPort([fd00::2]:17946))"),
            ("1:2:3:4:5:6:7:8:9", "Some(WithPort([1:2:3:4:5:6:7:8]:9))"),
            ("fd00::2:8000", "Some(Ambiguous(fd00::2:8000))"),
            ("fd00::2:443", "Some(Ambiguous(fd00::2:443))"),
            ("fd00::7946", "Some(Address(fd00::7946))"),
            ("fd00::2:5", "Some(Address(fd00::2:5))"),
            ("fd00::2:794a", "Some(Address(fd00::2:794a))"),
            ("1:2:3:4:5:6:7:7946", "Some(Address(1:2:3:4:5:6:7:7946))"),
            ("[fd00::2]:7946", "None"),
            ("10.0.0.1:7946", "None"),
        ] {
            assert_eq!(format!("{:?}", BareIpv6::parse(text, 7946)), expected);
        }
    }
}
