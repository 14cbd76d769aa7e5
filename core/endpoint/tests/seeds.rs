//! Random simulations, each repeatable by its seed.

use std::{
    env,
    panic::{AssertUnwindSafe, catch_unwind},
    sync::{
        Mutex,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    thread,
};

/// Returns the seed that `SEED=n` names: a test then runs only that one, and prints its log.
pub(crate) fn requested() -> Option<u64> {
    number("SEED")
}

/// Runs the first `count` seeds on all cores, or five times as many with `SEED_FACTOR=5`. Returns all
/// results, in any order.
pub(crate) fn sweep<T: Send>(count: u64, run: impl Fn(u64) -> T + Sync) -> Vec<T> {
    let count = count * number("SEED_FACTOR").unwrap_or(1);
    let (next, results) = (AtomicU64::new(0), Mutex::new(Vec::new()));
    let work = || {
        loop {
            let seed = next.fetch_add(1, Relaxed);
            if count <= seed {
                return;
            }
            match catch_unwind(AssertUnwindSafe(|| run(seed))) {
                Ok(result) => results.lock().expect("no run panics here").push(result),
                Err(_) => panic!("SEED={seed} replays it"),
            }
        }
    };
    thread::scope(|scope| {
        let workers = thread::available_parallelism().map_or(1, usize::from);
        (0..workers).for_each(|_| drop(scope.spawn(work)));
    });
    results.into_inner().expect("no run panics here")
}

fn number(name: &str) -> Option<u64> {
    let text = env::var(name).ok()?;
    Some(text.parse().unwrap_or_else(|_| panic!("{name} is a number, not {text:?}")))
}
