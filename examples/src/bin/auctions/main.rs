//! Five processes hold auction rooms, and are all replaced under load, two at a time. Then one crashes.
//!
//! `cargo run -q -p rumormill-examples --bin auctions -- [ROOMS [WATCHERS [BIDS_PER_SECOND]]]`
//!
//! The service is in `service.rs`. This file is its operator and its users. It exits with 0 only if no call has failed,
//! each room has closed once, and each bid has reached the store and its watcher once.
#![expect(clippy::print_stdout, reason = "a program shows what it did")]

mod service;
mod store;

use std::{
    collections::BTreeMap,
    env,
    error::Error,
    io,
    ops::Range,
    process::{Child, Command, Stdio},
    time::{Duration, SystemTime},
};

use rumormill::{Admission, Node, NodeBuilder, shards::ShardClient};
use tokio::{
    task::{JoinSet, spawn_blocking},
    time::{Instant, interval, timeout},
};

use self::{
    service::{Bid, Open},
    store::{Database, Event, Store},
};

type Result<T> = std::result::Result<T, Box<dyn Error + Send + Sync>>;

/// A process that holds rooms. It leaves when its input ends, as it does with this one.
struct Holder(Child);

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<()> {
    let arguments: Vec<_> = env::args().skip(1).collect();
    if let [role, join, server] = &arguments[..]
        && role == "hold"
    {
        return hold(join, server).await;
    }
    let number =
        |index: usize, default| arguments.get(index).map_or(Ok(default), |text| text.parse());
    let (rooms, watchers, rate) = (number(0, 1000)?, number(1, 100)?, number(2, 200)?);
    if !(1..=rooms).contains(&watchers) || rate == 0 {
        return Err("give 1 to ROOMS watchers, and at least one bid in a second".into());
    }
    operate(rooms, watchers, rate).await
}

async fn hold(join: &str, server: &str) -> Result<()> {
    let node = builder().join(join).start().await?;
    service::hold(&node, Store { protocols: node.protocols().clone(), server: server.parse()? })?;
    spawn_blocking(|| io::stdin().read_line(&mut String::new())).await??;
    node.leave().await;
    match node.operator().drain_report().filter(|report| !report.is_complete()) {
        None => Ok(()),
        Some(report) => Err(format!("{report:?}").into()),
    }
}

async fn operate(count: usize, watchers: usize, rate: usize) -> Result<()> {
    let node = builder().start().await?;
    let database = Database::default();
    database.serve(&node)?;
    let holders = (0..5).map(|_| Holder::start(&node)).collect::<Result<Vec<_>>>()?;
    let owners = node.owners(service::placement().among("shards/rooms".parse()?));
    owners.wait_for(|owners| owners.members().len() == 5).await;
    let rooms = node.shard_client(service::placement())?;

    // The watched rooms open last, and all close while the holders are being replaced.
    open(&rooms, watchers..count, Duration::from_secs(15)).await?;
    open(&rooms, 0..watchers, Duration::from_secs(15)).await?;
    let watch = |room: usize| {
        let rooms = rooms.clone();
        async move { service::watch(&rooms, &room.to_string()).await.map(|seen| (room, seen)) }
    };
    let watching: JoinSet<_> = (0..watchers).map(watch).collect();
    let open_rooms = count_open(&database);
    let began = Instant::now();
    let (mut holders, mut bids) = replace(&node, holders, &rooms, watchers, rate).await?;
    println!("5 holders were replaced in {:.1?}, with {open_rooms} open rooms", began.elapsed());

    all_closed(&database).await?;
    for watched in watching.join_all().await {
        let (room, seen) = watched?;
        check(&database, room, &seen, bids.remove(&room).unwrap_or_default())?;
    }
    if database.table().reloads > 0 {
        return Err("a room was loaded again, so its value or its timer has not moved".into());
    }
    println!("{count} rooms have closed once, and each watcher has got each event once");

    open(&rooms, count..count + 100, Duration::from_secs(2)).await?;
    holders.swap_remove(0).kill()?;
    all_closed(&database).await?;
    let woken = database.table().reloads;
    println!("a holder has crashed, and the janitor has had {woken} of its rooms closed");
    holders.into_iter().try_for_each(Holder::kill)
}

