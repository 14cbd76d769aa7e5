//! The time and the memory that ten times as many keys and timers take.

use std::{
    env, fs,
    process::{Command, Stdio},
    time::{Duration, SystemTime},
};

use rumormill::{
    protocol::Codec,
    shards::{DuePage, Postgres, Store},
};
use sqlx::{query, raw_sql};
use tokio::time::{Instant, interval};

use crate::{
    Extent, Result,
    counters::{Cluster, Counter, pool},
    median,
};

pub(crate) fn print_table(url: &str, extent: &Extent) -> Result<()> {
    let few = extent.growth_keys;
    let many = 10 * few;
    let round = |_| Ok((in_new_process(url, few)?, in_new_process(url, many)?));
    let rounds = (0..extent.growth_rounds).map(round).collect::<Result<Vec<_>>>()?;
    println!("\n| cost | {few} keys | {many} keys | ratio |");
    println!("|---|---|---|---|");
    for (index, name) in FIGURES.iter().enumerate() {
        println!(
            "| {name} | {:.1} | {:.1} | {:.2} |",
            median(rounds.iter().map(|(few, _)| few[index])),
            median(rounds.iter().map(|(_, many)| many[index])),
            median(rounds.iter().map(|(few, many)| many[index] / few[index])),
        );
    }
    Ok(())
}

/// Prints the `FIGURES` for so many keys.
pub(crate) async fn measure(url: &str, keys: usize) -> Result<()> {
    let pool = pool(url, 1).await?;
    raw_sql("DROP TABLE IF EXISTS future, overdue").execute(&pool).await?;
    let cluster = Cluster::start(url, "future").await?;
    let before = resident_megabytes()?;
    let began = Instant::now();
    cluster.fill(keys, Some(SystemTime::now() + Duration::from_hours(1))).await?;
    println!("{}", began.elapsed().as_secs_f64());
    println!("{}", resident_megabytes()? - before);
    drop(cluster);

    // These are the rows of a cluster that was down while its timers became due.
    let store = Postgres::new(pool.clone(), "overdue").await?;
    let resets_at = Some(SystemTime::UNIX_EPOCH + Duration::from_secs(1));
    let value = Codec::default().encode(&Counter { count: 1, resets_at }, Vec::new())?;
    let insert = query("INSERT INTO overdue SELECT n, 1, 1000, $1 FROM generate_series(1, $2) n");
    insert.bind(value).bind(i64::try_from(keys)?).execute(&pool).await?;
    let began = Instant::now();
    let _cluster = Cluster::start(url, "overdue").await?;
    let mut ticks = interval(Duration::from_millis(50));
    while !Store::<Counter>::due(&store, &DuePage::first(i64::MAX, 1)).await?.is_empty() {
        if ticks.tick().await > began + FIRE_TIMEOUT {
            return Err("the overdue timers have not fired".into());
        }
    }
    println!("{}", began.elapsed().as_secs_f64());
    Ok(())
}

/// A process that has run before would reuse its freed memory.
fn in_new_process(url: &str, keys: usize) -> Result<Vec<f64>> {
    let mut command = Command::new(env::current_exe()?);
    let output = command.args([CHILD, url, &keys.to_string()]).stderr(Stdio::inherit()).output()?;
    if !output.status.success() {
        return Err(format!("the run with {keys} keys has failed").into());
    }
    String::from_utf8(output.stdout)?.lines().map(|line| Ok(line.parse()?)).collect()
}

fn resident_megabytes() -> Result<f64> {
    let status = fs::read_to_string("/proc/self/status")?;
    let line = status.lines().find_map(|line| line.strip_prefix("RssAnon:"));
    let kibibytes = line.and_then(|line| line.split_whitespace().next()).ok_or("no RssAnon")?;
    Ok(kibibytes.parse::<f64>()? * 1024.0 / 1e6)
}

pub(crate) const CHILD: &str = "--measure-growth";
const FIGURES: [&str; 3] = [
    "creating the keys, each with a timer, s",
    "their memory, MB",
    "firing all timers after a restart of all nodes, s",
];
const FIRE_TIMEOUT: Duration = Duration::from_mins(10);
