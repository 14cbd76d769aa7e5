//! The results of all rounds, as a table and as JSON.

use rumormill_benches::{
    Outcome,
    report::{self, decimal, grouped, json, print_line},
    rounds::Rounds,
};

use crate::{
    case::{Case, Rival, Transport, Work},
    run::Sample,
};

pub(crate) fn print_head() -> Outcome {
    report::print_head(
        "case | sender and receiver | result | MB/s | processor time for a message, ns | ÷ bare | ÷ our transport",
    )
}

/// Prints a line for each rival that has run.
pub(crate) fn print(case: Case, rounds: &Rounds<Rival, Sample>, is_json: bool) -> Outcome {
    let format = if is_json { as_json } else { as_row };
    let mut rivals = case.rivals().filter(|rival| rounds.samples(*rival).next().is_some());
    rivals.try_for_each(|rival| print_line(&format(case, rival, rounds)))
}

fn as_row(case: Case, rival: Rival, rounds: &Rounds<Rival, Sample>) -> String {
    let rate = rounds.median(rival, |sample| sample.rate);
    let lost = match case.transport {
        Transport::Udp => {
            format!(", {:.0} % lost", 100.0 * rounds.median(rival, |sample| sample.lost))
        }
        _ => String::new(),
    };
    let figures = match case.work {
        Work::Stream(size) => {
            format!("{} messages/s{lost} | {}", grouped(rate), grouped(rate * size as f64 / 1e6))
        }
        Work::Handshakes => format!("{} handshakes/s | -", grouped(rate)),
        _ => format!("{:.1} µs | -", 1e6 / rate),
    };
    // How many times as fast it is or, where the result is a time, how many times as long it takes.
    let relative = |baseline| {
        let ratio = rounds.ratio(rival, baseline, |sample| sample.rate);
        decimal(if case.work.is_timed() { 1.0 / ratio } else { ratio })
    };
    let name = rival_name(case, rival);
    let cpu = grouped(rounds.median(rival, |sample| sample.cpu));
    let to_bare = relative(case.first());
    let to_ours = if rival.is_endpoint() { relative(Rival::Ours) } else { "-".into() };
    format!("| {case} | {name} | {figures} | {cpu} | {to_bare} | {to_ours} |")
}

fn as_json(case: Case, rival: Rival, rounds: &Rounds<Rival, Sample>) -> String {
    let ratio = |baseline| json(rounds.ratio(rival, baseline, |sample| sample.rate));
    format!(
        "{{\"case\":\"{case}\",\"rival\":\"{}\",\"per_second\":{:.1},\"bytes\":{},\
         \"cpu_ns\":{:.1},\"lost\":{:.4},\"rate_vs_bare\":{},\"rate_vs_buffered\":{},\
         \"rate_vs_ours\":{},\"rounds\":{}}}",
        rival.name(),
        rounds.median(rival, |sample| sample.rate),
        case.size(),
        rounds.median(rival, |sample| sample.cpu),
        rounds.median(rival, |sample| sample.lost),
        ratio(Rival::Bare),
        ratio(Rival::Buffered),
        ratio(Rival::Ours),
        rounds.samples(rival).count(),
    )
}

/// Returns the name of a rival, which depends on the case.
fn rival_name(case: Case, rival: Rival) -> &'static str {
    match (rival, case.transport, case.work) {
        (Rival::Ours, ..) => "rumormill, transport",
        (Rival::Buffered, ..) => "tokio, buffered by hand",
        (Rival::Endpoint, ..) => "rumormill, endpoint",
        (Rival::Signed, ..) => "rumormill, signed",
        (Rival::Single, ..) => "rumormill, each signed",
        (Rival::Bare, Transport::Udp, _) => "a call per datagram",
        (Rival::Bare, Transport::Tls, _) => "bare tokio-rustls",
        (Rival::Bare, Transport::Quic, _) => "bare quinn",
        (Rival::Bare, Transport::Ws, _) => "tokio-tungstenite",
        (Rival::Bare, Transport::Wt, _) => "wtransport",
        (Rival::Bare, _, Work::Stream(_)) => "raw, large writes",
        (Rival::Bare, ..) => "bare tokio",
    }
}
