//! Random ordinary days, among whole nodes with default settings.
//!
//! Such a day has quick links, idle times, bursts and lasting load, and small troubles: pauses, a slow database, a dead
//! host. It ends with a rolling update, in which replacements, restarts and a trouble overlap. Four rules hold:
//!
//! 1. Work between live nodes succeeds, if it fits half of its timeout and the stated bounds of memory.
//! 2. Ten seconds after a trouble, work is as quick as before it.
//! 3. No warning is false.
//! 4. The update fails no call, logs no warning, and causes no gap and no replay in a topic.
//!
//! `SEED=7` repeats one day, and `FIRST_SEED=1000 SEEDS=200` runs many.
#![cfg(feature = "testing")]
#![expect(clippy::unwrap_used, reason = "a test that cannot go on has failed")]

mod day;
mod hosts;
mod log;
mod lost_path;
mod update;
mod warnings;
mod work;

use std::{env, ops::Range, panic::catch_unwind, time::Duration};

use rumormill_testkit::{Warnings, quick_or_full};
use tokio::{
    runtime,
    task::JoinSet,
    time::{Instant, sleep_until},
};

use self::{
    day::{Day, Episode},
    hosts::Hosts,
    warnings::take_false,
    work::{Kind, Work},
};

const MS: Duration = Duration::from_millis(1);
const SECOND: Duration = Duration::from_secs(1);
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(10);
const DEFAULT_SEEDS: u64 = 3;

#[test]
fn nothing_fails_on_an_ordinary_day() {
    let mut failed = Vec::new();
    for seed in seeds() {
        let day = Day::draw(seed);
        let violations = catch_unwind(|| {
            let runtime =
                runtime::Builder::new_current_thread().enable_all().start_paused(true).build();
            runtime.unwrap().block_on(Box::pin(run(&day)))
        });
        let violations = violations.unwrap_or_else(|_| vec!["it has panicked".to_owned()]);
        if !violations.is_empty() {
            eprintln!("SEED={seed} repeats {day}:\n  {}", violations.join("\n  "));
            failed.push(seed);
        }
    }
    assert!(failed.is_empty(), "these seeds have failed: {failed:?}");
}

fn seeds() -> Range<u64> {
    let number = |name| env::var(name).ok().map(|text| text.parse::<u64>().unwrap());
    if let Some(seed) = number("SEED") {
        return seed..seed + 1;
    }
    let first = number("FIRST_SEED").unwrap_or(0);
    first..first + number("SEEDS").unwrap_or_else(|| quick_or_full(1, DEFAULT_SEEDS))
}

/// Returns the violations of the rules.
async fn run(day: &Day) -> Vec<String> {
    let warnings = Warnings::capture();
    let mut hosts = Hosts::start(day).await;
    let mut violations = Vec::new();
    if let Err(failure) = day.first_work.run(hosts.services()).await {
        violations.push(format!("at the cold start: {failure}"));
    }
    // The first round opens the windows, so that the second one shows the usual times.
    let mut usual = Vec::new();
    for _ in 0..2 {
        pause(RECOVERY_TIMEOUT / 2).await;
        usual = time_probes(&hosts, &mut violations).await;
    }
    violations.extend(take_false(&warnings, None));

    for (number, episode) in day.episodes.iter().enumerate() {
        let mut found = run_episode(&mut hosts, episode).await;
        let times = time_probes(&hosts, &mut found).await;
        for ((kind, time), (_, usual)) in times.into_iter().zip(&usual) {
            // Topic messages may wait 10 ms for their batch, and timers have steps of a millisecond.
            if time > *usual + day.round_trip / 2 + 15 * MS {
                found.push(format!("{kind:?} took {time:?} afterwards, and {usual:?} before"));
            }
        }
        found.extend(take_false(&warnings, Some(episode.trouble)));
        let trouble = episode.trouble;
        violations
            .extend(found.iter().map(|text| format!("episode {number}, {trouble:?}: {text}")));
    }
    let mut found = day.update.run(day, &mut hosts).await;
    found.extend(take_false(&warnings, day.update.trouble));
    if !found.is_empty() {
        violations.push(format!("{:?}:\n    {}", day.update, found.join("\n    ")));
    }
    violations.extend(hosts.take_violations());
    violations
}

/// Runs the work and the trouble, and waits until the nodes should have recovered. Returns the failures.
async fn run_episode(hosts: &mut Hosts, episode: &Episode) -> Vec<String> {
    pause(episode.idle).await;
    let mut running = JoinSet::new();
    for &(delay, work) in &episode.work {
        let services = hosts.services();
        running.spawn(async move {
            pause(delay).await;
            work.run(services).await
        });
    }
    pause(episode.trouble_delay).await;
    hosts.cause(episode.trouble).await;
    let (outcomes, ()) = tokio::join!(running.join_all(), pause(RECOVERY_TIMEOUT));
    outcomes.into_iter().filter_map(Result::err).collect()
}

/// Returns how long a little work of each kind takes.
async fn time_probes(hosts: &Hosts, failures: &mut Vec<String>) -> Vec<(Kind, Duration)> {
    let mut times = Vec::new();
    // A service may choose the caller itself, so its times do not compare.
    for kind in Kind::ALL.into_iter().filter(|kind| *kind != Kind::Service) {
        let start = Instant::now();
        failures.extend(Work::probe(kind).run(hosts.services()).await.err());
        times.push((kind, start.elapsed()));
    }
    times
}

async fn pause(duration: Duration) {
    if !duration.is_zero() {
        sleep_until(Instant::now() + duration).await;
    }
}
