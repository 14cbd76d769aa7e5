//! The results of all rounds, as text and as JSON.

use rumormill_benches::{
    Outcome,
    report::{grouped, json, or_none, print_line},
    rounds::Rounds,
};

use crate::{
    case::{Case, Rival, Transport, Work},
    run::Sample,
};

pub(crate) fn print_head() -> Outcome {
    print_line(&format!(
        "{:<40} {:>15} {:>12} {:>8} {:>12} {:>7} {:>7}",
        "case", "messages", "", "", "CPU each", "÷ bare", "÷ ours"
    ))
}

/// Prints a line for each rival that has run.
pub(crate) fn print(case: Case, rounds: &Rounds<Rival, Sample>, is_json: bool) -> Outcome {
    let format = if is_json { as_json } else { as_text };
    let mut rivals = case.rivals().filter(|rival| rounds.samples(*rival).next().is_some());
    rivals.try_for_each(|rival| print_line(&format(case, rival, rounds)))
}

fn as_text(case: Case, rival: Rival, rounds: &Rounds<Rival, Sample>) -> String {
    let rate = rounds.median(rival, |sample| sample.rate);
    let lost = match case.transport {
        Transport::Udp => {
            format!("{:.0}% lost", 100.0 * rounds.median(rival, |sample| sample.lost))
        }
        _ => String::new(),
    };
    let figures = match case.work {
        Work::Stream(size) => {
            format!("{:>12} /s {:>7.0} MB/s {lost:>8}", grouped(rate), rate * size as f64 / 1e6)
        }
        Work::Handshakes => format!("{:>12} /s {:>12} {:>8}", grouped(rate), "", ""),
        _ => format!("{:>12.1} µs {:>12} {:>8}", 1e6 / rate, "", ""),
    };
    // How many times as fast it is or, where the result is a time, how many times as long it takes.
    let relative = |baseline| {
        or_none(rounds.ratio(rival, baseline, |sample| sample.rate), |ratio| {
            format!("{:.2}", if case.work.is_timed() { 1.0 / ratio } else { ratio })
        })
    };
    let name = format!("{case} {}", rival_name(case, rival));
    let cpu = rounds.median(rival, |sample| sample.cpu);
    let to_bare = if rival == case.first() { "1".into() } else { relative(case.first()) };
    let to_ours = if rival.is_endpoint() { relative(Rival::Ours) } else { "-".into() };
    format!("{name:<40} {figures} {cpu:>9.0} ns {to_bare:>7} {to_ours:>7}")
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
        (Rival::Ours, ..) => "rumormill",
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
