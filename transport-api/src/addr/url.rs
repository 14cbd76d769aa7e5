//! The host and the path within the rest of an address.

use std::net::{Ipv4Addr, SocketAddr};

use super::{Addr, Extra};
use crate::Result;

impl Addr {
    /// Returns the path of a URL: what follows the host in `wss://example.com/events`, or else the
    /// option `path`. Only the schemes of the web have paths: `ws`, `wss` and `wt`.
    pub fn path(&self) -> Option<&str> {
        self.default_port()?;
        match (self.split_path().1, self.options().get("path")) {
            ("", option) | ("/", option @ Some(_)) => option,
            (path, _) => Some(path),
        }
    }

    /// Returns this address with another `host:port`, and the same path and options.
    ///
    /// # Errors
    /// As [`Addr::new`].
    pub fn with_host(&self, host_port: &str) -> Result<Self> {
        let rest = format!("{host_port}{}", self.split_path().1).into();
        let addr = Self {
            scheme: self.scheme.clone(),
            rest,
            extra: Extra::of(self.options().clone(), None),
        };
        addr.check().map_err(|problem| addr.malformed(problem))?;
        Ok(addr)
    }

    /// Returns the address that dials `socket`, one of those to which the host name of this address
    /// resolves.
    ///
    /// The result has `socket` as its host, and keeps the name as its [`name`](Self::name). So a
    /// transport connects to that socket, but requests and verifies the name.
    ///
    /// ```
    /// use rumormill_transport_api::Addr;
    ///
    /// let addr: Addr = "wss://example.com/events".parse()?;
    /// let resolved = addr.resolved_to(([192, 0, 2, 7], 443).into())?;
    /// assert_eq!(resolved.to_string(), "wss://192.0.2.7:443/events");
    /// assert_eq!(resolved.name(), Some("example.com"));
    /// # Ok::<(), rumormill_transport_api::Error>(())
    /// ```
    ///
    /// # Errors
    /// As [`Addr::new`].
    pub fn resolved_to(&self, socket: SocketAddr) -> Result<Self> {
        let host_port = self.split_path().0;
        let host = host_port.split(':').next().unwrap_or_default();
        let is_valid = |c: char| c.is_ascii_alphanumeric() || "-_.".contains(c);
        let is_name =
            !host.is_empty() && host.chars().all(is_valid) && host.parse::<Ipv4Addr>().is_err();
        let name = if is_name { Some(host_port) } else { self.resolved_host() };
        let extra = Extra::of(self.options().clone(), name.map(Box::from));
        Ok(Self { extra, ..self.with_host(&socket.to_string())? })
    }

    /// Returns the host name that [`resolved_to`](Self::resolved_to) has replaced. It is not part of
    /// the text form.
    pub fn name(&self) -> Option<&str> {
        self.resolved_host()?.split(':').next()
    }

    /// Whether the scheme is one of the web: `ws`, `wss` or `wt`.
    pub fn is_url(&self) -> bool {
        self.default_port().is_some()
    }

    /// Whether this is a URL that leaves out its port, or was [resolved](Self::resolved_to) from one.
    pub fn has_default_port(&self) -> bool {
        let host = self.resolved_host().unwrap_or_else(|| self.split_path().0);
        self.default_port().is_some() && lacks_port(host)
    }

    /// Returns the form of a listener's address to advertise. It has no options, since only the local
    /// operator chooses them. The option `path` moves behind the host.
    #[must_use]
    pub fn for_peers(&self) -> Self {
        let plain = self.clone().without_options();
        let path = self.path().filter(|path| path.starts_with('/') && *path != "/");
        let rest = format!("{}{}", self.split_path().0, path.unwrap_or_default());
        Self::new(&self.scheme, &rest).unwrap_or(plain)
    }

    fn resolved_host(&self) -> Option<&str> {
        self.extra.as_ref()?.name.as_deref()
    }

    /// Splits the rest into the host with its port, and the path, which may be empty.
    pub(crate) fn split_path(&self) -> (&str, &str) {
        let slash = self.default_port().and_then(|_| self.rest.find('/')).filter(|at| *at > 0);
        self.rest.split_at(slash.unwrap_or(self.rest.len()))
    }

    /// Returns the port of a URL that has none. `None` for a scheme that is not of the web.
    pub(crate) fn default_port(&self) -> Option<u16> {
        match &*self.scheme {
            "ws" => Some(80),
            "wss" | "wt" => Some(443),
            _ => None,
        }
    }
}

/// Whether a host has no `:port` behind it.
pub(crate) fn lacks_port(host: &str) -> bool {
    !host.is_empty() && (host.ends_with(']') || !host.contains(':'))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::HostPort;

    fn addr(text: &str) -> Addr {
        text.parse().unwrap()
    }

    #[test]
    fn urls_have_default_ports_and_paths() {
        for (url, host_port, path) in [
            ("wss://example.com/events", "tcp://example.com:443", Some("/events")),
            ("ws://example.com", "tcp://example.com:80", None),
            ("wt://[::1]/a/b:c", "tcp://[::1]:443", Some("/a/b:c")),
            ("ws://10.0.0.1:81/", "tcp://10.0.0.1:81", Some("/")),
            ("ws://10.0.0.1?path=/old", "tcp://10.0.0.1:80", Some("/old")),
            ("ws://[fe80::1%eth0]/x", "tcp://[fe80::1%eth0]:80", Some("/x")),
        ] {
            let expected = HostPort::parse(&addr(host_port)).unwrap();
            assert_eq!((HostPort::parse(&addr(url)).unwrap(), addr(url).path()), (expected, path));
        }
        assert_eq!(addr("unix:///run/a?path=/b").path(), None);
        for wrong in ["tcp://a:1/b", "tcp://a", "ws://", "ws:///a", "ws://::1", "ws://a:/b"] {
            assert!(HostPort::parse(&addr(wrong)).is_err(), "{wrong}");
        }
    }

    #[test]
    fn a_resolved_address_keeps_its_name_path_and_options() {
        let socket = "[::1]:8443".parse().unwrap();
        let resolved = addr("wss://a.example:8443/x?ca=f").resolved_to(socket).unwrap();
        assert_eq!(resolved.to_string(), "wss://[::1]:8443/x?ca=f");
        assert_eq!(HostPort::parse(&resolved).unwrap(), HostPort::Socket(socket));
        let named = HostPort::parse_named(&resolved.without_options()).unwrap();
        assert_eq!(named, HostPort::Name { host: "a.example".into(), port: 8443 });
        let is_default = |text| addr(text).resolved_to(socket).unwrap().has_default_port();
        assert!(is_default("wss://a.example/x") && !is_default("wss://a.example:443/x"));
        for literal in ["tls://127.0.0.1:8443", "tls://[::1]:8443"] {
            assert_eq!(addr(literal).resolved_to(socket).unwrap(), addr("tls://[::1]:8443"));
        }
    }

    #[test]
    fn peers_get_the_path_but_no_options() {
        for (bound, advertised) in [
            ("ws://10.0.0.1:80?path=/gossip&origins=*", "ws://10.0.0.1:80/gossip"),
            ("wss://a.example/events?ca=f", "wss://a.example/events"),
            ("ws://10.0.0.1:80/", "ws://10.0.0.1:80"),
            ("unix:///run/a?mode=0600", "unix:///run/a"),
        ] {
            assert_eq!(addr(bound).for_peers(), addr(advertised));
        }
    }
}
