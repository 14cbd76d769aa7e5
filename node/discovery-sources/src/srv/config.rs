//! The name servers, the search domains and the options of the resolver, as the system has them.

use std::{net::SocketAddr, time::Duration};

use rumormill_discovery::Error;

/// Which name servers are asked for which names, and how.
pub(super) struct Config {
    pub(super) servers: Vec<SocketAddr>,
    domains: Vec<String>,
    /// A name with fewer dots is searched in the domains first.
    ndots: usize,
    /// Whether a name without a dot is only searched in the domains.
    no_tld_query: bool,
    /// How long a server may take to reply.
    pub(super) timeout: Duration,
    /// How often each server is asked.
    pub(super) attempts: usize,
    /// Whether the servers share the queries.
    pub(super) rotate: bool,
    pub(super) use_tcp: bool,
}

pub(super) const PORT: u16 = 53;

impl Config {
    /// Returns the defaults of resolv.conf(5) with these servers.
    pub(super) fn new(servers: Vec<SocketAddr>) -> Self {
        Self {
            servers,
            domains: Vec::new(),
            ndots: 1,
            no_tld_query: false,
            timeout: Duration::from_secs(5),
            attempts: 2,
            rotate: false,
            use_tcp: false,
        }
    }

    /// Returns the names that `name` may stand for, in the order in which they are tried.
    pub(super) fn names(&self, name: &str) -> Vec<String> {
        if let Some(absolute) = name.strip_suffix('.') {
            return vec![absolute.into()];
        }
        let domains = self.domains.iter().map(|domain| domain.trim_end_matches('.'));
        let domains = domains.filter(|domain| !domain.is_empty());
        let mut names: Vec<_> = domains.map(|domain| format!("{name}.{domain}")).collect();
        let dots = name.matches('.').count();
        if dots >= self.ndots {
            names.insert(0, name.into());
        } else if dots > 0 || !self.no_tld_query || names.is_empty() {
            names.push(name.into());
        }
        names
    }
}

#[cfg(not(windows))]
impl Config {
    /// Reads the present configuration of the system, as resolv.conf(5) describes it.
    pub(super) async fn of_system() -> Result<Self, Error> {
        const PATH: &str = "/etc/resolv.conf";
        let mut text = match tokio::fs::read(PATH).await {
            Ok(text) => text,
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => Vec::new(),
            Err(error) => {
                let problem = format!("{PATH} cannot be read: {error}; set the option nameserver");
                return Err(Error::failed(problem));
            }
        };
        for (variable, keyword) in [("LOCALDOMAIN", "search"), ("RES_OPTIONS", "options")] {
            if let Ok(value) = std::env::var(variable) {
                text.extend(format!("\n{keyword} {value}").into_bytes());
            }
        }
        Ok(Self::parse(&text).await)
    }

    async fn parse(text: &[u8]) -> Self {
        use resolv_conf::ScopedIp;

        // The system ignores lines that it does not know, too.
        let (config, _) = resolv_conf::Config::parse_with_errors(text);
        let mut servers = Vec::new();
        for server in config.get_nameservers_or_local() {
            if let ScopedIp::V6(ip, Some(interface)) = &server {
                // The system knows the number of the interface.
                let found = tokio::net::lookup_host((format!("{ip}%{interface}"), PORT)).await;
                servers.extend(found.into_iter().flatten().take(1));
            } else {
                servers.push(SocketAddr::new(server.into(), PORT));
            }
        }
        // The limits are those of glibc.
        Self {
            servers,
            domains: config.get_last_search_or_domain().cloned().collect(),
            ndots: config.ndots.min(15) as usize,
            no_tld_query: config.no_tld_query,
            timeout: Duration::from_secs(config.timeout.clamp(1, 30).into()),
            attempts: config.attempts.clamp(1, 5) as usize,
            rotate: config.rotate,
            use_tcp: config.use_vc,
        }
    }
}

#[cfg(windows)]
impl Config {
    /// Reads the name servers of the adapters that are up, and the search domains of the computer.
    pub(super) async fn of_system() -> Result<Self, Error> {
        let failed = |error: String| {
            Error::failed(format!(
                "the name servers are unknown: {error}; set the option nameserver"
            ))
        };
        let read = tokio::task::spawn_blocking(Self::of_adapters).await;
        read.map_err(|error| failed(error.to_string()))?.map_err(failed)
    }

    fn of_adapters() -> Result<Self, String> {
        use std::net::IpAddr;

        let adapters = ipconfig::get_adapters().map_err(|error| error.to_string())?;
        let mut servers = Vec::new();
        for adapter in &adapters {
            if adapter.oper_status() != ipconfig::OperStatus::IfOperStatusUp {
                continue;
            }
            for ip in adapter.dns_servers() {
                // An adapter without a server for IPv6 lists placeholders in fec0::/16.
                let is_placeholder = matches!(ip, IpAddr::V6(ip) if ip.segments()[0] == 0xfec0);
                let server = SocketAddr::new(*ip, PORT);
                if !is_placeholder && !servers.contains(&server) {
                    servers.push(server);
                }
            }
        }
        let listed = ipconfig::computer::get_search_list().unwrap_or_default();
        let mut domains: Vec<String> = listed.iter().map(|domain| domain.trim().into()).collect();
        domains.retain(|domain| !domain.is_empty());
        // A search list replaces the domain of the computer.
        if domains.is_empty() {
            domains.extend(ipconfig::computer::get_domain().ok().flatten());
        }
        Ok(Self { domains, ..Self::new(servers) })
    }
}

#[cfg(all(test, not(windows)))]
mod tests {
    use super::*;

    #[tokio::test]
    async fn short_names_are_searched_in_the_domains_first() {
        let text = b"nameserver 192.0.2.53\nsearch a.local b.\nunknown line\noptions ndots:3\n";
        let config = Config::parse(text).await;
        assert_eq!(config.servers, ["192.0.2.53:53".parse().unwrap()]);
        assert_eq!(config.names("_r._tcp.x"), ["_r._tcp.x.a.local", "_r._tcp.x.b", "_r._tcp.x"]);
        assert_eq!(config.names("_r._tcp.x.y")[0], "_r._tcp.x.y");
        assert_eq!(config.names("_r._tcp.x."), ["_r._tcp.x"]);
    }

    #[tokio::test]
    async fn the_options_of_the_system_count() {
        let text = b"nameserver fe80::1%7\nsearch a\noptions timeout:10 attempts:99\n\
                     options rotate use-vc no-tld-query";
        let config = Config::parse(text).await;
        assert_eq!(config.servers, ["[fe80::1%7]:53".parse().unwrap()]);
        assert_eq!(config.timeout, Duration::from_secs(10));
        assert_eq!(config.attempts, 5);
        assert!(config.rotate && config.use_tcp);
        assert_eq!(config.names("_r"), ["_r.a"]);
    }
}
