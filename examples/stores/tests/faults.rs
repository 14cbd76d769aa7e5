//! Five processes of the example `auctions` on Postgres, while they and their database fail.
#![expect(
    clippy::disallowed_methods,
    reason = "faults and pauses between bids last for a set time"
)]

#[path = "../src/bin/auctions/service.rs"]
#[expect(dead_code, reason = "this process only calls the rooms")]
mod service;

use std::{
    collections::BTreeSet,
    process::{Child, Command, Stdio},
    sync::{Arc, Mutex},
    time::{Duration, SystemTime},
};

use rumormill::{
    Admission, Node,
    shards::{DuePage, Postgres, ShardClient, Store},
};
use rumormill_testkit::Wait;
use rustix::process::{Pid, Signal, kill_process};
use sqlx::PgPool;
use tokio::{
    task::{JoinSet, block_in_place},
    time::{MissedTickBehavior, interval, sleep},
};

use self::service::{Bid, Event, Open, Room};
use crate::{CLUSTER, database::own_server};

/// The holders, and the node of their users.
struct Cluster {
    node: Node,
    rooms: ShardClient,
    url: String,
    holders: Vec<Holder>,
    /// The rooms that get no call after their opening, so that only their timers close them.
    idle_rooms: Vec<String>,
    /// The acknowledged prices of each room that gets bids.
    bids: Arc<Mutex<Vec<Vec<u64>>>>,
}

struct Holder(Child);

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_acknowledged_bid_is_lost_and_each_auction_closes_once() {
    let _turn = CLUSTER.lock().await;
    let Some(mut server) = own_server() else { return };
    let mut cluster = Cluster::start(server.url("postgres", "postgres")).await;
    let pool = PgPool::connect(&cluster.url).await.unwrap();
    let store = Postgres::new(pool, "auctions").await.unwrap();
    let mut bidders = JoinSet::new();
    for room in 0..ROOMS {
        cluster.open(&room.to_string(), Duration::from_hours(1)).await;
        bidders.spawn(bid(cluster.rooms.clone(), room, cluster.bids.clone()));
    }

    for _ in 0..5 {
        cluster.open_idle_rooms().await;
        cluster.holders.remove(0).leave().await;
        cluster.add_holder();
        cluster.recovered().await;
    }

    cluster.open_idle_rooms().await;
    cluster.holders.remove(0).signal(Signal::KILL);
    cluster.add_holder();
    cluster.recovered().await;

    cluster.open_idle_rooms().await;
    cluster.holders[0].signal(Signal::STOP);
    sleep(PAUSE).await;
    cluster.holders[0].signal(Signal::CONT);
    cluster.recovered().await;

    cluster.open_idle_rooms().await;
    block_in_place(|| server.crash()).unwrap();
    sleep(OUTAGE).await;
    block_in_place(|| server.start()).unwrap();
    cluster.recovered().await;

    // The bids go on while their rooms close.
    for room in 0..ROOMS {
        cluster.open(&room.to_string(), Duration::ZERO).await;
    }
    WAIT.soon(bidders.join_all()).await;
    let has_timers = async || {
        !Store::<Room>::due(&store, &DuePage::first(i64::MAX, 1)).await.unwrap().is_empty()
    };
    let mut ticks = interval(STEP);
    WAIT.soon(async {
        while has_timers().await {
            ticks.tick().await;
        }
    })
    .await;
    cluster.check(&store).await;
}

impl Cluster {
    async fn start(url: String) -> Self {
        let builder = Node::builder("auctions", Admission::Open).listen("tcp://127.0.0.1:0");
        let node = builder.start().await.unwrap();
        let rooms = node.shard_client(service::placement()).unwrap();
        let bids = Arc::new(Mutex::new(vec![Vec::new(); ROOMS]));
        let mut cluster =
            Self { node, rooms, url, holders: Vec::new(), idle_rooms: Vec::new(), bids };
        (0..5).for_each(|_| cluster.add_holder());
        cluster.complete().await;
        cluster
    }

    fn add_holder(&mut self) {
        let mut command = Command::new(env!("CARGO_BIN_EXE_auctions"));
        command.args([&self.url, "hold", &self.node.addresses()[0].to_string()]);
        self.holders.push(Holder(command.stdin(Stdio::piped()).spawn().unwrap()));
    }

    async fn open(&self, key: &str, time: Duration) {
        let open = || self.rooms.call(key, Open(SystemTime::now() + time));
        WAIT.soon(async {
            while open().await.is_err() {
                sleep(STEP).await;
            }
        })
        .await;
    }

    /// Opens rooms that are due during the next fault.
    async fn open_idle_rooms(&mut self) {
        for number in 0..ROOMS {
            let key = format!("idle/{}", self.idle_rooms.len());
            self.open(&key, Duration::from_secs(2) + STEP * number.try_into().unwrap()).await;
            self.idle_rooms.push(key);
        }
    }

    async fn complete(&self) {
        let owners = self.node.owners(service::placement().among("shards/rooms".parse().unwrap()));
        WAIT.soon(owners.wait_for(|owners| owners.members().len() == 5)).await;
    }

    /// Waits until there are five holders, and each room has accepted further bids.
    async fn recovered(&self) {
        self.complete().await;
        let counts = || self.bids.lock().unwrap().iter().map(Vec::len).collect::<Vec<_>>();
        let before = counts();
        WAIT.until(|| counts().iter().zip(&before).all(|(now, before)| *now > before + 2)).await;
    }

    async fn check(&self, store: &impl Store<Room>) {
        for key in &self.idle_rooms {
            assert_eq!(store.load(key).await.unwrap().0.events, [Event::Closed], "{key}");
        }
        let bids = self.bids.lock().unwrap().clone();
        for (room, acknowledged) in bids.into_iter().enumerate() {
            let mut events = store.load(&room.to_string()).await.unwrap().0.events;
            assert_eq!(events.pop(), Some(Event::Closed), "room {room}");
            let mut stored = BTreeSet::new();
            for event in events {
                let Event::Bid(price) = event else { panic!("room {room} has closed twice") };
                assert!(stored.insert(price), "room {room} has the bid {price} twice");
            }
            let lost: Vec<_> =
                acknowledged.iter().filter(|price| !stored.contains(price)).collect();
            assert!(lost.is_empty(), "room {room} has lost the bids {lost:?}");
        }
    }
}

impl Holder {
    async fn leave(mut self) {
        drop(self.0.stdin.take());
        WAIT.until(|| self.0.try_wait().unwrap().is_some()).await;
    }

    fn signal(&self, signal: Signal) {
        kill_process(Pid::from_child(&self.0), signal).unwrap();
    }
}

impl Drop for Holder {
    fn drop(&mut self) {
        self.0.kill().unwrap_or_default();
        self.0.wait().unwrap();
    }
}

/// Bids until the room has closed. A bid that has failed may be stored or not.
async fn bid(rooms: ShardClient, room: usize, bids: Arc<Mutex<Vec<Vec<u64>>>>) {
    let mut ticks = interval(STEP);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    for price in 0.. {
        ticks.tick().await;
        match rooms.call(room.to_string(), Bid(price)).await {
            Ok(true) => bids.lock().unwrap()[room].push(price),
            Ok(false) => return,
            Err(_) => {}
        }
    }
}

/// So many that each holder has some.
const ROOMS: usize = 20;
const PAUSE: Duration = Duration::from_secs(15);
const OUTAGE: Duration = Duration::from_secs(5);
const STEP: Duration = Duration::from_millis(200);
const WAIT: Wait = Wait::within(Duration::from_mins(3)).every(STEP);
