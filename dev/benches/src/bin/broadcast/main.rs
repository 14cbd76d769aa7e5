//! Broadcast among whole nodes on the loopback: topics beside a NATS server, and rumors beside libp2p's
//! gossipsub with signed messages.
//!
//! The nodes or clients run in child processes, on tokio's default runtime. Nodes use TCP with encryption.
//! The bytes are those of the loopback interface, so run it in a network namespace of its own.

mod load;
mod options;

mod burst;
mod search;
mod topics;

mod cluster;
mod host;
mod run;

#[cfg(feature = "gossipsub")]
mod gossipsub;
mod nats;
mod ours;

use std::process::ExitCode;

use rumormill_benches::{
    Outcome, nats_server,
    process::allow_descriptors,
    report::{decimal, print_head, print_line, print_row, two_digits},
    rounds::Rounds,
    run_program,
};

use crate::{
    cluster::{Cluster, Figure, P50, P99, PROCESSOR},
    load::Load,
    options::{Command, Options, USAGE},
    search::Search,
};

fn main() -> ExitCode {
    run_program(|args| {
        allow_descriptors()?;
        match args {
            [first, rest @ ..] if first == nats_server::NATS => nats_server::become_nats(rest),
            [first, rest @ ..] if first == host::HOST => host::run(rest),
            [first, ..] if first == "--help" || first == "-h" => print_line(&USAGE),
            _ => measure(&Options::parse(args)?),
        }
    })
}

fn measure(options: &Options) -> Outcome {
    match options.command {
        Command::Table => topics::print_tables(options),
        Command::Load(load) => compare(options, load),
        Command::Burst(load) => burst::print_table(options, load),
        Command::Rate(load) => compare_rates(options, load),
    }
}

/// Prints the medians of some rounds, in which the systems take turns.
fn compare(options: &Options, load: Load) -> Outcome {
    let mut rounds = Rounds::default();
    for _ in 0..options.rounds {
        for &system in &options.systems {
            let (mut cluster, _) = Cluster::start(system, load, options)?;
            rounds.add(system, cluster.measure(load)?);
        }
    }
    print_columns(options, &load.to_string())?;
    let ours = options.systems[0];
    for (name, figure) in FIGURES {
        let mut cells = format!("{name} | {}", decimal(rounds.median(ours, figure)));
        for &peer in &options.systems[1..] {
            let median = decimal(rounds.median(peer, figure));
            cells += &format!(" | {median} | {}", decimal(rounds.ratio(ours, peer, figure)));
        }
        print_row(&cells)?;
    }
    Ok(())
}

/// Prints the highest rate of each system. They take turns with the steps of their searches.
fn compare_rates(options: &Options, load: Load) -> Outcome {
    let mut searches: Vec<Search> = options.systems.iter().map(|_| Search::new(load)).collect();
    for _ in 0..options.rounds {
        for (&system, search) in options.systems.iter().zip(&mut searches) {
            let (cluster, _) = Cluster::start(system, load, options)?;
            search.run_round(cluster, options)?;
        }
    }
    print_columns(options, &load.publishers())?;
    let ours = searches[0].highest_rate();
    let mut cells = format!("{} | {}", search::HIGHEST_RATE, two_digits(ours));
    for theirs in searches[1..].iter().map(Search::highest_rate) {
        cells += &format!(" | {} | {}", two_digits(theirs), decimal(ours / theirs));
    }
    print_row(&cells)
}

fn print_columns(options: &Options, title: &str) -> Outcome {
    let mut columns = format!("{title} | rumormill");
    for peer in &options.systems[1..] {
        columns += &format!(" | {0} | ÷ {0}", peer.name());
    }
    print_head(&columns)
}

const FIGURES: [Figure; 6] = [
    ("delivered, %", |figures| 100.0 * figures.delivered),
    P50,
    P99,
    PROCESSOR,
    ("bytes on the wire ÷ bytes delivered", |figures| figures.wire),
    ("packets for a delivery", |figures| figures.packets),
];
