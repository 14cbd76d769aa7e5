//! Runs large clusters, and prints what a node costs in each.

use std::{
    io::{self, Write},
    process::ExitCode,
    time::Duration,
};

use clap::Parser;
use rumormill_simulator::scale::{Cost, MachineCluster, NodeCluster};

/// Starts clusters in virtual time, and measures them at rest and with a crash and a join each second.
///
/// Memory grows with the square of the size: 1,000 whole nodes take more than 5 GB.
#[derive(Parser)]
struct Options {
    /// The sizes of the clusters.
    #[arg(default_values_t = [16, 1000], value_parser = clap::value_parser!(u16).range(2..=16_384))]
    sizes: Vec<u16>,
    /// Runs state machines, without endpoints and rumors, instead of whole nodes.
    #[arg(long)]
    machines: bool,
    /// The seconds with crashes and joins; 0 leaves them out.
    #[arg(long, default_value_t = 30)]
    churn: u32,
    /// The seed of all random numbers.
    #[arg(long, default_value_t = 1)]
    seed: u64,
}

#[tokio::main(flavor = "current_thread", start_paused = true)]
async fn main() -> ExitCode {
    let options = Options::parse();
    let mut exit = ExitCode::SUCCESS;
    print_head(&options);
    for size in options.sizes.iter().copied().map(usize::from) {
        let is_clean =
            if options.machines { machines(size, &options) } else { nodes(size, &options).await };
        if is_clean != Some(true) {
            let why = if is_clean.is_none() { "they did not all see each other" } else { "faults" };
            eprintln!("scale: {size} members: failed: {why}");
            exit = ExitCode::FAILURE;
        }
    }
    exit
}

fn print_head(options: &Options) {
    let start = "until all see all, s | at rest: bytes/s of a node | processor, µs/s";
    let churn = "with churn: bytes/s | processor, µs/s";
    let columns = match (options.machines, options.churn) {
        (false, 0) => format!("whole nodes | {start} | handshakes a minute"),
        (false, _) => format!(
            "whole nodes | {start} | handshakes a minute | {churn} | most conns | conns turned away | \
             false suspicions | false failures | gaps | wrong views"
        ),
        (true, 0) => format!("state machines | {start} | false failures | all agree"),
        (true, _) => format!(
            "state machines | {start} | {churn} | until all have dropped the crashed members, s | \
             false failures | all agree"
        ),
    };
    print(&format!("| {columns} |\n{}|", "|---".repeat(columns.split('|').count())));
}

async fn nodes(size: usize, options: &Options) -> Option<bool> {
    let (mut cluster, took) = NodeCluster::start(size, options.seed).await?;
    let (cost, handshakes) = cluster.rest().await;
    let at_rest = format!("{size} | {:.1} | {} | {handshakes:.2}", took.as_secs_f64(), cells(cost));
    if options.churn == 0 {
        print(&format!("| {at_rest} |"));
        return Some(true);
    }
    let churn = cluster.churn(options.churn).await;
    print(&format!(
        "| {at_rest} | {} | {} | {} | {} | {} | {} | {} |",
        cells(churn.cost),
        churn.most_conns,
        churn.turned_away,
        churn.false_suspicions,
        churn.false_failures,
        churn.gaps,
        churn.wrong_views
    ));
    Some(churn.is_clean())
}

fn machines(size: usize, options: &Options) -> Option<bool> {
    let (mut cluster, took) = MachineCluster::start(size, options.seed)?;
    let mut row = format!("{size} | {:.1} | {}", took.as_secs_f64(), cells(cluster.rest()));
    if options.churn > 0 {
        let cost = cluster.churn(options.churn);
        let took = cluster.converge(Duration::from_secs(120))?;
        row += &format!(" | {} | {:.1}", cells(cost), took.as_secs_f64());
    }
    let (failures, agree) = (cluster.false_failures(), cluster.is_converged());
    print(&format!("| {row} | {failures} | {agree} |"));
    Some(failures == 0 && agree)
}

fn cells(Cost { bytes, cpu_us }: Cost) -> String {
    format!("{bytes:.0} | {cpu_us:.1}")
}

fn print(line: &str) {
    // The exit code has the result, even if the output is closed.
    writeln!(io::stdout(), "{line}").ok();
}
