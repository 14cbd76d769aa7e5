//! Nodes that join through one address, which a load balancer spreads over them.

use std::sync::{Arc, Mutex};

use rand::{SeedableRng, rngs::StdRng, seq::IndexedRandom};
use rumormill::{
    testing::{EventKind, Network},
    transport::{Addr, Listener, Reader, Target, Transport, Writer},
};
use rumormill_testkit::quick_or_full;
use rumormill_transport_mem::{Mem, MemReader, MemWriter, Settings};
use tokio::task::JoinSet;

use super::*;
use crate::seeds::shifted;

/// Forwards each conn of `mem://balancer:1` to a random one of its hosts.
struct Balancer {
    hosts: Arc<Mutex<Vec<&'static str>>>,
    _task: JoinSet<()>,
}

impl Balancer {
    async fn start(network: &Network, seed: u64, hosts: &[&'static str]) -> Self {
        let addr = |host: &str| format!("mem://{host}:1").parse::<Addr>().unwrap();
        let mem = Mem::new(network.clone(), Settings::default());
        let mut listener = mem.listen(&addr("balancer")).await.unwrap();
        let mut rng = StdRng::seed_from_u64(seed);
        let mut balancer = Self { hosts: Arc::new(hosts.to_vec().into()), _task: JoinSet::new() };
        let hosts = balancer.hosts.clone();
        balancer._task.spawn(async move {
            let mut pipes = JoinSet::new();
            while let Ok(front) = listener.accept().await {
                let host = *hosts.lock().unwrap().choose(&mut rng).unwrap();
                if let Ok(back) = mem.dial(&Target::new(addr(host))).await {
                    pipes.spawn(forward(front.reader, back.writer));
                    pipes.spawn(forward(back.reader, front.writer));
                }
            }
        });
        balancer
    }

    fn set_hosts(&self, hosts: &[&'static str]) {
        *self.hosts.lock().unwrap() = hosts.to_vec();
    }
}

async fn forward(mut from: MemReader, mut to: MemWriter) {
    let mut messages = Vec::new();
    while from.recv(&mut messages).await.is_ok() {
        if to.send(&mut messages.drain(..).collect()).await.is_err() {
            return;
        }
    }
    drop(to.close().await);
}

async fn start_all(cluster: &Cluster, names: &[&str]) -> Vec<Node> {
    join_all(names.iter().map(|name| start(cluster, name, &["balancer"]))).await
}

#[tokio::test(start_paused = true)]
async fn nodes_that_start_together_behind_one_address_found_one_cluster() {
    let names = ["a", "b", "c", "d", "e", "f"];
    for seed in (0..quick_or_full(4, 20)).map(shifted) {
        let cluster = Cluster::new(seed);
        let _balancer = Balancer::start(cluster.network(), seed, &names).await;
        let nodes = start_all(&cluster, &names).await;
        assert_eq!(join_all(nodes.iter().map(size_when_synced)).await, [6; 6], "{seed}");
    }
}

#[tokio::test(start_paused = true)]
async fn two_clusters_behind_one_address_merge() {
    for seed in (0..quick_or_full(2, 10)).map(shifted) {
        let cluster = Cluster::new(seed);
        let balancer = Balancer::start(cluster.network(), seed, &["a", "b"]).await;
        let mut nodes = start_all(&cluster, &["a", "b"]).await;
        pause(100 * SECOND).await;
        // Neither part reaches the other for now.
        cluster.network().partition_both("a", "balancer");
        cluster.network().partition_both("b", "balancer");
        balancer.set_hosts(&["c", "d"]);
        nodes.extend(start_all(&cluster, &["c", "d"]).await);
        assert_eq!(join_all(nodes.iter().map(size_when_synced)).await, [2; 4], "{seed}");
        balancer.set_hosts(&["a", "b", "c", "d"]);
        cluster.network().heal_both("a", "balancer");
        cluster.network().heal_both("b", "balancer");
        let merged = nodes.iter().map(|node| node.state().wait_for(|view| view.len() == 4));
        assert!(timeout(20 * SECOND, join_all(merged)).await.is_ok(), "{seed}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_whole_cluster_dials_its_balancer_rarely_and_does_not_join_again() {
    let names = ["a", "b", "c", "d"];
    let cluster = Cluster::new(shifted(1));
    let _balancer = Balancer::start(cluster.network(), shifted(1), &names).await;
    let nodes = start_all(&cluster, &names).await;
    pause(30 * SECOND).await;
    let joins = || nodes.iter().map(|node| node.operator().join_attempts()).collect::<Vec<_>>();
    let before = joins();
    cluster.network().record(1 << 20);
    pause(200 * SECOND).await;
    let events = cluster.network().take_events();
    let dials = events.iter().filter(|it| it.kind == EventKind::Dialed && &*it.to == "balancer");
    let dials = dials.count();
    assert!((60..=140).contains(&dials), "{dials}");
    assert_eq!(joins(), before);
}