fn builder() -> NodeBuilder {
    // All processes are on this machine. A real cluster has a secret.
    Node::builder("auctions", Admission::Open).listen("tcp://127.0.0.1:0")
}

/// Opens rooms that close within `spread`, from a second after now.
async fn open(rooms: &ShardClient, numbers: Range<usize>, spread: Duration) -> Result<()> {
    let mut calls = JoinSet::new();
    for room in numbers {
        let time = Duration::from_secs(1) + spread * (room * 7919 % 1000).try_into()? / 1000;
        calls.spawn(rooms.call(room.to_string(), Open(SystemTime::now() + time)).into_future());
        if calls.len() == 100 {
            calls.join_next().await.transpose()?.transpose()?;
        }
    }
    Ok(calls.join_all().await.into_iter().collect::<std::result::Result<_, _>>()?)
}

/// Replaces all holders while bids arrive. Returns the new holders, and the accepted bids of each room.
async fn replace(
    node: &Node,
    mut old: Vec<Holder>,
    rooms: &ShardClient,
    watched: usize,
    rate: usize,
) -> Result<(Vec<Holder>, BTreeMap<usize, Vec<u64>>)> {
    let mut new = Vec::new();
    let mut ticks = interval(Duration::from_secs(1) / rate.try_into()?);
    let mut calls = JoinSet::new();
    while !old.is_empty() {
        let leaving = old.split_off(old.len().saturating_sub(2));
        for _ in &leaving {
            new.push(Holder::start(node)?);
        }
        let left = spawn_blocking(|| Holder::stop(leaving));
        while !left.is_finished() {
            ticks.tick().await;
            let (room, price) = (calls.len() % watched, calls.len() as u64);
            let call = rooms.call(room.to_string(), Bid(price));
            calls.spawn(async move { (room, price, call.await) });
        }
        left.await??;
    }
    let mut bids = BTreeMap::<_, Vec<_>>::new();
    for (room, price, is_accepted) in calls.join_all().await {
        bids.entry(room).or_default().extend(is_accepted?.then_some(price));
    }
    Ok((new, bids))
}

fn count_open(database: &Database) -> usize {
    database.table().rows.values().filter(|row| row.closes_at.is_some()).count()
}

/// Waits until no room is open, and checks that the timer of each has fired once.
async fn all_closed(database: &Database) -> Result<()> {
    let mut ticks = interval(Duration::from_millis(200));
    let closing = async {
        while count_open(database) > 0 {
            ticks.tick().await;
        }
    };
    timeout(Duration::from_secs(120), closing).await.map_err(|_| "a room has not closed")?;
    for (key, row) in &database.table().rows {
        if row.events.iter().filter(|event| **event == Event::Closed).count() != 1 {
            return Err(format!("the room {key} has the events {:?}", row.events).into());
        }
    }
    Ok(())
}

/// Compares what the watcher of a room has seen with the store, and with the bids that were accepted.
fn check(database: &Database, room: usize, seen: &[Event], mut bids: Vec<u64>) -> Result<()> {
    let stored = database.table().rows[&room.to_string()].events.clone();
    let price = |event: &Event| if let Event::Bid(price) = event { Some(*price) } else { None };
    let mut stored_bids: Vec<_> = stored.iter().filter_map(price).collect();
    stored_bids.sort_unstable();
    bids.sort_unstable();
    if seen != stored || stored_bids != bids {
        return Err(
            format!("room {room}: accepted {bids:?}, stored {stored:?}, seen {seen:?}").into()
        );
    }
    Ok(())
}

impl Holder {
    fn start(first: &Node) -> Result<Self> {
        let mut command = Command::new(env::current_exe()?);
        command.args(["hold", &first.addresses()[0].to_string(), &first.id().to_string()]);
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
