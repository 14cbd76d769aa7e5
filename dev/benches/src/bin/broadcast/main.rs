//! Broadcast among whole nodes on the loopback, beside libp2p's gossipsub with signed messages.
//!
//! All nodes of a run are in this process, on one runtime with a thread for each core, and use TCP with
//! encryption. The bytes are those of the loopback interface, so run it in a network namespace of its own.
#![expect(clippy::print_stdout, reason = "the figures are the output")]

mod gossipsub;
mod ours;
mod run;

use std::{env, time::Duration};

use rumormill_benches::{Outcome, rounds::Rounds};
use run::{Figures, Load, System};

const USAGE: &str =
    "broadcast load NODES ORIGINS BYTES PER_SECOND | broadcast rate NODES ORIGINS BYTES";
const SYSTEMS: [System; 2] = [System::Rumormill, System::Gossipsub];
const ROUNDS: usize = 3;
/// The p99 up to which a rate counts as carried, in milliseconds.
const MAX_P99: f64 = 100.0;

fn main() -> Outcome {
    let args: Vec<String> = env::args().skip(1).collect();
    let (command, numbers) = args.split_first().ok_or(USAGE)?;
    let numbers: Result<Vec<usize>, _> = numbers.iter().map(|number| number.parse()).collect();
    let load = |nodes, origins, len, per_second, seconds| {
        let is_valid = nodes > 1 && (1..=nodes).contains(&origins) && len >= 8 && per_second > 0;
        let duration = Duration::from_secs(seconds);
        is_valid.then_some(Load { nodes, origins, len, per_second, duration }).ok_or(USAGE)
    };
    match (&**command, &*numbers.map_err(|_| USAGE)?) {
        ("load", &[nodes, origins, len, rate]) => compare(load(nodes, origins, len, rate, 4)?),
        ("rate", &[nodes, origins, len]) => compare_rates(load(nodes, origins, len, 250, 2)?),
        _ => Err(USAGE.into()),
    }
}

/// Prints the medians of some rounds, in which the systems take turns.
fn compare(load: Load) -> Outcome {
    let mut rounds = Rounds::default();
    for _ in 0..ROUNDS {
        for system in SYSTEMS {
            rounds.add(system, run::measure(system, load)?);
        }
    }
    println!("{load:?}\n{:<36}{:>11}{:>11}{:>8}", "", "rumormill", "gossipsub", "ratio");
    let row = |name: &str, figure: fn(&Figures) -> f64| {
        let [ours, theirs] = SYSTEMS.map(|system| rounds.median(system, figure));
        println!("{name:<36}{ours:>11.2}{theirs:>11.2}{:>8.3}", ours / theirs);
    };
    row("delivered, %", |figures| 100.0 * figures.delivered);
    row("p50, ms", |figures| figures.p50);
    row("p99, ms", |figures| figures.p99);
    row("CPU for each delivery, us", |figures| figures.cpu);
    row("bytes on the wire / bytes delivered", |figures| figures.wire);
    Ok(())
}

fn compare_rates(load: Load) -> Outcome {
    let (ours, theirs) = (highest_rate(SYSTEMS[0], load)?, highest_rate(SYSTEMS[1], load)?);
    println!("rumormill {ours}, gossipsub {theirs}, ratio {:.1}", ours as f64 / theirs as f64);
    Ok(())
}

/// Returns the highest rate at which all is delivered in time, to a fifth.
fn highest_rate(system: System, load: Load) -> Outcome<usize> {
    let carries = |per_second| -> Outcome<bool> {
        let Figures { delivered, p99, .. } = run::measure(system, Load { per_second, ..load })?;
        println!(
            "{system:?} at {per_second}: {:.1} % delivered, p99 {p99:.1} ms",
            100.0 * delivered
        );
        Ok(delivered >= 1.0 && p99 < MAX_P99)
    };
    let (mut low, mut high) = (0, load.per_second);
    while carries(high)? {
        (low, high) = (high, 4 * high);
    }
    for _ in 0..3 {
        let middle = (low.max(1) * high).isqrt();
        if carries(middle)? { low = middle } else { high = middle }
    }
    Ok(low)
}
