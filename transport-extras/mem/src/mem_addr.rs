//! Addresses of this transport, which consist of a host and a name on it.

use std::sync::Arc;

use rumormill_transport_api::{Addr, Delivery, Error, Result};

use crate::FACTORY;

/// An address on a network.
#[derive(Clone, Debug)]
pub(crate) struct MemAddr {
    pub(crate) host: Arc<str>,
    /// The complete address, including the host.
    pub(crate) addr: Addr,
}

impl MemAddr {
    /// Parses `addr`. An address without a host means `default_host`.
    pub(crate) fn parse(addr: &Addr, default_host: &str) -> Result<Self> {
        match host_of(addr.rest()) {
            "" => Self::new(default_host, &format!("{default_host}{}", addr.rest())),
            host => Self::new(host, addr.rest()),
        }
    }

    /// Parses `addr` as an address to dial, where `:0` is invalid.
    pub(crate) fn parse_to_dial(addr: &Addr, default_host: &str) -> Result<Self> {
        match Self::parse(addr, default_host)? {
            mem_addr if mem_addr.is_port_zero() => {
                Err(addr.malformed("has the number 0, which can be listened on but not dialled"))
            }
            mem_addr => Ok(mem_addr),
        }
    }

    /// Creates the address of a port on `host`.
    pub(crate) fn with_port(host: &str, port: u64) -> Result<Self> {
        Self::new(host, &format!("{host}:{port}"))
    }

    fn new(host: &str, rest: &str) -> Result<Self> {
        Ok(Self { host: host.into(), addr: Addr::new(FACTORY.scheme, rest)? })
    }

    /// Returns the key of the address, which is unique on its network.
    pub(crate) fn key(&self) -> &str {
        self.addr.rest()
    }

    /// Whether the address stands for any free port.
    pub(crate) fn is_port_zero(&self) -> bool {
        self.key().strip_prefix(&*self.host) == Some(":0")
    }

    /// Returns the address with an option for the mode.
    pub(crate) fn with_delivery(self, delivery: Delivery) -> Result<Self> {
        let mode = match delivery {
            Delivery::Datagram => "datagram",
            Delivery::Stream => "stream",
        };
        Ok(Self { addr: format!("{}?delivery={mode}", self.addr).parse()?, ..self })
    }
}

/// Returns an error if `host` is no valid host in an address.
pub(crate) fn check_host(host: &str) -> Result<()> {
    if !host.is_empty() && host_of(host) == host {
        Ok(())
    } else {
        Err(Error::option(
            "host",
            format!("is '{}'; a host has a letter or more, no '/' and no ':'", host.escape_debug()),
        ))
    }
}

/// Returns the part before the first `:` or `/`.
fn host_of(rest: &str) -> &str {
    rest.split([':', '/']).next().unwrap_or(rest)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_host_ends_at_a_colon_or_a_slash() {
        for (text, host, key) in [
            ("mem://a", "a", "a"),
            ("mem://a:7", "a", "a:7"),
            ("mem://a/b:7", "a", "a/b:7"),
            ("mem://:7?host=c", "own", "own:7"),
            ("mem:///x", "own", "own/x"),
            ("mem://", "own", "own"),
        ] {
            let mem_addr = MemAddr::parse(&text.parse().unwrap(), "own").unwrap();
            assert_eq!((&*mem_addr.host, mem_addr.key()), (host, key), "{text}");
        }
    }

    #[test]
    fn only_port_0_stands_for_any_port() {
        let is_port_zero =
            |text: &str| MemAddr::parse(&text.parse().unwrap(), "own").unwrap().is_port_zero();
        assert!(is_port_zero("mem://a:0") && is_port_zero("mem://:0"));
        assert!(
            !is_port_zero("mem://a:00") && !is_port_zero("mem://a/b:0") && !is_port_zero("mem://a")
        );
    }

    #[test]
    fn a_host_is_not_empty_and_has_no_separator() {
        assert!(check_host("node-1.example").is_ok());
        for bad in ["", ":", "a:1", "a/b"] {
            assert!(matches!(check_host(bad), Err(Error::Option { .. })), "{bad}");
        }
    }
}
