//! Runs a service on whole nodes in virtual time, and prints the checks that fail.

use std::{
    io::{self, Write},
    process::ExitCode,
    time::Duration,
};

use clap::{Parser, builder::PossibleValuesParser};
use rumormill_simulator::{
    Counts,
    nodes::{self, Scenario, Violation},
    services::{self, run, shrink, violations},
};

/// Runs calls, streams, topics, state and the example store under faults, and checks their history. Each
/// tenth seed runs twice, and has to repeat. The exit code is 1 if a check fails.
#[derive(Debug, Parser)]
#[command(name = "services")]
struct Options {
    /// A scenario with fixed steps [default: the random one of each seed]
    #[arg(value_parser = PossibleValuesParser::new(names()))]
    scenario: Option<String>,
    /// The first seed
    #[arg(long, value_name = "N", default_value_t = 1)]
    seed: u64,
    /// The number of seeds
    #[arg(long, value_name = "N", default_value_t = 1)]
    seeds: u64,
    /// Print the steps that the first failed check needs
    #[arg(long)]
    shrink: bool,
    /// Print the steps of each seed, and run nothing
    #[arg(long)]
    steps: bool,
}

fn main() -> ExitCode {
    match sweep(&Options::parse(), &mut io::stdout().lock()) {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(error) => {
            drop(writeln!(io::stderr(), "services: {error}"));
            ExitCode::FAILURE
        }
    }
}

/// Returns whether all checks hold.
fn sweep(options: &Options, out: &mut impl Write) -> io::Result<bool> {
    let mut counts = Counts::default();
    for seed in options.seed..options.seed.saturating_add(options.seeds) {
        let scenario = scenario(options, seed);
        if options.steps {
            print_steps(&scenario, out)?;
            continue;
        }
        let history = run(&scenario);
        let mut found = violations(&history);
        if seed.is_multiple_of(REPEAT_INTERVAL) && run(&scenario) != history {
            let message = "the second run has taken another course".into();
            found.push(Violation { check: "a seed has one history", at: Duration::ZERO, message });
        }
        counts += history.counts();
        counts.add("seeds", 1);
        counts.add("failed seeds", u64::from(!found.is_empty()));
        let Scenario { nodes, transports, preset, .. } = &scenario;
        for violation in &found {
            writeln!(out, "seed {seed}, {nodes} nodes, {transports:?}, {preset:?}: {violation}")?;
        }
        if let Some(first) = found.first().filter(|_| options.shrink) {
            let shortest = shrink(scenario, first.check);
            print_steps(&shortest, out)?;
            violations(&run(&shortest)).iter().try_for_each(|found| writeln!(out, "  {found}"))?;
        }
    }
    let texts: Vec<String> = counts.iter().map(|(what, count)| format!("{count} {what}")).collect();
    writeln!(out, "{}", texts.join(", "))?;
    Ok(counts.get("failed seeds") == 0)
}

fn print_steps(scenario: &Scenario, out: &mut impl Write) -> io::Result<()> {
    writeln!(out, "seed {}, {} nodes:", scenario.seed, scenario.nodes)?;
    scenario.steps.iter().try_for_each(|(at, step)| writeln!(out, "  {at:?} {step:?}"))
}

fn scenario(options: &Options, seed: u64) -> Scenario {
    let Some(name) = &options.scenario else { return services::random_scenario(seed) };
    let named = services::named_scenario(name).or_else(|| nodes::named_scenario(name));
    named.expect("invariant: the name was checked").with_seed(seed)
}

fn names() -> impl Iterator<Item = &'static str> {
    services::SCENARIOS.iter().chain(nodes::SCENARIOS).map(|(name, _)| *name)
}

/// The seeds that are multiples of this run twice.
const REPEAT_INTERVAL: u64 = 10;
