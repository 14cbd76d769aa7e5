//! Programs that overload a key, panic, or give up.

use serde::{Deserializer, Serializer, ser::Error};

use super::*;

/// A value that makes trouble when it moves.
#[derive(Clone, Copy, Debug)]
enum Awkward {
    HasNoEncoding,
    PanicsInEncoding,
    PanicsInDecoding,
}

impl Serialize for Awkward {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self {
            Self::HasNoEncoding => Err(S::Error::custom("it has no encoding")),
            Self::PanicsInEncoding => panic!("in serialize"),
            Self::PanicsInDecoding => serializer.serialize_unit(),
        }
    }
}

impl<'de> Deserialize<'de> for Awkward {
    fn deserialize<D: Deserializer<'de>>(_: D) -> Result<Self, D::Error> {
        panic!("in deserialize")
    }
}

#[tokio::test(start_paused = true)]
async fn a_key_with_twice_the_calls_that_it_can_serve_serves_half_and_refuses_the_others() {
    let (_cluster, _, client) = filled(&["a"]).await;
    let mut calls = JoinSet::new();
    for _ in 0..200 {
        calls.spawn(client.call("hot", Ask::Wait(1)).into_future());
        wait(SECOND / 2).await;
    }
    let errors = Vec::from_iter(calls.join_all().await.into_iter().filter_map(Result::err));
    assert!(errors.len() <= 100, "{} calls have failed", errors.len());
    assert!(errors.iter().all(|error| error.kind() == Some(ErrorKind::Busy)), "{errors:?}");
}

#[tokio::test(start_paused = true)]
async fn a_partition_takes_calls_again_when_its_move_is_called_off() {
    let mut cluster = Cluster::new(seed(1));
    let lists = hold(&cluster.start("a").await.unwrap(), placement().partitions(1));
    let slow = lists.call("slow", Ask::Wait(100)).timeout(200 * SECOND);
    let _slow = tokio::spawn(slow.into_future());
    wait(5 * SECOND).await;
    hold(&cluster.start("b").await.unwrap(), placement().partitions(1));
    cluster.node("a").state().set_readiness(Readiness::Draining).unwrap();
    wait(5 * SECOND).await;
    cluster.node("a").state().set_readiness(Readiness::Ready).unwrap();
    cluster.node("b").state().set_readiness(Readiness::Draining).unwrap();
    assert_eq!(lists.call("other", Push(0)).await, Ok(1));
}

#[tokio::test(start_paused = true)]
async fn a_value_that_cannot_move_is_still_served_and_is_left_to_the_program() {
    for value in [Awkward::HasNoEncoding, Awkward::PanicsInEncoding, Awkward::PanicsInDecoding] {
        let warnings = Warnings::capture();
        let mut cluster = Cluster::new(seed(1));
        let mut holders = Vec::new();
        for name in ["a", "b"] {
            let node = cluster.start(name).await.unwrap();
            let shards = node.shards(placement(), async move |_key| Ok(value)).unwrap();
            shards.serve(async |_: &mut Awkward, Push(_)| Ok(0)).unwrap();
            wait(5 * SECOND).await;
            for key in keys() {
                assert_eq!(shards.call(key, Push(0)).await, Ok(0), "{value:?}");
            }
            holders.push(shards);
        }
        cluster.leave("a").await;
        assert_eq!(holders[0].remaining().await.len(), 100, "{value:?}");
        assert_eq!(warnings.find(&["keys stay here"]).len(), 1, "{:?}", warnings.all());
    }
}

#[tokio::test(start_paused = true)]
async fn a_merge_that_panics_costs_no_other_key_its_second_copy() {
    let (cluster, holders, _) = filled(&["a", "b"]).await;
    for lists in &holders {
        lists.merge(|own, other| {
            own.extend(other);
            assert!(!own.contains(&7) && !own.contains(&8), "in merge");
        });
    }
    cluster.partition(&["a"]);
    wait(60 * SECOND).await;
    for lists in &holders {
        for key in keys() {
            lists.call(key, Push(1000)).await.unwrap();
        }
    }
    cluster.heal();
    cluster.converged().await;
    wait(10 * SECOND).await;
    for key in keys() {
        assert_eq!(holders[0].call(&key, Ask::Read).await.unwrap().len(), 3, "{key}");
    }
}

#[tokio::test(start_paused = true)]
async fn losses_are_still_reported_after_a_panic_of_on_event() {
    let (mut cluster, holders, _) = filled(&["a", "b", "c"]).await;
    holders[0].on_event(|_| panic!("in on_event"));
    for name in ["b", "c"] {
        cluster.crash(name).await;
        cluster.converged().await;
    }
    wait(SECOND).await;
    assert_eq!(holders[0].stats().losses, 2);
}

#[tokio::test(start_paused = true)]
async fn handlers_and_loads_that_panic_or_are_dropped_hold_up_no_move() {
    let mut cluster = Cluster::new(seed(1));
    let load = async |key: String| {
        assert_ne!(key, "panics in load");
        wait(u32::from(key == "slow in load") * 100 * SECOND).await;
        Ok(Vec::new())
    };
    let lists = cluster.start("a").await.unwrap().shards::<Vec<u64>>(placement(), load).unwrap();
    let push = async |list: &mut Vec<u64>, Push(seconds)| {
        list.push(seconds);
        assert_ne!(seconds, 0);
        wait(seconds as u32 * SECOND).await;
        Ok(list.len())
    };
    lists.serve(push).unwrap();
    for (key, seconds, kind) in [
        ("panics in load", 1, ErrorKind::Panicked),
        ("slow in load", 1, ErrorKind::Timeout),
        ("panics", 0, ErrorKind::Panicked),
        ("slow", 100, ErrorKind::Timeout),
    ] {
        assert_eq!(lists.call(key, Push(seconds)).await.unwrap_err().kind(), Some(kind), "{key}");
    }
    let second = start(&mut cluster, "b").await;
    cluster.leave("a").await;
    assert_eq!((lists.remaining().await, second.stats().keys), (vec![], 2));
    assert_eq!(second.call("panics", Ask::Read).await.unwrap(), [0]);
    assert_eq!(second.call("slow", Ask::Read).await.unwrap(), [100]);
}
