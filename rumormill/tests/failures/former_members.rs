//! Which members that are gone are still dialled.

use std::fs;

use rumormill::{Admission, Node, Preset, Secret, testing::Cluster};

use super::{SECOND, pass};
use crate::seeds::shifted;

#[tokio::test(start_paused = true)]
async fn a_forgotten_or_removed_member_is_neither_remembered_nor_dialled() {
    for end in ["forgotten", "removed", "expired"] {
        let dir = tempfile::tempdir().unwrap();
        let cluster = Cluster::new(shifted(1));
        let secret = Secret::generate();
        let builder = |name| cluster.builder(name, secret.clone()).unwrap().preset(Preset::Lan);
        let node = builder("a")
            .state_dir(dir.path().join("a"))
            .set("gossip.failed_kept", "1m")
            .start()
            .await
            .unwrap();
        let other = builder("gone").start().await.unwrap();
        let gone = node.operator().join(&other.addresses()[0]).await.unwrap();
        pass(10 * SECOND).await;
        drop(other);
        pass(20 * SECOND).await;
        match end {
            "forgotten" => node.gossip().forget(gone).await.unwrap(),
            "removed" => drop(node.operator().remove(gone).await.unwrap()),
            _ => pass(120 * SECOND).await,
        }
        pass(5 * SECOND).await;
        assert_eq!(node.gossip().members(), []);

        // A node that has only been alone for long still has to find its cluster.
        let failed_dials = || node.operator().metrics().endpoint.links.failed_dials;
        let before = failed_dials();
        pass(60 * SECOND).await;
        assert_eq!(failed_dials() > before, end == "expired", "{end}");
        let file = fs::read_to_string(dir.path().join("a/members")).unwrap();
        assert_eq!(file.contains("gone"), end == "expired", "{end}: {file}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_seed_of_the_operator_is_found_after_each_restart_with_a_new_key() {
    let cluster = Cluster::new(shifted(1));
    let start = async |name| -> Node {
        cluster.builder(name, Admission::Open).unwrap().preset(Preset::Lan).start().await.unwrap()
    };
    let mut seed = start("seed").await;
    let others = [start("a").await, start("b").await];
    for node in &others {
        node.operator().join(&seed.addresses()[0]).await.unwrap();
    }
    for leaves in [false, true] {
        if leaves {
            seed.leave().await;
        }
        drop(seed);
        pass(30 * SECOND).await;
        seed = start("seed").await;
        pass(10 * SECOND).await;
        assert_eq!(seed.gossip().live_members().len(), 2, "leaves: {leaves}");
    }
}
