//! The lateness of the timers of shards, and the time until watchers have a change, beside a plain call.

use std::{
    process::{self, ExitCode},
    sync::{Arc, Mutex},
    time::{Duration, SystemTime},
};

use bytes::Bytes;
use rumormill::{
    Call, Never, Node, Placement, Secret, StreamCall,
    shards::{Entry, ShardClient},
};
use rumormill_benches::{
    Outcome,
    options::Args,
    report::{decimal, grouped, print_head, print_row, two_digits},
    run_program,
    statistics::{median, quantile},
    usage::{Usage, cpu_time},
};
use serde::{Deserialize, Serialize};
use tokio::{
    runtime::Runtime,
    sync::{mpsc, watch},
    task::JoinSet,
    time::{Instant, sleep_until},
};

#[derive(Default, Serialize, Deserialize)]
struct Room {
    due: Option<SystemTime>,
    #[serde(skip)]
    changes: watch::Sender<()>,
}

/// Sets the timer, and changes the room for its watchers.
#[derive(Serialize, Deserialize)]
struct Set(Option<SystemTime>);

impl Call for Set {
    const NAME: &str = "set/1";
    type Reply = ();
    type Error = Never;
}

/// Asks for an item of so many bytes at each change.
#[derive(Serialize, Deserialize)]
struct Watch(u32);

impl StreamCall for Watch {
    const NAME: &str = "watch/1";
    type Item = Bytes;
    type Error = Never;
}

/// A holder and a caller. All stay until the end, so that no case reuses the memory of another one.
struct Pair {
    _nodes: [Node; 2],
    rooms: ShardClient,
    /// How late each timer has fired, in microseconds.
    lateness: Arc<Mutex<Vec<f64>>>,
    /// The median time of a call, in microseconds.
    call_time: f64,
    tasks: JoinSet<()>,
}

fn main() -> ExitCode {
    run_program(|words| {
        let mut scale = 1000;
        let mut args = Args::new(words, USAGE);
        while let Some(option) = args.option() {
            match option {
                "--quick" => scale = 1,
                other => return Err(args.unknown(other)),
            }
        }
        Runtime::new()?.block_on(print_tables(scale))
    })
}

async fn print_tables(scale: u32) -> Outcome {
    let mut pairs = Vec::new();
    print_head(
        "timers | lateness, µs | p99, µs | ÷ a call | CPU time for one, µs | bytes for one",
    )?;
    for count in [10 * scale, 100 * scale] {
        print_row(&pairs.push_mut(Pair::start().await?).fire(count).await?)?;
    }
    print_head(
        "watchers | keys | item, bytes | until all of a key have a change, µs | ÷ a call | bytes for one",
    )?;
    for (count, keys, len) in [
        (scale, scale, 0),
        (scale, scale, 100_000),
        (10 * scale, 10 * scale, 0),
        (scale, 1, 0),
        (10 * scale, 1, 0),
    ] {
        print_row(&pairs.push_mut(Pair::start().await?).watch(count, keys, len).await?)?;
    }
    Ok(())
}

impl Pair {
    async fn start() -> Outcome<Self> {
        let secret = Secret::generate();
        let builder = || Node::builder("bench", secret.clone()).listen("tcp://127.0.0.1:0");
        let caller = builder().start().await?;
        let holder = builder().join_all(caller.addresses()).start().await?;
        let lateness = Arc::default();
        hold(&holder, Arc::clone(&lateness))?;
        let rooms = caller.shard_client(Placement::new("rooms"))?;
        let mut times = Vec::new();
        for _ in 0..ROUNDS {
            let began = Instant::now();
            rooms.call("plain", Set(None)).await?;
            times.push(micros(began.elapsed()));
        }
        let tasks = JoinSet::new();
        Ok(Self { _nodes: [caller, holder], rooms, lateness, call_time: median(times), tasks })
    }

