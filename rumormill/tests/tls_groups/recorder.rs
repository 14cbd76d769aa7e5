//! A proxy that reads the ServerHellos of TLS over TCP and in QUIC, as anyone on the path can.

use std::{
    collections::BTreeMap,
    net::SocketAddr,
    sync::{Arc, Mutex},
};

use rumormill::{Addr, identity::tls::provider};
use rustls::{
    NamedGroup, Side,
    quic::{DirectionalKeys, Version},
};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt, copy},
    net::{TcpListener, TcpStream, UdpSocket},
    task::JoinSet,
};

/// What a server has chosen.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct ServerHello {
    pub(super) group: NamedGroup,
    pub(super) is_resumed: bool,
    /// Whether it is a HelloRetryRequest.
    pub(super) is_retry: bool,
}

/// Stands before a listener.
pub(super) struct Recorder {
    pub(super) addr: Addr,
    pub(super) port: u16,
    hellos: Hellos,
    _task: JoinSet<()>,
}

type Hellos = Arc<Mutex<Vec<ServerHello>>>;

impl Recorder {
    pub(super) async fn before(listener: &Addr) -> Self {
        let to = listener.rest().trim_end_matches('/').parse().unwrap();
        let (hellos, mut task) = (Hellos::default(), JoinSet::new());
        let local;
        if ["quic", "wt"].contains(&listener.scheme()) {
            let socket = UdpSocket::bind("127.0.0.1:0").await.unwrap();
            local = socket.local_addr().unwrap();
            task.spawn(forward_packets(socket, to, hellos.clone()));
        } else {
            let socket = TcpListener::bind("127.0.0.1:0").await.unwrap();
            local = socket.local_addr().unwrap();
            task.spawn(forward_streams(socket, to, hellos.clone()));
        }
        let addr = listener.with_host(&local.to_string()).unwrap();
        Self { addr, port: local.port(), hellos, _task: task }
    }

    /// Returns the first reply of the listener to each dial so far.
    pub(super) fn hellos(&self) -> Vec<ServerHello> {
        self.hellos.lock().unwrap().clone()
    }
}

async fn forward_streams(listener: TcpListener, to: SocketAddr, hellos: Hellos) {
    let mut streams = JoinSet::new();
    loop {
        let (mut from_client, mut to_client) = listener.accept().await.unwrap().0.into_split();
        let (mut from_server, mut to_server) = TcpStream::connect(to).await.unwrap().into_split();
        let hellos = hellos.clone();
        streams.spawn(async move { copy(&mut from_client, &mut to_server).await });
        streams.spawn(async move {
            let mut header = [0; 5];
            from_server.read_exact(&mut header).await?;
            let mut record = vec![0; number(&header[3..])];
            from_server.read_exact(&mut record).await?;
            hellos.lock().unwrap().extend(server_hello(&record));
            to_client.write_all(&[&header[..], &record].concat()).await?;
            copy(&mut from_server, &mut to_client).await
        });
    }
}

/// Forwards the packets of one dialer.
async fn forward_packets(socket: UdpSocket, server: SocketAddr, hellos: Hellos) {
    let mut client = server;
    // By the connection id from which the keys of Initial packets are derived (RFC 9001, section 5.2).
    let mut handshakes = BTreeMap::new();
    let mut buffer = vec![0; 1 << 16];
    loop {
        let (len, from) = socket.recv_from(&mut buffer).await.unwrap();
        let packet = &buffer[..len];
        if from != server {
            client = from;
        }
        let is_initial = packet[0] & 0xb0 == 0x80;
        if is_initial && from == server {
            let read = handshakes.values_mut().filter_map(|it: &mut Handshake| it.read(packet));
            hellos.lock().unwrap().extend(read);
        } else if is_initial {
            let id = &packet[6..][..packet[5].into()];
            handshakes.entry(id.to_vec()).or_insert_with(|| Handshake::new(id));
        }
        socket.send_to(packet, if from == server { client } else { server }).await.unwrap();
    }
}

