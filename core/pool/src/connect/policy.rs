//! Which advertised addresses this node dials.

use std::{
    collections::{BTreeSet, VecDeque},
    net::{IpAddr, Ipv4Addr, SocketAddr},
    path::{Component, Path, PathBuf},
};

use rumormill_transport_api::{
    Addr, AddrInfo, AddrUse, Caps, Error as TransportError, HostPort, IpNetwork, Transport,
};

/// Which advertised addresses this node dials.
///
/// The addresses of a member come from its record, and a malicious member can write any address
/// into it. A node that dialled all of them could be made to send data to services of its own
/// machine (`unix:///run/docker.sock`), its cloud (`169.254.169.254`) or its private network. So
/// only addresses that this policy allows are dialled. Addresses that the operator has configured
/// are not checked.
///
/// The default allows all addresses of the Internet and of private networks, over every linked
/// transport. It denies addresses of this machine, link-local addresses, and services of the cloud. An endpoint
/// resolves a name at each dial, and dials only those of its addresses that are allowed.
///
/// ```
/// # mod rumormill { pub use {rumormill_pool as pool, rumormill_transport_api as transport}; }
/// use rumormill::{pool::DialPolicy, transport::Caps};
///
/// let policy = DialPolicy { networks: vec!["10.0.0.0/8".parse()?], ..DialPolicy::default() };
/// assert!(policy.allows(&"tcp://10.1.2.3:7946".parse()?, &Caps::STREAM).is_ok());
/// assert!(policy.allows(&"tcp://192.0.2.1:7946".parse()?, &Caps::STREAM).is_err());
/// assert!(policy.allows(&"tcp://169.254.169.254:80".parse()?, &Caps::STREAM).is_err());
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
///
/// Later versions may add fields, so build it from another value: `DialPolicy { field, ..base }`.
// Complete: programs build it with `..base`, which `#[non_exhaustive]` forbids.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DialPolicy {
    /// The schemes that are dialled. The default is `None`: all that are linked.
    pub schemes: Option<BTreeSet<Box<str>>>,
    /// The networks that are dialled. The default is empty: all networks. Loopback addresses need
    /// no entry, and neither do names if `names` is set.
    pub networks: Vec<IpNetwork>,
    /// The networks that are never dialled, whatever else allows them, not even through an IPv6
    /// address that a gateway translates into one of them. The default has the addresses that no
    /// peer has: unspecified, broadcast, multicast and link-local ones, and those where clouds hand
    /// out credentials. The latter stay denied without an entry here, unless `networks` lists that very address.
    pub denied: Vec<IpNetwork>,
    /// Whether loopback addresses are dialled. In the record of another host they mean that host's
    /// loopback, so set this only if all nodes share one machine. The default is `false`.
    pub loopback: bool,
    /// Whether host names are dialled without a check of their addresses, as those must be that only a proxy knows.
    /// A name may then lead to any address, even one that is denied here. The default is `false`.
    pub names: bool,
    /// The directories whose sockets are dialled, over transports that do not leave this machine
    /// ([`Caps::local_only`]). Subdirectories are included. Symbolic links are followed, so only
    /// trusted users may have write access. A relative path, or one with `..`, allows nothing. The
    /// default is none.
    pub directories: Vec<PathBuf>,
    /// Whether other names of such transports are dialled, such as that of a node in the same
    /// process. An address that contains a slash or begins with `@` is a path, not a name. The
    /// default is `false`.
    pub local: bool,
}

