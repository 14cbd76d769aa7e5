//! Auctions as shards in front of SQLite. All holders crash in turn, and each acknowledged bid is in the database.

use std::{
    sync::{Arc, Mutex},
    time::Duration,
};

use rumormill::{Admission, Call, Never, Node, NodeBuilder, Placement, shards::Entry};
use rusqlite::{Connection, OptionalExtension};
use serde::{Deserialize, Serialize};
use tokio::task::{JoinSet, spawn_blocking};

type Result<T> = std::result::Result<T, Box<dyn std::error::Error + Send + Sync>>;

#[derive(Clone, Copy, Default, Serialize, Deserialize)]
struct Auction {
    /// That of the row from which this was loaded, or to which it was last saved. A new auction has 0.
    version: i64,
    bids: i64,
    price: i64,
}

/// Raises the price by so much, and returns the number of bids.
#[derive(Serialize, Deserialize)]
struct Bid(i64);

impl Call for Bid {
    const NAME: &str = "bid/1";
    type Reply = i64;
    type Error = Never;
}

#[derive(Serialize, Deserialize)]
struct CountBids;

impl Call for CountBids {
    const NAME: &str = "count-bids/1";
    type Reply = i64;
    type Error = Never;
}

/// The service.
fn hold(node: &Node, database: &Database) -> Result<()> {
    let reader = database.clone();
    let auctions = node.shards(placement(), async move |key| reader.get(key).await)?;
    let writer = database.clone();
    auctions.save(async move |key, auction| writer.put(key, auction).await);
    auctions.evict_after(Duration::from_mins(10));
    auctions.serve(async |auction: &mut Auction, Bid(raise)| {
        auction.bids += 1;
        auction.price += raise;
        Ok(auction.bids)
    })?;
    // It only reads its entry, so it causes no save.
    auctions.serve_entry(async |auction: Entry<Auction>, CountBids| Ok(auction.bids))?;
    Ok(())
}

fn placement() -> Placement {
    Placement::new("auctions")
}

#[derive(Clone)]
struct Database(Arc<Mutex<Connection>>);

impl Database {
    /// All holders share this process. Those of a real service would open one file, or call one server.
    fn open() -> Result<Self> {
        let connection = Connection::open_in_memory()?;
        connection.execute_batch(
            "CREATE TABLE auctions (key TEXT PRIMARY KEY, version INTEGER, bids INTEGER, price INTEGER)",
        )?;
        Ok(Self(Arc::new(Mutex::new(connection))))
    }

    async fn get(&self, key: String) -> Result<Auction> {
        let select = move |connection: &Connection| {
            let sql = "SELECT version, bids, price FROM auctions WHERE key = ?1";
            connection.query_row(sql, [key], |row| {
                Ok(Auction { version: row.get(0)?, bids: row.get(1)?, price: row.get(2)? })
            })
        };
        Ok(self.run(move |connection| select(connection).optional()).await?.unwrap_or_default())
    }

    /// Writes only if the row still has the version of the auction. So an outdated holder cannot overwrite it.
    async fn put(&self, key: String, auction: Option<&mut Auction>) -> Result<()> {
        let Some(auction) = auction else {
            self.run(|connection| connection.execute("DELETE FROM auctions WHERE key = ?1", [key]))
                .await?;
            return Ok(());
        };
        let Auction { version, bids, price } = *auction;
        let sql = match version {
            0 => "INSERT OR IGNORE INTO auctions VALUES (?1, ?2 + 1, ?3, ?4)",
            _ => {
                "UPDATE auctions SET version = ?2 + 1, bids = ?3, price = ?4 WHERE key = ?1 AND version = ?2"
            }
        };
        let write =
            move |connection: &Connection| connection.execute(sql, (key, version, bids, price));
        if self.run(write).await? == 0 {
            return Err("another holder has changed the auction".into());
        }
        auction.version += 1;
        Ok(())
    }

    async fn run<T: Send + 'static>(
        &self,
        query: impl FnOnce(&Connection) -> rusqlite::Result<T> + Send + 'static,
    ) -> Result<T> {
        let connection = self.0.clone();
        Ok(spawn_blocking(move || query(&connection.lock().expect("no query panics"))).await??)
    }
}

#[tokio::main]
async fn main() -> Result<()> {
    let database = Database::open()?;
    let front = builder().start().await?;
    let auctions = front.shard_client(placement())?;
    let start = async || -> Result<Node> {
        let node = builder().join_all(front.addresses()).start().await?;
        hold(&node, &database)?;
        Ok(node)
    };
    let mut holders = vec![start().await?, start().await?];
    // The highest number of bids that a reply has shown for each auction.
    let mut acknowledged = [0; AUCTIONS];
    for _ in 0..3 {
        let bid = |number: usize| {
            let call = auctions.call((number % AUCTIONS).to_string(), Bid(1));
            async move { (number % AUCTIONS, call.await) }
        };
        let mut bids: JoinSet<_> = (0..1000).map(bid).collect();
        while let Some(bid) = bids.join_next().await {
            if let (auction, Ok(count)) = bid? {
                acknowledged[auction] = count.max(acknowledged[auction]);
            }
            if bids.len() == 500 {
                // A node that is dropped without a leave has crashed.
                drop(holders.remove(0));
                holders.push(start().await?);
            }
        }
    }
    for (auction, count) in acknowledged.into_iter().enumerate() {
        let stored = database.get(auction.to_string()).await?.bids;
        let served = auctions.call(auction.to_string(), CountBids).await?;
        if count == 0 || stored < count || served < count {
            return Err(format!(
                "{count} bids were acknowledged, {stored} are stored, and {served} served"
            )
            .into());
        }
    }
    println!("three holders have crashed, and no acknowledged bid is lost");
    Ok(())
}

fn builder() -> NodeBuilder {
    // All nodes are on this machine. A real cluster has a secret.
    Node::builder("auctions", Admission::Open).listen("tcp://127.0.0.1:0")
}

const AUCTIONS: usize = 20;
