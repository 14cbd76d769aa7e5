//! What programs do with a `Node`, between two processes on tokio's default runtime: calls, single
//! messages and streams, each beside a peer in interleaved rounds.

mod options;
mod rivals;

mod baseline;
mod peers;

mod load;
mod servers;

mod bare;
mod bare_quinn;
#[cfg(feature = "tonic")]
mod grpc;
mod ours;
#[cfg(feature = "tarpc")]
mod tarpc_peer;

use std::process::ExitCode;

use bytes::Bytes;
use rumormill_benches::{
    Outcome,
    report::{decimal, grouped, print_head, print_line, print_row},
    run_program,
};
use tokio::runtime::Builder;

use crate::{
    baseline::FOLLOW,
    load::{latency, rate},
    options::{Options, USAGE},
    ours::Client,
    rivals::{Rival, measure, rival},
    servers::{SERVE, Servers},
};

fn main() -> ExitCode {
    run_program(|args| {
        let (role, args) = match args {
            [first, ..] if first == "--help" || first == "-h" => return print_line(&USAGE),
            [first, rest @ ..] if first == SERVE || first == FOLLOW => (Some(&first[..]), rest),
            all => (None, all),
        };
        let options = Options::parse(args)?;
        let mut builder = Builder::new_multi_thread();
        if let Some(threads) = options.threads {
            builder.worker_threads(threads);
        }
        let runtime = builder.enable_all().build()?;
        let _entered = runtime.enter();
        // A service works in tasks. The thread of `main` is none of the workers.
        let task = match role {
            Some(SERVE) => runtime.spawn(servers::serve()),
            Some(_) => return baseline::follow(&runtime),
            None if options.is_peers => {
                runtime.spawn(peers::print_tables(options, Servers::start()?))
            }
            None => runtime.spawn(run(options, Servers::start()?)),
        };
        runtime.block_on(task)?
    })
}

async fn run(options: Options, servers: Servers) -> Outcome {
    let client = &Client::join(&servers.tcp, &servers.secret).await?;
    print_head("figure | variant | median | ÷ the first variant")?;
    let time = options.time;
    let echo = &servers.echo;
    for (name, len) in
        [("calls/s, 64 callers, 64 B", 64), ("calls/s, 64 callers, 16 KiB", 16 << 10)]
    {
        let body = &Bytes::from(vec![7; len]);
        let rivals = [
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
    let rivals = [
        rival("alone", move || client.clone().stream(time)),
        rival("beside 20 calls/s", move || client.stream_beside_calls(time)),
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

/// Runs the rivals in turns, and prints their medians, and the medians of their ratios to the first.
async fn compare(options: &Options, name: &str, rivals: &[Rival<'_>]) -> Outcome {
    let Some(rounds) = measure(options, name, rivals).await? else { return Ok(()) };
    for (rival, _) in rivals {
        let median = rounds.median(rival, |figure| *figure);
        let ratio = rounds.ratio(rival, rivals[0].0, |figure| *figure);
        if !median.is_nan() {
            print_row(&format!("{name} | {rival} | {} | {}", grouped(median), decimal(ratio)))?;
        }
    }
    Ok(())
}
