//! The `host:port` in addresses of IP transports.

use std::{
    collections::VecDeque,
    io,
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr},
};

use rumormill_primitives::passwords::hide_password;

use super::name_lookup::look_up;
use crate::{
    Addr, AddrSyntax, AddrUse, Error, Result, addr::looks_like_ipv6, addr_syntax::lacks_port,
    canonical, excerpt, race,
};

/// The `host:port` in the rest of an address: a literal IP address or a name to resolve.
///
/// IPv6 literals are in brackets: `[::1]:7946`. A link-local address has its network interface behind
/// a `%`, by name or by number: `[fe80::1%eth0]:7946`.
// Complete: a host is a name or an IP address.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum HostPort {
    /// A name, to be resolved at each dial.
    Name {
        /// ASCII letters, digits, `-`, `_` and `.`; at most 253 bytes. Or a link-local address with
        /// the name of its interface, as in `fe80::1%eth0`: systems resolve it like a name, and the
        /// number of an interface can change.
        host: Box<str>,
        /// The port; 0 lets the system choose when listening.
        port: u16,
    },
    /// A literal address.
    Socket(SocketAddr),
}

impl HostPort {
    /// Parses the rest of `addr`. Its [path](Addr::path) is ignored, and a URL without a port
    /// has the default one of its scheme.
    ///
    /// This does not ask the transport. A transport itself calls [`AddrSyntax::parse`].
    ///
    /// # Errors
    /// [`Error::Address`], which says what to write instead.
    pub fn parse(addr: &Addr) -> Result<Self> {
        AddrSyntax::assumed(addr).host_port(addr)
    }

    pub(crate) fn parse_text_or_port(addr: &Addr, text: &str, port: u16) -> Result<Self> {
        if lacks_port(text) {
            Self::parse_text(addr, &format!("{text}:{port}"))
        } else {
            Self::parse_text(addr, text)
        }
    }

    pub(crate) fn parse_text(addr: &Addr, text: &str) -> Result<Self> {
        Self::parse_host_and_port(addr, text).map_err(|error| {
            // That error quotes the host or the port, which may be parts of a password.
            let url = format!("{}://{}", addr.scheme(), addr.rest());
            if hide_password(&url) == url {
                error
            } else {
                let scheme = addr.scheme();
                addr.malformed(format!(
                    "has credentials, which no address takes; write {scheme}://host:port"
                ))
            }
        })
    }

    fn parse_host_and_port(addr: &Addr, text: &str) -> Result<Self> {
        if let Ok(socket) = text.parse() {
            return Ok(Self::Socket(socket));
        }
        let (host, port) = match split_interface(text) {
            Some(host_port) => host_port,
            None => split_host_port(addr, text)?,
        };
        // `u16::from_str` accepts a leading `+`.
        match port.parse() {
            Ok(number) if !port.starts_with('+') => {
                Ok(Self::Name { host: host.into(), port: number })
            }
            _ => {
                // With its brackets, if it has any.
                let host = text.strip_suffix(port).and_then(|text| text.strip_suffix(':'));
                Err(addr.malformed(port_problem(addr.scheme(), host.unwrap_or_default(), port)))
            }
        }
    }

    /// Parses the rest of `addr` as an address to dial, where port 0 is invalid.
    ///
    /// # Errors
    /// As [`parse`](Self::parse), and for port 0.
    pub fn parse_to_dial(addr: &Addr) -> Result<Self> {
        Self::parse(addr)?.refuse_port_zero(addr)
    }

    fn refuse_port_zero(self, addr: &Addr) -> Result<Self> {
        match self.port() {
            0 => Err(addr.malformed("has port 0, which can only be listened on; write the port that the peer listens on")),
            _ => Ok(self),
        }
    }

    /// Returns the host to request and verify when `addr` is dialled: its [`name`](Addr::name) if it
    /// was resolved before, and else the host in its rest.
    ///
    /// # Errors
    /// As [`parse_to_dial`](Self::parse_to_dial).
    pub fn parse_named(addr: &Addr) -> Result<Self> {
        let host_port = Self::parse_to_dial(addr)?;
        let port = host_port.port();
        Ok(addr.name().map_or(host_port, |name| Self::Name { host: name.into(), port }))
    }

