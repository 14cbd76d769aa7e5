//! The web pages that may connect to a listener, and the log of those that were refused.

use std::{net::SocketAddr, str::FromStr, sync::Arc};

use rumormill_primitives::{LogLimiter, sync::Mutex};
use rumormill_transport_api::{Error, excerpt};
use tokio::time::Instant;

/// The web pages that may connect to a listener, by their origin (RFC 6454): scheme, host and port.
///
/// A browser lets every page connect to any address, also to one that only the user's
/// machine can reach, and names the page's origin in the request. So a listener refuses pages that
/// are not in this list, other than those of its own host and port. Programs that are no browsers
/// send no origin and are accepted.
///
/// As text it is a list such as `https://a.example,http://localhost:8080`, or `*` for all pages.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum Origins {
    /// All pages.
    Any,
    /// No pages but those of the listener's own host and port.
    #[default]
    Own,
    /// These, and pages of the listener's own host and port.
    Listed(Arc<[Box<str>]>),
}

impl Origins {
    /// Whether a page of `origin` may connect to a listener that it has reached at `local`.
    /// `page_scheme` is the scheme of pages that this port would serve: `http` or `https`.
    pub fn admit(&self, origin: &str, local: SocketAddr, page_scheme: &str) -> bool {
        let origin = origin.to_ascii_lowercase();
        let is_listed = match self {
            Self::Any => true,
            Self::Own => false,
            Self::Listed(listed) => listed.iter().any(|listed| **listed == *origin),
        };
        is_listed || is_own(&origin, local, page_scheme)
    }
}

/// Logs each origin that a listener refuses once, and then ever more rarely, since only the operator
/// can admit it.
#[derive(Debug)]
pub struct RefusedPages(Mutex<LogLimiter<Box<str>>>);

impl RefusedPages {
    /// Logs that a page of `origin` was refused.
    pub fn log(&self, origin: &str, peer: SocketAddr) {
        let origin: Box<str> = excerpt(origin).into();
        let mut limiter = self.0.lock();
        if let Some(unlogged) = limiter.admit(origin.clone(), Instant::now()) {
            tracing::warn!(
                %peer,
                %origin,
                "a web page may not connect; add its origin to the option `origins` to admit it{unlogged}"
            );
        }
    }
}

impl Default for RefusedPages {
    fn default() -> Self {
        Self(Mutex::new(LogLimiter::new(MAX_ORIGINS)))
    }
}

/// Whether `origin` is the address that the browser has connected to. The host in the request does not
/// count: an attacker's page has the same one if the attacker's name resolves to this address.
fn is_own(origin: &str, local: SocketAddr, page_scheme: &str) -> bool {
    let Some(host_port) = origin.strip_prefix(page_scheme).and_then(|it| it.strip_prefix("://"))
    else {
        return false;
    };
    let default_port = if page_scheme == "https" { 443 } else { 80 };
    let is_host = |host: &str| match host {
        "localhost" => local.ip().is_loopback(),
        _ => {
            let ip = host.trim_start_matches('[').trim_end_matches(']').parse();
            ip.is_ok_and(|ip: std::net::IpAddr| ip.to_canonical() == local.ip().to_canonical())
        }
    };
    match host_port.rsplit_once(':') {
        Some((host, port)) if !port.ends_with(']') => {
            port.parse() == Ok(local.port()) && is_host(host)
        }
        _ => local.port() == default_port && is_host(host_port),
    }
}

impl FromStr for Origins {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self, Error> {
        let listed = text.split(',').map(str::trim).filter(|origin| !origin.is_empty());
        let listed = listed.map(parse_origin).collect::<Result<Vec<_>, _>>()?;
        if listed.is_empty() {
            Ok(Self::Own)
        } else if listed.iter().any(|origin| **origin == *"*") {
            Ok(Self::Any)
        } else {
            Ok(Self::Listed(listed.into()))
        }
    }
}

/// Returns an origin as browsers write it.
fn parse_origin(text: &str) -> Result<Box<str>, Error> {
    let problem = |problem: String| {
        Err(Error::option("origins", format!("has '{}', {problem}", excerpt(text))))
    };
    let origin = text.to_ascii_lowercase();
    if origin == "*" {
        return Ok(origin.into());
    }
    if origin == "null" {
        return problem("which pages of any site can have; write * to admit all pages".into());
    }
    let Some((scheme, host_port)) = origin.split_once("://") else {
        return problem(format!("which has no scheme; write https://{}", excerpt(&origin)));
    };
    if host_port.is_empty() || host_port.contains(['/', '?', '#', '@', '*']) {
        return problem("which is not scheme://host or scheme://host:port".into());
    }
    let default_port = match scheme {
        "http" => ":80",
        "https" => ":443",
        _ => "",
    };
    let host_port = match default_port {
        "" => host_port,
        port => host_port.strip_suffix(port).unwrap_or(host_port),
    };
    Ok(format!("{scheme}://{host_port}").into())
}

/// The number of origins that are remembered.
const MAX_ORIGINS: usize = 64;

#[cfg(test)]
mod tests {
    use super::*;

    fn admits(origins: &str, origin: &str, local: &str) -> bool {
        origins.parse::<Origins>().unwrap().admit(origin, local.parse().unwrap(), "http")
    }

    #[test]
    fn pages_of_the_listeners_own_address_are_admitted() {
        for (origin, local) in [
            ("http://127.0.0.1:7946", "127.0.0.1:7946"),
            ("http://localhost:7946", "127.0.0.1:7946"),
            ("http://localhost:7946", "[::1]:7946"),
            ("http://[::1]:7946", "[::1]:7946"),
            ("http://10.0.0.7", "10.0.0.7:80"),
            ("http://[::1]", "[::1]:80"),
        ] {
            assert!(admits("", origin, local), "{origin}");
        }
        for origin in [
            "http://127.0.0.1:80",
            "http://127.0.0.1",
            "https://127.0.0.1:7946",
            "http://attacker.example:7946",
            "http://127.0.0.1.attacker.example:7946",
            "http://10.0.0.7:7946",
            "null",
            "",
        ] {
            assert!(!admits("", origin, "127.0.0.1:7946"), "{origin}");
        }
        assert!(!admits("", "http://localhost:7946", "10.0.0.7:7946"));
    }

    #[test]
    fn listed_origins_are_compared_as_browsers_write_them() {
        let origins = "https://App.example:443, http://localhost:8080";
        for (origin, is_admitted) in [
            ("https://app.example", true),
            ("http://localhost:8080", true),
            ("http://127.0.0.1:7946", true),
            ("http://app.example", false),
            ("https://app.example:444", false),
            ("https://app.example.attacker.example", false),
            ("null", false),
        ] {
            assert_eq!(admits(origins, origin, "127.0.0.1:7946"), is_admitted, "{origin}");
        }
        assert!(admits("*", "null", "127.0.0.1:7946"));
    }

    #[test]
    fn malformed_origins_are_refused_with_a_hint() {
        for (text, hint) in [
            ("a.example", "write https://a.example"),
            ("https://a.example/", "not scheme://host"),
            ("https://*.example", "not scheme://host"),
            ("null", "write * to admit all pages"),
        ] {
            let error = text.parse::<Origins>().unwrap_err().to_string();
            assert!(error.contains(hint), "{error}");
        }
    }
}
