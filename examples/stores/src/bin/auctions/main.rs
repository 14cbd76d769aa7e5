//! Five processes hold auction rooms, and are all replaced under load, two at a time. Then one crashes.
//!
//! `cargo run --manifest-path examples/stores/Cargo.toml --bin auctions -- [URL] [ROOMS [WATCHERS [BIDS_PER_SECOND]]]`
//!
//! The rooms are stored in a temporary file of SQLite, or in the table `auctions` of the database at the URL.
//!
//! The service is in `service.rs`. This file is its operator and its users. It exits with 0 only if no call has failed,
//! each room has closed once, and each bid has reached the store and its watcher once.

mod service;

use std::{
    collections::BTreeMap,
    env,
    error::Error,
    io,
    process::{Child, Command, Stdio},
    time::{Duration, SystemTime},
};

use rumormill::{
    Admission, Node, NodeBuilder,
    shards::{DuePage, Postgres, ShardClient, Sqlite, Store},
};
use sqlx::{
    postgres::PgPoolOptions,
    sqlite::{SqliteConnectOptions, SqliteJournalMode, SqlitePoolOptions},
};
use tokio::{
    task::{JoinSet, spawn_blocking},
    time::{Instant, interval, timeout},
};

use self::service::{Bid, Event, Open, Room};

type Result<T> = std::result::Result<T, Box<dyn Error + Send + Sync>>;

/// A process that holds rooms. It leaves when its input ends, as it does with this one.
struct Holder(Child);

/// The prices that were accepted, for each room.
type Bids = BTreeMap<String, Vec<u64>>;

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<()> {
    let mut arguments: Vec<_> = env::args().skip(1).collect();
    if arguments.first().is_some_and(|first| first.contains("://")) {
        let url = arguments.remove(0);
        return connect_and_run(&url, &arguments).await;
    }
    let folder = tempfile::tempdir()?;
    let url = format!("sqlite://{}?mode=rwc", folder.path().join("auctions.db").display());
    connect_and_run(&url, &arguments).await
}

async fn connect_and_run(url: &str, arguments: &[String]) -> Result<()> {
    if url.starts_with("sqlite:") {
        let options = url.parse::<SqliteConnectOptions>()?;
        let options = options.journal_mode(SqliteJournalMode::Wal).busy_timeout(TIMEOUT);
        // SQLite has one writer at a time, and a pool is a better queue than its lock.
        let pool = SqlitePoolOptions::new().max_connections(1).connect_with(options).await?;
        run(Sqlite::new(pool, "auctions").await?, url, arguments).await
    } else {
        let pool = PgPoolOptions::new().max_connections(5).connect(url).await?;
        run(Postgres::new(pool, "auctions").await?, url, arguments).await
    }
}

async fn run(store: impl Store<Room>, url: &str, arguments: &[String]) -> Result<()> {
    if let [role, join] = arguments
        && role == "hold"
    {
        return hold(store, join).await;
    }
    let number =
        |index: usize, default| arguments.get(index).map_or(Ok(default), |text| text.parse());
    let (rooms, watchers, rate) = (number(0, 1000)?, number(1, 100)?, number(2, 100)?);
    if !(1..=rooms).contains(&watchers) || rate == 0 {
        return Err("give 1 to ROOMS watchers, and at least one bid in a second".into());
    }
    operate(store, url, rooms, watchers, rate).await
}

async fn hold(store: impl Store<Room>, join: &str) -> Result<()> {
    let node = builder().join(join).start().await?;
    service::hold(&node, store)?;
    spawn_blocking(|| io::stdin().read_line(&mut String::new())).await??;
    node.leave().await;
    match node.operator().drain_report().filter(|report| !report.is_complete()) {
        None => Ok(()),
        Some(report) => Err(format!("{report:?}").into()),
    }
}

async fn operate(
    store: impl Store<Room>,
    url: &str,
    count: usize,
    watchers: usize,
    rate: usize,
) -> Result<()> {
    let node = builder().start().await?;
    let start_holder = || Holder::start(&node, url);
    let holders = (0..5).map(|_| start_holder()).collect::<Result<Vec<_>>>()?;
    let owners = node.owners(service::placement().among("shards/rooms".parse()?));
    timeout(TIMEOUT, owners.wait_for(|owners| owners.members().len() == 5)).await?;
    let rooms = node.shard_client(service::placement())?;

    // The table may still have the rooms of earlier runs.
    let run = SystemTime::UNIX_EPOCH.elapsed()?.as_millis();
    let keys: Vec<_> = (0..count + 100).map(|room| format!("{run}/{room}")).collect();
    let (early, late) = keys.split_at(count);
    let (watched, others) = early.split_at(watchers);

    // The watched rooms open last, and all close while the holders are being replaced.
    open(&rooms, others, Duration::from_secs(15)).await?;
    open(&rooms, watched, Duration::from_secs(15)).await?;
    let watch = |key: String| {
        let rooms = rooms.clone();
        async move { service::watch(&rooms, &key, TIMEOUT).await.map(|seen| (key, seen)) }
    };
    let watching: JoinSet<_> = watched.iter().cloned().map(watch).collect();
    let began = Instant::now();
    let (mut holders, mut bids) = replace(holders, start_holder, &rooms, watched, rate).await?;
    println!("5 holders were replaced in {:.1?}", began.elapsed());

    all_closed(&store, early).await?;
    for watched in watching.join_all().await {
        let (key, seen) = watched?;
        check(&store, &key, &seen, bids.remove(&key).unwrap_or_default()).await?;
    }
    println!("{count} rooms have closed once, and each watcher has got each event once");

    open(&rooms, late, Duration::from_secs(2)).await?;
    holders.swap_remove(0).kill()?;
    all_closed(&store, late).await?;
    println!("a holder has crashed, and its rooms have closed without a call");
    holders.into_iter().try_for_each(Holder::kill)
}

