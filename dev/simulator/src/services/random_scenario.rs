//! Random scenarios whose faults overlap, since each has a beginning and a duration of its own.

use std::{collections::BTreeMap, num::NonZeroU64, time::Duration};

use rand::{RngExt, SeedableRng, rngs::StdRng};
use rumormill::{
    Preset,
    testing::{Link, Transports},
};

use crate::{
    nodes::{
        Bandwidth, CrashKind, Flood, FloodKind, NodeIndex, RestartAddr, Scenario, Step,
        random_clocks::set_clock,
    },
    services::{
        named_scenarios::base,
        random::{millis, scaled},
        workload::flood::HANDLER_INTERVAL,
    },
};

/// Returns the scenario of a seed. Most have 3 to 8 nodes and some up to 60. One of eight is loaded, and another one
/// has such a load besides its other steps. Of the rest, one of eight is orderly.
#[must_use]
pub fn random_scenario(seed: u64) -> Scenario {
    let mut rng = StdRng::seed_from_u64(seed);
    let sizes = match rng.random_range(0..16) {
        // One of these takes as long as forty small ones.
        0 if seed % 4 == 1 => 34..=40,
        // From 49 members on, topics take the tree, since no link here is that of a local network.
        0 if matches!(seed % 8, 2 | 7) => 49..=60,
        1 => 9..=20,
        2 => 9..=12,
        _ => 3..=8,
    };
    let transports = [Transports::Stream, Transports::Datagram, Transports::Both, Transports::Both];
    let mut scenario = Scenario {
        name: "random".into(),
        seed,
        transports: transports[rng.random_range(0..transports.len())],
        preset: if rng.random() { Preset::Local } else { Preset::Lan },
        ..base(rng.random_range(sizes))
    };
    if seed % 8 == 2 {
        let mut steps = load(scenario.nodes, &mut rng);
        steps.push((WARM_UP + LOAD_TIME, Step::Idle));
        let link = Link { latency: millis(&mut rng, 1, 125), ..Link::default() };
        // The timeouts of `local` are not meant for such links.
        return Scenario { preset: Preset::Lan, link, steps, ..scenario };
    }
    scenario.steps = if rng.random_bool(0.125) {
        rolling_restart(scenario.nodes, &mut rng)
    } else {
        faults(&scenario, &mut rng)
    };
    if seed % 8 == 7 {
        scenario.steps.extend(load(scenario.nodes, &mut rng));
        scenario.steps.sort_by_key(|(at, _)| *at);
    }
    scenario
}

type Steps = Vec<(Duration, Step)>;

/// Puts a node behind 128 kbit/s to 10 Mbit/s. A flood of 2 to 10 times the capacity may follow, and a joiner
/// behind such a link.
fn load(nodes: NodeIndex, rng: &mut StdRng) -> Steps {
    let slow = rng.random_range(0..nodes);
    let other = (slow + rng.random_range(1..nodes)) % nodes;
    let rate = scaled(rng, 16_000, 1_250_000);
    let up = NonZeroU64::new(rate);
    let bandwidth = Bandwidth { up, down: up.filter(|_| rng.random_bool(0.75)) };
    let mut steps = vec![(WARM_UP, Step::SetBandwidth(slow, bandwidth))];
    if rng.random_bool(0.6) {
        let len = scaled(rng, rate / 40, (rate / 2).min(60_000)) as usize;
        let on_link = Duration::from_secs_f64(len as f64 / rate as f64);
        let (kind, at_capacity) = match rng.random_range(0..4) {
            0 => (FloodKind::Handlers, HANDLER_INTERVAL),
            1 => (FloodKind::Requests(len), on_link),
            2 => (FloodKind::Replies(len), on_link),
            _ => (FloodKind::Topic(len), on_link * u32::from(nodes - 1)),
        };
        // A subscriber whose own link is too slow for a topic rightly gets gaps.
        let is_from_slow = matches!(kind, FloodKind::Topic(_)) || rng.random();
        let (from, to) = if is_from_slow { (slow, other) } else { (other, slow) };
        let interval = at_capacity / rng.random_range(2..=10);
        steps.push((WARM_UP, Step::Flood(Flood { from, to, kind, interval, duration: LOAD_TIME })));
    }
    if rng.random_bool(0.3) {
        let at = time_between(WARM_UP, WARM_UP + LOAD_TIME, rng);
        steps.extend([(at, Step::SetBandwidth(nodes, bandwidth)), (at, Step::Join)]);
    }
    steps
}

fn rolling_restart(nodes: NodeIndex, rng: &mut StdRng) -> Steps {
    let mut steps = Vec::new();
    let mut at = WARM_UP;
    for _ in 0..rng.random_range(2..=6) {
        let node = rng.random_range(0..nodes);
        steps.push((at, if rng.random() { Step::Leave(node) } else { Step::Drain(node) }));
        at += millis(rng, 1, 4000);
        steps.push((at, Step::Restart(node, restart_addr(rng))));
        if rng.random_bool(0.2) {
            steps.push((at, Step::Join));
        }
        at += millis(rng, 1500, 6000);
    }
    steps.push((at, Step::Idle));
    steps
}

