//! Draws a day from a seed.
//!
//! All work fits 5 s, which is half of the default timeout: a trouble takes 2 s, the bytes of an episode take 1 s
//! on the slowest link, handlers take 0.5 s, and a slow start takes ten round trips of 150 ms.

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
            mbit: *[100, 1000, 10_000].choose(rng).unwrap(),
            round_trip: Duration::from_micros(
                *[200, 2000, 10_000, 30_000, 80_000, 150_000].choose(rng).unwrap(),
            ),
            transports: *[Transports::Stream, Transports::Both].choose(rng).unwrap(),
            steady_interval: rng.random_bool(0.5).then(|| millis(rng, 40, 500)),
            first_work: draw_work(rng, size),
            episodes: (0..EPISODES).map(|_| draw_episode(rng, size)).collect(),
            update: draw_update(rng),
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
    if second.kind != first.kind {
        work.push((millis(rng, 1, 2000), second));
    }
    let time = Duration::from_millis(rng.random_range(200..=2000));
    let trouble = match rng.random_range(0..5) {
        0 => Trouble::ThirdHost,
        1 => Trouble::SlowDatabase { node: first.to, time },
        _ => {
            let count = *[1, 1, 2, 5].choose(rng).unwrap();
            let node = *[first.from, first.to, first.to].choose(rng).unwrap();
            Trouble::Pauses { node, count, each: time / count }
        }
    };
    Episode { idle: millis(rng, 100, 60_000), work, trouble, trouble_delay: millis(rng, 1, 500) }
}

fn draw_update(rng: &mut StdRng) -> Update {
    let pods = scaled(rng, 6, 10);
    let kinds = [Step::Replace, Step::Restart, Step::RestartWithNewKey];
    let mut steps: Vec<_> = (0..pods).map(|_| *kinds.choose(rng).unwrap()).collect();
    steps[rng.random_range(0..pods)] = Step::RestartWithoutSeeds;
    Update {
        steps,
        at_once: rng.random_range(3..=pods / 2),
        apart: Duration::from_millis(rng.random_range(0..1000)),
        downtime: millis(rng, 10, 3000),
    }
}

fn draw_work(rng: &mut StdRng, size: usize) -> Work {
    let kind = *Kind::ALL.choose(rng).unwrap();
    // Most work takes the path of the probes, which then show what it has left behind.
    let from = if rng.random_bool(0.7) { 1 } else { rng.random_range(0..size) };
    let (max_count, max_bytes) = match kind {
        Kind::Requests | Kind::Replies | Kind::Owners | Kind::Service => (3000, MAX_BYTES),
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
    Work {
        kind,
        from,
        to: (from + size - 1) % size,
        count: count as u32,
        len: if rng.random_bool(0.5) { max_len } else { scaled(rng, 8, max_len) },
        spread: if rng.random_bool(0.6) { Duration::ZERO } else { millis(rng, 300, 3000) },
        handling,
    }
}

/// Returns a number from `low` to `high`, where each doubling is about as likely.
fn scaled(rng: &mut StdRng, low: usize, high: usize) -> usize {
    (low as f64 * (high as f64 / low as f64).powf(rng.random())).round() as usize
}

fn millis(rng: &mut StdRng, low: usize, high: usize) -> Duration {
    Duration::from_millis(scaled(rng, low, high) as u64)
}

const EPISODES: usize = 4;
/// What the slowest link carries in half a second.
const MAX_BYTES: usize = 6_000_000;
