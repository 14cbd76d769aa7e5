//! Measures the latency of messages, from the time when they are due until a subscriber has them.

use rumormill_benches::{
    Outcome,
    report::{json, or_none, print_line},
    rounds::Rounds,
};

use crate::{
    load,
    options::Options,
    servers::Servers,
    workload::{Subscribers, Workload},
};

pub(crate) fn measure(servers: &Servers, options: &Options) -> Outcome {
    let mut samples = Rounds::default();
    for _ in 0..options.rounds {
        for &rival in &options.rivals {
            if let Some(server) = servers.addr(rival, WORKLOAD) {
                let latencies =
                    load::latencies(WORKLOAD, &server, options.span, RATE, load::WARM_UP)?;
                samples.add(rival, (latencies.permille(500), latencies.permille(990)));
            }
        }
    }
    if !options.is_json {
        print_line(&format!("{WORKLOAD} at {RATE}/s   {:>10}{:>10}", "p50 µs", "p99 µs"))?;
    }
    for &rival in &options.rivals {
        let p50 = samples.median(rival, |(p50, _)| *p50);
        let p99 = samples.median(rival, |(_, p99)| *p99);
        let name = rival.name();
        if options.is_json {
            let (p50, p99) = (json(p50), json(p99));
            print_line(&format!(
                "{{\"part\":\"latency\",\"rival\":\"{name}\",\"p50_us\":{p50},\"p99_us\":{p99}}}"
            ))?;
        } else {
            let shown = |figure| or_none(figure, |it| format!("{it:.0}"));
            print_line(&format!("{name:<24}{:>10}{:>10}", shown(p50), shown(p99)))?;
        }
    }
    Ok(())
}

const WORKLOAD: Workload = Workload::plain(1 << 10, Subscribers::Fanout(1));
/// Messages per second.
const RATE: u32 = 10_000;
