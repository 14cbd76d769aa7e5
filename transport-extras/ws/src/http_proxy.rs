//! The proxy through which a dialer connects, with the method CONNECT (RFC 9110, section 9.3.6).

use std::{env, fmt, io, net::IpAddr, str::FromStr};

use data_encoding::BASE64;
use percent_encoding::percent_decode_str;
use rumormill_tcp_socket::{self as tcp, Connected};
use rumormill_transport_api::{
    Addr, AddrUse, Error, HostPort, IpNetwork, IpNetworkError, PathFault, Result, bytes::BytesMut,
};
use tokio::{io::AsyncWriteExt, net::TcpStream};

use crate::head::{HeadError, authority, is_response_start, read_head};

/// The HTTP proxy through which a dialer connects. Its text form is one of these:
///
/// - `env`, the default: the proxy in the variable `https_proxy` or `HTTPS_PROXY`, which may have a user
///   and a password. The hosts in `no_proxy` or `NO_PROXY` are dialled directly, and so are `localhost`,
///   loopback and link-local addresses.
/// - `off`: no proxy.
/// - `http://host:port`: this proxy, for every host.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct HttpProxy(Choice);

#[derive(Clone, Debug, Default, PartialEq, Eq)]
enum Choice {
    #[default]
    Environment,
    Fixed(Proxy),
    Off,
}

#[derive(Clone, PartialEq, Eq)]
pub(crate) struct Proxy {
    addr: Addr,
    /// The user and the password, in base64.
    credentials: Option<String>,
}

impl HttpProxy {
    /// Returns the proxy for a dial to `addr`, if it has one.
    pub(crate) fn towards(&self, addr: &Addr) -> Result<Option<Proxy>> {
        self.choose(addr, |name| env::var(name).ok())
    }

    fn choose(
        &self,
        addr: &Addr,
        variable: impl Fn(&str) -> Option<String>,
    ) -> Result<Option<Proxy>> {
        match &self.0 {
            Choice::Environment => (),
            Choice::Fixed(proxy) => return Ok(Some(proxy.clone())),
            Choice::Off => return Ok(None),
        }
        let first = |names: [&str; 2]| {
            names.into_iter().filter_map(&variable).find(|value| !value.trim().is_empty())
        };
        let Some(url) = first(["https_proxy", "HTTPS_PROXY"]) else { return Ok(None) };
        let exceptions = first(["no_proxy", "NO_PROXY"]).unwrap_or_default();
        let hosts = [HostPort::parse_named(addr)?, HostPort::parse(addr)?];
        if hosts.iter().any(|host| is_direct(host, &exceptions)) {
            return Ok(None);
        }
        // The value is not shown, since it may have a password.
        let wrong = "is 'env', but HTTPS_PROXY is no http://host:port, with IPv6 in brackets; correct it, or write proxy=off";
        Proxy::parse(url.trim()).map(Some).ok_or_else(|| Error::option("proxy", wrong))
    }
}

impl FromStr for HttpProxy {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self> {
        let wrong = |problem| Err(Error::option("proxy", problem));
        match (text, Proxy::parse(text).filter(|_| text.starts_with("http://"))) {
            ("env", _) => Ok(Self(Choice::Environment)),
            ("off" | "", _) => Ok(Self(Choice::Off)),
            (_, Some(Proxy { credentials: Some(_), .. })) => {
                wrong("has credentials, which logs would show; put them into HTTPS_PROXY")
            }
            (_, Some(proxy)) => Ok(Self(Choice::Fixed(proxy))),
            (_, None) => {
                wrong("is no proxy; write env, off or http://host:port, with IPv6 in brackets")
            }
        }
    }
}

impl Proxy {
    /// Parses `http://user:password@host:port`. All but the host may be left out.
    fn parse(url: &str) -> Option<Self> {
        let rest = match url.split_once("://") {
            Some((scheme, rest)) => scheme.eq_ignore_ascii_case("http").then_some(rest)?,
            None => url,
        };
        let (user, host) =
            rest.rsplit_once('@').map_or((None, rest), |(user, host)| (Some(user), host));
        // The scheme `ws` has the default port of HTTP.
        let host_port = HostPort::parse_for(&Addr::new("ws", host).ok()?, AddrUse::Dial).ok()?;
        let credentials = user.map(|user| {
            let separator = if user.contains(':') { "" } else { ":" };
            BASE64.encode(&percent_decode_str(&format!("{user}{separator}")).collect::<Vec<u8>>())
        });
        Some(Self { addr: Addr::new("http", &authority(&host_port, None)).ok()?, credentials })
    }

