//! What programs do with a `Node`, between two processes on tokio's default runtime: calls, single
//! messages and streams, each beside a peer in interleaved rounds.
//!
//! `calls [--quick] [ROW [RIVAL]]` runs the rows whose names contain `ROW`, and for a profile only one
//! of their rivals. The feature `tonic` adds that peer.
#![expect(clippy::print_stdout, reason = "it prints its results")]

#[path = "calls/bare.rs"]
mod bare;
#[path = "../credentials.rs"]
mod credentials;
#[cfg(feature = "tonic")]
#[path = "calls/grpc.rs"]
mod grpc;
#[path = "calls/load.rs"]
mod load;
#[path = "calls/ours.rs"]
mod ours;

use std::{env, process::Stdio, time::Duration};

use bytes::Bytes;
use futures_util::future::BoxFuture;
use tokio::{
    io::{AsyncBufReadExt, AsyncReadExt, BufReader, stdin},
    process::Command,
};

use crate::{
    load::{latency, median, rate},
    ours::Client,
};

type Outcome<T> = Result<T, Box<dyn std::error::Error + Send + Sync>>;

/// A name, and what measures one round of it.
type Rival<'a> = (&'static str, Box<dyn Fn() -> BoxFuture<'a, Outcome<f64>> + Send + Sync + 'a>);

struct Options {
    only: String,
    rival: Option<String>,
    rounds: usize,
    time: Duration,
}

#[tokio::main]
async fn main() -> Outcome<()> {
    let args: Vec<String> = env::args().skip(1).collect();
    if args == ["--serve"] {
        return serve().await;
    }
    let (rounds, millis) =
        if args.iter().any(|arg| arg == "--quick") { (1, 20) } else { (11, 400) };
    let mut names = args.into_iter().filter(|arg| arg != "--quick");
    let (only, rival) = (names.next().unwrap_or_default(), names.next());
    let mut command = Command::new(env::current_exe()?);
    command.arg("--serve").stdin(Stdio::piped()).stdout(Stdio::piped()).kill_on_drop(true);
    let mut server = command.spawn()?;
    let mut lines = BufReader::new(server.stdout.take().ok_or("it is piped")?).lines();
    let line = lines.next_line().await?.ok_or("the server has not started")?;
    let addrs = line.split(' ').map(String::from).collect();
    // A service works in tasks. The thread of `main` is none of the workers.
    tokio::spawn(run(Options { only, rival, rounds, time: Duration::from_millis(millis) }, addrs))
        .await?
}

/// Prints the addresses of all servers, and runs them until the standard input ends.
async fn serve() -> Outcome<()> {
    let node = ours::serve().await?;
    #[cfg(feature = "tonic")]
    let grpc = grpc::serve()?.to_string();
    #[cfg(not(feature = "tonic"))]
    let grpc = "-";
    let (echo, tls) = (bare::serve_echo().await?, bare::serve_tls().await?);
    println!("{} {echo} {tls} {grpc}", node.addresses()[0]);
    stdin().read_to_end(&mut Vec::new()).await?;
    Ok(())
}

async fn run(options: Options, addrs: Vec<String>) -> Outcome<()> {
    let (client, time, addrs) = (&Client::join(&addrs[0]).await?, options.time, &addrs);
    #[cfg(feature = "tonic")]
    let grpc = &grpc::Client::connect(&addrs[3]).await?;
    for (name, len) in
        [("calls/s, 64 callers, 64 B", 64), ("calls/s, 64 callers, 16 KiB", 16 << 10)]
    {
        let body = &Bytes::from(vec![7; len]);
        let rivals = [
            #[cfg(feature = "tonic")]
            rival("tonic", move || rate(time, grpc, body, grpc::Client::call)),
            rival("request", move || rate(time, client, body, Client::request)),
            rival("call", move || rate(time, client, body, Client::call)),
        ];
        compare(&options, name, &rivals).await?;
    }
    let body = &Bytes::from(vec![7; 64]);
    let call = move |share| latency(time, share, move || client.clone().call(body.clone()));
    let request = move || client.clone().request(body.clone());
    let rivals = [
        rival("bare tokio", move || bare::round_trip(&addrs[1], time)),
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
    let rivals = [
        rival("tokio-rustls", move || bare::tls_stream(&addrs[2], time)),
        rival("stream", move || client.clone().stream(time)),
    ];
    compare(&options, "MB/s of a stream", &rivals).await?;
    let beside = move || async move {
        let stream = tokio::spawn(client.clone().stream(time));
        let p99 = call(0.99).await?;
        stream.await?.map(|_| p99)
    };
    let rivals = [rival("idle", move || call(0.99)), rival("beside a stream", beside)];
    compare(&options, "p99 of a call in µs", &rivals).await
}

fn rival<'a, F: Future<Output = Outcome<f64>> + Send + 'a>(
    name: &'static str,
    round: impl Fn() -> F + Send + Sync + 'a,
) -> Rival<'a> {
    (name, Box::new(move || Box::pin(round())))
}

/// Runs the rivals in turns, and prints their medians, and the medians of their ratios to the first.
async fn compare(options: &Options, name: &str, rivals: &[Rival<'_>]) -> Outcome<()> {
    if !name.contains(&options.only) {
        return Ok(());
    }
    let rivals: Vec<_> = rivals
        .iter()
        .filter(|it| options.rival.as_ref().is_none_or(|rival| rival == it.0))
        .collect();
    let mut figures = vec![Vec::new(); rivals.len()];
    for _ in 0..options.rounds {
        for ((_, round), figures) in rivals.iter().zip(&mut figures) {
            figures.push(round().await?);
        }
    }
    for ((rival, _), own) in rivals.iter().zip(&figures) {
        let ratio = median(own.iter().zip(&figures[0]).map(|(own, first)| own / first).collect());
        println!("{name:<29} {rival:<16} {:>10.0} {ratio:>6.2}", median(own.clone()));
    }
    Ok(())
}
