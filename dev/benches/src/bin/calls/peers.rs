//! The table of calls and streams beside their fastest peers, in Markdown.

use bytes::Bytes;
use rumormill_benches::{
    Outcome,
    report::{grouped, or_none},
};

use crate::{
    Servers, bare,
    load::rate,
    ours::Client,
    rivals::{Options, Rival, measure, rival},
};

/// The name of each row of calls, its callers, and the length of its requests and replies.
const LOADS: [(&str, usize, usize); 5] = [
    ("1 caller, 64 B", 1, 64),
    ("8 callers, 1 KiB", 8, 1 << 10),
    ("64 callers, 64 B", 64, 64),
    ("64 callers, 16 KiB", 64, 16 << 10),
    ("4 callers, 1 MB", 4, 1_000_000),
];

pub(crate) async fn print_table(options: Options, servers: Servers) -> Outcome {
    let time = options.time;
    let tcp = &Client::join(&servers.tcp).await?;
    let quic = &Client::join(&servers.quic).await?;
    #[cfg(feature = "tarpc")]
    let tarpc = &crate::tarpc_peer::Client::connect(&servers.tarpc).await?;
    println!("| load | rumormill over tcp | peer | ÷ peer | quic ÷ tcp |");
    println!("|---|---|---|---|---|");
    for (name, callers, len) in LOADS {
        let body = &Bytes::from(vec![7; len]);
        let rivals = [
            #[cfg(feature = "tarpc")]
            rival("tarpc", move || {
                rate(time, callers, tarpc, body, crate::tarpc_peer::Client::call)
            }),
            rival("tcp", move || rate(time, callers, tcp, body, Client::call)),
            rival("quic", move || rate(time, callers, quic, body, Client::call)),
        ];
        print_row(&options, name, "calls/s", "tarpc", &rivals).await?;
    }
    let tls = &servers.tls;
    let rivals = [
        rival("tokio-rustls", move || bare::tls_stream(tls, time)),
        rival("tcp", move || tcp.clone().stream(time)),
        rival("quic", move || quic.clone().stream(time)),
    ];
    print_row(&options, "a stream", "MB/s", "tokio-rustls", &rivals).await?;
    let body = &Bytes::from(vec![7; 64]);
    let rivals = [
        rival("to a member", move || rate(time, 64, tcp, body, Client::call)),
        rival("tcp", move || rate(time, 64, tcp, body, Client::call_service)),
    ];
    print_row(&options, "calls to a service, 64 callers, 64 B", "calls/s", "to a member", &rivals)
        .await
}

/// Prints the medians of the rivals `tcp` and `peer`, and the medians of the ratios in each round.
async fn print_row(
    options: &Options,
    name: &str,
    unit: &str,
    peer: &'static str,
    rivals: &[Rival<'_>],
) -> Outcome {
    let Some(rounds) = measure(options, name, rivals).await? else { return Ok(()) };
    let median = |rival| or_none(rounds.median(rival, |figure| *figure), grouped);
    let ratio = |rival, baseline| {
        or_none(rounds.ratio(rival, baseline, |figure| *figure), |ratio| format!("{ratio:.2}"))
    };
    println!(
        "| {name} | {} {unit} | {peer}: {} | {} | {} |",
        median("tcp"),
        median(peer),
        ratio("tcp", peer),
        ratio("quic", "tcp"),
    );
    Ok(())
}