    /// Opens a tunnel to `to`.
    pub(crate) async fn tunnel(
        &self,
        to: &Addr,
        settings: tcp::Settings,
        fault: Option<PathFault>,
    ) -> Result<Connected> {
        let proxy = &self.addr;
        let host = tunnel_target(to)?;
        let unreachable = |kind, problem: String| Error::Unreachable {
            addr: to.clone(),
            source: io::Error::new(kind, format!("the proxy at {proxy} {problem}")),
        };
        let mut connected =
            tcp::dial_around(proxy, settings, fault).await.map_err(|error| match error {
                // A refusal would say that nothing listens at `to`.
                Error::NoListener { source, .. } | Error::Unreachable { source, .. } => {
                    unreachable(io::ErrorKind::Other, format!("is not reached: {source}"))
                }
                error => error,
            })?;
        let refused = |status, cure| Error::Refused {
            problem: format!("the proxy at {proxy} answers {status}; {cure}").into(),
        };
        match self.request(&mut connected.stream, &host).await {
            Ok(200..300) => Ok(connected),
            Ok(407) => Err(refused(407, "set HTTPS_PROXY to http://user:password@host:port")),
            Ok(status @ (429 | 500..)) => {
                Err(unreachable(io::ErrorKind::Other, format!("answers {status}")))
            }
            Ok(status) => {
                Err(refused(status, "let it admit this host, or add the host to NO_PROXY"))
            }
            Err(error) => Err(unreachable(error.kind(), format!("has failed: {error}"))),
        }
    }

    /// Returns the status of the response. Nothing follows that, since the dialer sends first.
    async fn request(&self, stream: &mut TcpStream, host: &str) -> io::Result<u16> {
        let header = |credentials| format!("Proxy-Authorization: Basic {credentials}\r\n");
        let authorization = self.credentials.as_ref().map(header).unwrap_or_default();
        let request = format!("CONNECT {host} HTTP/1.1\r\nHost: {host}\r\n{authorization}\r\n");
        stream.write_all(request.as_bytes()).await?;
        let mut head = BytesMut::new();
        let status = match read_head(stream, &mut head, is_response_start).await {
            Ok(_) => head.get(9..12).and_then(|digits| str::from_utf8(digits).ok()?.parse().ok()),
            Err(HeadError::Io(error)) => return Err(error),
            Err(HeadError::NotHttp | HeadError::TooLong) => None,
        };
        status.ok_or_else(|| io::Error::other("it does not speak HTTP"))
    }
}

impl fmt::Debug for Proxy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Proxy").field("addr", &self.addr).finish_non_exhaustive()
    }
}

/// Returns what the proxy is asked for. Its rules may list names, so it gets the name unless that is not trusted.
fn tunnel_target(to: &Addr) -> Result<String> {
    let host = if to.is_pinned() { HostPort::parse(to) } else { HostPort::parse_named(to) };
    Ok(authority(&host?, None))
}

/// Whether a host is this machine, is link-local, or is in `exceptions`, the value of `NO_PROXY`.
fn is_direct(host_port: &HostPort, exceptions: &str) -> bool {
    let host = host_port.certificate_name().to_ascii_lowercase();
    let is_local = match host.parse() {
        Ok(IpAddr::V4(ip)) => ip.is_loopback() || ip.is_unspecified() || ip.is_link_local(),
        Ok(IpAddr::V6(ip)) => ip.is_loopback() || ip.is_unspecified() || ip.is_unicast_link_local(),
        Err(_) => is_in_domain(&host, "localhost"),
    };
    let exceptions = exceptions.to_ascii_lowercase();
    let mut entries = exceptions.split([',', ' ']).filter(|entry| !entry.is_empty());
    is_local || entries.any(|entry| covers(entry, &host, host_port.port()))
}

/// An entry is `*`, a network, or an address or a domain with an optional port.
fn covers(entry: &str, host: &str, port: u16) -> bool {
    let is_bare_ip = entry.parse::<IpAddr>().is_ok();
    let entry = entry.strip_suffix(&format!(":{port}")).filter(|_| !is_bare_ip).unwrap_or(entry);
    match host.parse::<IpAddr>() {
        _ if entry == "*" => true,
        Ok(ip) => {
            entry.trim_matches(['[', ']']).parse() == Ok(ip)
                || network(entry).is_some_and(|network| network.contains(ip))
        }
        Err(_) => is_in_domain(host, entry.trim_start_matches('*').trim_matches('.')),
    }
}