/// Why an advertised address is not dialled, and which setting would allow it.
#[derive(thiserror::Error)]
#[non_exhaustive]
pub enum DialDenied {
    /// The address is in a denied network, or is translated into an address of one.
    #[error("{ip} is in {network}; to allow it, remove that from `denied`")]
    Denied {
        /// The address, or the IPv4 address that it is translated into.
        ip: IpAddr,
        /// The network.
        network: IpNetwork,
    },
    /// The address is a path outside of the allowed directories.
    #[error("the path is in none of `directories`; add the one where peers' sockets are")]
    Directory,
    /// The address is a name that only has a meaning on this machine.
    #[error("names within this machine are not dialled; set `local` to allow them")]
    Local,
    /// The address is the loopback, which is always this machine.
    #[error("{host} is this machine, not the stranger's; set `loopback` to allow it")]
    Loopback {
        /// The address, or the name that stands for it.
        host: Box<str>,
    },
    /// The transport leaves this machine, and cannot [name the hosts](Transport::describe_addr) in the
    /// address. No setting allows it.
    #[error("it cannot be judged, and no setting allows what cannot")]
    Malformed {
        /// What is wrong with it.
        source: TransportError,
    },
    /// Clouds hand out credentials at the address, or at the one that it is translated into.
    #[error(
        "clouds hand out credentials at {ip}; to allow it, add that single address to `networks`"
    )]
    Metadata {
        /// The address, or the IPv4 address that it is translated into.
        ip: IpAddr,
    },
    /// The address has a host name whose addresses are not checked.
    #[error("a name may resolve to anything; set `names` to allow it")]
    Name,
    /// The address is in none of the allowed networks.
    #[error("{ip} is in none of `networks`; add one that holds it")]
    Network {
        /// The address.
        ip: IpAddr,
    },
    /// The address has options, which only the operator may choose. Remove them with
    /// [`Addr::without_options`]; no setting allows them.
    #[error("it has options, which no stranger chooses; remove them by `without_options`")]
    Options,
    /// The scheme is not among the allowed ones.
    #[error("`schemes` lacks {scheme}; add it")]
    Scheme {
        /// The scheme.
        scheme: Box<str>,
    },
    /// The address has a network interface, by name or number, which only has a meaning on the
    /// peer's machine. No setting allows it.
    #[error("it names a network interface of another machine; write it without")]
    Scope,
    /// The transport refuses the address, since a dial would do more than to connect, such as starting a
    /// program, or since it is malformed. No setting allows it.
    #[error("its transport refuses it")]
    Transport {
        /// The transport's error.
        source: TransportError,
    },
}

rumormill_primitives::readable_debug!(DialDenied);

impl DialDenied {
    /// Returns the key of a node's configuration that would allow the address.
    #[doc(hidden)]
    pub fn setting(&self) -> Option<&'static str> {
        match self {
            Self::Denied { .. } => Some("reach.denied"),
            Self::Directory => Some("reach.directories"),
            Self::Local => Some("reach.local"),
            Self::Loopback { .. } => Some("reach.loopback"),
            Self::Metadata { .. } | Self::Network { .. } => Some("reach.networks"),
            Self::Name => Some("reach.names"),
            Self::Scheme { .. } => Some("reach.schemes"),
            Self::Malformed { .. } | Self::Options | Self::Scope | Self::Transport { .. } => None,
        }
    }
}

impl Default for DialPolicy {
    fn default() -> Self {
        let denied = DENIED.iter().map(|network| network.parse());
        Self {
            schemes: None,
            networks: Vec::new(),
            denied: denied.collect::<Result<_, _>>().expect("invariant: DENIED holds networks"),
            loopback: false,
            names: false,
            directories: Vec::new(),
            local: false,
        }
    }
}

impl DialPolicy {
    /// Checks whether `transport` may dial the advertised address `addr`. Each host that it
    /// [finds in the address](Transport::describe_addr) has to be allowed. This resolves no name, so a name needs
    /// [`names`](Self::names).
    ///
    /// # Errors
    /// [`DialDenied`], which names the setting that would allow it.
    pub fn check(&self, addr: &Addr, transport: &impl Transport) -> Result<(), DialDenied> {
        self.allows_described(addr, &transport.caps(), &|addr| transport.describe_addr(addr))?;
        let checked = transport.check_addr(addr, AddrUse::DialReceived);
        checked.map_err(|source| DialDenied::Transport { source })
    }

    /// Like [`check`](Self::check), for a caller that resolves names. If this returns a name, the caller dials only
    /// its [allowed addresses](Self::allowed_sockets), and [pins](Addr::is_pinned) them.
    ///
    /// # Errors
    /// As `check`.
    #[doc(hidden)]
    pub fn check_unresolved(
        &self,
        addr: &Addr,
        transport: &impl Transport,
    ) -> Result<Option<HostPort>, DialDenied> {
        match self.check(addr, transport) {
            Err(DialDenied::Name) => {
                let info = transport.describe_addr(addr).ok();
                let name = info.and_then(|info| info.name_to_look_up().cloned());
                let name = name.ok_or(DialDenied::Name)?;
                Self { names: true, ..self.clone() }.check(addr, transport)?;
                Ok(Some(name))
            }
            checked => checked.map(|()| None),
        }
    }

