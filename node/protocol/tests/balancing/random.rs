//! Random services, each called once through the balancer, and once with a random member for each call.
//!
//! `SEED=7` repeats one seed, and `SEED_FACTOR=5` runs five times as many. Callers that each make only a few
//! calls learn little, so a rare seed with many of them exceeds the limit.
#![expect(clippy::unwrap_used, reason = "a test that cannot go on has failed")]

use std::{env, time::Duration};

use rand::{RngExt, SeedableRng, rngs::StdRng, seq::IndexedRandom};
use rumormill_protocol::PendingCall;
use rumormill_testkit::quick_or_full;
use rumormill_transport_api::NodeId;
use tokio::{
    task::JoinSet,
    time::{Instant, sleep_until},
};

use super::fleet::{Client, Fault, Fleet, Job};
use crate::peer::{MS, SECOND};

#[derive(Debug)]
struct Scenario {
    seed: u64,
    servers: usize,
    callers: usize,
    /// The servers take turns among so many zones, and the callers among the first `caller_zones` of them.
    zones: usize,
    caller_zones: usize,
    /// That of the first server.
    fault: Option<Fault>,
    /// The number of the call with which the fault begins.
    fault_from: usize,
    calls: usize,
    duration: Duration,
    /// The share of the capacity of the healthy servers that the calls take, at most.
    load: f64,
    /// The quick protocol and the slow one.
    protocols: [Workload; 2],
}

#[derive(Debug)]
struct Workload {
    share: f64,
    /// The mean time of a handler, and by what part of it one call may differ.
    time: Duration,
    spread: f64,
    timeout: Duration,
    is_idempotent: bool,
}

#[derive(Clone, Copy)]
enum Choice {
    Balanced,
    Random { draw: u64 },
}

#[derive(Clone, Copy, Debug)]
enum Figure {
    FailedCalls,
    QuickP99,
    Runs,
    SlowP99,
}

#[derive(Debug)]
struct Report {
    failed: usize,
    /// The failed calls that the rules allow to repeat at another member.
    repeatable: usize,
    /// The latencies of each protocol, in order. A call that has failed counts with its timeout.
    latencies: [Vec<Duration>; 2],
    runs: u32,
}

#[test]
fn the_balancer_is_never_much_worse_than_a_random_choice() {
    let number = |name| env::var(name).ok().map(|text| text.parse::<u64>().unwrap());
    let all = 0..quick_or_full(1, SEEDS) * number("SEED_FACTOR").unwrap_or(1);
    let mut violations = Vec::new();
    for seed in number("SEED").map_or(all, |seed| seed..seed + 1) {
        let scenario = Scenario::draw(seed);
        let balanced = scenario.run_paused(Choice::Balanced);
        let mut worse = FIGURES.to_vec();
        // Two random choices can differ by more than a tenth, so one lucky draw shows no fault.
        for draw in 0..MAX_DRAWS {
            let random = scenario.run_paused(Choice::Random { draw });
            worse.retain(|figure| {
                let [balanced, random] = figure.of(&balanced, &random);
                eprintln!("SEED={seed}: {figure:?}: {balanced:.0}, and {random:.0} at random");
                balanced > random * 1.1
            });
            if worse.is_empty() {
                break;
            }
        }
        if !worse.is_empty() {
            violations.push(format!("SEED={seed}: worse in {worse:?}: {scenario:?}"));
        }
    }
    assert!(violations.is_empty(), "{}", violations.join("\n"));
}

impl Scenario {
    fn draw(seed: u64) -> Self {
        let rng = &mut StdRng::seed_from_u64(seed);
        let servers = rng.random_range(2..=20);
        let callers = 100_f64.powf(rng.random()).round() as usize;
        let zones = rng.random_range(0..=ZONES.len().min(servers));
        let calls = (callers * servers * 4).max(MIN_CALLS);
        let slow_share = rng.random_range(0.25..0.5);
        let quick_time = MS * rng.random_range(20..=200);
        let slow_time = MS * rng.random_range(1000..=5000);
        Self {
            seed,
            servers,
            callers,
            zones,
            caller_zones: rng.random_range(1..=zones.max(1)),
            fault: *FAULTS.choose(rng).unwrap(),
            fault_from: *[0, calls / 3].choose(rng).unwrap(),
            calls,
            duration: SECOND * rng.random_range(30..=120),
            load: rng.random_range(0.2..0.6),
            protocols: [
                Workload::draw(rng, 1.0 - slow_share, quick_time, 3 * SECOND),
                Workload::draw(rng, slow_share, slow_time, 60 * SECOND),
            ],
        }
    }

    async fn start(&self) -> Fleet {
        let zones = |nodes: usize, zones: usize| -> Vec<_> {
            (0..nodes).map(|number| (self.zones > 0).then(|| ZONES[number % zones])).collect()
        };
        let concurrency = self.protocols.each_ref().map(|workload| {
            let rate = self.calls as f64 * workload.share / self.duration.as_secs_f64();
            let at_once = rate * workload.time.as_secs_f64() / (self.servers - 1) as f64;
            (at_once / self.load).ceil() as usize
        });
        let servers = zones(self.servers, self.zones);
        let callers = zones(self.callers, self.caller_zones);
        Fleet::start(self.seed, &servers, &callers, concurrency).await
    }