    /// Parses the rest of `addr` for this purpose. A link-local address needs its network interface.
    /// To dial, port 0 is invalid, and so are the addresses of groups (multicast and broadcast),
    /// which no single peer has.
    ///
    /// # Errors
    /// As [`parse`](Self::parse), and for an address that cannot serve this purpose.
    pub fn parse_for(addr: &Addr, purpose: AddrUse) -> Result<Self> {
        Self::parse(addr)?.check_use(addr, purpose)
    }

    pub(crate) fn check_use(self, addr: &Addr, purpose: AddrUse) -> Result<Self> {
        let is_dialled = purpose != AddrUse::Listen;
        let host_port = if is_dialled { self.refuse_port_zero(addr)? } else { self };
        if host_port.lacks_interface() {
            let problem = "is link-local and needs its network interface, as in [fe80::1%eth0]";
            return Err(addr.malformed(problem));
        }
        if is_dialled && host_port.is_group() {
            let problem = "leads to no single peer; groups and broadcasts are not dialled";
            return Err(addr.malformed(problem));
        }
        Ok(host_port)
    }

    /// Parses the rest of `addr` for a transport that delivers streams. Such a transport cannot even
    /// listen at the address of a group.
    ///
    /// # Errors
    /// As [`parse_for`](Self::parse_for), and for the address of a group.
    pub fn parse_for_stream(addr: &Addr, purpose: AddrUse) -> Result<Self> {
        Self::parse_for(addr, purpose)?.refuse_group(addr)
    }

    pub(crate) fn refuse_group(self, addr: &Addr) -> Result<Self> {
        if self.is_group() {
            let problem =
                "is an address of a group, to which no peer can connect; write one of this machine";
            return Err(addr.malformed(problem));
        }
        Ok(self)
    }

    fn is_group(&self) -> bool {
        match self {
            Self::Name { .. } => false,
            Self::Socket(socket) => {
                let ip = socket.ip().to_canonical();
                ip.is_multicast() || ip == Ipv4Addr::BROADCAST
            }
        }
    }

    fn lacks_interface(&self) -> bool {
        match self {
            Self::Socket(SocketAddr::V6(socket)) => {
                socket.ip().is_unicast_link_local() && socket.scope_id() == 0
            }
            _ => false,
        }
    }

    /// Returns the port.
    pub fn port(&self) -> u16 {
        match self {
            Self::Name { port, .. } => *port,
            Self::Socket(socket) => socket.port(),
        }
    }

    /// Returns the host as certificates have it: without an interface, and without the dot of the
    /// root.
    pub fn certificate_name(&self) -> String {
        match self {
            Self::Name { host, .. } => {
                let host = host.split('%').next().unwrap_or(host);
                host.strip_suffix('.').unwrap_or(host).into()
            }
            Self::Socket(socket) => socket.ip().to_canonical().to_string(),
        }
    }

    /// Returns the [`canonical`] socket addresses of the host, in the [order](race::order) in which to
    /// try them. The system resolves a name, which takes as long as its name servers take. Concurrent
    /// look-ups of one name share a thread. A process runs at most 64, and further ones wait.
    ///
    /// # Errors
    /// The [reason](Self::lookup_error) why the name was not resolved.
    pub async fn resolve(&self) -> io::Result<VecDeque<SocketAddr>> {
        Ok(race::order(self.resolve_all().await?))
    }

    /// Like [`resolve`](Self::resolve), but returns all addresses, in the order of the system. Use it for
    /// a name that stands for many peers.
    ///
    /// # Errors
    /// As [`resolve`](Self::resolve).
    pub async fn resolve_all(&self) -> io::Result<Vec<SocketAddr>> {
        let (host, port) = match self {
            Self::Name { host, port } => (host, *port),
            Self::Socket(socket) => return Ok(vec![canonical(*socket)]),
        };
        let mut found = look_up(host).await.map_err(|source| self.lookup_error(source))?;
        found.iter_mut().for_each(|socket| socket.set_port(port));
        Ok(found.into_iter().map(canonical).collect())
    }

