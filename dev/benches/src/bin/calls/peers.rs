//! The tables of calls and streams beside their fastest peers.

use bytes::Bytes;
use rumormill_benches::{
    Outcome,
    report::{decimal, grouped, print_head, print_row},
    rounds::Rounds,
};

#[cfg(feature = "tarpc")]
use crate::tarpc_peer;
use crate::{
    bare, bare_quinn,
    baseline::Baseline,
    load::rate,
    options::Options,
    ours::Client,
    rivals::{Rival, measure, rival},
    servers::Servers,
};

/// The name of a row, and the figure of each rival in each round.
type Row = (&'static str, Rounds<&'static str, f64>);

pub(crate) async fn print_tables(options: Options, servers: Servers) -> Outcome {
    let tcp = &Client::join(&servers.tcp, &servers.secret).await?;
    let quic = &Client::join(&servers.quic, &servers.secret).await?;
    let rows = measure_calls(&options, &servers, tcp, quic).await?;
    print_calls(&rows, TCP, &[TARPC, TARPC_TLS])?;
    print_calls(&rows, QUIC, &[QUINN])?;
    if options.baseline.is_some() {
        print_calls(&rows, TCP, &[BASELINE_TCP])?;
        print_calls(&rows, QUIC, &[BASELINE_QUIC])?;
    }

    let time = options.time;
    print_head("other loads | rumormill | peer | ÷ peer")?;
    let tls = &servers.tls;
    let rivals = [
        rival("tokio-rustls", move || bare::tls_stream(tls, time)),
        rival(TCP, move || tcp.clone().stream(time)),
        rival(QUIC, move || quic.clone().stream(time)),
    ];
    print_other(&options, "MB/s of a stream", &rivals).await?;
    let body = &Bytes::from(vec![7; 64]);
    let rivals = [
        rival("to a member", move || rate(time, 64, tcp, body, Client::call)),
        rival(TCP, move || rate(time, 64, tcp, body, Client::call_service)),
    ];
    print_other(&options, "calls/s to a service, 64 callers, 64 B", &rivals).await
}

async fn measure_calls(
    options: &Options,
    servers: &Servers,
    tcp: &Client,
    quic: &Client,
) -> Outcome<Vec<Row>> {
    let time = options.time;
    #[cfg(feature = "tarpc")]
    let tarpc = &tarpc_peer::Client::new(bare::connect(&servers.tarpc).await?);
    #[cfg(feature = "tarpc")]
    let tarpc_tls = &tarpc_peer::Client::new(bare::connect_tls(&servers.tarpc_tls).await?);
    let quinn = &bare_quinn::Client::connect(&servers.quinn).await?;
    let baseline = options.baseline.as_deref().map(Baseline::start).transpose()?;
    let mut rows = Vec::new();
    for (name, callers, len) in LOADS {
        let body = &Bytes::from(vec![7; len]);
        let mut rivals = vec![
            #[cfg(feature = "tarpc")]
            rival(TARPC, move || rate(time, callers, tarpc, body, tarpc_peer::Client::call)),
            rival(TCP, move || rate(time, callers, tcp, body, Client::call)),
            #[cfg(feature = "tarpc")]
            rival(TARPC_TLS, move || {
                rate(time, callers, tarpc_tls, body, tarpc_peer::Client::call)
            }),
            rival(QUINN, move || rate(time, callers, quinn, body, bare_quinn::Client::call)),
            rival(QUIC, move || rate(time, callers, quic, body, Client::call)),
        ];
        if let Some(baseline) = &baseline {
            rivals.push(rival(BASELINE_QUIC, move || baseline.rate(QUIC, time, callers, len)));
            rivals.push(rival(BASELINE_TCP, move || baseline.rate(TCP, time, callers, len)));
        }
        rows.extend(measure(options, name, &rivals).await?.map(|rounds| (name, rounds)));
    }
    Ok(rows)
}

/// Prints the medians of a transport and of `peers`, and the medians of the ratios in each round.
fn print_calls(rows: &[Row], transport: &'static str, peers: &[&'static str]) -> Outcome {
    let mut columns = format!("calls/s over {transport} | rumormill");
    for peer in peers {
        columns += &format!(" | {peer} | ÷ {peer}");
    }
    print_head(&columns)?;
    for (name, rounds) in rows {
        let median = |rival| grouped(rounds.median(rival, |figure| *figure));
        let mut cells = format!("{name} | {}", median(transport));
        for peer in peers {
            let ratio = decimal(rounds.ratio(transport, peer, |figure| *figure));
            cells += &format!(" | {} | {ratio}", median(peer));
        }
        print_row(&cells)?;
    }
    Ok(())
}

/// Measures a load, and prints a row for each transport. The first rival is their peer.
async fn print_other(options: &Options, name: &str, rivals: &[Rival<'_>]) -> Outcome {
    let Some(rounds) = measure(options, name, rivals).await? else { return Ok(()) };
    let median = |rival| grouped(rounds.median(rival, |figure| *figure));
    let peer = rivals[0].0;
    for (transport, _) in &rivals[1..] {
        let ratio = decimal(rounds.ratio(transport, peer, |figure| *figure));
        let medians = format!("{} | {peer}: {}", median(transport), median(peer));
        print_row(&format!("{name}, over {transport} | {medians} | {ratio}"))?;
    }
    Ok(())
}

/// The name of each row of calls, its callers, and the length of its requests and replies.
const LOADS: [(&str, usize, usize); 5] = [
    ("1 caller, 64 B", 1, 64),
    ("8 callers, 1 KiB", 8, 1 << 10),
    ("64 callers, 64 B", 64, 64),
    ("64 callers, 16 KiB", 64, 16 << 10),
    ("4 callers, 1 MB", 4, 1_000_000),
];

const TCP: &str = "tcp";
const QUIC: &str = "quic";
const TARPC: &str = "tarpc";
const TARPC_TLS: &str = "tarpc with TLS";
const QUINN: &str = "bare quinn";
const BASELINE_TCP: &str = "baseline over tcp";
const BASELINE_QUIC: &str = "baseline over quic";
