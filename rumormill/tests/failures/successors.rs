//! A process is killed, and one with a new key takes its address.

use rumormill::Admission;
use rumormill_testkit::rows;

use super::*;

#[tokio::test(start_paused = true)]
async fn a_successor_joins_at_once_over_datagrams() {
    for preset in rows([Preset::Lan], [Preset::Wan]) {
        for Times { joined, .. } in crash_loop(preset, Transports::Datagram, 3).await {
            assert!(joined < SECOND, "{preset:?}: {joined:?}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn all_members_drop_the_predecessor_before_its_time_to_refute_is_over() {
    for transports in rows([Transports::Stream], [Transports::Both]) {
        for Times { dropped, .. } in crash_loop(Preset::Wan, transports, 8).await {
            assert!(dropped < 2 * SECOND, "{transports:?}: {dropped:?}");
        }
    }
}

/// What happens how long after the start of a successor.
struct Times {
    /// The seed lists the successor.
    joined: Duration,
    /// No member lists the predecessor any more.
    dropped: Duration,
}

/// Replaces a process eight times, beside `size` other members.
async fn crash_loop(preset: Preset, transports: Transports, size: usize) -> Vec<Times> {
    let cluster = Cluster::new(shifted(1)).with_transports(transports);
    let seed = if transports == Transports::Datagram { "mem+udp://n0:1" } else { "mem://n0:1" };
    let start = async |at| {
        let builder = cluster.builder(&name(at), Admission::Open).unwrap();
        builder.preset(preset).join(seed).start().await.unwrap()
    };
    let mut members = Vec::new();
    for at in 0..size {
        members.push(start(at).await);
    }
    let lists = |member: &Node, id| member.state().view().get(id).is_some();
    let mut process = start(size).await;
    let mut times = Vec::new();
    for round in 0..8 {
        pass(2 * SECOND + round * 137 * MS).await;
        let predecessor = process.id();
        process.crash().await;
        pass(100 * MS).await;
        process = start(size).await;
        let joined = time_until(|| lists(&members[0], process.id())).await;
        let is_listed = || members.iter().chain([&process]).any(|it| lists(it, predecessor));
        times.push(Times { joined, dropped: joined + time_until(|| !is_listed()).await });
    }
    times
}