    /// Returns the socket addresses of the peer at `addr`, as [`resolve`](Self::resolve) does. An
    /// unspecified address becomes the loopback address.
    ///
    /// # Errors
    /// As [`parse_for`](Self::parse_for), and [`Error::Unreachable`] if the name is not resolved.
    pub async fn resolve_to_dial(addr: &Addr) -> Result<VecDeque<SocketAddr>> {
        match Self::parse_for(addr, AddrUse::Dial)?.resolve().await {
            Ok(found) => Ok(found.into_iter().map(unspecified_to_loopback).collect()),
            Err(source) => Err(Error::Unreachable { addr: addr.clone(), source }),
        }
    }

    /// Returns the reason why the host was not resolved: `source`, or that this machine lacks the
    /// network interface in the address.
    pub fn lookup_error(&self, source: io::Error) -> io::Error {
        match self {
            Self::Name { host, .. } if host.contains('%') => {
                let name = host.split('%').next_back().unwrap_or_default();
                let problem = format!("this machine has no network interface '{name}'");
                io::Error::new(io::ErrorKind::NotFound, problem)
            }
            _ => source,
        }
    }
}

/// Returns the reason why a socket was not bound or connected to `addr`: `source`, or what is wrong
/// with the network interface of a link-local address, for which systems have unclear errors.
pub fn interface_error(addr: SocketAddr, source: io::Error) -> io::Error {
    let scope = match addr {
        SocketAddr::V6(socket) if socket.ip().is_unicast_link_local() => socket.scope_id(),
        _ => return source,
    };
    let problem = match (scope, source.kind()) {
        (0, io::ErrorKind::InvalidInput) => {
            "a link-local address needs its network interface, as in [fe80::1%eth0]".into()
        }
        (1.., io::ErrorKind::NetworkUnreachable) => {
            format!("network interface {scope} does not exist, is down or has no IPv6 address")
        }
        // ENODEV has no `ErrorKind`.
        (1.., _) if cfg!(unix) && source.raw_os_error() == Some(ENODEV) => {
            format!("this machine has no network interface {scope}")
        }
        _ => return source,
    };
    io::Error::new(source.kind(), problem)
}

/// Returns the reason why no listener was bound to `addr`: that this machine does not have the
/// address, or as [`interface_error`].
pub fn bind_error(addr: SocketAddr, source: io::Error) -> io::Error {
    if source.kind() == io::ErrorKind::AddrNotAvailable {
        let problem = format!("this machine does not have the address {}", addr.ip());
        io::Error::new(source.kind(), problem)
    } else {
        interface_error(addr, source)
    }
}

/// Replaces an unspecified address (`0.0.0.0`, `[::]`) by the loopback address, and returns others
/// unchanged. The system sends packets for an unspecified address to itself, and the replies come
/// from the loopback address.
pub fn unspecified_to_loopback(mut addr: SocketAddr) -> SocketAddr {
    match addr.ip() {
        IpAddr::V4(Ipv4Addr::UNSPECIFIED) => addr.set_ip(Ipv4Addr::LOCALHOST.into()),
        IpAddr::V6(Ipv6Addr::UNSPECIFIED) => addr.set_ip(Ipv6Addr::LOCALHOST.into()),
        _ => (),
    }
    addr
}

/// Splits `[fe80::1%eth0]:7946` into `fe80::1%eth0` and the port. Returns `None` for anything else.
fn split_interface(text: &str) -> Option<(&str, &str)> {
    let (host, port) = text.strip_prefix('[')?.split_once("]:")?;
    let (ip, interface) = host.split_once('%')?;
    let is_link_local = ip.parse::<Ipv6Addr>().is_ok_and(|ip| ip.is_unicast_link_local());
    (is_link_local && is_interface_name(interface)).then_some((host, port))
}

/// Whether a network interface may have this name. A number is the number of an interface.
fn is_interface_name(name: &str) -> bool {
    let valid = |c: char| c.is_ascii_graphic() && !"%/:[]".contains(c);
    name.len() <= MAX_INTERFACE_LEN
        && name.chars().all(valid)
        && !name.chars().all(|c| c.is_ascii_digit())
}

