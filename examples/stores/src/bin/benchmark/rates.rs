//! The rates of changes and reads, through shards and directly in the database.

use std::time::Duration;

use rumormill::shards::ShardClient;
use sqlx::{PgPool, query, query_scalar, raw_sql};
use tokio::{task::JoinSet, time::Instant};

use crate::{
    Extent, Result,
    counters::{CALLERS, CONNECTIONS, Cluster, Increment, Read, TIMEOUT, pool},
    median,
};

#[derive(Clone, Copy)]
enum Operation {
    Change,
    Read,
}

#[derive(Clone)]
enum System {
    Shards(ShardClient),
    Usual(PgPool),
}

pub(crate) async fn print_table(url: &str, extent: &Extent) -> Result<()> {
    let cluster = Cluster::start(url, "counters").await?;
    cluster.fill(extent.keys, None).await?;
    let pool = pool(url, CONNECTIONS).await?;
    let copy = r#"
        CREATE TABLE usual (key text COLLATE "C" PRIMARY KEY, count bigint NOT NULL);
        INSERT INTO usual SELECT key, 1 FROM counters;
        ANALYZE"#;
    raw_sql(copy).execute(&pool).await?;
    let shards = System::Shards(cluster.counters.clone());
    let usual = System::Usual(pool);

    println!("| case | keys | shards, calls/s | usual code, calls/s | ÷ usual code |");
    println!("|---|---|---|---|---|");
    for (name, operation, keys) in [
        ("changes", Operation::Change, 1),
        ("changes", Operation::Change, extent.keys),
        ("reads", Operation::Read, extent.keys),
    ] {
        let mut rounds = Vec::new();
        for _ in 0..extent.rate_rounds {
            let ours = shards.rate(operation, keys, extent.time).await?;
            rounds.push((ours, usual.rate(operation, keys, extent.time).await?));
        }
        println!(
            "| {name} | {keys} | {:.0} | {:.0} | {:.2} |",
            median(rounds.iter().map(|(ours, _)| *ours)),
            median(rounds.iter().map(|(_, theirs)| *theirs)),
            median(rounds.iter().map(|(ours, theirs)| ours / theirs)),
        );
    }
    Ok(())
}

impl System {
    /// Returns the operations in a second, of callers that each wait for their reply.
    async fn rate(&self, operation: Operation, keys: usize, time: Duration) -> Result<f64> {
        let began = Instant::now();
        let run = |caller: usize| {
            let system = self.clone();
            async move {
                let mut count = 0;
                while count == 0 || began.elapsed() < time {
                    // The prime spreads the keys of concurrent callers over the table.
                    let key = (count * CALLERS + caller) * 7919 % keys;
                    system.run(operation, &key.to_string()).await?;
                    count += 1;
                }
                Ok(count)
            }
        };
        let counts = (0..CALLERS).map(run).collect::<JoinSet<_>>().join_all().await;
        Ok(counts.into_iter().sum::<Result<usize>>()? as f64 / began.elapsed().as_secs_f64())
    }

    async fn run(&self, operation: Operation, key: &str) -> Result<i64> {
        Ok(match (self, operation) {
            (Self::Shards(counters), Operation::Change) => {
                counters.call(key, Increment(None)).timeout(TIMEOUT).await?
            }
            (Self::Shards(counters), Operation::Read) => {
                counters.call(key, Read).timeout(TIMEOUT).await?
            }
            (Self::Usual(pool), Operation::Change) => increment(pool, key).await?,
            (Self::Usual(pool), Operation::Read) => {
                let select = query_scalar("SELECT count FROM usual WHERE key = $1");
                select.bind(key).fetch_one(pool).await?
            }
        })
    }
}

async fn increment(pool: &PgPool, key: &str) -> sqlx::Result<i64> {
    let mut transaction = pool.begin().await?;
    let select = query_scalar("SELECT count FROM usual WHERE key = $1 FOR UPDATE");
    let count: i64 = select.bind(key).fetch_one(&mut *transaction).await?;
    let update = query("UPDATE usual SET count = $2 WHERE key = $1");
    update.bind(key).bind(count + 1).execute(&mut *transaction).await?;
    transaction.commit().await?;
    Ok(count + 1)
}