/// What a server of QUIC has sent in its Initial packets.
struct Handshake {
    keys: DirectionalKeys,
    bytes: Vec<u8>,
}

impl Handshake {
    fn new(id: &[u8]) -> Self {
        let suite = provider().cipher_suites[0].tls13().unwrap().quic_suite().unwrap();
        Self { keys: suite.keys(id, Side::Client, Version::V1).remote, bytes: Vec::new() }
    }

    /// Returns the hello if this packet completes it.
    fn read(&mut self, packet: &[u8]) -> Option<ServerHello> {
        if server_hello(&self.bytes).is_some() {
            return None;
        }
        let payload = self.decrypt(packet)?;
        let frames = &mut &payload[..];
        while !frames.is_empty() {
            match varint(frames) {
                PADDING | PING => (),
                kind @ (ACK | ACK_ECN) => {
                    let [_, _, ranges, _] = [(); 4].map(|()| varint(frames));
                    for _ in 0..2 * ranges + if kind == ACK_ECN { 3 } else { 0 } {
                        varint(frames);
                    }
                }
                CRYPTO => {
                    let [offset, len] = [(); 2].map(|()| varint(frames));
                    let data = frames.split_off(..len)?;
                    self.bytes.extend(data.iter().skip(self.bytes.len().checked_sub(offset)?));
                }
                _ => break,
            }
        }
        server_hello(&self.bytes)
    }

    fn decrypt(&self, packet: &[u8]) -> Option<Vec<u8>> {
        let rest = &mut &packet[5..];
        // Two connection ids and a token.
        for _ in 0..3 {
            let len = varint(rest);
            rest.split_off(..len)?;
        }
        let len = varint(rest);
        let start = packet.len() - rest.len();
        let mut header = packet[..start + 4].to_vec();
        let (before, packet_number) = header.split_at_mut(start);
        self.keys.header.decrypt_in_place(&rest[4..20], &mut before[0], packet_number).ok()?;
        header.truncate(start + 1 + usize::from(header[0] & 3));
        let mut payload = packet[header.len()..start + len].to_vec();
        let packet_number = number(&header[start..]) as u64;
        Some(self.keys.packet.decrypt_in_place(packet_number, &header, &mut payload).ok()?.to_vec())
    }
}

/// Parses a ServerHello (RFC 8446, section 4.1.3), if it is complete.
fn server_hello(message: &[u8]) -> Option<ServerHello> {
    let body = message.get(4..4 + number(message.get(1..4)?))?;
    let is_retry = body[2..].starts_with(&[0xcf, 0x21, 0xad, 0x74, 0xe5, 0x9a, 0x61, 0x11]);
    let mut rest = &body[35 + usize::from(body[34]) + 5..];
    let mut extensions = BTreeMap::new();
    while let Some(head) = rest.split_off(..4) {
        extensions.insert(number(&head[..2]), rest.split_off(..number(&head[2..]))?);
    }
    let group = u16::from_be_bytes(*extensions[&KEY_SHARE].first_chunk()?).into();
    Some(ServerHello { group, is_resumed: extensions.contains_key(&PRE_SHARED_KEY), is_retry })
}

/// Takes a number of variable length (RFC 9000, section 16).
fn varint(bytes: &mut &[u8]) -> usize {
    let mut taken = bytes.split_off(..1 << (bytes[0] >> 6)).unwrap().to_vec();
    taken[0] &= 0x3f;
    number(&taken)
}

fn number(big_endian: &[u8]) -> usize {
    big_endian.iter().fold(0, |number, byte| number << 8 | usize::from(*byte))
}

/// Types of the frames of QUIC.
const PADDING: usize = 0;
const PING: usize = 1;
const ACK: usize = 2;
const ACK_ECN: usize = 3;
const CRYPTO: usize = 6;
/// Types of the extensions of TLS.
const PRE_SHARED_KEY: usize = 41;
const KEY_SHARE: usize = 51;