fn faults(scenario: &Scenario, rng: &mut StdRng) -> Steps {
    let work_ends = WARM_UP + Duration::from_millis(rng.random_range(10_000..=50_000));
    // Faults that are active then may go on for so long that members drop what they have kept.
    let is_long = scenario.nodes <= 8 && rng.random_bool(0.2);
    let end = work_ends + if is_long { millis(rng, 60_000, 400_000) } else { Duration::ZERO };
    let has_wrong_clocks = rng.random_bool(0.25);
    let mut ahead = BTreeMap::new();
    let mut steps = vec![(work_ends, Step::Idle)];
    for _ in 0..rng.random_range(3..=18) {
        let node = rng.random_range(0..scenario.nodes);
        let at = time_between(WARM_UP, work_ends, rng);
        let lasts = if rng.random() { millis(rng, 2, 4000) } else { millis(rng, 4000, 40_000) };
        let (fault, repair) = fault(scenario, node, rng);
        steps.push((at, fault));
        if has_wrong_clocks && rng.random_bool(0.7) {
            steps.push((at, set_clock(node, ahead.entry(node).or_default(), rng)));
        }
        let repaired_at = if at + lasts < work_ends { at + lasts } else { end };
        steps.extend(repair.map(|repair| (repaired_at, repair)));
    }
    for _ in 0..if rng.random_bool(0.25) { 3 } else { 0 } {
        let node = rng.random_range(0..scenario.nodes);
        steps.push((time_between(WARM_UP, end, rng), Step::Forget(node)));
    }
    steps.sort_by_key(|(at, _)| *at);
    steps
}

/// Returns a fault that concerns `node`, and the step that ends it.
fn fault(scenario: &Scenario, node: NodeIndex, rng: &mut StdRng) -> (Step, Option<Step>) {
    let restart = match rng.random_range(0..8) {
        0 => None,
        1 => Some(Step::Replace(node)),
        _ => Some(Step::Restart(node, restart_addr(rng))),
    };
    match rng.random_range(0..18) {
        0..6 => {
            let pairs = blocked_pairs(scenario.nodes + MAX_BLOCKED_JOINERS, node, rng);
            (Step::Block(pairs.clone()), Some(Step::Unblock(pairs)))
        }
        6..9 if rng.random() => (Step::SetLinks(link(rng)), Some(Step::SetLinks(scenario.link))),
        6..9 => (Step::SetLinksOf(node, Some(link(rng))), Some(Step::SetLinksOf(node, None))),
        9 => (Step::Suspend(node), Some(Step::Resume(node))),
        10 | 11 => (Step::Crash(node, CrashKind::Process), restart),
        12 => (Step::Crash(node, CrashKind::Machine), restart),
        13 | 14 => (Step::Leave(node), restart),
        15 | 16 => (Step::Drain(node), restart),
        _ => (Step::Join, None),
    }
}

/// Returns a partition, in one direction or both, or single pairs that need a relay.
fn blocked_pairs(
    nodes: NodeIndex,
    node: NodeIndex,
    rng: &mut StdRng,
) -> Vec<(NodeIndex, NodeIndex)> {
    let is_partition = rng.random_bool(0.67);
    let mut pairs = Vec::new();
    if is_partition {
        let share = if rng.random_bool(0.25) { 0.0 } else { rng.random_range(0.1..0.6) };
        let (side, others): (Vec<_>, Vec<_>) =
            (0..nodes).partition(|index| *index == node || rng.random_bool(share));
        side.iter().for_each(|from| pairs.extend(others.iter().map(|to| (*from, *to))));
    } else {
        for _ in 0..rng.random_range(1..=nodes) {
            pairs.push((rng.random_range(0..nodes), rng.random_range(0..nodes)));
        }
    }
    if !is_partition || rng.random_bool(0.6) {
        pairs.extend(pairs.clone().into_iter().map(|(from, to)| (to, from)));
    }
    pairs
}

fn link(rng: &mut StdRng) -> Link {
    let share = |rng: &mut StdRng, max| if rng.random() { rng.random_range(0.0..max) } else { 0.0 };
    Link {
        latency: millis(rng, 1, 600),
        jitter: millis(rng, 1, 200) - Duration::from_millis(1),
        loss: share(rng, 0.35),
        duplicate: share(rng, 0.3),
        reorder: share(rng, 0.3),
        bandwidth: NonZeroU64::new(scaled(rng, 50_000, 10_000_000))
            .filter(|_| rng.random_bool(0.25)),
    }
}

fn restart_addr(rng: &mut StdRng) -> RestartAddr {
    if rng.random_bool(0.75) { RestartAddr::Same } else { RestartAddr::New }
}

fn time_between(from: Duration, to: Duration, rng: &mut StdRng) -> Duration {
    Duration::from_millis(rng.random_range(from.as_millis() as u64..to.as_millis() as u64))
}

/// The time before the first fault.
const WARM_UP: Duration = Duration::from_secs(3);
/// Longer than the timeout of a call, and than a suspicion.
const LOAD_TIME: Duration = Duration::from_secs(15);
/// Partitions have a side for so many nodes that join later. Further ones can relay across them.
const MAX_BLOCKED_JOINERS: NodeIndex = 4;
