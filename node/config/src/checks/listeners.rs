//! Checks that no two listeners of a process need the same port or socket file.

use std::{net::SocketAddr, path::Path};

use rumormill_transport_api::{Addr, AddrInfo, AddrSyntax, AddrUse, Error, HostPort, IpProtocol};

use super::Checks;
use crate::{Admin, kind::ConfigKind, problem::Fault};

/// An address at which the process is to listen, and the key that sets it.
pub(super) struct ListenAddr {
    key: &'static str,
    /// The position in the list, if the key is one.
    index: Option<usize>,
    addr: Addr,
    /// Whether the key takes a TCP socket, whichever transports the build has.
    is_tcp: bool,
}

impl ListenAddr {
    pub(super) fn list(key: &'static str, addrs: &[Addr]) -> Vec<Self> {
        let item = |(index, addr): (usize, &Addr)| Self {
            key,
            index: Some(index),
            addr: addr.clone(),
            is_tcp: false,
        };
        addrs.iter().enumerate().map(item).collect()
    }

    pub(super) fn tcp(key: &'static str, socket: Option<SocketAddr>) -> Option<Self> {
        let addr = Addr::new("tcp", &socket?.to_string()).ok()?;
        Some(Self { key, index: None, addr, is_tcp: true })
    }

    pub(super) fn unix(key: &'static str, path: Option<&Path>) -> Option<Self> {
        let addr = Addr::new("unix", &path?.to_string_lossy()).ok()?;
        Some(Self { key, index: None, addr, is_tcp: false })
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
        let admin = &self.draft.admin().clone();
        self.check_admin_address(admin);
        let all: Vec<_> = others.into_iter().chain(ListenAddr::admin(admin)).collect();
        let sockets: Vec<_> = all.iter().map(|listener| self.sockets_of(listener)).collect();
        for (number, (listener, own)) in all.iter().zip(&sockets).enumerate() {
            let mut before = all.iter().zip(&sockets).take(number);
            let Some((first, _)) = before.find(|(_, other)| own.clash_with(other)) else {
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

    fn sockets_of<'a>(&mut self, listener: &'a ListenAddr) -> Sockets<'a> {
        let addr = &listener.addr;
        let info = if listener.is_tcp || self.is_nats(addr) {
            AddrSyntax::HostPort
                .describe(addr)
                .ok()
                .map(|info| info.with_ip_protocol(IpProtocol::Tcp))
        } else {
            self.describe(addr)
        };
        Sockets { addr, info: info.unwrap_or_else(|| AddrInfo::new(HostPort::parse(addr).ok())) }
    }
}

/// What a listener binds.
struct Sockets<'a> {
    addr: &'a Addr,
    info: AddrInfo,
}

impl Sockets<'_> {
    /// Whether only one of two listeners can have its address.
    fn clash_with(&self, other: &Self) -> bool {
        let is_same_addr = is_equal(self.addr, other.addr);
        if self.info.hosts().is_empty() {
            return is_same_addr;
        }
        let protocol = self.info.ip_protocol();
        let shares_ports =
            is_same_addr || protocol.is_some() && protocol == other.info.ip_protocol();
        // For port 0, the system chooses another port each time.
        let mut fixed = self.info.hosts().iter().filter(|host| host.port() != 0);
        shares_ports
            && fixed.any(|host| other.info.hosts().iter().any(|other| is_overlapping(host, other)))
    }
}

/// Whether the addresses differ in options at most.
fn is_equal(one: &Addr, other: &Addr) -> bool {
    one.clone().without_options() == other.clone().without_options()
}

/// Whether two hosts have the same port, and are the same or one stands for all addresses of its family.
fn is_overlapping(one: &HostPort, other: &HostPort) -> bool {
    match (one, other) {
        (HostPort::Socket(one), HostPort::Socket(other)) if one.port() == other.port() => {
            let is_any = one.ip().is_unspecified() || other.ip().is_unspecified();
            one.ip() == other.ip() || is_any && one.is_ipv4() == other.is_ipv4()
        }
        _ => one == other,
    }
}