    /// Returns those addresses of a name that may be dialled, in their order.
    ///
    /// # Errors
    /// The reason for the first one, if all are denied.
    #[doc(hidden)]
    pub fn allowed_sockets(
        &self,
        mut found: VecDeque<SocketAddr>,
    ) -> Result<VecDeque<SocketAddr>, DialDenied> {
        let check = |socket: &SocketAddr| self.allows_host(&HostPort::Socket(*socket));
        let first = found.front().map_or(Ok(()), check);
        found.retain(|socket| check(socket).is_ok());
        if found.is_empty() { first.map(|()| found) } else { Ok(found) }
    }

    /// Like [`check`](Self::check), for a caller without the transport. The address has to be `host:port`,
    /// unless `caps` say that it does not leave this machine.
    ///
    /// # Errors
    /// [`DialDenied`], which names the setting that would allow it.
    pub fn allows(&self, addr: &Addr, caps: &Caps) -> Result<(), DialDenied> {
        self.allows_described(addr, caps, &AddrInfo::from_host_port)
    }

    fn allows_described(
        &self,
        addr: &Addr,
        caps: &Caps,
        describe: &dyn Fn(&Addr) -> Result<AddrInfo, TransportError>,
    ) -> Result<(), DialDenied> {
        if addr.options().iter().next().is_some() {
            return Err(DialDenied::Options);
        }
        if self.schemes.as_ref().is_some_and(|schemes| !schemes.contains(addr.scheme())) {
            return Err(DialDenied::Scheme { scheme: addr.scheme().into() });
        }
        if caps.local_only {
            return self.allows_local(addr.rest());
        }
        let info = describe(addr).map_err(|source| DialDenied::Malformed { source })?;
        if info.hosts().iter().any(|host| host.port() == 0) {
            let source = addr.malformed("has port 0, which can only be listened on");
            return Err(DialDenied::Malformed { source });
        }
        info.hosts().iter().try_for_each(|host| self.allows_host(host))
    }

    fn allows_host(&self, host: &HostPort) -> Result<(), DialDenied> {
        match host {
            HostPort::Name { host, .. } if host.contains('%') => Err(DialDenied::Scope),
            // A transport that passes each host to a proxy may call an IP address a name.
            HostPort::Name { host, .. } => match host.trim_matches(['[', ']']).parse::<IpAddr>() {
                Ok(ip) => self.allows_ip(ip.to_canonical()),
                Err(_) => self.allows_name(host),
            },
            HostPort::Socket(SocketAddr::V6(socket)) if socket.scope_id() != 0 => {
                Err(DialDenied::Scope)
            }
            HostPort::Socket(socket) => self.allows_ip(socket.ip().to_canonical()),
        }
    }

    fn allows_local(&self, name: &str) -> Result<(), DialDenied> {
        match is_path(name) {
            true if self.directories.iter().any(|directory| holds(directory, name)) => Ok(()),
            true => Err(DialDenied::Directory),
            false if self.local => Ok(()),
            false => Err(DialDenied::Local),
        }
    }

    fn allows_name(&self, host: &str) -> Result<(), DialDenied> {
        if !self.names {
            return Err(DialDenied::Name);
        }
        if is_localhost(host) && !self.loopback {
            Err(DialDenied::Loopback { host: host.into() })
        } else {
            Ok(())
        }
    }

    fn allows_ip(&self, ip: IpAddr) -> Result<(), DialDenied> {
        let addresses = || [Some(ip), embedded(ip)].into_iter().flatten();
        for ip in addresses() {
            if let Some(network) = self.denied.iter().find(|network| network.contains(ip)) {
                return Err(DialDenied::Denied { ip, network: *network });
            }
        }
        // An operator who replaces `denied` seldom thinks of these.
        let is_listed = |ip: IpAddr| {
            let single = IpNetwork::new(ip, if ip.is_ipv4() { 32 } else { 128 });
            single.is_ok_and(|single| self.networks.contains(&single))
        };
        if let Some(ip) = addresses().find(|ip| is_metadata_service(*ip) && !is_listed(*ip)) {
            return Err(DialDenied::Metadata { ip });
        }
        // The system dials an unspecified address on the loopback.
        if !self.loopback && addresses().any(|ip| ip.is_loopback() || ip.is_unspecified()) {
            return Err(DialDenied::Loopback { host: ip.to_string().into() });
        }
        let is_in_networks = || self.networks.iter().any(|network| network.contains(ip));
        if ip.is_loopback() || self.networks.is_empty() || is_in_networks() {
            Ok(())
        } else {
            Err(DialDenied::Network { ip })
        }
    }
}