fn split_host_port<'a>(addr: &Addr, text: &'a str) -> Result<(&'a str, &'a str)> {
    let scheme = addr.scheme();
    if text.is_empty() {
        return Err(addr.malformed(format!("has no host; write {scheme}://host:port")));
    }
    if let Some(inside) = text.strip_prefix('[') {
        return Err(addr.malformed(bracket_problem(scheme, inside)));
    }
    let Some((host, port)) = text.rsplit_once(':') else {
        // Only URLs have a path.
        let text = excerpt(text.split('/').find(|host| !host.is_empty()).unwrap_or("host"));
        return Err(addr.malformed(format!(
            "has no port; write {scheme}://{text}:PORT, where 0 lets the system choose"
        )));
    };
    if looks_like_ipv6(text) {
        return Err(addr.malformed(format!(
            "has an IPv6 address without brackets; write {scheme}://[…]:PORT"
        )));
    }
    if host.contains(':') {
        return Err(addr.malformed(format!("has more than one ':'; write {scheme}://host:port")));
    }
    match host_problem(host) {
        // Behind an IPv4 address, only the port can be wrong.
        Some(problem) if host.parse::<Ipv4Addr>().is_err() => Err(addr.malformed(problem)),
        _ => Ok((host, port)),
    }
}

/// Says what is wrong with `[inside`, which did not parse as an IPv6 address and a port.
fn bracket_problem(scheme: &str, inside: &str) -> String {
    let Some((ip, port)) = inside.split_once(']') else {
        return format!("has no closing bracket; write {scheme}://[…]:PORT");
    };
    let (unscoped, interface) = ip.split_once('%').unwrap_or((ip, "0"));
    let Ok(unscoped) = unscoped.parse::<Ipv6Addr>() else {
        return "has no IPv6 address in its brackets; brackets are for IPv6 only".into();
    };
    if interface.parse::<u32>().is_err() && !is_interface_name(interface) {
        let interface = excerpt(interface);
        return format!(
            "has '{interface}' behind its '%', which no network interface is called; write its name \
             or number, as in [fe80::1%eth0]"
        );
    }
    if interface.parse::<u32>().is_err() && !unscoped.is_unicast_link_local() {
        return "names a network interface, which only link-local addresses (fe80::…) have; remove it"
            .into();
    }
    match port.strip_prefix(':') {
        Some(port) => port_problem(scheme, &format!("[{ip}]"), port),
        None => format!("has no ':PORT' behind its bracket; write {scheme}://[{ip}]:PORT"),
    }
}

/// Says what is wrong with `port`, which is no port of `host`.
fn port_problem(scheme: &str, host: &str, port: &str) -> String {
    match port.split_once('/') {
        Some((number, _)) if number.parse::<u16>().is_ok() => {
            format!("has a '/' behind its port; write {scheme}://{host}:{number}")
        }
        _ => format!("has the port '{}', which is no number from 0 to 65535", excerpt(port)),
    }
}

fn host_problem(host: &str) -> Option<String> {
    let valid = |c: char| c.is_ascii_alphanumeric() || "-_.".contains(c);
    let numeric =
        |label: &str| label.starts_with("0x") || label.chars().all(|c| c.is_ascii_digit());
    let label = |label: &str| !label.is_empty() && !label.starts_with('-') && !label.ends_with('-');
    // A name may end with the dot of the root.
    let labels = host.strip_suffix('.').unwrap_or(host);
    let shown = excerpt(host);
    if host.is_empty() || host == "*" {
        return Some("has no host; 0.0.0.0 or [::] listens on all interfaces".into());
    }
    if host.starts_with('/') {
        return Some("has one slash too many; write scheme://host:port".into());
    }
    if !host.chars().all(valid) {
        return Some(format!(
            "has the host '{shown}'; names consist of ASCII letters, digits, '-', '_' and '.' \
             (international names in their xn-- form)"
        ));
    }
    if !labels.split('.').all(label) || labels.rsplit('.').next().is_some_and(numeric) {
        return Some(format!(
            "has the host '{shown}', which is neither an IPv4 address nor a name"
        ));
    }
    (MAX_NAME_LEN < host.len())
        .then(|| format!("has a host name of {} bytes; the limit is {MAX_NAME_LEN}", host.len()))
}

/// The maximum length of a DNS name in its text form (RFC 1035, section 2.3.4).
const MAX_NAME_LEN: usize = 253;
/// The maximum length of the name of a network interface. Linux and BSD have 15 bytes, other systems
/// a little more.
const MAX_INTERFACE_LEN: usize = 32;
/// The code of "no such device", the same on all systems like Unix.
const ENODEV: i32 = 19;

