//! Measures the memory of idle conns. One process accepts them, another one opens them.

use std::{
    io,
    net::{SocketAddr, UdpSocket},
    os::fd::OwnedFd,
};

use bytes::Bytes;
use rumormill_benches::{
    Outcome,
    process::{Process, allow_descriptors},
    report::print_line,
    usage::Usage,
};
use rumormill_registry::Registry;
use rumormill_transport_api::{Addr, AnyConn, Batch, Conn, Listener, Reader, Writer};
use tokio::{
    io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufStream},
    net::{TcpListener, TcpStream},
};

use crate::case::PING_LEN;

/// Prints the memory that an idle conn takes at its listener, after one round trip on each.
pub(crate) async fn compare(args: &[String]) -> Outcome {
    let has = |name: &str| args.iter().any(|arg| arg == name);
    let (kinds, conns): (&[&str], _) = if has("udp") {
        (&[UDP], PEERS)
    } else {
        (&["bare tokio", "tokio, buffered", TCP, WS], CONNS)
    };
    let conns = if has("--quick") { 500 } else { conns };
    allow_descriptors()?;
    print_line(&format!("resident memory of one of {conns} idle conns, at the listener"))?;
    for kind in kinds {
        let each = measure(kind, conns).await?;
        print_line(&format!("{kind:<20} {each:>8} bytes"))?;
    }
    Ok(())
}

async fn measure(kind: &str, conns: usize) -> Outcome<i64> {
    let mut peer = Process::start_apart(&["idle-peer", kind, &conns.to_string()])?;
    let to: SocketAddr = peer.line()?.parse()?;
    let mut conns_held: Vec<OwnedFd> = Vec::with_capacity(conns);
    for _ in 0..conns {
        conns_held.push(match kind {
            UDP => datagram_round_trip(to)?.into(),
            WS => web_socket_round_trip(to).await?.into_std()?.into(),
            _ => round_trip(to, kind == TCP).await?.into_std()?.into(),
        });
    }
    let each = peer.line()?.parse()?;
    drop(conns_held);
    Ok(each)
}

/// Opens a conn and makes a round trip, so that the memory of buffers counts that are kept after
/// it.
async fn round_trip(to: SocketAddr, is_framed: bool) -> io::Result<TcpStream> {
    let mut stream = TcpStream::connect(to).await?;
    let mut message = [0; 4 + PING_LEN];
    message[3] = PING_LEN as u8;
    let message = if is_framed { &mut message[..] } else { &mut message[4..] };
    stream.write_all(message).await?;
    stream.read_exact(message).await?;
    Ok(stream)
}

/// Requests a WebSocket and makes a round trip.
async fn web_socket_round_trip(to: SocketAddr) -> io::Result<TcpStream> {
    let (mut stream, mut response) = (TcpStream::connect(to).await?, Vec::new());
    stream.write_all(UPGRADE).await?;
    while !response.ends_with(b"\r\n\r\n") {
        response.push(stream.read_u8().await?);
    }
    // A binary frame with a mask of zeros. The reply has no mask.
    let mut frame = [0; 6 + PING_LEN];
    frame[..2].copy_from_slice(&[0x82, 0x80 | PING_LEN as u8]);
    stream.write_all(&frame).await?;
    stream.read_exact(&mut frame[4..]).await?;
    Ok(stream)
}

/// Makes a round trip with a datagram from a new socket.
fn datagram_round_trip(to: SocketAddr) -> io::Result<UdpSocket> {
    let (socket, mut message) = (UdpSocket::bind("127.0.0.1:0")?, [0; PING_LEN]);
    socket.send_to(&message, to)?;
    socket.recv(&mut message)?;
    Ok(socket)
}

/// Runs the process that accepts the conns. It prints its address, and then the memory of a conn.
pub(crate) async fn run_peer(args: &[String]) -> Outcome {
    let [kind, conns] = args else { return Err("the holder takes two arguments".into()) };
    allow_descriptors()?;
    let conns = conns.parse()?;
    match kind.as_str() {
        "bare tokio" => hold_streams(conns, wait_bare).await,
        "tokio, buffered" => hold_streams(conns, wait_buffered).await,
        UDP => hold_ours("udp://127.0.0.1:0", conns).await,
        WS => hold_ours("ws://127.0.0.1:0", conns).await,
        _ => hold_ours("tcp://127.0.0.1:0", conns).await,
    }
}

async fn hold_streams<F>(conns: usize, wait: impl Fn(TcpStream) -> F) -> Outcome
where
    F: Future<Output = io::Result<()>> + Send + 'static,
{
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    print_line(&listener.local_addr()?)?;
    let before = resident()?;
    for _ in 0..conns {
        tokio::spawn(wait(listener.accept().await?.0));
    }
    print_memory(before, conns).await
}

async fn hold_ours(addr: &str, conns: usize) -> Outcome {
    let addr: Addr = addr.parse()?;
    let mut listener = Registry::linked()?.listen(&addr).await?;
    print_line(&listener.addr().rest())?;
    let before = resident()?;
    for _ in 0..conns {
        tokio::spawn(wait_ours(listener.accept().await?));
    }
    print_memory(before, conns).await
}

async fn wait_bare(mut stream: TcpStream) -> io::Result<()> {
    let mut message = [0; PING_LEN];
    loop {
        stream.read_exact(&mut message).await?;
        stream.write_all(&message).await?;
    }
}

async fn wait_buffered(stream: TcpStream) -> io::Result<()> {
    let mut stream = BufStream::new(stream);
    loop {
        let message = stream.fill_buf().await?.to_vec();
        stream.consume(message.len());
        stream.write_all(&message).await?;
        stream.flush().await?;
    }
}

async fn wait_ours(conn: AnyConn) -> rumormill_transport_api::Result<()> {
    let Conn { info: _info, mut reader, mut writer } = conn;
    let (mut arrived, mut batch) = (Vec::<Bytes>::new(), Batch::default());
    loop {
        reader.recv(&mut arrived).await?;
        batch.extend(arrived.drain(..));
        writer.send(&mut batch).await?;
    }
}

/// Prints the memory of a conn when all tasks wait for the next message. It yields first, because
/// the last replies may still be in progress.
async fn print_memory(before: i64, conns: usize) -> Outcome {
    for _ in 0..1000 {
        tokio::task::yield_now().await;
    }
    print_line(&((resident()? - before) / i64::try_from(conns)?))?;
    std::future::pending().await
}

/// Returns the resident memory of this process in bytes.
fn resident() -> Outcome<i64> {
    Ok(Usage::of(std::process::id())?.resident.try_into()?)
}

const TCP: &str = "rumormill";
const UDP: &str = "rumormill, udp";
const WS: &str = "rumormill, ws";
const UPGRADE: &[u8] =
    b"GET / HTTP/1.1\r\nHost: a\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\
    Sec-WebSocket-Version: 13\r\nSec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\n\r\n";
const CONNS: usize = 10_000;
/// The number of peers of one UDP socket.
const PEERS: usize = 1000;
