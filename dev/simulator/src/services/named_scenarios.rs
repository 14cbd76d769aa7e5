//! Scenarios with fixed steps, in which something begins or ends while the service works.

use std::{num::NonZeroU64, time::Duration};

use rumormill::{
    Preset,
    testing::{Link, Transports},
};

use crate::nodes::{
    Bandwidth, CrashKind, Flood, FloodKind, NodeIndex, RestartAddr, Scenario, Step,
};

/// The names and descriptions of all scenarios, in alphabetical order.
pub const SCENARIOS: &[(&str, &str)] = &[
    ("clock-set-back", "a node restarts with a clock that is an hour behind"),
    ("drained-joiners", "three nodes join, and are drained while they get their shards"),
    ("fresh-key", "a node crashes, and starts again with its name and another key"),
    ("full-uplink", "a node behind 1 Mbit/s makes calls of four times as much"),
    ("rolling-restart", "each node in turn leaves and starts again"),
    ("suspended-among-60", "nodes leave, and are forgotten, while another one is suspended"),
    ("unseen-restart", "nodes crash, leave and restart while another one is cut off"),
];

/// Returns the scenario with this name, with the seed 1.
#[must_use]
pub fn named_scenario(name: &str) -> Option<Scenario> {
    let scenario = match name {
        "clock-set-back" => base(3)
            .then(3_000, Step::Crash(1, CrashKind::Process))
            .then(3_100, Step::SetClock { node: 1, by_seconds: -3600 })
            .then(3_200, Step::Restart(1, RestartAddr::Same))
            .then(7_000, Step::Idle),
        "drained-joiners" => drained_joiners(),
        "fresh-key" => base(3)
            .then(3_000, Step::Crash(1, CrashKind::Machine))
            .then(3_100, Step::Replace(1))
            .then(8_000, Step::Idle),
        "full-uplink" => full_uplink(),
        "rolling-restart" => rolling_restart(),
        "suspended-among-60" => suspended_among_60(),
        "unseen-restart" => base(4)
            .then(3_000, Step::Partition(vec![3]))
            .then(12_000, Step::Crash(1, CrashKind::Machine))
            .then(12_000, Step::Leave(2))
            .then(12_500, Step::Restart(1, RestartAddr::New))
            .then(14_000, Step::Idle)
            .then(20_000, Step::Forget(3))
            .then(21_000, Step::Heal),
        _ => return None,
    };
    Some(Scenario { name: name.into(), ..scenario })
}

/// Returns a cluster on good links, without steps.
pub(super) fn base(nodes: NodeIndex) -> Scenario {
    Scenario {
        name: "".into(),
        seed: 1,
        nodes,
        transports: Transports::Stream,
        preset: Preset::Local,
        link: Link { latency: Duration::from_millis(1), ..Link::default() },
        steps: Vec::new(),
    }
}

fn drained_joiners() -> Scenario {
    let slow = Link { latency: Duration::from_millis(50), ..Link::default() };
    let scenario = base(3).then(4_000, Step::SetLinks(slow));
    let scenario = (3..6).fold(scenario, |scenario, _| scenario.then(4_000, Step::Join));
    let scenario =
        (3..6).fold(scenario, |scenario, index| scenario.then(7_000, Step::Drain(index)));
    scenario.then(10_000, Step::Idle)
}

fn full_uplink() -> Scenario {
    let rate = NonZeroU64::new(125_000);
    let flood = Flood {
        from: 1,
        to: 0,
        kind: FloodKind::Requests(10_000),
        interval: Duration::from_millis(20),
        duration: Duration::from_secs(12),
    };
    Scenario { preset: Preset::Lan, ..base(3) }
        .then(2_000, Step::SetBandwidth(1, Bandwidth { up: rate, down: rate }))
        .then(2_000, Step::Flood(flood))
        .then(14_000, Step::Idle)
}

fn rolling_restart() -> Scenario {
    let restart = |scenario: Scenario, index: NodeIndex| {
        let at_ms = 3_000 + 2_000 * u64::from(index);
        let leave = if index == 1 { Step::Drain(index) } else { Step::Leave(index) };
        scenario.then(at_ms, leave).then(at_ms, Step::Restart(index, RestartAddr::Same))
    };
    (0..3).fold(base(3), restart).then(9_000, Step::Idle)
}

/// The suspended node probes only 32 members, and the others remember only as many that have left as were
/// live at once. The nodes make no operations but the last ones.
fn suspended_among_60() -> Scenario {
    const SUSPENDED: NodeIndex = 59;
    let mut scenario = base(SUSPENDED + 1)
        .then(0, Step::Idle)
        .then(5_000, Step::Suspend(SUSPENDED))
        .then(5_000, Step::Pause(SUSPENDED));
    scenario =
        (51..SUSPENDED).fold(scenario, |scenario, it| scenario.then(20_000, Step::Leave(it)));
    for round in 0..8 {
        let at_ms = 22_000 + 2_000 * u64::from(round);
        let joiners = (1..=8).map(|number| SUSPENDED + 8 * round + number);
        scenario = joiners.clone().fold(scenario, |scenario, _| scenario.then(at_ms, Step::Join));
        scenario =
            joiners.fold(scenario, |scenario, it| scenario.then(at_ms + 500, Step::Leave(it)));
    }
    scenario.then(50_000, Step::Resume(SUSPENDED))
}
