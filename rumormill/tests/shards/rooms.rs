//! Rooms with a timer and watchers, a store for them, and the changes of a cluster that they have to bear.

use std::time::SystemTime;

use rand::{RngExt, SeedableRng, rngs::StdRng};
use rumormill::{ItemSender, Preset, StreamCall};
use tokio::sync::watch;

use super::*;

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Room {
    pub(super) due: Option<SystemTime>,
    pub(super) numbers: Vec<u64>,
    #[serde(skip)]
    feed: watch::Sender<Vec<u64>>,
}

/// Sets the timer to so many milliseconds from now.
#[derive(Serialize, Deserialize)]
pub(super) struct Arm(pub(super) u64);

impl Call for Arm {
    const NAME: &str = "arm/1";
    type Reply = ();
    type Error = Never;
}

/// Asks for the numbers that follow so many.
#[derive(Serialize, Deserialize)]
pub(super) struct Watch(pub(super) usize);

impl StreamCall for Watch {
    const NAME: &str = "watch/1";
    type Item = u64;
    type Error = Never;
}

/// What all holders share.
#[derive(Clone, Default)]
pub(super) struct World(Arc<Mutex<Facts>>);

#[derive(Default)]
pub(super) struct Facts {
    pub(super) has_store: bool,
    pub(super) rows: MemoryStore,
    pub(super) handler_time: Duration,
    pub(super) fails_loads: bool,
    pub(super) fails_saves: bool,
    /// Saves take effect, and then report an error.
    pub(super) loses_replies: bool,
    pub(super) save_time: Duration,
    /// The store writes one row at a time.
    pub(super) connection: Option<Arc<tokio::sync::Mutex<()>>>,
    pub(super) loads: usize,
    /// The pages of overdue rows that were asked for.
    pub(super) pages: usize,
    /// How late each run of a key's timer was.
    pub(super) fired: BTreeMap<String, Vec<Duration>>,
}

impl World {
    pub(super) fn with_store(has_store: bool) -> Self {
        Self(Arc::new(Mutex::new(Facts { has_store, ..Facts::default() })))
    }

    pub(super) fn facts(&self) -> impl std::ops::DerefMut<Target = Facts> {
        self.0.lock()
    }

    pub(super) fn rows(&self) -> MemoryStore {
        self.facts().rows.clone()
    }

    pub(super) fn row(&self, key: &str) -> Room {
        self.rows().get(key).unwrap_or_default()
    }

    /// Writes a row as another program would, with this time in its column.
    pub(super) async fn write(&self, key: &str, due_ms: Option<i64>, edit: impl FnOnce(&mut Room)) {
        let (mut room, version): (Room, _) = self.rows().load(key).await.unwrap();
        edit(&mut room);
        let value = &mut room;
        let change = match version {
            None => Change::Insert { value, version: 1, due_ms },
            Some(expected) => Change::Update { value, expected, version: expected + 1, due_ms },
        };
        assert_eq!(self.rows().save(key, change).await.unwrap(), SaveOutcome::Saved);
    }

    pub(super) fn runs(&self, key: &str) -> usize {
        self.facts().fired.get(key).map_or(0, Vec::len)
    }

    pub(super) async fn start(&self, cluster: &mut Cluster, name: &str) -> Shards<Room> {
        self.hold(&cluster.start_with(name, lan).await.unwrap(), placement())
    }

    pub(super) fn hold(&self, node: &Node, placement: Placement) -> Shards<Room> {
        let rooms = self.hold_without_timer(node, placement);
        let (world, clock) = (self.clone(), node.clock());
        let fire = async move |mut room: Entry<Room>| {
            let late = clock.system_time().duration_since(room.due.take().unwrap()).unwrap();
            world.facts().fired.entry(room.key().into()).or_default().push(late);
            let time = world.facts().handler_time;
            wait(time + Duration::from_millis(5)).await;
        };
        rooms.timer(|room| room.due, fire).unwrap();
        rooms
    }

    pub(super) fn hold_without_timer(&self, node: &Node, placement: Placement) -> Shards<Room> {
        let world = self.clone();
        let (clock, has_store) = (node.clock(), self.facts().has_store);
        let rooms = if has_store {
            node.stored_shards(placement, world).unwrap()
        } else {
            node.shards(placement, async move |key: String| Ok(world.load(&key).await?.0)).unwrap()
        };
        rooms.on_saved(|_key, room| drop(room.feed.send_replace(room.numbers.clone())));
        let arm = async move |room: &mut Room, Arm(ms)| {
            room.due = Some(clock.system_time() + Duration::from_millis(ms));
            Ok(())
        };
        rooms.serve(arm).unwrap();
        let push = async move |room: &mut Room, Push(number)| {
            room.numbers.push(number);
            if !has_store {
                room.feed.send_replace(room.numbers.clone());
            }
            Ok(room.numbers.len())
        };
        rooms.serve(push).unwrap();
        let ask = async |room: Entry<Room>, ask: Ask| match ask {
            Ask::Remove => Ok(room.remove().numbers),
            Ask::Wait(seconds) => {
                wait(seconds as u32 * SECOND).await;
                Ok(room.numbers.clone())
            }
            Ask::Read | Ask::Fail => Ok(room.numbers.clone()),
        };
        rooms.serve_entry(ask).unwrap();
        rooms.serve_stream(send_numbers).unwrap();
        rooms
    }
}

