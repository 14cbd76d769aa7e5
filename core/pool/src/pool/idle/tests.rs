//! Tests of the idle conns of a pool: their order, their limits, and their counters.

use rand::{RngExt, SeedableRng, rngs::StdRng};

use super::*;

fn target(text: &str) -> Target {
    Target::new(text.parse().unwrap())
}

fn idle_conns() -> IdleConns<u32> {
    IdleConns::new()
}

/// Adds a dialled conn.
fn open(idle_conns: &mut IdleConns<u32>, target_id: TargetId, node: Option<NodeId>) -> Origin {
    let origin = Origin { node, ..idle_conns.origin(target_id) };
    assert!(idle_conns.opened(&origin));
    origin
}

fn idle(origin: Origin, conn: u32) -> IdleEntry<u32> {
    IdleEntry { origin, since: Instant::now(), conn }
}

fn strict(max: usize) -> IdleLimits {
    IdleLimits { max, warm: Duration::ZERO }
}

fn conns(idle: Vec<IdleEntry<u32>>) -> Vec<u32> {
    idle.into_iter().map(|idle| idle.conn).collect()
}

#[tokio::test(start_paused = true)]
async fn the_newest_conn_is_taken_and_the_oldest_displaced() {
    let mut idle_conns = idle_conns();
    let target_id = idle_conns.acquire_target(&target("mem://a")).unwrap().id;
    let origins: Vec<Origin> = (0..4).map(|_| open(&mut idle_conns, target_id, None)).collect();
    for (conn, origin) in origins.into_iter().enumerate() {
        let displaced = idle_conns.keep(idle(origin, conn as u32), strict(3));
        assert_eq!(displaced.map(|idle| idle.conn), (conn == 3).then_some(0));
    }
    assert_eq!(idle_conns.take(target_id).map(|idle| idle.conn), Some(3));
    assert_eq!(idle_conns.pop_oldest(Ended::Expired).map(|idle| idle.conn), Some(1));
    assert_eq!(idle_conns.take(target_id).map(|idle| idle.conn), Some(2));
    assert!(idle_conns.take(target_id).is_none());
}

#[tokio::test(start_paused = true)]
async fn warm_conns_may_exceed_the_limit() {
    let (mut idle_conns, warm) = (idle_conns(), Duration::from_secs(1));
    let target_id = idle_conns.acquire_target(&target("mem://a")).unwrap().id;
    let limits = IdleLimits { max: 1, warm };
    for conn in 0..3 {
        let origin = open(&mut idle_conns, target_id, None);
        assert!(idle_conns.keep(idle(origin, conn), limits).is_none());
    }
    let now = Instant::now();
    assert!(idle_conns.pop_surplus(limits, now + warm - Duration::from_nanos(1)).is_none());
    let surplus = std::iter::from_fn(|| idle_conns.pop_surplus(limits, now + warm));
    assert_eq!(conns(surplus.collect()), [0, 1]);
}

#[tokio::test(start_paused = true)]
async fn targets_are_equal_only_if_all_their_fields_are() {
    let mut idle_conns = idle_conns();
    let plain = target("mem://a");
    let node = NodeId([7; 32]);
    let others = [
        target("mem://b"),
        target("mem://a?window=1KiB"),
        Target { expect: Expect::Node(node), ..plain.clone() },
        Target { from: Some("mem://c".parse().unwrap()), ..plain.clone() },
        Target { early: true, ..plain.clone() },
    ];
    let target_id = idle_conns.acquire_target(&plain).unwrap().id;
    assert_eq!(idle_conns.acquire_target(&plain).unwrap().id, target_id);
    for other in &others {
        assert_ne!(idle_conns.acquire_target(other).unwrap().id, target_id, "{other:?}");
    }
    let (one, other) = (target("mem://a?a=1&b=2"), target("mem://a?b=2&a=1"));
    let one = idle_conns.acquire_target(&one).unwrap().id;
    assert_eq!(idle_conns.acquire_target(&other).unwrap().id, one);
}

#[tokio::test(start_paused = true)]
async fn conns_of_a_forgotten_target_are_not_kept() {
    let mut idle_conns = idle_conns();
    let target = target("mem://a");
    let target_id = idle_conns.acquire_target(&target).unwrap().id;
    let (old, in_use) =
        (open(&mut idle_conns, target_id, None), open(&mut idle_conns, target_id, None));
    idle_conns.keep(idle(old, 1), strict(9));
    assert_eq!(conns(idle_conns.forget(&target)), [1]);
    assert_eq!(idle_conns.keep(idle(in_use, 2), strict(9)).map(|idle| idle.conn), Some(2));
    let new = open(&mut idle_conns, target_id, None);
    assert!(idle_conns.keep(idle(new, 3), strict(9)).is_none());
    let snapshot = idle_conns.counters.snapshot(0, 0);
    assert_eq!((snapshot.ended(Ended::Evicted), snapshot.idle), (2, 1));
}

#[tokio::test(start_paused = true)]
async fn all_idle_conns_to_a_node_are_evicted() {
    let mut idle_conns = idle_conns();
    let [node, other] = [[7; 32], [8; 32]].map(NodeId);
    let pinned = Target { expect: Expect::Node(node), ..target("tls://a") };
    let [pinned, unpinned, elsewhere] = [pinned, target("tls://a"), target("tcp://b")]
        .map(|target| idle_conns.acquire_target(&target).unwrap().id);
    let kept =
        [(pinned, Some(node)), (unpinned, Some(node)), (unpinned, Some(other)), (elsewhere, None)];
    for (conn, (target_id, node)) in kept.into_iter().enumerate() {
        let origin = open(&mut idle_conns, target_id, node);
        idle_conns.keep(idle(origin, conn as u32), strict(9));
    }
    let in_use = open(&mut idle_conns, pinned, Some(node));
    let far = open(&mut idle_conns, elsewhere, None);
    assert_eq!(conns(idle_conns.evict(node)), [0, 1]);
    assert_eq!(idle_conns.keep(idle(in_use, 4), strict(9)).map(|idle| idle.conn), Some(4));
    assert!(idle_conns.keep(idle(far, 5), strict(9)).is_none());
    assert_eq!(idle_conns.take(unpinned).map(|idle| idle.conn), Some(2));
}