    fn run_paused(&self, choice: Choice) -> Report {
        let mut runtime = tokio::runtime::Builder::new_current_thread();
        runtime.enable_time().start_paused(true).build().unwrap().block_on(self.run(choice))
    }

    /// Makes the calls. Their times, callers and work do not depend on `choice`.
    async fn run(&self, choice: Choice) -> Report {
        let fleet = self.start().await;
        let rng = &mut StdRng::seed_from_u64(!self.seed);
        let mut choosing = match choice {
            Choice::Balanced => None,
            Choice::Random { draw } => Some(StdRng::seed_from_u64(self.seed ^ ((draw + 1) << 32))),
        };
        let mut calls = JoinSet::new();
        let mut next = Instant::now();
        for number in 0..self.calls {
            next += self.duration.mul_f64(-(1.0 - rng.random::<f64>()).ln() / self.calls as f64);
            sleep_until(next).await;
            if number == self.fault_from {
                fleet.servers[0].set_fault(self.fault);
            }
            let caller = fleet.callers.choose(rng).unwrap();
            let server = choosing.as_mut().and_then(|rng| fleet.servers.choose(rng));
            let server = server.map(|server| server.peer.id);
            let is_slow = rng.random_bool(self.protocols[1].share);
            let Workload { time, spread, timeout, is_idempotent, .. } =
                self.protocols[usize::from(is_slow)];
            let time = time.mul_f64(1.0 + spread * rng.random_range(-1.0..1.0));
            let call = match (is_slow, is_idempotent) {
                (false, false) => call::<false, false>(caller, server, time),
                (false, true) => call::<false, true>(caller, server, time),
                (true, false) => call::<true, false>(caller, server, time),
                (true, true) => call::<true, true>(caller, server, time),
            };
            let start = Instant::now();
            let call = call.timeout(timeout);
            calls.spawn(async move { (is_slow, call.await.map(|_| start.elapsed())) });
        }
        let mut report =
            Report { failed: 0, repeatable: 0, latencies: Default::default(), runs: 0 };
        for (is_slow, latency) in calls.join_all().await {
            let index = usize::from(is_slow);
            let Workload { timeout, is_idempotent, .. } = self.protocols[index];
            if let Err(error) = &latency {
                let is_repeatable =
                    error.kind().is_some_and(|kind| is_idempotent || !kind.may_have_run());
                report.failed += 1;
                report.repeatable += usize::from(is_repeatable);
            }
            report.latencies[index].push(latency.unwrap_or(timeout));
        }
        report.latencies.iter_mut().for_each(|latencies| latencies.sort());
        report.runs = fleet.take_runs().iter().sum();
        report
    }
}

impl Figure {
    /// Returns this figure of both runs.
    fn of(self, balanced: &Report, random: &Report) -> [f64; 2] {
        let p99 = |latencies: &[Duration]| latencies[latencies.len() * 99 / 100].as_millis() as f64;
        match self {
            Self::FailedCalls => [balanced, random].map(|report| report.failed as f64),
            Self::QuickP99 => [balanced, random].map(|report| p99(&report.latencies[0])),
            Self::SlowP99 => [balanced, random].map(|report| p99(&report.latencies[1])),
            // A call that is saved by repeating it takes one more run, which is not held against the balancer.
            Self::Runs => {
                let saved = random.repeatable.saturating_sub(balanced.repeatable);
                [f64::from(balanced.runs) - saved as f64, f64::from(random.runs)]
            }
        }
    }
}

impl Workload {
    fn draw(rng: &mut StdRng, share: f64, time: Duration, timeout: Duration) -> Self {
        let spread = *[0.0, 0.5, 0.9].choose(rng).unwrap();
        Self { share, time, spread, timeout, is_idempotent: rng.random() }
    }
}

/// Calls `server`, or the service if there is none.
fn call<const SLOW: bool, const IDEMPOTENT: bool>(
    caller: &Client,
    server: Option<NodeId>,
    time: Duration,
) -> PendingCall<usize, String> {
    let job = Job::<SLOW, IDEMPOTENT>::Work(time);
    match server {
        Some(server) => caller.peer.protocols.call(server, job),
        None => caller.service.call(job),
    }
}

const FAULTS: [Option<Fault>; 8] = [
    None,
    Some(Fault::Fails),
    Some(Fault::FailsHalf),
    Some(Fault::Old),
    Some(Fault::Panics),
    Some(Fault::Slow),
    Some(Fault::Stuck),
    Some(Fault::Unavailable),
];
const FIGURES: [Figure; 4] = [Figure::FailedCalls, Figure::QuickP99, Figure::SlowP99, Figure::Runs];
const SEEDS: u64 = 2;
const MAX_DRAWS: u64 = 3;
const ZONES: [&str; 3] = ["a", "b", "c"];
/// Fewer calls leave too few beyond the 99th percentile.
const MIN_CALLS: usize = 2000;
