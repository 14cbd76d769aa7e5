//! Warns while the hosted broker is in use although new clients go to an older one.
//!
//! That remains after a partition or a stall of the older broker. Clients are not moved back, since the jobs
//! in this broker would stay behind, so an operator has to act.

use std::time::Duration;

use rumormill_broker::Routing;
use rumormill_primitives::LogLimiter;
use rumormill_transport_api::NodeId;
use tokio::time::{Instant, sleep_until};
use tracing::warn;

use super::{Node, WeakNode};

/// What the hosted broker has that the clients of an older one do not reach.
struct Stranded {
    older: NodeId,
    clients: usize,
    jobs: u64,
}

/// Runs until the node has ended.
pub(super) async fn warn_of_older_broker(node: WeakNode) {
    let mut log = LogLimiter::new(1);
    let mut was_stranded = false;
    loop {
        sleep_until(Instant::now() + CHECK_INTERVAL).await;
        let Some(node) = node.upgrade() else { return };
        let stranded = Stranded::at(&node);
        // Clients notice the end of a broker a moment before gossip reports it.
        let has_lasted = std::mem::replace(&mut was_stranded, stranded.is_some());
        if let Some(Stranded { older, clients, jobs }) = stranded.filter(|_| has_lasted)
            && let Some(unlogged) = log.admit(older, Instant::now())
        {
            warn!(
                %older,
                clients,
                jobs,
                "this broker has clients or jobs, but new clients use the older broker of another \
                 member; restart this node once its queues are empty{unlogged}"
            );
        }
    }
}

impl Stranded {
    fn at(node: &Node) -> Option<Self> {
        let broker = node.broker()?;
        let rank = node.broker_rank();
        let named = node.named_brokers().into_iter().map(|(host, ..)| host);
        let hosts = node.brokers().into_iter().map(|(host, _)| host).chain(named);
        let older = hosts.min_by_key(|host| rank(*host))?;
        if rank(older) >= rank(node.id()) {
            return None;
        }
        let stats = broker.stats();
        let queues = stats.topics.values().filter(|topic| topic.routing == Routing::Queue);
        let jobs = queues.map(|queue| queue.queued.messages).sum();
        // A hub carries the messages of fanout topics, but no jobs.
        #[cfg(feature = "nats")]
        if jobs == 0 && broker.uplink_peers().borrow().contains(&older) {
            return None;
        }
        (stats.conns > 0 || jobs > 0).then_some(Self { older, clients: stats.conns, jobs })
    }
}

const CHECK_INTERVAL: Duration = Duration::from_secs(3);
