//! Makes addresses of hosts that a source finds without a scheme or a port.

use std::net::Ipv6Addr;

use rumormill_transport_api::{Addr, HostPort, OptionSpec, excerpt};

use crate::{Candidate, Error};

/// The scheme and the port for hosts that a source finds without them. The default is `tcp` and 7946.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Template {
    scheme: Box<str>,
    pub(crate) port: u16,
}

/// The option `scheme`, for sources that use a [`Template`].
pub const SCHEME: OptionSpec = OptionSpec::new(
    "scheme",
    "that of the first address in listen, or tcp",
    "The transport over which a host is dialled.",
);

/// The option `port`, for sources that use a [`Template`].
pub const PORT: OptionSpec = OptionSpec::new(
    "port",
    "that at which this node listens, or 7946",
    "The port at which a host is dialled.",
);

impl Template {
    /// Returns a template. What is `None` is taken from the first fitting address of `listen`.
    ///
    /// # Errors
    /// [`Error::Config`] if `scheme` is malformed.
    pub fn new(scheme: Option<&str>, port: Option<u16>, listen: &[Addr]) -> Result<Self, Error> {
        if let Some(scheme) = scheme.filter(|scheme| Addr::new(scheme, "").is_err()) {
            let problem =
                format!("option 'scheme' is '{}'; write one such as tls", excerpt(scheme));
            return Err(Error::config(problem));
        }
        let fitting = listen.iter().filter(|addr| scheme.is_none_or(|name| name == addr.scheme()));
        let mut own = fitting.filter_map(|addr| Some((addr, HostPort::parse(addr).ok()?.port())));
        let (own_scheme, own_port) = own.next().map(|(addr, port)| (addr.scheme(), port)).unzip();
        let default = Self::default();
        Ok(Self {
            scheme: scheme.or(own_scheme).map_or(default.scheme, Box::from),
            port: port.or_else(|| own_port.filter(|port| *port != 0)).unwrap_or(default.port),
        })
    }

    /// Returns the candidate at `host`, which is an IP address without brackets, or a name.
    ///
    /// # Errors
    /// [`Error::Failed`] if `host` is neither, or the port is 0.
    pub fn candidate(&self, host: &str, port: Option<u16>) -> Result<Candidate, Error> {
        let port = port.unwrap_or(self.port);
        match host.parse::<Ipv6Addr>() {
            Ok(ip) => self.at(&format!("[{ip}]:{port}")),
            Err(_) => self.at(&format!("{host}:{port}")),
        }
    }

    /// Returns the candidate at `host:port`.
    pub(crate) fn at(&self, host_port: &str) -> Result<Candidate, Error> {
        let addr = Addr::new(&self.scheme, host_port);
        let addr = addr.and_then(|addr| HostPort::parse_to_dial(&addr).map(|_| addr));
        addr.map(Candidate::new).map_err(|error| Error::failed(error.to_string()))
    }
}

impl Default for Template {
    fn default() -> Self {
        Self { scheme: "tcp".into(), port: 7946 }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn options_come_first_and_then_the_listeners() {
        let listen = ["unix:///a", "tls://0.0.0.0:1", "udp://0.0.0.0:2", "quic://0.0.0.0:0"];
        let listen = listen.map(|addr| addr.parse().unwrap());
        for (scheme, port, expected) in [
            (None, None, "tls://[::1]:1"),
            (Some("udp"), None, "udp://[::1]:2"),
            (Some("quic"), None, "quic://[::1]:7946"),
            (None, Some(9), "tls://[::1]:9"),
        ] {
            let template = Template::new(scheme, port, &listen).unwrap();
            assert_eq!(template.candidate("::1", None).unwrap().to_string(), expected);
        }
        assert!(Template::new(Some("tls://"), None, &listen).is_err());
        assert!(Template::default().candidate("a/b", None).is_err());
    }
}
