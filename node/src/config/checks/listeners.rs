//! Checks that no two listeners of a process need the same port or socket file.

use std::{net::SocketAddr, path::Path};

use rumormill_transport_api::{Addr, AddrUse, Error, HostPort};

use super::Checks;
use crate::config::{Admin, kind::ConfigKind, problem::Fault};

/// An address at which the process is to listen, and the key that sets it.
pub(super) struct ListenAddr {
    key: &'static str,
    /// The position in the list, if the key is one.
    index: Option<usize>,
    addr: Addr,
}

impl ListenAddr {
    pub(super) fn list(key: &'static str, addrs: &[Addr]) -> Vec<Self> {
        let item =
            |(index, addr): (usize, &Addr)| Self { key, index: Some(index), addr: addr.clone() };
        addrs.iter().enumerate().map(item).collect()
    }

    pub(super) fn tcp(key: &'static str, socket: Option<SocketAddr>) -> Option<Self> {
        let addr = Addr::new("tcp", &socket?.to_string()).ok()?;
        Some(Self { key, index: None, addr })
    }

    pub(super) fn unix(key: &'static str, path: Option<&Path>) -> Option<Self> {
        let addr = Addr::new("unix", &path?.to_string_lossy()).ok()?;
        Some(Self { key, index: None, addr })
    }

    fn admin(admin: &Admin) -> impl Iterator<Item = Self> {
        let socket = Self::unix("admin.socket", admin.socket.as_deref());
        socket.into_iter().chain(Self::tcp("admin.tcp", admin.tcp))
    }
}

impl<K: ConfigKind> Checks<'_, K> {
    /// Checks that the transport can listen at the address of a key that is no list.
    #[cfg(feature = "broker")]
    pub(super) fn check_listener(&mut self, listener: &ListenAddr) {
        let ListenAddr { key, addr, .. } = listener;
        let fault = self.options_fault(addr);
        if let Some(fault) = fault.or_else(|| self.address_fault(addr, AddrUse::Listen)) {
            let location = self.location_of(key);
            let value = self.value_excerpt(key);
            self.diagnostics.push(&location, *key, value, fault);
        }
    }

    /// Checks that clients can connect to the admin API over TCP.
    fn check_admin_address(&mut self, admin: &Admin) {
        let Some(ListenAddr { addr, .. }) = ListenAddr::tcp("admin.tcp", admin.tcp) else { return };
        let parsed = HostPort::parse_for_stream(&addr, AddrUse::Listen);
        if let Err(Error::Address { problem, .. }) = parsed {
            let fault = Fault::Refused { problem };
            let location = self.location_of("admin.tcp");
            let value = self.value_excerpt("admin.tcp");
            self.diagnostics.push(&location, "admin.tcp", value, fault);
        }
    }

    /// Checks these listeners, and those of the admin API.
    pub(super) fn check_listeners(&mut self, others: Vec<ListenAddr>) {
        let admin = &self.draft.common().admin;
        self.check_admin_address(admin);
        let all: Vec<_> = others.into_iter().chain(ListenAddr::admin(admin)).collect();
        for (number, listener) in all.iter().enumerate() {
            let mut before = all.iter().take(number);
            let Some(first) = before.find(|first| is_same_socket(&first.addr, &listener.addr))
            else {
                continue;
            };
            let problem = if first.key == listener.key && is_equal(&first.addr, &listener.addr) {
                "but it listens there already; keep one of them".to_owned()
            } else {
                format!("but {} is {}; choose another port or path", first.key, first.addr)
            };
            match listener.index {
                Some(index) => {
                    let fault = Fault::Contradiction { problem: problem.into() };
                    self.reject_item(listener.key, index, &listener.addr, fault);
                }
                None => self.reject(listener.key, &problem),
            }
        }
    }
}

/// Whether only one of two listeners can have its address.
fn is_same_socket(one: &Addr, other: &Addr) -> bool {
    match (HostPort::parse(one), HostPort::parse(other)) {
        // For port 0, the system chooses another port each time.
        (Ok(host), _) | (_, Ok(host)) if host.port() == 0 => false,
        (Ok(one_host), Ok(other_host)) if one_host.port() == other_host.port() => {
            let is_same_protocol = protocol(one).is_some_and(|it| Some(it) == protocol(other));
            is_equal(one, other) || is_same_protocol && is_overlapping(&one_host, &other_host)
        }
        _ => is_equal(one, other),
    }
}

/// Whether the addresses differ in options at most.
fn is_equal(one: &Addr, other: &Addr) -> bool {
    one.clone().without_options() == other.clone().without_options()
}

fn protocol(addr: &Addr) -> Option<&'static str> {
    let row = PROTOCOLS.iter().find(|(scheme, _)| *scheme == addr.scheme());
    row.map(|(_, protocol)| *protocol)
}

/// Whether two hosts are the same, or one stands for all addresses of its family.
fn is_overlapping(one: &HostPort, other: &HostPort) -> bool {
    match (one, other) {
        (HostPort::Socket(one), HostPort::Socket(other)) => {
            let is_any = one.ip().is_unspecified() || other.ip().is_unspecified();
            one.ip() == other.ip() || is_any && one.is_ipv4() == other.is_ipv4()
        }
        _ => one == other,
    }
}

/// The protocol whose ports a transport uses, for those that have ports. Two listeners cannot have
/// the same port of a protocol.
const PROTOCOLS: &[(&str, &str)] = &[
    ("dtls", "udp"),
    ("nats", "tcp"),
    ("nats+http", "tcp"),
    ("nats+ws", "tcp"),
    ("quic", "udp"),
    ("tcp", "tcp"),
    ("tls", "tcp"),
    ("udp", "udp"),
    ("ws", "tcp"),
    ("wss", "tcp"),
    ("wt", "udp"),
];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn listeners_of_one_protocol_share_its_ports() {
        for (one, other, expected) in [
            ("tcp://127.0.0.1:1", "tcp://127.0.0.1:1?nodelay=true", true),
            ("tcp://127.0.0.1:1", "tls://127.0.0.1:1", true),
            ("quic://0.0.0.0:1", "udp://10.0.0.1:1", true),
            ("tcp://localhost:1", "tls://localhost:1", true),
            ("unix:///a", "unix:///a?mode=0600", true),
            ("tcp://127.0.0.1:1", "udp://127.0.0.1:1", false),
            ("tcp://127.0.0.1:1", "tcp://127.0.0.1:2", false),
            ("tcp://127.0.0.1:1", "tls://127.0.0.2:1", false),
            ("tcp://0.0.0.0:1", "tls://[::]:1", false),
            ("tcp://127.0.0.1:0", "tcp://127.0.0.1:0", false),
            ("unix:///a", "unix:///b", false),
        ] {
            let [one, other] = [one, other].map(|text| text.parse::<Addr>().unwrap());
            assert_eq!(is_same_socket(&one, &other), expected, "{one} {other}");
            assert_eq!(is_same_socket(&other, &one), expected, "{other} {one}");
        }
    }
}
