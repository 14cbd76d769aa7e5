//! Nodes of chitchat over UDP, with its usual interval of 1 s and its format with compressed digests.

use std::{
    net::SocketAddr,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use anyhow::{Context, Result};
use async_trait::async_trait;
use chitchat::{
    Chitchat, ChitchatConfig, ChitchatEnvelope, ChitchatHandle, ChitchatId, FailureDetectorConfig,
    ProtocolVersion, spawn_chitchat,
    transport::{RecvOutcome, SendOutcome, Socket, Transport, UdpTransport},
};
use tokio::sync::Mutex;

use crate::{CHANGED_KEY, KEYS, entries, pause};

#[derive(Default)]
pub(crate) struct ChitchatCluster {
    nodes: Vec<ChitchatHandle>,
    bytes: Arc<AtomicU64>,
}

/// A socket that was bound before, since a node has to know its port when it starts.
struct Bound(Mutex<Option<Counting>>);

struct Counting {
    socket: Box<dyn Socket>,
    bytes: Arc<AtomicU64>,
}

impl ChitchatCluster {
    pub(crate) async fn add(&mut self) -> Result<()> {
        let socket = UdpTransport.open(([127, 0, 0, 1], 0).into()).await?;
        let (addr, seed) = (socket.local_addr()?, self.nodes.first());
        let config = ChitchatConfig {
            chitchat_id: ChitchatId::new(format!("node-{}", self.nodes.len()), 1, addr),
            cluster_id: "bench".into(),
            gossip_interval: Duration::from_secs(1),
            listen_addr: addr,
            seed_nodes: Vec::from_iter(
                seed.map(|seed| seed.chitchat_id().gossip_advertise_addr.to_string()),
            ),
            failure_detector_config: FailureDetectorConfig::default(),
            marked_for_deletion_grace_period: Duration::from_secs(900),
            catchup_callback: None,
            extra_liveness_predicate: None,
            protocol_version: ProtocolVersion::V1,
        };
        let bound = Bound(Mutex::new(Some(Counting { socket, bytes: self.bytes.clone() })));
        self.nodes.push(spawn_chitchat(config, entries(self.nodes.len()).collect(), &bound).await?);
        Ok(())
    }

    /// Waits until the nodes from `first` on have all keys of all.
    pub(crate) async fn complete(&self, first: usize) {
        self.wait(first, |node| {
            node.node_states().values().filter(|state| state.num_key_values() == KEYS).count()
                == self.nodes.len()
        })
        .await;
    }

    pub(crate) async fn join(&mut self) -> Result<()> {
        self.add().await?;
        self.complete(self.nodes.len() - 1).await;
        Ok(())
    }

    pub(crate) async fn change(&self, at: usize, value: &str) -> Result<()> {
        self.nodes[at].with_chitchat(|node| node.self_node_state().set(CHANGED_KEY, value)).await;
        let id = self.nodes[at].chitchat_id();
        self.wait(0, |node| {
            node.node_state(id).and_then(|state| state.get(CHANGED_KEY)) == Some(value)
        })
        .await;
        Ok(())
    }

    pub(crate) fn bytes(&self) -> u64 {
        self.bytes.load(Relaxed)
    }

    async fn wait(&self, first: usize, is_done: impl Fn(&Chitchat) -> bool) {
        for node in &self.nodes[first..] {
            while !node.with_chitchat(|node| is_done(node)).await {
                pause(POLL_INTERVAL).await;
            }
        }
    }
}

#[async_trait]
impl Transport for Bound {
    async fn open(&self, _: SocketAddr) -> Result<Box<dyn Socket>> {
        Ok(Box::new(self.0.lock().await.take().context("the socket is in use")?))
    }
}

#[async_trait]
impl Socket for Counting {
    fn local_addr(&self) -> Result<SocketAddr> {
        self.socket.local_addr()
    }

    async fn send(&mut self, to: SocketAddr, envelope: ChitchatEnvelope) -> Result<SendOutcome> {
        let outcome = self.socket.send(to, envelope).await?;
        self.bytes.fetch_add(outcome.num_bytes_sent as u64, Relaxed);
        Ok(outcome)
    }

    async fn recv(&mut self) -> Result<RecvOutcome> {
        self.socket.recv().await
    }
}

const POLL_INTERVAL: Duration = Duration::from_millis(2);
