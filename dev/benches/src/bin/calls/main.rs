//! What programs do with a `Node`, between two processes on tokio's default runtime: calls, single
//! messages and streams, each beside a peer in interleaved rounds.
//!
//! `calls [--quick] [ROW [RIVAL]]` runs the rows whose names contain `ROW`, and for a profile only one
//! of their rivals. The feature `tonic` adds that peer.
#![expect(clippy::print_stdout, reason = "it prints its results")]

mod bare;
#[cfg(feature = "tonic")]
mod grpc;
mod load;
mod ours;

use std::{env, time::Duration};

use bytes::Bytes;
use futures_util::future::BoxFuture;
use rumormill_benches::{Outcome, options::is_quick, process::Process, rounds::Rounds};
use tokio::io::{AsyncReadExt, stdin};

use crate::{
    load::{latency, rate},
    ours::Client,
};

/// A name, and what measures one round of it.
type Rival<'a> = (&'static str, Box<dyn Fn() -> BoxFuture<'a, Outcome<f64>> + Send + Sync + 'a>);

struct Options {
    only: String,
    rival: Option<String>,
    rounds: usize,
    time: Duration,
}

#[tokio::main]
async fn main() -> Outcome {
    let args: Vec<String> = env::args().skip(1).collect();
    if args == ["--serve"] {
        return serve().await;
    }
    let (rounds, millis) = if is_quick(&args) { (1, 20) } else { (11, 400) };
    let mut names = args.into_iter().filter(|arg| arg != "--quick");
    let (only, rival) = (names.next().unwrap_or_default(), names.next());
    let mut server = Process::start(&["--serve"])?;
    let line = server.line()?;
    if line.is_empty() {
        return Err("the server has not started".into());
    }
    let addrs = line.split(' ').map(String::from).collect();
    // A service works in tasks. The thread of `main` is none of the workers.
    tokio::spawn(run(Options { only, rival, rounds, time: Duration::from_millis(millis) }, addrs))
        .await?
}

/// Prints the addresses of all servers, and runs them until the standard input ends.
async fn serve() -> Outcome {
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

async fn run(options: Options, addrs: Vec<String>) -> Outcome {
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
    let rivals = [
        rival("to a member", move || rate(time, client, body, Client::call)),
        rival("to a service", move || rate(time, client, body, Client::call_service)),
    ];
    compare(&options, "balanced calls/s, 64 B", &rivals).await?;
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
async fn compare(options: &Options, name: &str, rivals: &[Rival<'_>]) -> Outcome {
    if !name.contains(&options.only) {
        return Ok(());
    }
    let rivals: Vec<_> = rivals
        .iter()
        .filter(|it| options.rival.as_ref().is_none_or(|rival| rival == it.0))
        .collect();
    let mut rounds = Rounds::default();
    for _ in 0..options.rounds {
        for (rival, round) in &rivals {
            rounds.add(*rival, round().await?);
        }
    }
    for (rival, _) in &rivals {
        let median = rounds.median(rival, |figure| *figure);
        let ratio = rounds.ratio(rival, rivals[0].0, |figure| *figure);
        println!("{name:<29} {rival:<16} {median:>10.0} {ratio:>6.2}");
    }
    Ok(())
}