    /// Sets timers that are spread over two seconds, and waits for them.
    async fn fire(&mut self, count: u32) -> Outcome<String> {
        let resident = Usage::of(process::id())?.resident;
        // That is long enough to set them all.
        let lead = Duration::from_secs(1) + Duration::from_micros(100) * count;
        let (first, begins) = (SystemTime::now() + lead, Instant::now() + lead);
        let mut calls = JoinSet::new();
        for key in 0..count {
            let due = first + SPREAD * key / count;
            calls.spawn(self.rooms.call(key.to_string(), Set(Some(due))).into_future());
            while calls.len() > if key + 1 == count { 0 } else { 64 } {
                calls.join_next().await.transpose()?.transpose()?;
            }
        }
        let bytes = bytes_since(resident, count)?;
        sleep_until(begins).await;
        let cpu = cpu_time(process::id())?;
        while self.lateness.lock().expect(NO_PANIC).len() < count as usize {
            sleep_until(Instant::now() + SPREAD / 20).await;
        }
        let cpu = decimal(micros(cpu_time(process::id())?.saturating_sub(cpu)) / f64::from(count));
        let lateness = &mut self.lateness.lock().expect(NO_PANIC);
        let ratio = decimal(quantile(lateness, 0.5) / self.call_time);
        let [usual, rare] = [0.5, 0.99].map(|share| two_digits(quantile(lateness, share)));
        Ok(format!("{} | {usual} | {rare} | {ratio} | {cpu} | {bytes}", grouped(count.into())))
    }

    /// Opens streams, and changes one key after the other, each at least once.
    async fn watch(&mut self, count: u32, keys: u32, len: u32) -> Outcome<String> {
        let resident = Usage::of(process::id())?.resident;
        let (arrivals, mut arrived) = mpsc::channel(count as usize);
        for watcher in 0..count {
            let key = (watcher % keys).to_string();
            let mut items = self.rooms.call_stream(key, Watch(len)).await?;
            let arrivals = arrivals.clone();
            self.tasks.spawn(async move {
                while items.next().await.is_some_and(|item| item.is_ok()) {
                    arrivals.send(()).await.unwrap_or_default();
                }
            });
        }
        let mut times = Vec::new();
        for round in 0..ROUNDS.clamp(keys, count) {
            let began = Instant::now();
            let call =
                tokio::spawn(self.rooms.call((round % keys).to_string(), Set(None)).into_future());
            for _ in 0..count / keys {
                arrived.recv().await;
            }
            times.push(micros(began.elapsed()));
            call.await??;
        }
        let (time, bytes) = (median(times), bytes_since(resident, count)?);
        let [count, keys, len] = [count, keys, len].map(|number| grouped(number.into()));
        let ratio = decimal(time / self.call_time);
        Ok(format!("{count} | {keys} | {len} | {} | {ratio} | {bytes}", two_digits(time)))
    }
}

fn hold(node: &Node, lateness: Arc<Mutex<Vec<f64>>>) -> Outcome {
    let rooms = node.shards(Placement::new("rooms"), async |_key| Ok(Room::default()))?;
    rooms.serve(async |room: &mut Room, Set(due)| {
        room.due = due;
        room.changes.send_replace(());
        Ok(())
    })?;
    rooms.serve_stream(async |room, Watch(len), items| {
        let mut changes = room.changes.subscribe();
        drop(room);
        while changes.changed().await.is_ok() {
            items.send(&vec![1; len as usize].into()).await?;
        }
        Ok(())
    })?;
    let fire = async move |mut room: Entry<Room>| {
        let late = room.due.take().and_then(|due| due.elapsed().ok()).unwrap_or_default();
        lateness.lock().expect(NO_PANIC).push(micros(late));
    };
    Ok(rooms.timer(|room| room.due, fire)?)
}

/// Returns by how much the resident memory has grown for each of so many things.
fn bytes_since(resident: u64, count: u32) -> Outcome<String> {
    let growth = Usage::of(process::id())?.resident.saturating_sub(resident);
    Ok(two_digits(growth as f64 / f64::from(count)))
}

fn micros(time: Duration) -> f64 {
    time.as_secs_f64() * 1e6
}

const ROUNDS: u32 = 101;
const SPREAD: Duration = Duration::from_secs(2);
const NO_PANIC: &str = "no handler panics";

const USAGE: &str = "\
usage: timers [--quick]

  --quick    a thousandth of the timers and watchers, to see that it works";
