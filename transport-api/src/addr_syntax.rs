//! What the addresses of a transport may contain.

mod assumed;

use crate::{Addr, AddrInfo, AddrUse, HostPort, Result};

/// What the addresses of a transport over IP may contain.
///
/// A transport has one as a constant. It [parses](Self::parse) addresses with it in `dial`, `listen` and
/// `check_addr`, and [describes](Self::describe) them in `describe_addr`. These methods ignore the scheme.
///
/// In two cases, a node can misread the path although the transport has declared a syntax:
///
/// - The scheme is that of one of our transports, or contains `+ws`, `+wss` or `+wt`. The node then assumes that
///   transport's syntax when it replaces or resolves the host. If your syntax differs, choose another scheme.
/// - The address has no port, and its path looks like `/a@b:c`. The node takes it for `KEY@host:port`. Write the
///   port to avoid that.
///
/// ```
/// # mod rumormill { pub use rumormill_transport_api as transport; }
/// use rumormill::transport::{AddrSyntax, AddrUse};
///
/// const SYNTAX: AddrSyntax = AddrSyntax::Url { default_port: 8080 };
///
/// let addr = "own://example.com/v1.2/gossip".parse()?;
/// assert_eq!(SYNTAX.parse(&addr, AddrUse::Dial)?.port(), 8080);
/// assert_eq!(SYNTAX.path(&addr), Some("/v1.2/gossip"));
/// assert!(AddrSyntax::HostPort.parse(&"own://example.com:1/typo".parse()?, AddrUse::Dial).is_err());
/// # Ok::<(), rumormill_transport_api::Error>(())
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum AddrSyntax {
    /// `host:port`. A slash behind it is an error.
    HostPort,
    /// `host:port`, and perhaps a path. The path must not name a further host, since no dial policy would see it.
    HostPortPath,
    /// Like `HostPortPath`, but the port may be left out, and the path may be in the option `path` instead.
    /// The look-up of a name is [optional](crate::NameLookup::Optional), since a proxy may know it.
    Url {
        /// The port of an address that has none.
        default_port: u16,
    },
}

impl AddrSyntax {
    /// Returns the host and the port of `addr`.
    ///
    /// # Errors
    /// [`Error::Address`](crate::Error::Address) if `addr` has another syntax, or
    /// [cannot serve this purpose](HostPort::parse_for). It says what to write instead.
    pub fn parse(self, addr: &Addr, purpose: AddrUse) -> Result<HostPort> {
        if let Some(option) = addr.options().get("path").filter(|_| self.is_url()) {
            if self.path(addr) != Some(option) {
                return Err(addr.malformed("has two paths; remove the option 'path'"));
            }
            if !option.starts_with('/') {
                return Err(addr.malformed("has a path without a leading '/'; add one"));
            }
        }
        self.host_port(addr)?.check_use(addr, purpose)
    }

    /// Like [`parse`](Self::parse), for a transport that cannot listen at a multicast or broadcast address.
    ///
    /// # Errors
    /// As `parse`, and for such an address.
    pub fn parse_for_stream(self, addr: &Addr, purpose: AddrUse) -> Result<HostPort> {
        self.parse(addr, purpose)?.refuse_group(addr)
    }

    /// Returns the path of `addr`, if it has one.
    pub fn path(self, addr: &Addr) -> Option<&str> {
        addr.path_of(self.split(addr).1, self.is_url())
    }

    /// Returns the result for [`Transport::describe_addr`](crate::Transport::describe_addr).
    ///
    /// # Errors
    /// [`Error::Address`](crate::Error::Address) if `addr` has another syntax.
    pub fn describe(self, addr: &Addr) -> Result<AddrInfo> {
        Ok(AddrInfo::of_syntax(self, self.host_port(addr)?, self.path(addr)))
    }

    /// Whether `addr` is a URL that leaves out its port, or was [resolved](Addr::resolved_to) from one.
    pub fn has_default_port(self, addr: &Addr) -> bool {
        self.is_url() && lacks_port(addr.resolved_host().unwrap_or_else(|| self.split(addr).0))
    }

    pub(crate) fn is_url(self) -> bool {
        matches!(self, Self::Url { .. })
    }

    pub(crate) fn host_port(self, addr: &Addr) -> Result<HostPort> {
        let text = self.split(addr).0;
        match self {
            Self::Url { default_port } => HostPort::parse_text_or_port(addr, text, default_port),
            Self::HostPort | Self::HostPortPath => HostPort::parse_text(addr, text),
        }
    }

    /// Splits the rest of `addr` into the host with its port, and the path, which may be empty.
    pub(crate) fn split(self, addr: &Addr) -> (&str, &str) {
        let rest = addr.rest();
        let slash = rest.find('/').filter(|at| *at > 0 && self != Self::HostPort);
        rest.split_at(slash.unwrap_or(rest.len()))
    }
}

/// Whether a host has no `:port` behind it.
pub(crate) fn lacks_port(host: &str) -> bool {
    !host.is_empty() && (host.ends_with(']') || !host.contains(':'))
}

#[cfg(test)]
mod tests {
    use super::AddrSyntax::{HostPort, HostPortPath, Url};
    use crate::{AddrInfo, AddrUse, NameLookup};

    #[test]
    fn a_description_equals_one_that_is_made_by_hand() {
        let info = HostPortPath.describe(&"own://a:1/b".parse().unwrap()).unwrap();
        let by_hand = AddrInfo::new(info.hosts().to_vec());
        assert_ne!(info, by_hand);
        assert_eq!(info, by_hand.with_name_lookup(NameLookup::Required));
    }

    #[test]
    fn a_url_has_one_absolute_path() {
        for (rest, is_valid) in [("a/b?path=/b", true), ("a/b?path=/c", false), ("a?path=b", false)]
        {
            let addr = format!("own://{rest}").parse().unwrap();
            assert_eq!(
                Url { default_port: 81 }.parse(&addr, AddrUse::Dial).is_ok(),
                is_valid,
                "{addr}"
            );
        }
    }

    #[test]
    fn the_syntax_decides_whatever_the_scheme_is() {
        let url = Url { default_port: 81 };
        for (syntax, rest, expected) in [
            (HostPort, "10.0.0.1:1", Some((1, None))),
            (HostPort, "10.0.0.1:1/typo", None),
            (HostPort, "10.0.0.1", None),
            (HostPortPath, "a:1/v1.2/gossip", Some((1, Some("/v1.2/gossip")))),
            (HostPortPath, "a:1?path=/file", Some((1, None))),
            (HostPortPath, "a/gossip", None),
            (url, "[::1]/a:b@c", Some((81, Some("/a:b@c")))),
            (url, "a:1/?path=/g", Some((1, Some("/g")))),
            (url, "/g", None),
        ] {
            for scheme in ["tcp", "ws", "x+ws", "x-ws"] {
                let addr = format!("{scheme}://{rest}").parse().unwrap();
                let host = syntax.parse(&addr, AddrUse::Dial).ok();
                assert_eq!(syntax.describe(&addr).ok().map(|info| info.hosts()[0].clone()), host);
                assert_eq!(host.map(|host| (host.port(), syntax.path(&addr))), expected, "{addr}");
            }
        }
    }
}