/// Other programs read the same variable, and curl ignores the bits behind the prefix.
fn network(entry: &str) -> Option<IpNetwork> {
    match entry.parse() {
        Ok(network) => Some(network),
        Err(IpNetworkError::HostBits { meant } | IpNetworkError::Mapped { meant }) => Some(meant),
        Err(_) => None,
    }
}

fn is_in_domain(host: &str, domain: &str) -> bool {
    host.strip_suffix(domain).is_some_and(|rest| rest.is_empty() || rest.ends_with('.'))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn chosen(addr: &Addr, variables: &[(&str, &str)]) -> Result<Option<Proxy>> {
        let variable = |name: &str| Some(variables.iter().find(|(key, _)| *key == name)?.1.into());
        HttpProxy::default().choose(addr, variable)
    }

    #[test]
    fn the_environment_names_the_proxy() {
        let addr: Addr = "wss://a.example/x".parse().unwrap();
        for (url, expected, credentials) in [
            ("http://proxy.example:3128/", "http://proxy.example:3128", None),
            ("proxy.example", "http://proxy.example:80", None),
            ("http://me:p%40ss@[::1]:8080", "http://[::1]:8080", Some("bWU6cEBzcw==")),
        ] {
            let proxy =
                chosen(&addr, &[("https_proxy", ""), ("HTTPS_PROXY", url)]).unwrap().unwrap();
            assert_eq!(
                (&*proxy.addr.to_string(), proxy.credentials.as_deref()),
                (expected, credentials)
            );
        }
        assert_eq!(chosen(&addr, &[]).unwrap(), None);
        let error =
            chosen(&addr, &[("HTTPS_PROXY", "socks5://me:secret@a:1")]).unwrap_err().to_string();
        assert!(error.contains("HTTPS_PROXY") && !error.contains("secret"), "{error}");
    }

    #[test]
    fn a_resolved_address_is_exempt_by_its_name_or_its_socket() {
        let addr: Addr = "wss://a.example".parse().unwrap();
        for (ip, no_proxy, is_proxied) in [
            ([192, 0, 2, 1], "", true),
            ([192, 0, 2, 1], "a.example", false),
            ([192, 0, 2, 1], "192.0.2.0/24", false),
            ([127, 0, 0, 1], "", false),
        ] {
            let resolved = addr.resolved_to((ip, 443).into()).unwrap();
            let proxy =
                chosen(&resolved, &[("HTTPS_PROXY", "p.example:1"), ("NO_PROXY", no_proxy)]);
            assert_eq!(proxy.unwrap().is_some(), is_proxied, "{ip:?} {no_proxy}");
        }
    }

    #[test]
    fn local_and_listed_hosts_are_direct() {
        for (host, exceptions, expected) in [
            ("LocalHost", "", true),
            ("app.localhost", "", true),
            ("127.0.0.9", "", true),
            ("[::1]", "", true),
            ("[::ffff:127.0.0.1]", "", true),
            ("[fe80::1%eth0]", "", true),
            ("a.example", "", false),
            ("a.example", "*", true),
            ("a.example", "other, .Example", true),
            ("a.example", "*.example", true),
            ("a.example", "ample,.", false),
            ("a.example", "a.example:443", true),
            ("a.example", "a.example:80", false),
            ("192.0.2.1", "192.0.2.1", true),
            ("192.0.2.1", "2.1,10.0.0.0/8", false),
            ("192.0.2.1", "192.0.2.77/24", true),
            ("192.0.3.1", "192.0.2.77/24", false),
            ("[2001:db8::1]", "2001:db8::77/64", true),
            ("[2001:db8::1]", "[2001:db8::1]:443", true),
            ("[2001:db8::443]", "2001:db8::443", true),
        ] {
            let host_port = HostPort::parse(&format!("wss://{host}").parse().unwrap()).unwrap();
            assert_eq!(is_direct(&host_port, exceptions), expected, "{host} in {exceptions}");
        }
    }

    #[test]
    fn a_proxy_does_not_resolve_a_name_again_whose_address_was_checked() {
        let addr: Addr = "wss://a.example".parse().unwrap();
        let resolved = addr.resolved_to(([192, 0, 2, 1], 443).into()).unwrap();
        assert_eq!(tunnel_target(&resolved).unwrap(), "a.example:443");
        assert_eq!(tunnel_target(&resolved.pinned()).unwrap(), "192.0.2.1:443");
    }
}
