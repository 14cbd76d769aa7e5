//! Runs the soak of whole nodes, and prints a row for each stage.

use std::{
    io::{self, Write},
    process::ExitCode,
    time::Duration,
};

use clap::Parser;
use rumormill_simulator::soak::{Soak, Stage};

/// Lets nodes with fresh keys come and go past five that stay, in virtual time.
#[derive(Parser)]
struct Options {
    /// The number of nodes that come and go.
    #[arg(long, default_value_t = 20_000)]
    visitors: u64,
    /// The least number of seconds from one to the next.
    #[arg(long, default_value_t = 15)]
    interval: u64,
    /// The number of stages, each with a rotation of the issuer and a pause.
    #[arg(long, default_value_t = 20, value_parser = clap::value_parser!(u64).range(1..))]
    stages: u64,
    /// The seed of all random numbers.
    #[arg(long, default_value_t = 1)]
    seed: u64,
}

fn main() -> ExitCode {
    let Options { visitors, interval, stages, seed } = Options::parse();
    print("visitors   hours   failed   left  peers  conns  bytes/join  resident kB");
    let soak = Soak { visitors, interval: Duration::from_secs(interval), stages, seed };
    let report = soak.run(|Stage { visitors, elapsed, join_bytes, failed, left, peers, conns }| {
        let (hours, memory) = (elapsed.as_secs_f64() / 3600.0, resident_kb().unwrap_or_default());
        print(&format!(
            "{visitors:8} {hours:7.1} {failed:8} {left:6} {peers:6} {conns:6} {join_bytes:11} {memory:>12}"
        ));
    });
    let (sent, received, counted) = (report.sent, report.received, report.counted_losses);
    print(&format!(
        "{sent} messages sent, {received} received, {counted} counted as dropped or uncertain"
    ));
    let violations = report.violations();
    violations.iter().for_each(|violation| print(violation));
    if violations.is_empty() { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

fn print(line: &str) {
    // The exit code has the result, even if the output is closed.
    writeln!(io::stdout(), "{line}").ok();
}

/// Returns the resident memory of this process, where Linux reports it.
fn resident_kb() -> Option<String> {
    let status = std::fs::read_to_string("/proc/self/status").ok()?;
    let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:"))?;
    Some(line.split_whitespace().next()?.into())
}
