//! One end of a link that `links.py` has made, with the defaults for a LAN and tokio's default runtime.
//!
//! `link serve SCHEMES BYTES_PER_SECOND` runs until it is killed. `link WORK SCHEMES BYTES_PER_SECOND` loads
//! that server. It prints an empty line when it begins, and then its figures. Further arguments are settings
//! of the node, as `KEY=VALUE`.
#![expect(clippy::print_stdout, reason = "it prints its results")]

mod steady_calls;

use std::{
    error::Error,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering::Relaxed},
    },
    thread,
    time::Duration,
};

use bytes::Bytes;
use rumormill::{Admission, Node, NodeId, Preset, Protocol, Stream, TopicEvent, gossip::Event};
use rumormill_transport_quic as _;
use rumormill_transport_webtransport as _;
use rumormill_transport_ws as _;
use tokio::{
    io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt},
    net::{TcpListener, TcpStream},
    runtime::Handle,
    time::{Instant, interval, sleep_until},
};

type Result<T> = std::result::Result<T, Box<dyn Error>>;

/// The bytes that were of use.
type Useful = Arc<AtomicUsize>;

#[tokio::main]
async fn main() -> Result<()> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let [work, schemes, rate, settings @ ..] = &arguments[..] else {
        return Err("links.py runs this".into());
    };
    let step = Duration::from_secs_f64(LEN as f64 / rate.parse::<f64>()?);
    // Like most nodes, the client listens on all interfaces, and so follows their addresses.
    let host = if work == "serve" { SERVER } else { "0.0.0.0" };
    let mut builder = Node::builder("links", Admission::Open).preset(Preset::Lan);
    for setting in settings {
        let (key, value) = setting.split_once('=').ok_or("a setting is KEY=VALUE")?;
        builder = builder.set(key, value);
    }
    let mut has_stream = false;
    for (scheme, port) in schemes.split('+').zip(7946..) {
        builder = builder.listen(format!("{scheme}://{host}:{port}"));
        // The address that a node joins at becomes its preferred route.
        let is_second_stream = scheme != "udp" && std::mem::replace(&mut has_stream, true);
        if host != SERVER && !is_second_stream {
            builder = builder.join(format!("{scheme}://{SERVER}:{port}"));
        }
    }
    let node = builder.start().await?;
    if host == SERVER {
        return serve(&node, step).await;
    }
    node.synced().await;
    let server = node.gossip().live_members().first().ok_or("no server")?.node;
    let mut events = node.gossip().events();
    println!();
    if work.contains("large-") || work.ends_with("two-way") {
        println!("{}", steady_calls::measure(&node, server, work).await?);
        return Ok(());
    }
    if work.ends_with("latency") {
        println!("{}", steady_calls::latency(&node, server, work).await?);
        return Ok(());
    }
    let figure = match work.as_str() {
        "outage" => last_late_message(&node, server, step).await?,
        "small" => small_call(&node, server).await?,
        work => share(&node, server, work, step).await?,
    };
    if std::iter::from_fn(|| events.try_recv().ok())
        .any(|event| matches!(event, Event::Failed { .. }))
    {
        return Err("the server was declared failed".into());
    }
    println!("{figure}");
    Ok(())
}

async fn serve(node: &Node, step: Duration) -> Result<()> {
    let protocols = node.protocols();
    for (name, len) in [("requests", 0), ("replies", LEN), ("small", 0)] {
        protocols.serve(Protocol::bytes(name, len, async |len, _, _| Ok(vec![0; len].into())))?;
    }
    protocols.serve(Protocol::bytes("handlers", (), async |(), _, _| {
        let start = Instant::now();
        // Parked, so that the caller and the link keep their share of the processors.
        while let Some(left) = HANDLER_TIME.checked_sub(start.elapsed()) {
            thread::park_timeout(left);
        }
        Ok(Bytes::new())
    }))?;
    protocols.serve(Protocol::streams("stream", (), |(), stream: Stream| write_all(stream)))?;
    for (name, step) in [("topic", step / 2), ("outage", step * 2)] {
        let topic = node.topic(name)?;
        protocols.serve(Protocol::bytes(name, (), move |(), _, _| {
            let topic = topic.clone();
            tokio::spawn(async move {
                let mut ticks = interval(step);
                while topic.publish(vec![0; LEN]).await.is_ok() {
                    ticks.tick().await;
                }
            });
            async { Ok(Bytes::new()) }
        }))?;
    }
    steady_calls::serve(node).await?;
    let listener = TcpListener::bind((SERVER, PLAIN_PORT)).await?;
    println!();
    loop {
        tokio::spawn(write_all(listener.accept().await?.0));
    }
}

