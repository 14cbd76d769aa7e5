//! Broadcast among whole nodes on the loopback: topics beside a NATS server, and rumors beside libp2p's
//! gossipsub with signed messages.
//!
//! All nodes or clients of a run are in this process, on one runtime with a thread for each core. Nodes use
//! TCP with encryption. The bytes are those of the loopback interface, so run it in a network namespace of
//! its own.
#![expect(clippy::print_stdout, reason = "the figures are the output")]

#[cfg(feature = "gossipsub")]
mod gossipsub;
mod nats;
mod ours;
mod run;
mod topics;

use std::{process::ExitCode, time::Duration};

use rumormill_benches::{
    Outcome, nats_server, process::allow_descriptors, rounds::Rounds, run_program,
};
use run::{Cluster, Figures, Load, System};

/// Ours, and its peer.
type Pair = [System; 2];

const USAGE: &str = "broadcast topics
broadcast [topics] load NODES ORIGINS BYTES PER_SECOND
broadcast [topics] rate NODES ORIGINS BYTES";
const RUMORS: Pair = [System::Rumors, System::Gossipsub];
const TOPICS: Pair = [System::Topics, System::Nats];
const ROUNDS: usize = 3;

fn main() -> ExitCode {
    run_program(|args| {
        allow_descriptors()?;
        match args {
            [first, rest @ ..] if first == nats_server::NATS => nats_server::become_nats(rest),
            [only] if only == "topics" => topics::print_table(),
            [first, rest @ ..] if first == "topics" => run_command(TOPICS, rest),
            _ => run_command(RUMORS, args),
        }
    })
}

fn run_command(pair: Pair, args: &[String]) -> Outcome {
    let (command, numbers) = args.split_first().ok_or(USAGE)?;
    let numbers: Result<Vec<usize>, _> = numbers.iter().map(|number| number.parse()).collect();
    match (&**command, &*numbers.map_err(|_| USAGE)?) {
        ("load", &[nodes, origins, len, rate]) => {
            compare(pair, load(nodes, origins, len, rate, 4)?)
        }
        ("rate", &[nodes, origins, len]) => compare_rates(pair, load(nodes, origins, len, 250, 2)?),
        _ => Err(USAGE.into()),
    }
}

fn load(
    nodes: usize,
    origins: usize,
    len: usize,
    per_second: usize,
    seconds: u64,
) -> Outcome<Load> {
    let is_valid = nodes > 1 && (1..=nodes).contains(&origins) && len >= 8 && per_second > 0;
    let duration = Duration::from_secs(seconds);
    Ok(is_valid.then_some(Load { nodes, origins, len, per_second, duration }).ok_or(USAGE)?)
}

/// Prints the medians of some rounds, in which the systems take turns.
fn compare(pair: Pair, load: Load) -> Outcome {
    let mut rounds = Rounds::default();
    for _ in 0..ROUNDS {
        for system in pair {
            rounds.add(system, Cluster::start(system, load)?.measure(load)?);
        }
    }
    let [ours, theirs] = pair.map(|system| format!("{system:?}"));
    println!("{load:?}\n{:<36}{ours:>11}{theirs:>11}{:>8}", "", "ratio");
    let row = |name: &str, figure: fn(&Figures) -> f64| {
        let [ours, theirs] = pair.map(|system| rounds.median(system, figure));
        println!("{name:<36}{ours:>11.2}{theirs:>11.2}{:>8.3}", ours / theirs);
    };
    row("delivered, %", |figures| 100.0 * figures.delivered);
    row("p50, ms", |figures| figures.p50);
    row("p99, ms", |figures| figures.p99);
    row("CPU for each delivery, us", |figures| figures.cpu);
    row("bytes on the wire / bytes delivered", |figures| figures.wire);
    row("packets for each delivery", |figures| figures.packets);
    Ok(())
}

fn compare_rates([ours, theirs]: Pair, load: Load) -> Outcome {
    let our_rate = highest_rate(ours, load)?;
    let their_rate = highest_rate(theirs, load)?;
    let ratio = our_rate as f64 / their_rate as f64;
    println!("{ours:?} {our_rate}, {theirs:?} {their_rate}, ratio {ratio:.2}");
    Ok(())
}

/// Returns the highest rate at which all is delivered in time: to a fifth, if the rate of `load` is carried.
fn highest_rate(system: System, load: Load) -> Outcome<usize> {
    let is_carried =
        |per_second| carries(&Cluster::start(system, load)?, system, Load { per_second, ..load });
    let (mut low, mut high) = (0, load.per_second);
    while is_carried(high)? {
        (low, high) = (high, 4 * high);
    }
    for _ in 0..3 {
        let middle = (low.max(1) * high).isqrt();
        if is_carried(middle)? { low = middle } else { high = middle }
    }
    Ok(low)
}

/// Whether a cluster delivers all of a load in time.
fn carries(cluster: &Cluster, system: System, load: Load) -> Outcome<bool> {
    let figures = cluster.measure(load)?;
    eprintln!(
        "{system:?} at {}: {:.1} % delivered, p50 {:.1} ms, p99 {:.1} ms",
        load.per_second,
        100.0 * figures.delivered,
        figures.p50,
        figures.p99
    );
    Ok(figures.is_carried())
}
