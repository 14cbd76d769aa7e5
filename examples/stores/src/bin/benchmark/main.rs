//! Shards on Postgres beside the usual code, and how their costs grow with the number of keys.
//!
//! `cargo run --manifest-path examples/stores/Cargo.toml --profile measure --bin benchmark -- [--quick]`
//!
//! It starts a Postgres server of its own, and reads its memory from `/proc`. `dev/benches/methods.md` has the method.

mod counters;
mod growth;
mod rates;

use std::{env, error::Error, time::Duration};

use rumormill_stores::Server;

type Result<T> = std::result::Result<T, Box<dyn Error + Send + Sync>>;

/// How much is measured.
struct Extent {
    /// The rounds of each rate, and how long each lasts.
    rate_rounds: usize,
    time: Duration,
    /// The keys over which changes and reads are spread.
    keys: usize,
    /// The rounds of each size, and the keys of the smaller one.
    growth_rounds: usize,
    growth_keys: usize,
}

#[tokio::main]
async fn main() -> Result<()> {
    let arguments: Vec<_> = env::args().skip(1).collect();
    let extent = match arguments.iter().map(String::as_str).collect::<Vec<_>>()[..] {
        [] => FULL,
        ["--quick"] => QUICK,
        [growth::CHILD, url, keys] => return growth::measure(url, keys.parse()?).await,
        _ => return Err("usage: benchmark [--quick]".into()),
    };
    let server = Server::new()?;
    let url = server.url("postgres", "postgres");
    rates::print_table(&url, &extent).await?;
    growth::print_table(&url, &extent)
}

fn median(values: impl Iterator<Item = f64>) -> f64 {
    let mut values: Vec<_> = values.collect();
    values.sort_by(f64::total_cmp);
    values[values.len() / 2]
}

const FULL: Extent = Extent {
    rate_rounds: 7,
    time: Duration::from_secs(1),
    keys: 10_000,
    growth_rounds: 3,
    growth_keys: 5_000,
};
/// Only shows that the benchmark works.
const QUICK: Extent =
    Extent { rate_rounds: 1, time: Duration::ZERO, keys: 100, growth_rounds: 1, growth_keys: 20 };
