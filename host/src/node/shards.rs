//! The shards that a node holds, as a part of its tasks, its leave and its metrics.

use std::{sync::Arc, time::Duration};

use rumormill_gossip::Incidents;
use rumormill_primitives::{sync::Mutex, task::boxed};
use rumormill_shards::{Hosted, Load, ShardClient, Shards, ShardsError, Stats, Value};
use rumormill_state::Placement;
use tokio::sync::watch;

use super::Node;
use crate::metrics::{Family, families};

/// The shards of each placement, by its name.
#[derive(Default)]
pub(super) struct HeldShards(Mutex<Vec<(String, Arc<dyn Hosted>)>>);

/// # Shards
///
/// State in memory for each key, which moves with its owner. The module `shards` describes it.
impl Node {
    /// Makes this node a holder of the keys of a placement. `load` returns the value of a key that no member has: at its
    /// first use, and after a loss. The candidates are the members that call this, and that the placement selects.
    ///
    /// Unless `leave.deadline` is set, a leave of the node may take 25 s from now on.
    ///
    /// ```
    /// # async fn example(node: rumormill::Node) -> Result<(), Box<dyn std::error::Error>> {
    /// let counters = node.shards::<u64>(rumormill::Placement::new("counters"), async |_key| Ok(0))?;
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// [`ShardsError`].
    pub fn shards<T: Value>(
        &self,
        placement: Placement,
        load: impl Load<T>,
    ) -> Result<Shards<T>, ShardsError> {
        if self.core().is_leaving() {
            return Err(ShardsError::Leaving);
        }
        let name = placement.name().to_owned();
        let core = self.core();
        let (shards, hosted, task) =
            Shards::start(&core.endpoint, self.state(), self.protocols(), placement, load)?;
        let leaving = hosted.clone();
        let leave = async move |_node, deadline| Ok(leaving.leave(deadline).await?);
        self.before_leave(&format!("shards/{name}"), leave).map_err(|_| ShardsError::Leaving)?;
        core.spawn(task);
        core.spawn(boxed(report_drops(core.gossip.watch_incidents(), hosted.clone())));
        self.0.shards.0.lock().push((name, hosted));
        Ok(shards)
    }

    /// Returns a client that calls the keys which other members hold as [shards](Self::shards) of this placement.
    ///
    /// ```
    /// # async fn example(node: rumormill::Node) -> Result<(), Box<dyn std::error::Error>> {
    /// let counters = node.shard_client(rumormill::Placement::new("counters"))?;
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// [`ShardsError`], if the placement cannot have shards.
    pub fn shard_client(&self, placement: Placement) -> Result<ShardClient, ShardsError> {
        ShardClient::new(self.id(), self.protocols().clone(), placement, |it| self.owners(it))
    }

    /// Returns the name of a placement whose partitions still have to move or be made.
    #[doc(hidden)]
    pub fn unsettled_shards(&self) -> Option<String> {
        let held = self.0.shards.0.lock();
        held.iter().find(|(_, hosted)| !hosted.is_settled()).map(|(name, _)| name.clone())
    }

    pub(crate) fn shard_stats(&self) -> Vec<(String, Stats)> {
        let held = self.0.shards.0.lock();
        held.iter().map(|(name, hosted)| (name.clone(), hosted.stats())).collect()
    }
}

impl HeldShards {
    /// Returns the default of `leave.deadline`, if the node holds shards.
    pub(super) fn default_deadline(&self) -> Option<Duration> {
        (!self.0.lock().is_empty()).then_some(LEAVE_DEADLINE)
    }
}

pub(super) const SHARDS: &[Family<Vec<(String, Stats)>>] = families! { |all|
    /// Keys that this node holds as shards.
    Gauge "rumormill_shard_keys" ["placement"] => each(all, |stats| stats.keys);
    /// Partitions of shards that this node holds, including empty ones.
    Gauge "rumormill_shard_partitions" ["placement"] => each(all, |stats| stats.partitions);
    /// Partitions that this node has taken over (in) and handed over (out).
    Counter "rumormill_shard_moves_total" ["placement", "direction"] =>
        each(all, |stats| [("in", stats.received), ("out", stats.sent)]);
    /// For how long the keys of each batch that this node has offered took no calls.
    Histogram "rumormill_shard_hand_over_seconds" ["placement"] => each(all, |stats| &stats.hand_overs);
    /// Members that have ended without handing their keys over.
    Counter "rumormill_shard_losses_total" ["placement"] => each(all, |stats| stats.losses);
    /// Keys of which this node has received a second copy, as after a split.
    Counter "rumormill_shard_duplicates_total" ["placement"] => each(all, |stats| stats.duplicates);
    /// Saves of keys that have succeeded (ok), and those that have failed or timed out (failed).
    Counter "rumormill_shard_saves_total" ["placement", "result"] =>
        each(all, |stats| [("ok", stats.saves), ("failed", stats.failed_saves)]);
    /// Idle keys that this node has dropped from memory.
    Counter "rumormill_shard_evictions_total" ["placement"] => each(all, |stats| stats.evictions);
};

/// Informs the shards each time that members have declared this node failed.
async fn report_drops(mut incidents: watch::Receiver<Incidents>, hosted: Arc<dyn Hosted>) {
    let mut drops = incidents.borrow().drops;
    while let Ok(later) = incidents.wait_for(|it| it.drops > drops).await.map(|it| it.drops) {
        drops = later;
        hosted.on_dropped();
    }
}

fn each<'a, S>(all: &'a [(String, Stats)], samples: impl Fn(&'a Stats) -> S) -> Vec<(&'a str, S)> {
    all.iter().map(|(name, stats)| (&**name, samples(stats))).collect()
}

/// Time for an announcement, a hand-over and a fault of 3 s, within the default grace period of Kubernetes.
const LEAVE_DEADLINE: Duration = Duration::from_secs(25);
