//! What programs do with a `Node`, between two processes on tokio's default runtime: calls, single
//! messages and streams, each beside a peer in interleaved rounds.
//!
//! `calls [--quick] [peers] [ROW [RIVAL]]` runs the rows whose names contain `ROW`, and for a profile only
//! one of their rivals. `peers` prints the table of typed calls over tcp and quic, and of a stream. The
//! features `tarpc` and `tonic` add those peers.
#![expect(clippy::print_stdout, reason = "it prints its results")]

mod bare;
#[cfg(feature = "tonic")]
mod grpc;
mod load;
mod ours;
mod peers;
mod rivals;
#[cfg(feature = "tarpc")]
mod tarpc_peer;

use std::{env, time::Duration};

use bytes::Bytes;
use rumormill_benches::{Outcome, options::is_quick, process::Process};
use tokio::io::{AsyncReadExt, stdin};

use crate::{
    load::{latency, rate},
    ours::Client,
    rivals::{Options, Rival, measure, rival},
};

/// The addresses of the servers in the other process.
struct Servers {
    tcp: String,
    quic: String,
    echo: String,
    tls: String,
    #[cfg(feature = "tonic")]
    grpc: String,
    #[cfg(feature = "tarpc")]
    tarpc: String,
}

#[tokio::main]
async fn main() -> Outcome {
    let args: Vec<String> = env::args().skip(1).collect();
    if args == ["--serve"] {
        return serve().await;
    }
    let (rounds, millis) = if is_quick(&args) { (1, 20) } else { (11, 300) };
    let mut names = args.into_iter().filter(|arg| arg != "--quick").peekable();
    let is_peers = names.next_if_eq("peers").is_some();
    let row = names.next().unwrap_or_default();
    let options = Options { row, rival: names.next(), rounds, time: Duration::from_millis(millis) };
    let mut server = Process::start(&["--serve"])?;
    let servers = Servers::read(&mut server)?;
    // A service works in tasks. The thread of `main` is none of the workers.
    if is_peers {
        tokio::spawn(peers::print_table(options, servers)).await?
    } else {
        tokio::spawn(run(options, servers)).await?
    }
}

/// Prints the address of each server in a line, and runs them until the standard input ends.
async fn serve() -> Outcome {
    let tcp = ours::serve("tcp://127.0.0.1:0").await?;
    let quic = ours::serve("quic://127.0.0.1:0").await?;
    println!("{}\n{}", tcp.addresses()[0], quic.addresses()[0]);
    println!("{}\n{}", bare::serve_echo().await?, bare::serve_tls().await?);
    #[cfg(feature = "tonic")]
    println!("{}", grpc::serve()?);
    #[cfg(feature = "tarpc")]
    println!("{}", tarpc_peer::serve().await?);
    stdin().read_to_end(&mut Vec::new()).await?;
    Ok(())
}

impl Servers {
    fn read(server: &mut Process) -> Outcome<Self> {
        let mut next = || -> Outcome<String> {
            let line = Some(server.line()?).filter(|line| !line.is_empty());
            Ok(line.ok_or("the server has not started")?)
        };
        Ok(Self {
            tcp: next()?,
            quic: next()?,
            echo: next()?,
            tls: next()?,
            #[cfg(feature = "tonic")]
            grpc: next()?,
            #[cfg(feature = "tarpc")]
            tarpc: next()?,
        })
    }
}

async fn run(options: Options, servers: Servers) -> Outcome {
    let client = &Client::join(&servers.tcp).await?;
    let time = options.time;
    let echo = &servers.echo;
    #[cfg(feature = "tonic")]
    let grpc = &grpc::Client::connect(&servers.grpc).await?;
    for (name, len) in
        [("calls/s, 64 callers, 64 B", 64), ("calls/s, 64 callers, 16 KiB", 16 << 10)]
    {
        let body = &Bytes::from(vec![7; len]);
        let rivals = [
            #[cfg(feature = "tonic")]
            rival("tonic", move || rate(time, 64, grpc, body, grpc::Client::call)),
            rival("request", move || rate(time, 64, client, body, Client::request)),
            rival("call", move || rate(time, 64, client, body, Client::call)),
        ];
        compare(&options, name, &rivals).await?;
    }
    let body = &Bytes::from(vec![7; 64]);
    let call = move |share| latency(time, share, move || client.clone().call(body.clone()));
    let request = move || client.clone().request(body.clone());
    let rivals = [
        rival("bare tokio", move || bare::round_trip(echo, time)),
        rival("request", move || latency(time, 0.5, request)),
        rival("call", move || call(0.5)),
    ];
    compare(&options, "p50 in µs, one caller", &rivals).await?;
    for (name, len) in
        [("messages/s, 64 B", 64), ("messages/s, 1 KiB", 1 << 10), ("messages/s, 64 KiB", 64 << 10)]
    {
        let rivals = [
            rival("batches", move || client.send_batches(len, time)),
            rival("one by one", move || client.send_singly(len, time)),
        ];
        compare(&options, name, &rivals).await?;
    }
    let beside = move || async move {
        let stream = tokio::spawn(client.clone().stream(time));
        let p99 = call(0.99).await?;
        stream.await?.map(|_| p99)
    };
    let rivals = [rival("idle", move || call(0.99)), rival("beside a stream", beside)];
    compare(&options, "p99 of a call in µs", &rivals).await
}

/// Runs the rivals in turns, and prints their medians, and the medians of their ratios to the first.
async fn compare(options: &Options, name: &str, rivals: &[Rival<'_>]) -> Outcome {
    let Some(rounds) = measure(options, name, rivals).await? else { return Ok(()) };
    for (rival, _) in rivals {
        let median = rounds.median(rival, |figure| *figure);
        let ratio = rounds.ratio(rival, rivals[0].0, |figure| *figure);
        if !median.is_nan() {
            println!("{name:<29} {rival:<16} {median:>10.0} {ratio:>6.2}");
        }
    }
    Ok(())
}
