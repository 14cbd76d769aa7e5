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
    for size in options.sizes.iter().copied().map(usize::from) {
        let is_clean =
            if options.machines { machines(size, &options) } else { nodes(size, &options).await };
        if is_clean != Some(true) {
            let why = if is_clean.is_none() { "they did not all see each other" } else { "faults" };
            print(&format!("{size} members: failed: {why}"));
            exit = ExitCode::FAILURE;
        }
    }
    exit
}

async fn nodes(size: usize, options: &Options) -> Option<bool> {
    let (mut cluster, took) = NodeCluster::start(size, options.seed).await?;
    print(&format!("{size} whole nodes: all see all after {took:.1?}"));
    let (cost, handshakes) = cluster.rest().await;
    print(&format!("  at rest: {}, {handshakes:.2} handshakes a minute", describe(cost)));
    if options.churn == 0 {
        return Some(true);
    }
    let churn = cluster.churn(options.churn).await;
    print(&format!(
        "  with churn and rumors: {}, up to {} conns",
        describe(churn.cost),
        churn.most_conns
    ));
    print(&format!(
        "  {} conns turned away, {} false suspicions, {} false failures, {} gaps, {} wrong views",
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
    print(&format!("{size} state machines: all see all after {took:.1?}"));
    print(&format!("  at rest: {}", describe(cluster.rest())));
    if options.churn > 0 {
        print(&format!("  with churn: {}", describe(cluster.churn(options.churn))));
        let took = cluster.converge(Duration::from_secs(120))?;
        print(&format!("  all have dropped the crashed members {took:?} after the last join"));
    }
    let (failures, agree) = (cluster.false_failures(), cluster.is_converged());
    print(&format!("  {failures} false failures, all agree: {agree}"));
    Some(failures == 0 && agree)
}

fn describe(Cost { bytes, cpu_us }: Cost) -> String {
    format!("{bytes:.0} B/s and {cpu_us:.1} µs/s a node")
}

fn print(line: &str) {
    // The exit code has the result, even if the output is closed.
    writeln!(io::stdout(), "{line}").ok();
}