#[tokio::test(start_paused = true)]
async fn a_returned_conn_to_an_evicted_node_is_not_kept() {
    let mut idle_conns = idle_conns();
    let node = NodeId([7; 32]);
    let target_id = idle_conns.acquire_target(&target("tls://a")).unwrap().id;
    let (in_use, other) =
        (open(&mut idle_conns, target_id, Some(node)), open(&mut idle_conns, target_id, None));
    idle_conns.keep(idle(other, 1), strict(9));
    assert!(idle_conns.evict(node).is_empty());
    assert_eq!(idle_conns.keep(idle(in_use, 2), strict(9)).map(|idle| idle.conn), Some(2));
}

#[tokio::test(start_paused = true)]
async fn a_closed_pool_keeps_no_conns() {
    let mut idle_conns = idle_conns();
    let target_id = idle_conns.acquire_target(&target("mem://a")).unwrap().id;
    let (one, other) =
        (open(&mut idle_conns, target_id, None), open(&mut idle_conns, target_id, None));
    idle_conns.keep(idle(one, 1), strict(9));
    let checked = idle_conns.take_for_check(idle_conns.idle_ids()[0]).unwrap();
    assert!(idle_conns.close().is_empty());
    assert!(idle_conns.put_back(1, checked).is_some());
    assert_eq!(idle_conns.keep(idle(other, 2), strict(9)).map(|idle| idle.conn), Some(2));
    assert!(idle_conns.acquire_target(&target("mem://b")).is_none());
    let origin = idle_conns.origin(target_id);
    assert!(!idle_conns.opened(&origin));
    idle_conns.release_target(target_id);
    assert_eq!((idle_conns.targets(), idle_conns.by_addr.len()), (0, 0));
    assert_eq!(idle_conns.counters.snapshot(0, 0).ended(Ended::Closed), 2);
}

/// Whatever happens in whatever order, the counters match the conns, and no target is left.
#[tokio::test(start_paused = true)]
async fn every_conn_is_counted_once_whatever_happens() {
    for seed in 0..200 {
        let (mut rng, mut idle_conns) = (StdRng::seed_from_u64(seed), idle_conns());
        let (mut targets_in_use, mut in_use, mut checked, mut conn) =
            (Vec::new(), Vec::new(), Vec::new(), 0);
        let node =
            |rng: &mut StdRng| rng.random::<bool>().then(|| NodeId([rng.random_range(0..3); 32]));
        let some_target = |rng: &mut StdRng| target(&format!("mem://{}", rng.random_range(0..5)));
        for _ in 0..400 {
            let max = rng.random_range(0..5);
            match rng.random_range(0..12) {
                0..4 => {
                    let target_id = idle_conns.acquire_target(&some_target(&mut rng)).unwrap().id;
                    let idle = idle_conns.take(target_id).unwrap_or_else(|| {
                        conn += 1;
                        let node = node(&mut rng);
                        let origin = Origin { node, ..idle_conns.origin(target_id) };
                        assert!(idle_conns.opened(&origin));
                        idle(origin, conn)
                    });
                    targets_in_use.push(target_id);
                    in_use.push(idle);
                }
                4..7 if !in_use.is_empty() => {
                    let used = in_use.swap_remove(rng.random_range(0..in_use.len()));
                    let target_id = used.origin.target_id;
                    if rng.random() {
                        _ = idle_conns.keep(used, strict(max));
                    } else {
                        idle_conns.ended(&used.origin, Ended::Dirty)
                    }
                    targets_in_use.remove(
                        targets_in_use.iter().position(|other| *other == target_id).unwrap(),
                    );
                    idle_conns.release_target(target_id);
                }
                7 => drop(idle_conns.forget(&some_target(&mut rng))),
                8 => drop(idle_conns.evict(NodeId([rng.random_range(0..3); 32]))),
                9 => drop(idle_conns.pop_oldest(Ended::Expired)),
                10 => {
                    let id = idle_conns.idle_ids().first().copied();
                    checked.extend(id.and_then(|id| Some((id, idle_conns.take_for_check(id)?))));
                }
                _ => match checked.pop() {
                    Some((id, idle)) if rng.random() => drop(idle_conns.put_back(id, idle)),
                    Some((_, idle)) => idle_conns.remove_dead(&idle.origin),
                    None => (),
                },
            }
            let snapshot = idle_conns.counters.snapshot(idle_conns.targets(), 0);
            assert_eq!(
                (snapshot.active, snapshot.idle),
                (in_use.len(), idle_conns.len() + checked.len())
            );
            let total = snapshot.active as u64 + snapshot.idle as u64 + snapshot.closed();
            assert_eq!(snapshot.created, total, "seed {seed}");
            let indexed: usize = idle_conns.by_id.values().map(|target| target.idle.len()).sum();
            assert_eq!(indexed, idle_conns.len(), "seed {seed}");
        }
        for used in in_use {
            idle_conns.ended(&used.origin, Ended::Dirty);
            idle_conns.release_target(used.origin.target_id);
        }
        checked.into_iter().for_each(|(_, idle)| idle_conns.remove_dead(&idle.origin));
        idle_conns.close();
        assert_eq!((idle_conns.targets(), idle_conns.by_addr.len()), (0, 0), "seed {seed}");
    }
}