/// Returns the share of the capacity that is of use, if that serves one message in each `step`.
async fn share(node: &Node, server: NodeId, work: &str, mut step: Duration) -> Result<f64> {
    let useful = Useful::default();
    let counted = useful.clone();
    match work {
        "plain" | "rival" => {
            if work == "rival" {
                tokio::spawn(read_all(node.open(server, "stream").await?, Useful::default()));
            }
            tokio::spawn(read_all(TcpStream::connect((SERVER, PLAIN_PORT)).await?, counted));
        }
        "stream" => _ = tokio::spawn(read_all(node.open(server, work).await?, counted)),
        "topic" => {
            let mut events = node.topic(work)?.subscribe();
            node.call_bytes(server, work, "").await?;
            tokio::spawn(async move {
                while let Some(TopicEvent::Message(_)) = events.recv().await {
                    counted.fetch_add(LEN, Relaxed);
                }
            });
        }
        _ => {
            if work == "handlers" {
                step = HANDLER_TIME / Handle::current().metrics().num_workers() as u32;
            }
            tokio::spawn(call_often(node.clone(), server, work.into(), step / 10, counted));
        }
    }
    sleep_until(Instant::now() + PHASE).await;
    useful.store(0, Relaxed);
    sleep_until(Instant::now() + PHASE).await;
    Ok(useful.load(Relaxed) as f64 / LEN as f64 * step.div_duration_f64(PHASE))
}

async fn call_often(node: Node, server: NodeId, name: String, step: Duration, useful: Useful) {
    let request = vec![0; if name == "requests" { LEN } else { 0 }];
    let mut ticks = interval(step);
    loop {
        ticks.tick().await;
        let call = node.call_bytes(server, &name, &request);
        let useful = useful.clone();
        tokio::spawn(async move { call.await.map(|_| useful.fetch_add(LEN, Relaxed)) });
    }
}

/// Returns the median seconds of a small call beside 64 callers of 60 kB.
async fn small_call(node: &Node, server: NodeId) -> Result<f64> {
    for node in vec![node.clone(); 64] {
        tokio::spawn(async move {
            while node.call_bytes(server, "requests", vec![0; 60_000]).await.is_ok() {}
        });
    }
    let mut times = Vec::new();
    for _ in 0..25 {
        sleep_until(Instant::now() + PHASE / 25).await;
        let start = Instant::now();
        node.call_bytes(server, "small", "").await?;
        times.push(start.elapsed());
    }
    times.sort();
    Ok(times[times.len() / 2].as_secs_f64())
}

/// Returns after how many seconds the last late message of a topic at half of the link has arrived.
async fn last_late_message(node: &Node, server: NodeId, step: Duration) -> Result<f64> {
    let mut events = node.topic("outage")?.subscribe();
    let start = Instant::now();
    node.call_bytes(server, "outage", "").await?;
    let mut due = start.elapsed() + Duration::from_millis(200);
    let mut last_late = Duration::ZERO;
    while due < 2 * PHASE {
        let Some(TopicEvent::Message(_)) = events.recv().await else { return Err("a gap".into()) };
        if start.elapsed() > due {
            last_late = start.elapsed();
        }
        due += step * 2;
    }
    Ok(last_late.as_secs_f64())
}

async fn write_all(mut to: impl AsyncWrite + Unpin) {
    let chunk = vec![0; 64 << 10];
    while to.write_all(&chunk).await.is_ok() {}
}

async fn read_all(mut from: impl AsyncRead + Unpin, useful: Useful) {
    let mut buffer = vec![0; 64 << 10];
    while let Ok(len @ 1..) = from.read(&mut buffer).await {
        useful.fetch_add(len, Relaxed);
    }
}

const SERVER: &str = "10.78.0.1";
const PLAIN_PORT: u16 = 9;
const LEN: usize = 16_000;
const HANDLER_TIME: Duration = Duration::from_millis(10);
/// How long a load warms up, and how long it is then measured.
const PHASE: Duration = Duration::from_secs(12);
