//! Draws a day from a seed.
//!
//! All work fits 5 s, which is half of the default timeout: a trouble takes 2 s, the bytes of an episode take 1 s
//! on the slowest link, handlers take 0.5 s, and a slow start takes ten round trips of 150 ms. A lasting load
//! takes up to 70 % of that link or of the handlers.

use std::{fmt, time::Duration};

use rand::{RngExt, SeedableRng, rngs::StdRng, seq::IndexedRandom};
use rumormill::testing::Transports;

use super::{
    update::{Step, Update},
    work::{Kind, Work},
};

/// A cluster, and what happens to it.
#[derive(Debug)]
pub(super) struct Day {
    pub(super) seed: u64,
    /// The nodes that work. A further one runs on the third host.
    pub(super) size: usize,
    /// How many of them own keys and serve the service.
    pub(super) owners: usize,
    pub(super) replicas: usize,
    pub(super) mbit: u64,
    pub(super) round_trip: Duration,
    pub(super) transports: Transports,
    /// The interval of small calls that go on all day, if there are any.
    pub(super) steady_interval: Option<Duration>,
    /// What begins as soon as the nodes know each other.
    pub(super) first_work: Work,
    pub(super) episodes: Vec<Episode>,
    pub(super) update: Update,
}

/// An idle time, and then work that meets a trouble.
#[derive(Debug)]
pub(super) struct Episode {
    pub(super) idle: Duration,
    /// Each with its delay.
    pub(super) work: Vec<(Duration, Work)>,
    pub(super) trouble: Trouble,
    pub(super) trouble_delay: Duration,
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Trouble {
    /// A node is paused `count` times, and runs briefly in between.
    Pauses { node: usize, count: u32, each: Duration },
    /// All handlers of a node wait.
    SlowDatabase { node: usize, time: Duration },
    /// The third host loses power, or starts again if it has none.
    ThirdHost,
}

impl Day {
    pub(super) fn draw(seed: u64) -> Self {
        let rng = &mut StdRng::seed_from_u64(seed);
        let size = scaled(rng, 2, 8);
        Self {
            seed,
            size,
            owners: rng.random_range(1..=2),
            replicas: rng.random_range(1..=2),
            mbit: *[100, 1000, 10_000].choose(rng).unwrap(),
            round_trip: Duration::from_micros(
                *[200, 2000, 10_000, 30_000, 80_000, 150_000].choose(rng).unwrap(),
            ),
            transports: *[Transports::Stream, Transports::Both].choose(rng).unwrap(),
            steady_interval: rng.random_bool(0.5).then(|| millis(rng, 40, 500)),
            first_work: draw_work(rng, size),
            episodes: (0..EPISODES).map(|_| draw_episode(rng, size)).collect(),
            update: draw_update(rng, size),
        }
    }
}

impl fmt::Display for Day {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { size, mbit, round_trip, transports, .. } = self;
        write!(f, "a day of {size} nodes at {mbit} Mbit/s and {round_trip:?} over {transports:?}")
    }
}

fn draw_episode(rng: &mut StdRng, size: usize) -> Episode {
    let mut work = vec![(millis(rng, 1, 500), draw_work(rng, size))];
    let first = work[0].1;
    // Each kind has its own protocol, topic or inbox, whose bounds two bursts together could exceed.
    let second = draw_work(rng, size);
    if first.kind.is_call() && rng.random_bool(0.3) {
        work[0].1 = draw_lasting_work(rng, first);
    } else if second.kind != first.kind {
        work.push((millis(rng, 1, 2000), second));
    }
    let trouble = draw_trouble(rng, first.from, first.to);
    Episode { idle: millis(rng, 100, 60_000), work, trouble, trouble_delay: millis(rng, 1, 500) }
}

fn draw_trouble(rng: &mut StdRng, caller: usize, server: usize) -> Trouble {
    let time = Duration::from_millis(rng.random_range(200..=2000));
    match rng.random_range(0..5) {
        0 => Trouble::ThirdHost,
        1 => Trouble::SlowDatabase { node: server, time },
        _ => {
            let count = *[1, 1, 2, 5].choose(rng).unwrap();
            let node = *[caller, server, server].choose(rng).unwrap();
            Trouble::Pauses { node, count, each: time / count }
        }
    }
}

