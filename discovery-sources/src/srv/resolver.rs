//! Which names are searched, and which name servers are asked.

use std::{
    net::{IpAddr, SocketAddr},
    sync::Arc,
    time::Duration,
};

use rumormill_discovery::Error;
use rumormill_transport_api::sync::Mutex;
use simple_dns::TYPE;
use tokio::time::timeout;

use super::{query::exchange, reply::Reply};

/// The name servers and the search domains of one look-up.
pub(super) struct Resolver {
    servers: Vec<SocketAddr>,
    domains: Vec<String>,
    /// A name with fewer dots is searched in the domains first.
    ndots: usize,
    preferred: Arc<Mutex<Option<SocketAddr>>>,
}

pub(super) const PORT: u16 = 53;

impl Resolver {
    /// Uses `servers`, or else reads the present configuration of the system.
    pub(super) async fn new(
        servers: &[SocketAddr],
        preferred: Arc<Mutex<Option<SocketAddr>>>,
    ) -> Result<Self, Error> {
        if !servers.is_empty() {
            return Ok(Self { servers: servers.into(), domains: Vec::new(), ndots: 0, preferred });
        }
        let text = tokio::fs::read(RESOLV_CONF).await.map_err(|error| {
            Error::failed(format!(
                "{RESOLV_CONF} cannot be read: {error}; set the option nameserver"
            ))
        })?;
        Ok(Self::of_system(&text, preferred))
    }

    fn of_system(text: &[u8], preferred: Arc<Mutex<Option<SocketAddr>>>) -> Self {
        // The system ignores lines that it does not know, too.
        let (config, _) = resolv_conf::Config::parse_with_errors(text);
        let ips = config.get_nameservers_or_local().into_iter().map(IpAddr::from);
        Self {
            servers: ips.map(|ip| (ip, PORT).into()).collect(),
            domains: config.get_last_search_or_domain().cloned().collect(),
            ndots: config.ndots as usize,
            preferred,
        }
    }

    /// Returns the first reply that has SRV records, of the names that `name` may stand for.
    pub(super) async fn search(&self, name: &str) -> Result<Reply, Error> {
        let mut failure = None;
        for name in self.names(name) {
            match self.ask(&name, TYPE::SRV).await {
                Ok(reply) if reply.targets.is_empty() => (),
                Ok(reply) => return Ok(reply),
                Err(error) => failure = failure.or(Some(error)),
            }
        }
        let missing =
            || Error::failed(format!("{name} has no SRV records; add some, or fix the name"));
        Err(failure.unwrap_or_else(missing))
    }

    /// Asks one server after the other until one has an answer. A lost datagram gets a second attempt.
    pub(super) async fn ask(&self, name: &str, kind: TYPE) -> Result<Reply, Error> {
        let mut servers = self.servers.clone();
        let preferred = *self.preferred.lock();
        servers.sort_by_key(|server| Some(*server) != preferred);
        let mut problem = String::new();
        for server in servers.repeat(2) {
            let reply = match timeout(QUERY_TIMEOUT, exchange(server, name, kind)).await {
                Ok(Ok(message)) => Reply::parse(&message),
                Ok(Err(error)) => Err(format!("cannot be asked: {error}")),
                Err(_) => Err("does not reply".into()),
            };
            match reply {
                Ok(reply) => {
                    *self.preferred.lock() = Some(server);
                    return Ok(reply);
                }
                Err(what) => problem = format!("the name server {server} {what}"),
            }
        }
        Err(Error::failed(problem + "; check it, or name another by the option nameserver"))
    }

    fn names(&self, name: &str) -> Vec<String> {
        if let Some(absolute) = name.strip_suffix('.') {
            return vec![absolute.into()];
        }
        let domains = self.domains.iter().map(|domain| domain.trim_end_matches('.'));
        let domains = domains.filter(|domain| !domain.is_empty());
        let mut names: Vec<_> = domains.map(|domain| format!("{name}.{domain}")).collect();
        let is_short = name.matches('.').count() < self.ndots;
        names.insert(if is_short { names.len() } else { 0 }, name.into());
        names
    }
}

const RESOLV_CONF: &str = "/etc/resolv.conf";
const QUERY_TIMEOUT: Duration = Duration::from_secs(2);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn short_names_are_searched_in_the_domains_first() {
        let text = b"nameserver 192.0.2.53\nsearch a.local b.\nunknown line\noptions ndots:3\n";
        let resolver = Resolver::of_system(text, Arc::new(Mutex::new(None)));
        assert_eq!(resolver.servers, ["192.0.2.53:53".parse().unwrap()]);
        assert_eq!(resolver.names("_r._tcp.x"), ["_r._tcp.x.a.local", "_r._tcp.x.b", "_r._tcp.x"]);
        assert_eq!(resolver.names("_r._tcp.x.y")[0], "_r._tcp.x.y");
        assert_eq!(resolver.names("_r._tcp.x."), ["_r._tcp.x"]);
    }
}
