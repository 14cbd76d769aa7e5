//! A first node with a state directory, which restarts while its members are out of reach.

use rumormill::node::NotReady;
use rumormill_testkit::{Warnings, until};
use tempfile::TempDir;

use super::*;
use crate::seeds::shifted;

/// Alice has a state directory, and is the seed of Bob and Carol.
struct Scene {
    cluster: Cluster,
    dir: TempDir,
}

impl Scene {
    /// Returns once Alice remembers both.
    async fn start() -> (Self, [Node; 3]) {
        let scene = Self { cluster: Cluster::new(shifted(1)), dir: tempfile::tempdir().unwrap() };
        let alice = scene.start_alice(&[]).await;
        let bob = start(&scene.cluster, "bob", &["alice"]).await;
        let carol = start(&scene.cluster, "carol", &["alice"]).await;
        alice.synced().await;
        until(|| scene.lines_with("://") == 2).await;
        (scene, [alice, bob, carol])
    }

    async fn start_alice(&self, seeds: &[&str]) -> Node {
        builder(&self.cluster, "alice", seeds).state_dir(self.dir.path()).start().await.unwrap()
    }

    fn lines_with(&self, text: &str) -> usize {
        let file = std::fs::read_to_string(self.dir.path().join("members")).unwrap_or_default();
        file.lines().filter(|line| line.contains(text)).count()
    }

    /// Returns after how many seconds a restarted Alice founds a cluster.
    async fn seconds_to_found(&self, seeds: &[&str]) -> u64 {
        let began = Instant::now();
        let alice = self.start_alice(seeds).await;
        timeout(300 * SECOND, alice.synced()).await.unwrap();
        assert_eq!(alice.state().view().len(), 1);
        let seconds = began.elapsed().as_secs();
        // She has given up on all members, and writes that on another thread.
        until(|| self.lines_with("# left") == self.lines_with("://")).await;
        alice.leave().await;
        seconds
    }
}

#[tokio::test(start_paused = true)]
async fn a_first_node_whose_network_is_late_waits_for_its_members_and_erases_nothing() {
    for seeds in [&[][..], &["alice"]] {
        let (scene, [alice, bob, carol]) = Scene::start().await;
        let counters = [&alice, &bob, &carol].map(hold_counters);
        add_to_all(&counters[0], 3).await;
        alice.leave().await;

        scene.cluster.partition(&["alice"]);
        let alice = scene.start_alice(seeds).await;
        let restarted = hold_counters(&alice);
        let read = restarted.call("0", Add(0)).timeout(60 * SECOND);
        let error = read.await.unwrap_err().to_string();
        assert!(error.contains("that it remembers, and has not reached 2 of them"), "{error}");
        assert_eq!(alice.operator().why_not_ready(), Some(NotReady::Joining));

        scene.cluster.heal();
        let healed = Instant::now();
        assert_eq!(size_when_synced(&alice).await, 3);
        assert!(healed.elapsed() < 2 * SECOND, "{:?}", healed.elapsed());
        assert_eq!(add_to_all(&restarted, 0).await, [3; KEYS]);
    }
}

#[tokio::test(start_paused = true)]
async fn members_that_refuse_the_dial_are_not_waited_for() {
    let (scene, nodes) = Scene::start().await;
    for node in nodes {
        node.crash().await;
    }
    assert_eq!(scene.seconds_to_found(&[]).await, 4);
}

#[tokio::test(start_paused = true)]
async fn one_silent_member_is_waited_for_two_minutes_and_then_reported() {
    let (scene, nodes) = Scene::start().await;
    for node in nodes {
        node.crash().await;
    }
    scene.cluster.partition(&["carol"]);
    let warnings = Warnings::capture();
    assert_eq!(scene.seconds_to_found(&[]).await, 120);
    assert_eq!(warnings.find(&["founds the cluster alone", "members=1"]).len(), 1);
    assert_eq!(scene.seconds_to_found(&[]).await, 4, "the next start does not wait again");
}

#[tokio::test(start_paused = true)]
async fn members_that_have_just_left_are_not_waited_for_at_any_later_start() {
    let (scene, [alice, bob, carol]) = Scene::start().await;
    for node in [bob, carol, alice] {
        node.leave().await;
    }
    scene.cluster.partition(&["alice"]);
    for seeds in [&[][..], &["alice"]] {
        assert_eq!(scene.seconds_to_found(seeds).await, 4);
    }
}

#[tokio::test(start_paused = true)]
async fn a_member_that_has_returned_is_waited_for_however_often_it_has_left() {
    let (scene, [alice, mut bob, carol]) = Scene::start().await;
    carol.leave().await;
    // That is more than the file may be written without a pause.
    for _ in 0..12 {
        bob.leave().await;
        bob = start(&scene.cluster, "bob", &["alice"]).await;
        bob.synced().await;
    }
    alice.leave().await;
    scene.cluster.partition(&["alice"]);
    assert_eq!(scene.seconds_to_found(&[]).await, 120);
}
