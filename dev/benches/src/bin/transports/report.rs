//! The results of all rounds, as a table and as JSON.

use rumormill_benches::{
    Outcome,
    report::{self, json, print_line, two_digits},
    rounds::Rounds,
};

use crate::{
    case::{Case, Payloads, Rival, Transport, Work},
    rivals::endpoint::MAX_GATHERED,
    run::Sample,
};

pub(crate) fn print_head() -> Outcome {
    report::print_head(
        "case | sender and receiver | per second | lost, % | ÷ bare | ÷ our transport | CPU time, µs",
    )
}

/// Prints a line for each rival that has run.
pub(crate) fn print(case: Case, rounds: &Rounds<Rival, Sample>, is_json: bool) -> Outcome {
    let format = if is_json { as_json } else { as_row };
    let mut rivals = case.rivals().filter(|rival| rounds.samples(*rival).next().is_some());
    rivals.try_for_each(|rival| print_line(&format(case, rival, rounds)))
}

fn as_row(case: Case, rival: Rival, rounds: &Rounds<Rival, Sample>) -> String {
    let name = rival_name(case, rival);
    let rate = two_digits(rounds.median(rival, |sample| sample.rate));
    let lost = two_digits(100.0 * rounds.median(rival, |sample| sample.lost));
    let relative = |baseline| rounds.ratio_cell(rival, baseline, |sample| sample.rate);
    let to_bare = relative(case.first());
    let to_ours = if rival.is_endpoint() { relative(Rival::Ours) } else { "-".into() };
    let cpu = two_digits(rounds.median(rival, |sample| sample.cpu) / 1000.0);
    format!("| {case} | {name} | {rate} | {lost} | {to_bare} | {to_ours} | {cpu} |")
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
    let has_batches = case.payloads == Payloads::Own && case.size() <= MAX_GATHERED;
    match (rival, case.transport, case.work) {
        (Rival::Ours, ..) => "rumormill, transport",
        (Rival::Buffered, ..) => "tokio, buffered by hand",
        (Rival::SendTo, ..) => "rumormill, endpoint with `send_to`",
        (Rival::Endpoint, ..) if has_batches => "rumormill, endpoint with batches",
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
