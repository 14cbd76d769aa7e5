//! The tables of calls and streams beside their fastest peers.

use bytes::Bytes;
use rumormill_benches::{
    Outcome,
    report::{print_head, print_row, two_digits},
    rounds::Rounds,
};

#[cfg(feature = "tonic")]
use crate::grpc;
#[cfg(feature = "tarpc")]
use crate::tarpc_peer;
use crate::{
    bare, bare_quinn,
    baseline::Baseline,
    load::rate,
    options::Options,
    ours::Client,
    rivals::{measure, rival},
    servers::{Round, Servers},
};

/// The name of a row, and the figures of each rival in each round.
type Row = (&'static str, Rounds<&'static str, Round>);

/// The title of a table, and the figure that it shows.
type Figure = (&'static str, fn(&Round) -> f64);

pub(crate) async fn print_tables(options: Options, servers: Servers) -> Outcome {
    let tcp = &Client::join(&servers.tcp, &servers.secret).await?;
    let quic = &Client::join(&servers.quic, &servers.secret).await?;
    let rows = measure_calls(&options, &servers, tcp, quic).await?;
    print_calls(&rows, RATE, TCP, &[TARPC, TARPC_TLS, TONIC])?;
    print_calls(&rows, CPU, TCP, &[TARPC, TARPC_TLS, TONIC])?;
    print_calls(&rows, RATE, QUIC, &[QUINN])?;
    if options.baseline.is_some() {
        for figure in [RATE, CPU] {
            print_calls(&rows, figure, TCP, &[BASELINE_TCP])?;
            print_calls(&rows, figure, QUIC, &[BASELINE_QUIC])?;
        }
    }

    print_services(&rows)?;
    print_streams(&options, &servers, tcp, quic).await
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
    #[cfg(feature = "tonic")]
    let tonic = &grpc::Client::connect(&servers.grpc).await?;
    let quinn = &bare_quinn::Client::connect(&servers.quinn).await?;
    let baseline = options.baseline.as_deref().map(Baseline::start).transpose()?;
    let mut rows = Vec::new();
    for (name, callers, len) in LOADS {
        let body = &Bytes::from(vec![7; len]);
        let mut rivals = vec![
            #[cfg(feature = "tarpc")]
            rival(TARPC, move || {
                servers.round(rate(time, callers, tarpc, body, tarpc_peer::Client::call))
            }),
            rival(TCP, move || servers.round(rate(time, callers, tcp, body, Client::call))),
            #[cfg(feature = "tarpc")]
            rival(TARPC_TLS, move || {
                servers.round(rate(time, callers, tarpc_tls, body, tarpc_peer::Client::call))
            }),
            #[cfg(feature = "tonic")]
            rival(TONIC, move || {
                servers.round(rate(time, callers, tonic, body, grpc::Client::call))
            }),
            rival(QUINN, move || {
                servers.round(rate(time, callers, quinn, body, bare_quinn::Client::call))
            }),
            rival(QUIC, move || servers.round(rate(time, callers, quic, body, Client::call))),
        ];
        if name == MANY_SMALL {
            rivals.push(rival(SERVICE, move || {
                servers.round(rate(time, callers, tcp, body, Client::call_service))
            }));
        }
        if let Some(baseline) = &baseline {
            rivals.push(rival(BASELINE_QUIC, move || baseline.round(QUIC, time, callers, len)));
            rivals.push(rival(BASELINE_TCP, move || baseline.round(TCP, time, callers, len)));
        }
        rows.extend(measure(options, name, &rivals).await?.map(|rounds| (name, rounds)));
    }
    Ok(rows)
}

/// Prints the medians of a transport and of `peers`, and the medians of the ratios in each round.
fn print_calls(
    rows: &[Row],
    (title, figure): Figure,
    transport: &'static str,
    peers: &[&'static str],
) -> Outcome {
    let mut columns = format!("{title} over {transport} | rumormill");
    for peer in peers {
        columns += &format!(" | {peer} | ÷ {peer}");
    }
    print_head(&columns)?;
    for (name, rounds) in rows {
        let median = |rival| two_digits(rounds.median(rival, figure));
        let mut cells = format!("{name} | {}", median(transport));
        for peer in peers {
            let ratio = rounds.ratio_cell(transport, peer, figure);
            cells += &format!(" | {} | {ratio}", median(peer));
        }
        print_row(&cells)?;
    }
    Ok(())
}

fn print_services(rows: &[Row]) -> Outcome {
    print_head("calls to a service over tcp | calls/s | ÷ calls to a member")?;
    for (name, rounds) in rows.iter().filter(|(name, _)| *name == MANY_SMALL) {
        let median = two_digits(rounds.median(SERVICE, |round| round.rate));
        let ratio = rounds.ratio_cell(SERVICE, TCP, |round| round.rate);
        print_row(&format!("{name} | {median} | {ratio}"))?;
    }
    Ok(())
}

async fn print_streams(
    options: &Options,
    servers: &Servers,
    tcp: &Client,
    quic: &Client,
) -> Outcome {
    let time = options.time;
    let tls = &servers.tls;
    let rivals = [
        rival(RUSTLS, move || bare::tls_stream(tls, time)),
        rival(TCP, move || tcp.clone().stream(time)),
        rival(QUIC, move || quic.clone().stream(time)),
    ];
    let Some(rounds) = measure(options, "a stream", &rivals).await? else { return Ok(()) };
    print_head(&format!("a stream over | MB/s | ÷ {RUSTLS}"))?;
    for name in [TCP, QUIC, RUSTLS] {
        let median = two_digits(rounds.median(name, |figure| *figure));
        let ratio = rounds.ratio_cell(name, RUSTLS, |figure| *figure);
        print_row(&format!("{name} | {median} | {ratio}"))?;
    }
    Ok(())
}

/// The name of each row of calls, its callers, and the length of its requests and replies.
const LOADS: [(&str, usize, usize); 5] = [
    ("1 caller, 64 B", 1, 64),
    ("8 callers, 1 KiB", 8, 1 << 10),
    (MANY_SMALL, 64, 64),
    ("64 callers, 16 KiB", 64, 16 << 10),
    ("4 callers, 1 MB", 4, 1_000_000),
];
/// The row in which a service is called, too.
const MANY_SMALL: &str = "64 callers, 64 B";

const RATE: Figure = ("calls/s", |round| round.rate);
const CPU: Figure = ("CPU µs for a call", |round| round.cpu);

const TCP: &str = "tcp";
const QUIC: &str = "quic";
const SERVICE: &str = "service";
const RUSTLS: &str = "tokio-rustls";
const TARPC: &str = "tarpc";
const TARPC_TLS: &str = "tarpc with TLS";
const TONIC: &str = "tonic";
const QUINN: &str = "bare quinn";
const BASELINE_TCP: &str = "baseline over tcp";
const BASELINE_QUIC: &str = "baseline over quic";