fn builder() -> NodeBuilder {
    // All processes are on this machine. A real cluster has a secret.
    Node::builder("auctions", Admission::Open).listen("tcp://127.0.0.1:0")
}

/// Opens rooms that close within `spread`, from a second after now.
async fn open(rooms: &ShardClient, keys: &[String], spread: Duration) -> Result<()> {
    let mut calls = JoinSet::new();
    for (number, key) in keys.iter().enumerate() {
        let time = Duration::from_secs(1) + spread * (number * 7919 % 1000).try_into()? / 1000;
        calls.spawn(rooms.call(key, Open(SystemTime::now() + time)).timeout(TIMEOUT).into_future());
        if calls.len() == 100 {
            calls.join_next().await.transpose()?.transpose()?;
        }
    }
    Ok(calls.join_all().await.into_iter().collect::<std::result::Result<_, _>>()?)
}

/// Replaces all holders while bids arrive. Returns the new holders, and the accepted bids.
async fn replace(
    mut old: Vec<Holder>,
    start_holder: impl Fn() -> Result<Holder>,
    rooms: &ShardClient,
    keys: &[String],
    rate: usize,
) -> Result<(Vec<Holder>, Bids)> {
    let mut new = Vec::new();
    let mut ticks = interval(Duration::from_secs(1) / rate.try_into()?);
    let mut calls = JoinSet::new();
    while !old.is_empty() {
        let leaving = old.split_off(old.len().saturating_sub(2));
        for _ in &leaving {
            new.push(start_holder()?);
        }
        let left = spawn_blocking(|| Holder::stop(leaving));
        while !left.is_finished() {
            ticks.tick().await;
            let key = keys[calls.len() % keys.len()].clone();
            let price = calls.len() as u64;
            let call = rooms.call(&key, Bid(price)).timeout(TIMEOUT);
            calls.spawn(async move { (key, price, call.await) });
        }
        left.await??;
    }
    let mut bids = Bids::new();
    for (key, price, is_accepted) in calls.join_all().await {
        bids.entry(key).or_default().extend(is_accepted?.then_some(price));
    }
    Ok((new, bids))
}

/// Waits until no row has a timer, and checks that each of these rooms has closed once.
async fn all_closed(store: &impl Store<Room>, keys: &[String]) -> Result<()> {
    let deadline = Instant::now() + 2 * TIMEOUT;
    let mut ticks = interval(Duration::from_millis(200));
    while let Some(open) = store.due(&DuePage::first(i64::MAX, 1)).await?.pop() {
        if ticks.tick().await > deadline {
            return Err(format!("the room {} has not closed", open.key).into());
        }
    }
    for key in keys {
        let (room, _version) = store.load(key).await?;
        if room.events.iter().filter(|event| **event == Event::Closed).count() != 1 {
            return Err(format!("the room {key} has the events {:?}", room.events).into());
        }
    }
    Ok(())
}

/// Compares what the watcher of a room has seen with the store, and with the bids that were accepted.
async fn check(
    store: &impl Store<Room>,
    key: &str,
    seen: &[Event],
    mut bids: Vec<u64>,
) -> Result<()> {
    let stored = store.load(key).await?.0.events;
    let price = |event: &Event| if let Event::Bid(price) = event { Some(*price) } else { None };
    let mut stored_bids: Vec<_> = stored.iter().filter_map(price).collect();
    stored_bids.sort_unstable();
    bids.sort_unstable();
    if seen != stored || stored_bids != bids {
        return Err(
            format!("room {key}: accepted {bids:?}, stored {stored:?}, seen {seen:?}").into()
        );
    }
    Ok(())
}

impl Holder {
    fn start(first: &Node, url: &str) -> Result<Self> {
        let mut command = Command::new(env::current_exe()?);
        command.args([url, "hold", &first.addresses()[0].to_string()]);
        Ok(Self(command.stdin(Stdio::piped()).spawn()?))
    }

    /// Lets the holders leave together, and waits for them.
    fn stop(mut holders: Vec<Self>) -> Result<()> {
        holders.iter_mut().for_each(|holder| drop(holder.0.stdin.take()));
        for Self(mut child) in holders {
            if !child.wait()?.success() {
                return Err("a holder has failed".into());
            }
        }
        Ok(())
    }

    fn kill(mut self) -> Result<()> {
        self.0.kill()?;
        self.0.wait()?;
        Ok(())
    }
}

/// Enough for any step on a busy machine.
const TIMEOUT: Duration = Duration::from_secs(60);
