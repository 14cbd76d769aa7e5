//! Figures of membership: published or expected values beside those of the simulated network.

mod busy;
mod convergence;
mod crash;
mod heal;
mod leave;
mod lifeguard;
mod loss;
mod options;
mod report;
mod rumors;
mod sample;
mod sweep;
mod swim;
mod tree;

use std::io::{self, Write};

use clap::ValueEnum;

pub use options::Options;
use report::TableReport;

/// A table of figures.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Table {
    /// Load, time to the first suspicion, and dissemination, at every size
    Swim,
    /// The effect of packet loss
    Loss,
    /// The effect of paused members on healthy ones
    Lifeguard,
    /// The same among 1,000 members
    Pauses,
    /// How soon all members know a new one, and what that costs
    Convergence,
    /// How soon a cluster merges again after a partition
    Heal,
    /// Confirmations and reports of leaves
    Leave,
    /// How soon all members report a crash
    Crash,
    /// Nodes that start together with a fraction of a core
    Busy,
    /// Rumors, together with members that join and crash
    Rumors,
    /// How soon a rumor reaches all members over the tree
    Tree,
    /// Random faults, with 20000 seeds or as many as --seeds says
    Sweep,
}

impl Table {
    fn make(self, options: &Options) -> TableReport {
        match self {
            Self::Swim => swim::table(options),
            Self::Loss => loss::table(options),
            Self::Lifeguard => lifeguard::table(options),
            Self::Pauses => lifeguard::large_table(options),
            Self::Convergence => convergence::table(options),
            Self::Heal => heal::table(options),
            Self::Leave => leave::table(options),
            Self::Crash => crash::table(options),
            Self::Busy => busy::table(options),
            Self::Rumors => rumors::table(options),
            Self::Tree => tree::table(options),
            Self::Sweep => sweep::table(options),
        }
    }
}

/// Computes the tables of `options` and prints each as soon as it is complete. Returns how many
/// expectations were missed.
///
/// # Errors
/// If writing fails.
pub fn print(options: &Options, into: &mut impl Write) -> io::Result<usize> {
    let mut missed = 0;
    for table in options.tables() {
        let report = table.make(options);
        missed += report.missed;
        writeln!(into, "{report}")?;
        into.flush()?;
    }
    Ok(missed)
}
