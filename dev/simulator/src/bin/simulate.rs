//! Runs a scenario of whole nodes in virtual time, and prints a summary.

use std::{
    io::{self, Write},
    process::ExitCode,
    time::Duration,
};

use clap::{Parser, builder::PossibleValuesParser, value_parser};
use rumormill_simulator::nodes::{
    RANDOM_SCENARIOS, SCENARIOS, Scenario, Violation, checks, named_scenario, run, summary,
    violations,
};

/// Runs a cluster of whole nodes in virtual time, and reports what happened. The exit code is 1 if a
/// check fails.
#[derive(Clone, Debug, Parser)]
#[command(name = "simulate")]
struct Options {
    /// Those that begin with `random` differ with the seed [default: partition, or random with --seeds]
    #[arg(value_parser = PossibleValuesParser::new(all_names().map(|(name, _)| name)))]
    scenario: Option<String>,
    /// The seed of all randomness [default: 1]
    #[arg(long, value_name = "N")]
    seed: Option<u64>,
    /// The number of nodes at the start
    #[arg(long, value_name = "N", value_parser = value_parser!(u16).range(2..=60))]
    nodes: Option<u16>,
    /// Run N seeds, from --seed on or from 0, and report only failed checks
    #[arg(long, value_name = "N")]
    seeds: Option<u64>,
    /// List the scenarios
    #[arg(long)]
    list: bool,
}

fn main() -> ExitCode {
    match run_command(&Options::parse(), &mut io::stdout().lock()) {
        Ok(true) => ExitCode::SUCCESS,
        // The reader of the output may close it early.
        Err(error) if error.kind() == io::ErrorKind::BrokenPipe => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(error) => {
            drop(writeln!(io::stderr(), "simulate: {error}"));
            ExitCode::FAILURE
        }
    }
}

impl Options {
    fn scenario(&self, seed: u64) -> Scenario {
        let default = if self.seeds.is_some() { "random" } else { "partition" };
        let name = self.scenario.as_deref().unwrap_or(default);
        let random = RANDOM_SCENARIOS.iter().find(|(random, ..)| *random == name);
        let scenario = match random {
            Some((.., scenario)) => Some(scenario(seed)),
            None => named_scenario(name).map(|scenario| scenario.with_seed(seed)),
        };
        let scenario = scenario.expect("invariant: the name was checked");
        let nodes = self.nodes.unwrap_or(scenario.nodes);
        Scenario { nodes, ..scenario }
    }
}

/// Returns whether all checks hold.
fn run_command(options: &Options, out: &mut impl Write) -> io::Result<bool> {
    match options.seeds {
        _ if options.list => list(out).map(|()| true),
        Some(seeds) => sweep(options, seeds, out),
        None => run_one(options, out),
    }
}

fn list(out: &mut impl Write) -> io::Result<()> {
    for (name, about) in all_names() {
        writeln!(out, "{name:<14} {about}")?;
    }
    Ok(())
}

fn run_one(options: &Options, out: &mut impl Write) -> io::Result<bool> {
    let scenario = options.scenario(options.seed.unwrap_or(1));
    let report = run(&scenario);
    let Scenario { name, seed, nodes, transports: delivery, preset, .. } = &scenario;
    writeln!(out, "{name}, seed {seed}: {nodes} nodes, {delivery:?}, {preset:?}")?;
    write!(out, "{}", summary(&report))?;
    writeln!(out, "{:>9.3} s  the end", report.span().as_secs_f64())?;
    let counts = report.tally.iter().filter(|(_, count)| 0 < *count);
    let counts: Vec<String> = counts.map(|(what, count)| format!("{count} {what}")).collect();
    writeln!(out, "\n{}", counts.join(", "))?;
    let violations = violations(&report);
    print_checks(&violations, out)?;
    Ok(violations.is_empty())
}

fn print_checks(violations: &[Violation], out: &mut impl Write) -> io::Result<()> {
    for check in checks() {
        let violation = violations.iter().find(|violation| violation.check == check.name());
        match violation {
            None => writeln!(out, "  holds   {}", check.name())?,
            Some(violation) => writeln!(out, "  BROKEN  {violation}")?,
        }
    }
    Ok(())
}

fn sweep(options: &Options, seeds: u64, out: &mut impl Write) -> io::Result<bool> {
    let (mut broken, mut span) = (0_u64, Duration::ZERO);
    let first = options.seed.unwrap_or_default();
    for seed in first..first.saturating_add(seeds) {
        let report = run(&options.scenario(seed));
        span += report.span();
        for violation in violations(&report) {
            broken += 1;
            writeln!(out, "seed {seed}: {violation}")?;
        }
    }
    let hours = span.as_secs_f64() / 3600.0;
    writeln!(out, "{seeds} seeds, {hours:.1} hours of virtual time, {broken} violations")?;
    Ok(broken == 0)
}

/// Returns the names and descriptions of all scenarios.
fn all_names() -> impl Iterator<Item = (&'static str, &'static str)> {
    let random = RANDOM_SCENARIOS.iter().map(|(name, description, _)| (*name, *description));
    SCENARIOS.iter().copied().chain(random)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn options_choose_a_scenario() {
        let scenario = |line: &str| {
            let options = Options::try_parse_from(line.split_whitespace()).ok()?;
            let Scenario { name, seed, nodes, .. } = options.scenario(7);
            Some(format!("{name} {seed} {nodes}"))
        };
        assert_eq!(scenario("simulate"), Some("partition 7 9".into()));
        assert_eq!(scenario("simulate crash --nodes 5"), Some("crash 7 5".into()));
        assert!(scenario("simulate --seeds 3").is_some_and(|text| text.starts_with("random 7")));
        for line in ["nothing", "crash calm", "--nodes 1", "--nodes 61"] {
            assert_eq!(scenario(&format!("simulate {line}")), None, "{line}");
        }
    }
}
