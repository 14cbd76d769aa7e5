//! The command line of the program.

use clap::{Parser, ValueEnum, value_parser};

use crate::figures::Table;

/// Prints what the state machines of membership do in a simulated network, in virtual time, beside
/// what is expected of them. The exit code is 1 if an expectation is missed.
#[derive(Clone, Debug, Parser)]
#[command(name = "figures")]
pub struct Options {
    /// The tables, in the order of output [default: all but sweep]
    #[arg(value_name = "TABLE")]
    tables: Vec<Table>,
    /// Use fewer and smaller networks, which takes less than a minute
    #[arg(long = "quick")]
    pub(super) is_quick: bool,
    /// The number of networks, joins or failures for each value
    #[arg(long, value_name = "N", value_parser = value_parser!(u64).range(1..))]
    seeds: Option<u64>,
}

impl Options {
    /// Returns the tables to compute.
    pub(super) fn tables(&self) -> Vec<Table> {
        let all = Table::value_variants().iter().filter(|table| **table != Table::Sweep);
        if self.tables.is_empty() { all.copied().collect() } else { self.tables.clone() }
    }

    /// Returns the number of seeds: the user's, or else `full`, or `quick` for a quick run.
    pub(super) fn seeds(&self, full: u64, quick: u64) -> u64 {
        self.seeds.unwrap_or_else(|| self.pick(full, quick))
    }

    /// Returns `quick` for a quick run, and `full` otherwise.
    pub(super) fn pick<T>(&self, full: T, quick: T) -> T {
        if self.is_quick { quick } else { full }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn without_names_all_tables_but_the_sweep_are_computed() {
        let tables = |line: &str| {
            let options = Options::try_parse_from(line.split_whitespace());
            options.map(|options| options.tables()).ok()
        };
        assert_eq!(tables("figures --quick").map(|tables| tables.len()), Some(11));
        let named = tables("figures heal --quick swim --seeds 7");
        assert_eq!(named, Some(vec![Table::Heal, Table::Swim]));
        assert_eq!((tables("figures hael"), tables("figures --seeds 0")), (None, None));
    }
}
