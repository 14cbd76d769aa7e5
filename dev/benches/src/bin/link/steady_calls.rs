//! Makes 100 calls a second over a faulty path: between two nodes, or over one plain TCP connection with a queue.

use std::{io, time::Duration};

use bytes::{Buf, Bytes};
use rumormill::{Caller, Node, NodeId, Protocol};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{TcpListener, TcpStream},
    time::{Instant, sleep_until, timeout_at},
};

use crate::{Result, SERVER};

/// Serves both kinds of calls. A request begins with its own length, and that of its reply.
pub(crate) async fn serve(node: &Node) -> Result<()> {
    node.protocols().serve(protocol())?;
    node.protocols().serve(Protocol::bytes(CALL_BACK, node.clone(), call_back))?;
    tokio::spawn(serve_plain(TcpListener::bind((SERVER, PLAIN_PORT)).await?));
    Ok(())
}

/// Returns the number of failed calls, the milliseconds of the slowest one, and the median of the last two seconds.
/// A call that has failed counts as infinitely slow.
pub(crate) async fn measure(node: &Node, server: NodeId, work: &str) -> Result<String> {
    let [len, reply_len] = if work.ends_with("replies") { [SMALL, LARGE] } else { [LARGE, SMALL] };
    let request = request(len, reply_len);
    let mut times = if work.starts_with("plain") {
        call_plain(request, reply_len).await?
    } else if work == "two-way" {
        call_both_ways(node, server, request).await?
    } else {
        call_node(node, server, request).await?
    };
    let failed = times.iter().filter(|time| time.is_infinite()).count();
    let slowest = times.iter().copied().fold(0.0, f64::max);
    let last = &mut times[CALLS - 200..CALLS];
    last.sort_by(f64::total_cmp);
    Ok(format!("{failed} {slowest} {}", last[100]))
}

/// Returns the median and the p99 of the calls, in milliseconds.
pub(crate) async fn latency(node: &Node, server: NodeId, work: &str) -> Result<String> {
    let request = request(LARGE, SMALL);
    let mut times = if work.starts_with("plain") {
        call_plain(request, SMALL).await?
    } else {
        call_node(node, server, request).await?
    };
    times.sort_by(f64::total_cmp);
    Ok(format!("{} {}", times[CALLS / 2], times[CALLS * 99 / 100]))
}

fn request(len: u16, reply_len: u16) -> Vec<u8> {
    let mut request = [len.to_be_bytes(), reply_len.to_be_bytes()].concat();
    request.resize(len.into(), 0);
    request
}

fn protocol() -> Protocol {
    Protocol::bytes(NAME, (), async |(), _, request: Bytes| {
        Ok(vec![0; request.slice(2..).get_u16().into()].into())
    })
}

/// Returns the times of this node's calls, and then those of the calls that the server makes meanwhile.
async fn call_both_ways(node: &Node, server: NodeId, request: Vec<u8>) -> Result<Vec<f64>> {
    node.protocols().serve(protocol())?;
    let back =
        node.call_bytes(server, CALL_BACK, &request).timeout(STEP * CALLS as u32 + 2 * DEADLINE);
    let (times, back) = tokio::join!(call_node(node, server, request), back);
    let mut times = times?;
    match back {
        Ok(reply) => times.extend(reply.chunks(8).map(|mut time| time.get_f64())),
        Err(_) => times.push(f64::INFINITY),
    }
    Ok(times)
}

/// Makes all calls of a run to the caller, and replies with their times.
async fn call_back(
    node: Node,
    caller: Caller,
    request: Bytes,
) -> std::result::Result<Bytes, Bytes> {
    let times =
        call_node(&node, caller.node(), request.into()).await.map_err(|error| error.to_string())?;
    Ok(times.into_iter().flat_map(f64::to_be_bytes).collect())
}

async fn call_node(node: &Node, to: NodeId, request: Vec<u8>) -> Result<Vec<f64>> {
    let mut calls = Vec::new();
    for due in schedule(Instant::now()) {
        sleep_until(due).await;
        let call = node.call_bytes(to, NAME, &request);
        calls.push(tokio::spawn(async move { call.await.map(|_| millis_since(due)) }));
    }
    let mut times = Vec::new();
    for call in calls {
        times.push(call.await?.unwrap_or(f64::INFINITY));
    }
    Ok(times)
}

async fn call_plain(request: Vec<u8>, reply_len: u16) -> Result<Vec<f64>> {
    let stream = TcpStream::connect((SERVER, PLAIN_PORT)).await?;
    stream.set_nodelay(true)?;
    let (mut reader, mut writer) = stream.into_split();
    let start = Instant::now();
    tokio::spawn(async move {
        for due in schedule(start) {
            sleep_until(due).await;
            writer.write_all(&request).await?;
        }
        io::Result::Ok(())
    });
    let mut times = vec![f64::INFINITY; CALLS];
    let mut reply = vec![0; reply_len.into()];
    let end = start + STEP * CALLS as u32 + DEADLINE;
    for (due, time) in schedule(start).zip(&mut times) {
        let Ok(Ok(_)) = timeout_at(end, reader.read_exact(&mut reply)).await else { break };
        if due.elapsed() <= DEADLINE {
            *time = millis_since(due);
        }
    }
    Ok(times)
}

async fn serve_plain(listener: TcpListener) -> io::Result<()> {
    let (mut stream, _) = listener.accept().await?;
    stream.set_nodelay(true)?;
    loop {
        let mut rest = vec![0; usize::from(stream.read_u16().await?) - 2];
        stream.read_exact(&mut rest).await?;
        stream.write_all(&vec![0; rest.as_slice().get_u16().into()]).await?;
    }
}

fn schedule(start: Instant) -> impl Iterator<Item = Instant> {
    (0..CALLS).map(move |index| start + STEP * index as u32)
}

fn millis_since(due: Instant) -> f64 {
    due.elapsed().as_secs_f64() * 1e3
}

const NAME: &str = "steady";
const CALL_BACK: &str = "call-back";
const PLAIN_PORT: u16 = 7;
const SMALL: u16 = 8;
const LARGE: u16 = 5000;
const CALLS: usize = 1500;
const STEP: Duration = Duration::from_millis(10);
/// The default deadline of a node's calls.
const DEADLINE: Duration = Duration::from_secs(10);