#[cfg(test)]
mod tests {
    use super::*;

    fn parsed(text: &str) -> HostPort {
        HostPort::parse(&text.parse().unwrap()).unwrap()
    }

    #[test]
    fn link_local_addresses_have_the_name_or_the_number_of_an_interface() {
        for (text, host) in [
            ("tcp://[fe80::1%eth0]:80", "fe80::1%eth0"),
            ("tcp://[fe80::1%25eth0]:80", "fe80::1%eth0"),
            ("tcp://[fe80::1%de0.7]:80", "fe80::1%de0.7"),
        ] {
            assert_eq!(parsed(text), HostPort::Name { host: host.into(), port: 80 });
            let printed = text.parse::<Addr>().unwrap().to_string();
            assert_eq!(parsed(&printed), parsed(text), "{printed}");
            assert_eq!(parsed(text).certificate_name(), "fe80::1");
        }
        for (text, socket) in [
            ("tcp://[fe80::1%2]:80", "[fe80::1%2]:80"),
            ("tcp://[fe80::1%252]:80", "[fe80::1%2]:80"),
            ("tcp://[fe80::1%12]:80", "[fe80::1%12]:80"),
            ("tcp://[fe80::1%25]:80", "[fe80::1%25]:80"),
            ("tcp://[fe80::1%2512]:80", "[fe80::1%12]:80"),
        ] {
            assert_eq!(parsed(text), HostPort::Socket(socket.parse().unwrap()), "{text}");
        }
    }

    #[test]
    fn a_missing_interface_is_named() {
        let error = || io::Error::other("unclear");
        let lookup = |text| parsed(text).lookup_error(error()).to_string();
        let expected = "this machine has no network interface 'eth9'";
        assert_eq!(lookup("tcp://[fe80::1%eth9]:80"), expected);
        assert_eq!(lookup("tcp://node.example:80"), "unclear");
        let explained = |addr: &str, code| {
            interface_error(addr.parse().unwrap(), io::Error::from_raw_os_error(code)).to_string()
        };
        assert!(!explained("[2001:db8::1%9]:80", ENODEV).contains("interface"));
        if cfg!(unix) {
            assert_eq!(
                explained("[fe80::1%9]:80", ENODEV),
                "this machine has no network interface 9"
            );
            assert!(explained("[fe80::1]:80", 22).contains("as in [fe80::1%eth0]"));
        }
    }

    #[test]
    fn a_link_local_address_without_an_interface_is_refused() {
        for purpose in [AddrUse::Dial, AddrUse::Listen] {
            let parsed = |text: &str| HostPort::parse_for(&text.parse().unwrap(), purpose);
            let error = parsed("tcp://[fe80::1]:80").unwrap_err().to_string();
            assert!(
                error.ends_with("needs its network interface, as in [fe80::1%eth0]"),
                "{error}"
            );
            assert!(
                parsed("tcp://[fe80::1%2]:80").is_ok() && parsed("tcp://[fe80::1%a]:80").is_ok()
            );
        }
    }

    #[test]
    fn streams_have_no_listener_at_the_address_of_a_group() {
        let parsed =
            |text: &str| HostPort::parse_for_stream(&text.parse().unwrap(), AddrUse::Listen);
        for group in ["224.0.0.1", "255.255.255.255", "[ff02::1]", "[::ffff:224.0.0.1]"] {
            let error = parsed(&format!("tcp://{group}:0")).unwrap_err().to_string();
            assert!(error.contains("is an address of a group"), "{error}");
        }
        assert!(parsed("tcp://0.0.0.0:0").is_ok() && parsed("tcp://[::1]:0").is_ok());
    }

    #[test]
    fn an_address_of_another_machine_is_named() {
        let explained = |addr: &str, kind: io::ErrorKind| {
            bind_error(addr.parse().unwrap(), kind.into()).to_string()
        };
        for (addr, ip) in [("10.9.9.7:70", "10.9.9.7"), ("[2001:db8::1]:70", "2001:db8::1")] {
            let expected = format!("this machine does not have the address {ip}");
            assert_eq!(explained(addr, io::ErrorKind::AddrNotAvailable), expected);
            assert!(!explained(addr, io::ErrorKind::AddrInUse).contains("this machine"));
        }
    }
}