/// Whether a transport within this machine may read `name` as a path: of a file, of a pipe of
/// Windows, or of an abstract socket of Linux (`@`), where other programs have sockets, too.
fn is_path(name: &str) -> bool {
    name.starts_with('@') || name.contains(['/', '\\'])
}

/// Whether the file at `path` is in `directory` or below it. Whole path components are compared.
fn holds(directory: &Path, path: &str) -> bool {
    let path = Path::new(path);
    let is_plain = |path: &Path| {
        path.is_absolute() && !path.components().any(|part| part == Component::ParentDir)
    };
    let is_inside = path.strip_prefix(directory).is_ok_and(|below| below != Path::new(""));
    is_inside && is_plain(path) && is_plain(directory)
}

/// Whether a name is the loopback by definition (RFC 6761, section 6.3).
fn is_localhost(host: &str) -> bool {
    let host = host.strip_suffix('.').unwrap_or(host);
    host.rsplit('.').next().is_some_and(|label| label.eq_ignore_ascii_case("localhost"))
}

/// Whether clouds hand out credentials at `ip`. [`DENIED`] has all of these, and says whose they are.
fn is_metadata_service(ip: IpAddr) -> bool {
    match ip {
        IpAddr::V4(ip) => matches!(
            ip.octets(),
            [169, 254, 169, 254]
                | [169, 254, 170, 2 | 23]
                | [168, 63, 129, 16]
                | [100, 100, 100, 200]
                | [192, 0, 0, 192]
        ),
        IpAddr::V6(ip) => {
            matches!(ip.segments(), [0xfd00, 0xec2, ..] | [0xfd20, 0xce, 0, 0, 0, 0, 0, 0x254])
        }
    }
}

/// Returns the IPv4 address at which packets for `ip` may arrive, if a gateway or the system itself
/// translates or tunnels them.
fn embedded(ip: IpAddr) -> Option<IpAddr> {
    let IpAddr::V6(ip) = ip else { return None };
    let [high, low] = match ip.segments() {
        [0, 0, 0, 0, 0, 0, 0, 0 | 1] => return None,
        // IPv4-compatible (RFC 4291) and IPv4-translated (RFC 2765).
        [0, 0, 0, 0, 0 | 0xffff, 0, high, low] => [high, low],
        // NAT64 (RFC 6052).
        [0x64, 0xff9b, 0, 0, 0, 0, high, low] => [high, low],
        // 6to4 (RFC 3056).
        [0x2002, high, low, ..] => [high, low],
        // Teredo (RFC 4380).
        [0x2001, 0, .., high, low] => [!high, !low],
        // ISATAP (RFC 5214).
        [.., 0 | 0x200, 0x5efe, high, low] => [high, low],
        _ => return None,
    };
    Some(Ipv4Addr::from_bits((u32::from(high) << 16) | u32::from(low)).into())
}

/// The addresses that no peer has.
const DENIED: [&str; 13] = [
    // Unspecified addresses: the system takes them for its own.
    "0.0.0.0/8",
    "::/128",
    "255.255.255.255/32",
    "224.0.0.0/4",
    "ff00::/8",
    // Link-local, with the metadata services of most clouds.
    "169.254.0.0/16",
    "fe80::/10",
    // IPv4 addresses, translated in ways that only the local network knows (RFC 8215).
    "64:ff9b:1::/48",
    // Services of AWS over IPv6, which hand out credentials at several addresses.
    "fd00:ec2::/32",
    // Metadata services elsewhere: Google's over IPv6, Azure's, Alibaba's, Oracle's.
    "fd20:ce::254/128",
    "168.63.129.16/32",
    "100.100.100.200/32",
    "192.0.0.192/32",
];

#[cfg(test)]
mod tests;
