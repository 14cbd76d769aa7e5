//! One query to one name server: over UDP, and again over TCP if the reply is truncated.

use std::{
    io,
    net::{Ipv4Addr, Ipv6Addr, SocketAddr},
};

use simple_dns::{CLASS, Name, Packet, PacketFlag, Question, TYPE, header_buffer};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{TcpStream, UdpSocket},
};

/// Returns the reply of `server` to a query for the records of `name`.
pub(super) async fn exchange(server: SocketAddr, name: &str, kind: TYPE) -> io::Result<Vec<u8>> {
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
    let (len, mut reply) = (stream.read_u16().await?, Vec::new());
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

const HEADER_BYTES: usize = 12;
/// A server sends 512 bytes at most, since the query does not offer more. Some ignore that.
const MAX_DATAGRAM_BYTES: usize = 65_535;
