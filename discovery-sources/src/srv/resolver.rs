//! Which names are searched, which name servers are asked, and the queries to them.

use std::{
    io,
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr},
    sync::Arc,
    time::Duration,
};

use rumormill_discovery::Error;
use rumormill_transport_api::sync::Mutex;
use simple_dns::{CLASS, Name, Packet, PacketFlag, Question, TYPE, header_buffer};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{TcpStream, UdpSocket},
    time::timeout,
};

use super::reply::Reply;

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

/// Returns the reply of `server` to a query for the records of `name`: over UDP, and again over TCP if
/// the reply is truncated.
async fn exchange(server: SocketAddr, name: &str, kind: TYPE) -> io::Result<Vec<u8>> {
    let query = encode(name, kind).map_err(io::Error::other)?;
    let reply = over_udp(server, &query).await?;
    if has_flag(&reply, PacketFlag::TRUNCATION) {
        over_tcp(server, &query).await
    } else {
        Ok(reply)
    }
}

fn encode(name: &str, kind: TYPE) -> simple_dns::Result<Vec<u8>> {
    let mut packet = Packet::new_query(rand::random());
    packet.set_flags(PacketFlag::RECURSION_DESIRED);
    packet.questions.push(Question::new(Name::new(name)?, kind.into(), CLASS::IN.into(), false));
    packet.build_bytes_vec()
}

async fn over_udp(server: SocketAddr, query: &[u8]) -> io::Result<Vec<u8>> {
    let any =
        if server.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() };
    let socket = UdpSocket::bind(SocketAddr::new(any, 0)).await?;
    socket.connect(server).await?;
    socket.send(query).await?;
    let mut reply = vec![0; MAX_DATAGRAM_BYTES];
    loop {
        let len = socket.recv(&mut reply).await?;
        if is_reply(&reply[..len], query) {
            reply.truncate(len);
            return Ok(reply);
        }
    }
}

async fn over_tcp(server: SocketAddr, query: &[u8]) -> io::Result<Vec<u8>> {
    let mut stream = TcpStream::connect(server).await?;
    let len = u16::try_from(query.len()).map_err(io::Error::other)?;
    stream.write_all(&[&len.to_be_bytes()[..], query].concat()).await?;
    let len = stream.read_u16().await?;
    let mut reply = Vec::new();
    stream.take(len.into()).read_to_end(&mut reply).await?;
    if is_reply(&reply, query) { Ok(reply) } else { Err(io::Error::other("it is no reply")) }
}

fn is_reply(message: &[u8], query: &[u8]) -> bool {
    message.len() >= HEADER_BYTES
        && message[..2] == query[..2]
        && has_flag(message, PacketFlag::RESPONSE)
}

fn has_flag(message: &[u8], flag: PacketFlag) -> bool {
    header_buffer::has_flags(message, flag).unwrap_or(false)
}

const RESOLV_CONF: &str = "/etc/resolv.conf";
const QUERY_TIMEOUT: Duration = Duration::from_secs(2);
const HEADER_BYTES: usize = 12;
/// A server sends 512 bytes at most, since the query does not offer more. Some ignore that.
const MAX_DATAGRAM_BYTES: usize = 65_535;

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
