//! Measures calls a second between two nodes over iroh, beside echoes over bare iroh.
//!
//! Both ends are in this process, on the loopback. `--quick` only shows that it works.

use std::{env, error::Error, time::Duration};

use iroh::{
    Endpoint,
    endpoint::{Connection, RecvStream, SendStream, presets},
};
use rumormill::{Node, NodeId, Protocol, Secret};
use tokio::{
    task::JoinSet,
    time::{Instant, timeout},
};
use transport_iroh as _;

type Result<T> = std::result::Result<T, Box<dyn Error + Send + Sync>>;

#[tokio::main]
async fn main() -> Result<()> {
    let is_quick = env::args().any(|arg| arg == "--quick");
    let round = if is_quick { ROUND / 50 } else { ROUND };
    timeout(RUN_TIMEOUT, run(round)).await?
}

async fn run(round: Duration) -> Result<()> {
    let secret = Secret::generate();
    let builder = || Node::builder("calls", secret.clone()).listen("iroh://127.0.0.1:0");
    let echo = Protocol::bytes(PROTOCOL, (), async |(), _caller, request| Ok(request));
    let server = builder().serve(echo).start().await?;
    let client = builder().join_all(server.addresses()).start().await?;
    client.synced().await;

    let bare_server = bind().await?;
    let bare_client = bind().await?;
    let _serving = JoinSet::from_iter([serve(bare_server.clone())]);
    let quic = bare_client.connect(bare_server.addr(), PROTOCOL.as_bytes()).await?;

    let systems = [
        System::Node { from: client, to: server.id() },
        System::NewStreams(quic.clone()),
        System::KeptStreams(quic),
    ];
    println!("| callers | calls/s | iroh, new streams | ÷ that | iroh, kept streams | ÷ that |");
    println!("|---|---|---|---|---|---|");
    for callers in [1, 64] {
        let [node, new, kept] = medians(&systems, callers, round).await?;
        let to_new = node / new;
        let to_kept = node / kept;
        println!("| {callers} | {node:.0} | {new:.0} | {to_new:.2} | {kept:.0} | {to_kept:.2} |");
    }
    bare_client.close().await;
    bare_server.close().await;
    Ok(())
}

/// The systems take turns, so that other load on the machine affects them alike.
async fn medians(systems: &[System; 3], callers: usize, round: Duration) -> Result<[f64; 3]> {
    let mut rates = [const { Vec::new() }; 3];
    for _ in 0..ROUNDS {
        for (system, rates) in systems.iter().zip(&mut rates) {
            rates.push(system.rate(callers, round).await?);
        }
    }
    Ok(rates.map(|mut rates| {
        rates.sort_by(f64::total_cmp);
        rates[ROUNDS / 2]
    }))
}

#[derive(Clone)]
enum System {
    Node {
        from: Node,
        to: NodeId,
    },
    /// A stream for each call.
    NewStreams(Connection),
    /// A stream for each caller.
    KeptStreams(Connection),
}

impl System {
    async fn rate(&self, callers: usize, round: Duration) -> Result<f64> {
        let start = Instant::now();
        let tasks =
            JoinSet::from_iter((0..callers).map(|_| self.clone().call_until(start + round)));
        let calls: u32 = tasks.join_all().await.into_iter().sum::<Result<_>>()?;
        Ok(f64::from(calls) / start.elapsed().as_secs_f64())
    }

    async fn call_until(self, end: Instant) -> Result<u32> {
        let mut kept = None;
        let mut calls = 0;
        while Instant::now() < end {
            self.call(&mut kept).await?;
            calls += 1;
        }
        Ok(calls)
    }

    async fn call(&self, kept: &mut Option<(SendStream, RecvStream)>) -> Result<()> {
        match self {
            Self::Node { from, to } => check(&from.call_bytes(*to, PROTOCOL, REQUEST).await?),
            Self::NewStreams(quic) => {
                let (mut send, mut recv) = quic.open_bi().await?;
                send.write_all(&REQUEST).await?;
                send.finish()?;
                check(&recv.read_to_end(REQUEST.len()).await?)
            }
            Self::KeptStreams(quic) => {
                let (send, recv) = match kept {
                    Some(stream) => stream,
                    None => kept.insert(quic.open_bi().await?),
                };
                let mut reply = [0; REQUEST.len()];
                send.write_all(&REQUEST).await?;
                recv.read_exact(&mut reply).await?;
                check(&reply)
            }
        }
    }
}

fn check(reply: &[u8]) -> Result<()> {
    if reply == REQUEST { Ok(()) } else { Err("the reply differs from the request".into()) }
}

async fn bind() -> Result<Endpoint> {
    let builder = Endpoint::builder(presets::Minimal).alpns(vec![PROTOCOL.into()]);
    Ok(builder.clear_ip_transports().bind_addr("127.0.0.1:0")?.bind().await?)
}

/// Echoes the streams of one connection, whose number QUIC limits.
async fn serve(endpoint: Endpoint) -> Result<()> {
    let quic = endpoint.accept().await.ok_or("the endpoint is closed")?.await?;
    let mut echoes = JoinSet::new();
    loop {
        let (send, recv) = quic.accept_bi().await?;
        echoes.spawn(echo(send, recv));
        while echoes.try_join_next().is_some() {}
    }
}

async fn echo(mut send: SendStream, mut recv: RecvStream) -> Result<()> {
    let mut request = [0; REQUEST.len()];
    while let Some(len) = recv.read(&mut request).await? {
        send.write_all(&request[..len]).await?;
    }
    Ok(send.finish()?)
}

const PROTOCOL: &str = "echo/1";
const REQUEST: [u8; 64] = [7; 64];
const ROUNDS: usize = 7;
const ROUND: Duration = Duration::from_secs(1);
const RUN_TIMEOUT: Duration = Duration::from_secs(120);