fn draw_update(rng: &mut StdRng, size: usize) -> Update {
    let bystander = rng.random_range(0..size);
    let pods = scaled(rng, 6, 10);
    let kinds = [Step::Replace, Step::Restart, Step::RestartWithNewKey];
    let mut steps: Vec<_> = (0..pods).map(|_| *kinds.choose(rng).unwrap()).collect();
    steps[rng.random_range(0..pods)] = Step::RestartWithoutSeeds;
    Update {
        steps,
        at_once: rng.random_range(3..=pods / 2),
        apart: Duration::from_millis(rng.random_range(0..1000)),
        downtime: millis(rng, 10, 3000),
        warm_up: rng.random_bool(0.5).then(|| millis(rng, 10, 2000)),
        trouble: rng.random_bool(0.6).then(|| draw_trouble(rng, 1, bystander)),
        trouble_delay: Duration::from_millis(rng.random_range(0..4000)),
    }
}

fn draw_work(rng: &mut StdRng, size: usize) -> Work {
    let kind = *Kind::ALL.choose(rng).unwrap();
    // Most work takes the path of the probes, which then show what it has left behind.
    let from = if rng.random_bool(0.7) { 1 } else { rng.random_range(0..size) };
    let (max_count, max_bytes) = match kind {
        Kind::Requests | Kind::Replies | Kind::Owners | Kind::Service => (3000, MAX_BYTES),
        Kind::Nested => (1000, MAX_BYTES / 2),
        Kind::Sends => (4000, MAX_BYTES),
        Kind::Streams => (16, MAX_BYTES),
        // The origin sends a copy to each member.
        Kind::Topic => (50_000, MAX_BYTES / size),
    };
    let count = if rng.random_bool(0.5) {
        rng.random_range(max_count / 4..=max_count)
    } else {
        scaled(rng, 1, max_count)
    };
    let max_len = match kind {
        Kind::Streams => max_bytes / count,
        _ => (max_bytes / count).min(200_000),
    };
    let handling = match kind {
        Kind::Topic => millis(rng, 1000, 6000) / count as u32,
        _ => millis(rng, 1, 40),
    };
    let len = if rng.random_bool(0.5) { max_len } else { scaled(rng, 8, max_len) };
    let mut long_len = len;
    let mut long_every = 1;
    if kind != Kind::Topic && len <= max_len / 2 && rng.random_bool(0.7) {
        // The long ones take the other half of the bytes.
        long_len = scaled(rng, 50_000, MAX_LEN.min(max_bytes / 2));
        long_every = count.div_ceil(max_bytes / 2 / long_len).max(2) as u32;
    }
    Work {
        kind,
        from,
        to: (from + size - 1) % size,
        count: count as u32,
        len,
        long_len,
        long_every,
        give_up: rng.random_bool(0.3).then(|| millis(rng, 20, 3000)),
        spread: if rng.random_bool(0.6) { Duration::ZERO } else { millis(rng, 300, 3000) },
        handling,
    }
}

/// Returns calls of two sizes that go on for longer than their timeout, so a queue that grows would fail them.
fn draw_lasting_work(rng: &mut StdRng, calls: Work) -> Work {
    let long_len = scaled(rng, 20_000, MAX_LEN);
    let len = long_len / scaled(rng, 2, 50);
    let long_every = scaled(rng, 2, 10);
    let mean_len = len + (long_len - len) / long_every;
    let handling = millis(rng, 1, 250);
    // A nested call holds one of the 256 handlers for a round trip, too.
    let of_handlers = 256.0 / (handling.as_secs_f64() + 0.15);
    let capacity = of_handlers.min((2 * MAX_BYTES / mean_len) as f64);
    let spread = millis(rng, 12_000, 30_000);
    let count = (capacity * rng.random_range(0.5..0.7) * spread.as_secs_f64()) as u32;
    Work { count, len, long_len, long_every: long_every as u32, spread, handling, ..calls }
}

/// Returns a number from `low` to `high`, where each doubling is about as likely.
fn scaled(rng: &mut StdRng, low: usize, high: usize) -> usize {
    (low as f64 * (high as f64 / low as f64).powf(rng.random())).round() as usize
}

fn millis(rng: &mut StdRng, low: usize, high: usize) -> Duration {
    Duration::from_millis(scaled(rng, low, high) as u64)
}

const EPISODES: usize = 4;
const MAX_LEN: usize = 2_000_000;
/// What the slowest link carries in half a second.
const MAX_BYTES: usize = 6_000_000;
