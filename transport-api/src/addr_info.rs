//! What an address means in the network, as its transport describes it.

use crate::{Addr, AddrSyntax, HostPort, Result};

/// The hosts in an address, and how they are reached: the result of
/// [`Transport::describe_addr`](crate::Transport::describe_addr).
///
/// Most transports get it from their [`AddrSyntax`]. Others list the hosts:
///
/// ```
/// # mod rumormill { pub use {rumormill_transport_api::Addr, rumormill_transport_api as transport}; }
/// use rumormill::{
///     Addr,
///     transport::{AddrInfo, HostPort, IpProtocol, Result},
/// };
///
/// /// Describes `KEY` and `KEY@host:port`.
/// fn describe(addr: &Addr) -> Result<AddrInfo> {
///     let Some((_key, host)) = addr.rest().split_once('@') else { return Ok(AddrInfo::new([])) };
///     let host = HostPort::parse(&addr.with_host(host)?)?;
///     Ok(AddrInfo::new([host]).with_ip_protocol(IpProtocol::Udp))
/// }
///
/// assert!(describe(&"own://a1b2".parse()?)?.hosts().is_empty());
/// assert_eq!(describe(&"own://a1b2@192.0.2.1:7946".parse()?)?.hosts()[0].port(), 7946);
/// # Ok::<(), rumormill_transport_api::Error>(())
/// ```
#[derive(Clone, Debug, Eq)]
pub struct AddrInfo {
    hosts: Vec<HostPort>,
    name_lookup: NameLookup,
    ip_protocol: Option<IpProtocol>,
    needs_options: bool,
    supports_mutual_tls: bool,
    syntax: Option<AddrSyntax>,
    pub(crate) path: Option<Box<str>>,
    unverified: Option<&'static str>,
}

/// Whether a node looks up the host name in an address before it joins there.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum NameLookup {
    /// The transport gets the name, and the node sends it to no name server.
    Never,
    /// Like `Required`, but the transport gets the name if the look-up fails. A proxy may know it.
    Optional,
    /// The node looks the name up, and joins each of its IP addresses.
    Required,
}

/// The protocol to which the ports of an address belong.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum IpProtocol {
    /// TCP.
    Tcp,
    /// UDP.
    Udp,
}

impl AddrInfo {
    /// Describes an address that has these hosts. A public key or the number of a virtual machine has none.
    ///
    /// The transport gets the address as it is ([`NameLookup::Never`]).
    pub fn new(hosts: impl IntoIterator<Item = HostPort>) -> Self {
        let hosts = hosts.into_iter().collect();
        Self {
            hosts,
            name_lookup: NameLookup::Never,
            ip_protocol: None,
            needs_options: true,
            supports_mutual_tls: false,
            syntax: None,
            path: None,
            unverified: None,
        }
    }

    /// Describes an address whose transport has declared no [`AddrSyntax`]. It has to be `host:port`, and
    /// may have a path. A transport calls [`AddrSyntax::describe`] instead.
    ///
    /// # Errors
    /// As [`HostPort::parse`], and if the path of a plug-in has a `.`, `:` or `@`. It may then name a further host,
    /// which no dial policy would see.
    pub fn from_host_port(addr: &Addr) -> Result<Self> {
        if addr.may_hide_host() {
            return Err(addr.malformed(
                "may have a further host in its path; its transport has to implement describe_addr",
            ));
        }
        AddrSyntax::assumed(addr).describe(addr)
    }

    pub(crate) fn of_syntax(syntax: AddrSyntax, host: HostPort, path: Option<&str>) -> Self {
        let name_lookup = if syntax.is_url() { NameLookup::Optional } else { NameLookup::Required };
        Self { name_lookup, syntax: Some(syntax), path: path.map(Box::from), ..Self::new([host]) }
    }

    /// Sets whether a node looks the name up. Allow that only if the address is nothing but one host, and
    /// perhaps a port and a path, since [`Addr::resolved_to`] keeps only the path.
    #[must_use]
    pub fn with_name_lookup(self, name_lookup: NameLookup) -> Self {
        Self { name_lookup, ..self }
    }

    /// Sets the protocol of the ports. The check of a configuration then finds two listeners that need the
    /// same port, and a node that joins over UDP reports a seed that accepts only TCP.
    #[must_use]
    pub fn with_ip_protocol(self, protocol: IpProtocol) -> Self {
        Self { ip_protocol: Some(protocol), ..self }
    }

    /// Sets whether a dial needs the options in the address, which is the default. Options are not advertised,
    /// so a node warns if its listener reports some that are needed.
    #[must_use]
    pub fn with_needs_options(self, needs_options: bool) -> Self {
        Self { needs_options, ..self }
    }

    /// Says that a dial encrypts, but accepts any listener unless its target expects a certain one. A pool and a
    /// broker's client then dial with an [expectation](crate::Expect), or fail with
    /// [`Error::Unverified`](crate::Error::Unverified).
    ///
    /// `remedy` names the way to verify a listener other than by its id, as in "name its authority (?ca=FILE)".
    /// With `None`, the default, the transport verifies the listener by itself or does not encrypt.
    #[must_use]
    pub fn with_unverified(self, remedy: Option<&'static str>) -> Self {
        Self { unverified: remedy, ..self }
    }

    /// Returns what was passed to [`with_unverified`](Self::with_unverified).
    pub fn unverified(&self) -> Option<&'static str> {
        self.unverified
    }

    /// The remedy for transports that take their authorities from the credentials.
    pub const USE_AUTHORITY: &str = "give the registry credentials with an authority";

    /// Sets whether dials and listeners at the address use a node's mutual TLS, if it has that. They do if the
    /// transport takes its configuration from `rumormill_identity::tls::Tls`. A node with `tls.required` uses no others.
    #[must_use]
    pub fn with_mutual_tls(self, supports_mutual_tls: bool) -> Self {
        Self { supports_mutual_tls, ..self }
    }

    /// Returns what was passed to [`with_mutual_tls`](Self::with_mutual_tls).
    pub fn supports_mutual_tls(&self) -> bool {
        self.supports_mutual_tls
    }

    /// Whether a dial needs the options in the address, if it has any.
    pub fn needs_options(&self) -> bool {
        self.needs_options
    }

    /// The IP addresses and names that a dial would contact, or that a listener would bind.
    pub fn hosts(&self) -> &[HostPort] {
        &self.hosts
    }

    /// Whether a node looks the name up.
    pub fn name_lookup(&self) -> NameLookup {
        self.name_lookup
    }

    /// The protocol of the ports, if the transport names it.
    pub fn ip_protocol(&self) -> Option<IpProtocol> {
        self.ip_protocol
    }

    /// The syntax by which the address was read. `None` if the transport has its own, such as a key.
    pub fn syntax(&self) -> Option<AddrSyntax> {
        self.syntax
    }

    /// Returns the only host, if it is a name that the caller may look up.
    pub fn name_to_look_up(&self) -> Option<&HostPort> {
        match self.hosts() {
            [name @ HostPort::Name { .. }] if self.name_lookup != NameLookup::Never => Some(name),
            _ => None,
        }
    }
}

/// Compares only what concerns the network, so that a parsed address equals one that is described by hand.
impl PartialEq for AddrInfo {
    fn eq(&self, other: &Self) -> bool {
        let Self { hosts, name_lookup, ip_protocol, needs_options, .. } = self;
        *hosts == other.hosts
            && *name_lookup == other.name_lookup
            && *ip_protocol == other.ip_protocol
            && *needs_options == other.needs_options
    }
}
