//! All hosts broadcast, on processors of limited speed.

use std::time::Duration;

use rumormill_simulator::network::{Burst, MessageKind, Net, SECOND};

const DIRECT: Burst = Burst {
    size: 24,
    zones: 0,
    hosts_per_core: 32,
    round_trip: Duration::from_micros(400),
    kind: MessageKind::Topic,
    per_second: 1000,
};
const RUMORS: Burst = Burst { size: 16, kind: MessageKind::Rumor, ..DIRECT };

fn keeps_up(burst: Burst) {
    let report = burst.check(1);
    assert!(report.refused == 0 && report.delay < SECOND, "{report:?}");
}

#[test]
fn direct_copies_keep_up_with_a_burst() {
    keeps_up(DIRECT);
}

#[test]
fn the_trees_of_zones_keep_up_with_a_burst() {
    keeps_up(Burst { zones: 3, per_second: 600, ..RUMORS });
}

#[test]
fn rumors_keep_up_with_a_burst() {
    keeps_up(RUMORS);
}

#[test]
fn origins_refuse_what_the_members_cannot_take() {
    for kind in [MessageKind::Topic, MessageKind::Rumor] {
        let report = Burst { size: 12, kind, per_second: 10_000, ..DIRECT }.check(1);
        assert!(report.refused > 0 && report.accepted > 20_000, "{report:?}");
    }
}

#[test]
fn quick_origins_wait_for_slow_members() {
    for seed in 1..=3 {
        let mut net = DIRECT.cluster(seed);
        (0..6).for_each(|at| net.set_processor(at, 1));
        let report = net.offer(MessageKind::Topic, 2000, 10 * SECOND);
        // With every third seed, some member still has a backlog when `offer` stops waiting.
        net.run(10 * SECOND);
        let received = net.sum(|host| host.swim.counters().received);
        assert_eq!(received, report.accepted * (DIRECT.size as u64 - 1), "{seed}: {report:?}");
        assert_eq!(net.sum(|host| host.swim.counters().topic_lost), 0, "{seed}");
        assert!(net.hosts[..6].iter().any(|host| host.swim.counters().batches_paced > 0));
    }
}

#[test]
fn an_ordinary_day_has_no_pause() {
    type Day = (&'static str, fn(&mut Net));
    let days: [Day; 4] = [
        ("at rest", |_| ()),
        ("on long paths", |net| net.link.delay = Duration::from_millis(75)),
        ("beside a silent host", |net| net.pause(0)),
        ("beside a slow member", |net| net.set_processor(0, 100)),
    ];
    for (day, begin) in days {
        for (size, kind) in
            [(3, MessageKind::Topic), (12, MessageKind::Topic), (12, MessageKind::Rumor)]
        {
            let mut net = Burst { size, hosts_per_core: 1, ..DIRECT }.cluster(1);
            begin(&mut net);
            let report = net.offer(kind, 25 * size as u32, 2 * SECOND);
            assert_eq!(report.refused, 0, "{day}");
            for host in &net.hosts[1..] {
                assert_eq!(host.swim.counters().batches_paced, 0, "{size} {day}, {kind:?}");
            }
        }
    }
}