impl shards::Store<Room> for World {
    async fn load(&self, key: &str) -> Result<(Room, Option<i64>), StoreError> {
        self.facts().loads += 1;
        if self.facts().fails_loads {
            return Err("the store is down".into());
        }
        self.rows().load(key).await
    }

    async fn save(&self, key: &str, change: Change<'_, Room>) -> Result<SaveOutcome, StoreError> {
        let (time, connection) = {
            let facts = self.facts();
            (facts.save_time, facts.connection.clone().unwrap_or_default())
        };
        let _connection = connection.lock().await;
        wait(time).await;
        if self.facts().fails_saves {
            return Err("the store is down".into());
        }
        let outcome = self.rows().save(key, change).await?;
        if self.facts().loses_replies { Err("the reply is lost".into()) } else { Ok(outcome) }
    }

    async fn due(&self, page: &DuePage) -> Result<Vec<DueKey>, StoreError> {
        self.facts().pages += 1;
        shards::Store::<Room>::due(&self.rows(), page).await
    }
}

/// It returns `Ok` when the room is dropped, so only the library can tell its caller why.
async fn send_numbers(
    room: Entry<Room>,
    Watch(mut after): Watch,
    items: ItemSender<u64>,
) -> Result<(), CallError<Never>> {
    let mut feed = room.feed.subscribe();
    let mut numbers = room.numbers.clone();
    drop(room);
    loop {
        for number in numbers.iter().skip(after) {
            items.send(number).await?;
            after += 1;
        }
        if feed.changed().await.is_err() {
            return Ok(());
        }
        numbers.clone_from(&feed.borrow_and_update());
    }
}

pub(super) fn lan(node: rumormill::NodeBuilder) -> rumormill::NodeBuilder {
    node.preset(Preset::Lan)
}

/// Returns seeds, each with a number of nodes.
pub(super) fn cases() -> impl Iterator<Item = (u64, usize)> {
    let sizes = quick_or_full(&[1, 3][..], &[1, 2, 3, 5, 20]);
    sizes.iter().map(|size| (seed(*size as u64), *size))
}

/// Starts so many nodes, and calls `hold` for each.
pub(super) async fn start_all(cluster: &mut Cluster, size: usize, hold: impl Fn(&Node)) {
    for number in 0..size {
        hold(&cluster.start_with(&format!("n{number}"), lan).await.unwrap());
    }
    cluster.converged().await;
}

/// Replaces up to four nodes of `start_all`, between drains and faults of up to 3 s.
pub(super) async fn churn(cluster: &mut Cluster, seed: u64, size: usize, hold: impl Fn(&Node)) {
    let mut rng = StdRng::seed_from_u64(seed);
    let mut names = Vec::from_iter((0..size).map(|number| format!("n{number}")));
    let mut leaves = JoinSet::new();
    for round in 0..4 {
        // A node joins those with the first names, and the newest one has not left.
        let name = format!("m{}", 4 - round);
        let node = cluster.start_with(&name, lan).await.unwrap();
        hold(&node);
        tokio::time::timeout(60 * SECOND, node.synced()).await.unwrap();
        names.push(name);
        wait(rng.random_range(2..4) * SECOND).await;

        let drained = cluster.node(&names[rng.random_range(0..names.len())]).clone();
        drained.state().set_readiness(Readiness::Draining).unwrap();
        wait(Duration::from_millis(rng.random_range(0..2500))).await;
        drained.state().set_readiness(Readiness::Ready).unwrap();
        wait(2 * SECOND).await;

        let leaver = cluster.node(&names.remove(rng.random_range(0..names.len() - 1))).clone();
        leaves.spawn(async move { leaver.leave().await });
        wait(Duration::from_millis(rng.random_range(0..1500))).await;
        cluster.partition(&[&names[rng.random_range(0..names.len())]]);
        wait(Duration::from_millis(rng.random_range(0..=3000))).await;
        cluster.heal();
        wait(4 * SECOND).await;
    }
    leaves.join_all().await;
}
