//! The queries to the name servers.

use std::{
    io,
    net::{Ipv4Addr, Ipv6Addr, SocketAddr},
    sync::Arc,
    time::Duration,
};

use rand::seq::SliceRandom;
use rumormill_discovery::Error;
use rumormill_primitives::sync::Mutex;
use simple_dns::{CLASS, Name, Packet, PacketFlag, Question, TYPE, header_buffer};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{TcpStream, UdpSocket},
    task::JoinSet,
    time::timeout,
};

use super::{config::Config, reply::Reply};

/// The resolver of one look-up.
pub(super) struct Resolver {
    pub(super) config: Config,
    /// The server that has replied last. It is asked first, so that a failed one causes one delay.
    pub(super) preferred: Arc<Mutex<Option<SocketAddr>>>,
}

impl Resolver {
    /// Returns the first reply that has SRV records, of the names that `name` may stand for.
    pub(super) async fn search(&self, name: &str) -> Result<Reply, Error> {
        let mut failure = None;
        for name in self.config.names(name) {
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

    /// Returns the first answer of a server. The next one is asked after a failure or a short delay, while
    /// the earlier ones may still reply: so a slow server is heard, and a dead one costs little.
    pub(super) async fn ask(&self, name: &str, kind: TYPE) -> Result<Reply, Error> {
        let mut waiting = self.servers().repeat(self.config.attempts).into_iter();
        let mut queries = JoinSet::new();
        let mut problem = "the system has no name server".to_owned();
        loop {
            if let Some(server) = waiting.next() {
                queries.spawn(self.query(server, name.into(), kind));
            }
            match timeout(NEXT_QUERY_DELAY, queries.join_next()).await {
                Ok(Some(Ok((server, Ok(reply))))) => {
                    *self.preferred.lock() = Some(server);
                    return Ok(reply);
                }
                Ok(Some(Ok((server, Err(what))))) => {
                    problem = format!("the name server {server} {what}");
                }
                Ok(None) => break,
                Ok(Some(Err(_))) | Err(_) => (),
            }
        }
        Err(Error::failed(problem + "; check it, or name another by the option nameserver"))
    }

    /// Returns the servers in the order in which they are asked.
    fn servers(&self) -> Vec<SocketAddr> {
        let mut servers = self.config.servers.clone();
        if self.config.rotate {
            servers.shuffle(&mut rand::rng());
        } else {
            let preferred = *self.preferred.lock();
            servers.sort_by_key(|server| Some(*server) != preferred);
        }
        servers
    }

    fn query(
        &self,
        server: SocketAddr,
        name: String,
        kind: TYPE,
    ) -> impl Future<Output = (SocketAddr, Result<Reply, String>)> + use<> {
        let Config { timeout: limit, use_tcp, .. } = self.config;
        async move {
            let reply = match timeout(limit, exchange(server, &name, kind, use_tcp)).await {
                Ok(Ok(message)) => Reply::parse(&message),
                Ok(Err(error)) => Err(format!("cannot be asked: {error}")),
                Err(_) => Err("does not reply".into()),
            };
            (server, reply)
        }
    }
}

/// Returns the reply of `server` to a query for the records of `name`: over UDP, and over TCP if that is
/// wanted or the reply is truncated.
async fn exchange(
    server: SocketAddr,
    name: &str,
    kind: TYPE,
    use_tcp: bool,
) -> io::Result<Vec<u8>> {
    let query = encode(name, kind).map_err(io::Error::other)?;
    if !use_tcp {
        let reply = over_udp(server, &query).await?;
        if !has_flag(&reply, PacketFlag::TRUNCATION) {
            return Ok(reply);
        }
    }
    over_tcp(server, &query).await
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

const NEXT_QUERY_DELAY: Duration = Duration::from_secs(1);
const HEADER_BYTES: usize = 12;
/// A server sends 512 bytes at most, since the query does not offer more. Some ignore that.
const MAX_DATAGRAM_BYTES: usize = 65_535;
