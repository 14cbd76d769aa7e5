//! Clusters whose only transport has small datagrams, in virtual time.

use std::time::Duration;

use rumormill::{
    Admission, Node, NodeBuilder, Preset, Secret, TopicEvent,
    identity::SecretKey,
    testing::{Cluster, Link, check_transport},
};
use rumormill_testkit::quick_or_full;
use tokio::time::{Instant, sleep_until, timeout};

use crate::seeds::shifted;

#[tokio::test(start_paused = true)]
async fn nodes_join_and_publish_over_datagrams_of_the_size_of_dtls() {
    assert_cluster_works(quick_or_full(12, 50), 16_384, 0.0).await;
}

#[tokio::test(start_paused = true)]
async fn nodes_join_and_publish_over_small_datagrams_that_get_lost() {
    assert_cluster_works(14, 1200, 0.02).await;
    assert_cluster_works(8, 640, 0.02).await;
}

#[tokio::test(start_paused = true)]
async fn the_check_fails_only_below_the_smallest_size() {
    let check = |len| {
        check_transport(move |node, name| {
            with_datagrams(node, len)
                .set("reach.local", true)
                .listen(format!("mem://small-{name}:0"))
        })
    };
    check(640).await.unwrap();
    let error = check(639).await.unwrap_err().to_string();
    assert!(error.contains("a node needs 640; raise the transport's max_message"), "{error}");
}

#[tokio::test]
async fn beside_another_transport_only_the_dials_of_too_small_datagrams_fail() {
    let start = async || {
        let builder = with_datagrams(Node::builder("c", Admission::Open), 512);
        builder.listen("mem://too-small:0").listen("tcp://127.0.0.1:0").start().await.unwrap()
    };
    let seed = start().await;
    let error = start().await.gossip().join(&seed.addresses()[0]).await.unwrap_err().to_string();
    assert!(error.contains("its datagrams are too small for a handshake"), "{error}");
}

#[tokio::test(start_paused = true)]
async fn a_returning_member_learns_of_a_removal_behind_many_others() {
    let cluster = Cluster::new(shifted(1));
    let secret = Secret::generate();
    let mut nodes = Vec::<Node>::new();
    for name in ["first", "second", "away"] {
        let builder = cluster.builder(name, Admission::secret(secret.clone())).unwrap();
        let seeds = nodes.first().map(Node::addresses).unwrap_or_default();
        nodes.push(
            with_datagrams(builder.preset(Preset::Lan), 1200)
                .join_all(seeds)
                .start()
                .await
                .unwrap(),
        );
    }
    let pass = |seconds| sleep_until(Instant::now() + Duration::from_secs(seconds));
    let remove = async || nodes[0].operator().remove(SecretKey::generate().node()).await.unwrap();
    pass(5).await;
    for _ in 0..150 {
        remove().await;
    }
    cluster.partition(&["away"]);
    pass(60).await;
    remove().await;
    pass(60).await;
    cluster.heal();
    let is_back = nodes[2].wait_for_members(|all| all.iter().any(|it| it.status().is_live()));
    timeout(DEADLINE, is_back).await.unwrap();
    pass(10).await;
    assert_eq!(nodes[2].operator().admission_records().await.unwrap().removals.len(), 151);
}

async fn assert_cluster_works(size: usize, len: usize, loss: f64) {
    let cluster = Cluster::new(shifted(1));
    let secret = Secret::generate();
    let mut nodes = Vec::<Node>::new();
    for index in 0..size {
        let builder =
            cluster.builder(&format!("n{index}"), Admission::secret(secret.clone())).unwrap();
        let seeds = nodes.first().map(Node::addresses).unwrap_or_default();
        let node =
            with_datagrams(builder.preset(Preset::Lan), len).join_all(seeds).start().await.unwrap();
        timeout(DEADLINE, node.synced()).await.unwrap();
        assert_eq!(node.gossip().live_members().len(), index);
        nodes.push(node);
    }
    cluster.network().set_default_link(Link {
        loss,
        latency: Duration::from_millis(1),
        ..Link::default()
    });
    let subscriptions: Vec<_> =
        nodes.iter().map(|node| node.topic("news").unwrap().subscribe()).collect();
    let messages =
        || (0..200).map(|number| vec![number; 200]).chain([vec![7; 60_000], vec![8; 100_000]]);
    for message in messages() {
        nodes[0].topic("news").unwrap().publish(message).await.unwrap();
    }
    for mut subscription in subscriptions {
        for expected in messages() {
            match timeout(DEADLINE, subscription.recv()).await.unwrap().unwrap() {
                TopicEvent::Message(message) => assert_eq!(message.value, expected),
                TopicEvent::Gap(gap) => panic!("{gap:?} with datagrams of {len} bytes"),
            }
        }
    }
}

fn with_datagrams(node: NodeBuilder, len: usize) -> NodeBuilder {
    node.set("transports.mem.delivery", "datagram").set("transports.mem.max_message", len)
}

const DEADLINE: Duration = Duration::from_secs(60);
