//! The hosts that are dialled without the proxy of the environment.

use std::net::IpAddr;

use rumormill_transport_api::{HostPort, IpNetwork};

/// Whether a host is this machine, is link-local, or is in `exceptions`, the value of `NO_PROXY`.
pub(super) fn is_direct(host_port: &HostPort, exceptions: &str) -> bool {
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
                || entry.parse().is_ok_and(|network: IpNetwork| network.contains(ip))
        }
        Err(_) => is_in_domain(host, entry.trim_start_matches('*').trim_matches('.')),
    }
}

fn is_in_domain(host: &str, domain: &str) -> bool {
    host.strip_suffix(domain).is_some_and(|rest| rest.is_empty() || rest.ends_with('.'))
}

#[cfg(test)]
mod tests {
    use super::*;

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
            ("[2001:db8::1]", "[2001:db8::1]:443", true),
            ("[2001:db8::443]", "2001:db8::443", true),
        ] {
            let host_port = HostPort::parse(&format!("wss://{host}").parse().unwrap()).unwrap();
            assert_eq!(is_direct(&host_port, exceptions), expected, "{host} in {exceptions}");
        }
    }
}
