//! The shards that a node holds, as a part of its tasks, its leave and its metrics.

use std::{error::Error, sync::Arc, time::Duration};

use rumormill_gossip::Incidents;
use rumormill_primitives::{sync::Mutex, task::boxed};
use rumormill_shards::{
    Hosted, Load, ShardClient, Shards, ShardsError, SingletonStats, Source, Stats, Stop, Store,
    Value,
};
use rumormill_state::Placement;
use tokio::{sync::watch, task::JoinSet, time::Instant};

use super::{DrainReport, Node};
use crate::metrics::{Family, families};

/// The shards of each placement, by its name.
#[derive(Default)]
pub(super) struct HeldShards(Mutex<Vec<(String, Arc<dyn Hosted>)>>);

/// # Shards
///
/// State in memory for each key, which moves with its owner. The module `shards` describes it.
impl Node {
    /// Makes this node a holder of the keys of a placement, whose values are only in memory. `load` returns the value of
    /// a key that no member has: at its first use, and after a loss. The candidates are the members that call this, and that the placement selects.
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
        self.hold(placement, Source::in_memory(load))
    }

    /// As [`shards`](Self::shards), for values that are also in a database. Each change is saved before its reply, so no
    /// crash or network split loses an acknowledged change or a timer.
    ///
    /// The cargo features `postgres` and `sqlite` add ready stores to the module `shards`.
    ///
    /// ```
    /// # async fn example(node: rumormill::Node, store: impl rumormill::shards::Store<u64>) -> Result<(), Box<dyn std::error::Error>> {
    /// let counters = node.stored_shards::<u64>(rumormill::Placement::new("counters"), store)?;
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// [`ShardsError`].
    pub fn stored_shards<T: Value>(
        &self,
        placement: Placement,
        store: impl Store<T>,
    ) -> Result<Shards<T>, ShardsError> {
        self.hold(placement, Source::stored(store))
    }

    fn hold<T: Value>(
        &self,
        placement: Placement,
        source: Source<T>,
    ) -> Result<Shards<T>, ShardsError> {
        if self.core().is_leaving() {
            return Err(ShardsError::Leaving);
        }
        let name = placement.name().to_owned();
        let core = self.core();
        let (shards, hosted, task) =
            Shards::start(core.endpoint(), self.state(), self.protocols(), placement, source)?;
        let leaving = hosted.clone();
        let leave = async move |_node, deadline| Ok(leaving.leave(deadline).await?);
        self.before_leave(&format!("shards/{name}"), leave).map_err(|_| ShardsError::Leaving)?;
        core.spawn(task);
        core.spawn(boxed(report_drops(
            self.gossip().internals().watch_incidents(),
            hosted.clone(),
        )));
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

    /// Runs a task on one of the members that call this with the same name. To limit them, or to set `min_members`, pass
    /// a [`Placement`] in place of the name. The name must not be that of any shards.
    ///
    /// When the task has to move or the node leaves, its [`Stop`] completes, and the task should return. It starts on the
    /// next member only after that, and is dropped if it takes more than 10 s. If it panics or returns an error, it is
    /// started again after a back-off of up to 30 s. If it returns `Ok` by itself, it starts again when it moves, and may after a fault.
    ///
    /// **This is not a lock.** In a split or after a long pause of a process, two members can run the task at once.
    ///
    /// ```
    /// # async fn sweep() -> std::io::Result<()> { Ok(()) }
    /// # fn example(node: rumormill::Node) -> Result<(), Box<dyn std::error::Error>> {
    /// node.singleton("janitor", async |mut stop| {
    ///     let mut ticks = tokio::time::interval(std::time::Duration::from_secs(60));
    ///     loop {
    ///         tokio::select! {
    ///             () = &mut stop => return Ok(()),
    ///             _ = ticks.tick() => sweep().await?,
    ///         }
    ///     }
    /// })?;
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// [`ShardsError`].
    pub fn singleton<F, R>(&self, name: impl Into<Placement>, task: F) -> Result<(), ShardsError>
    where
        F: FnOnce(Stop) -> R + Clone + Send + Sync + 'static,
        R: Future<Output = Result<(), Box<dyn Error + Send + Sync>>> + Send + 'static,
    {
        let token = self.shards(name.into().partitions(1), async |_key| Ok(()))?;
        self.core().spawn(token.singleton(Box::new(move |stop| {
            let task = task.clone();
            // Called within the future, so that a panic before its first await is caught, too.
            boxed(async move { task(stop).await })
        })));
        Ok(())
    }

    /// Returns the name of a placement whose partitions still have to move or be made.
    #[doc(hidden)]
    pub fn unsettled_shards(&self) -> Option<String> {
        let held = self.0.shards.0.lock();
        held.iter().find(|(_, hosted)| !hosted.is_settled()).map(|(name, _)| name.clone())
    }

    pub(crate) fn shard_stats(&self) -> Vec<(String, Stats)> {
        self.placement_stats().into_iter().filter(|(_, stats)| stats.singleton.is_none()).collect()
    }

    pub(crate) fn singleton_stats(&self) -> Vec<(String, SingletonStats)> {
        let all = self.placement_stats().into_iter();
        all.filter_map(|(name, stats)| Some((name, stats.singleton?))).collect()
    }

    fn placement_stats(&self) -> Vec<(String, Stats)> {
        let held = self.0.shards.0.lock();
        held.iter().map(|(name, hosted)| (name.clone(), hosted.stats())).collect()
    }
}

impl HeldShards {
    /// Returns the default of `leave.deadline`, if the node holds shards.
    pub(super) fn default_deadline(&self) -> Option<Duration> {
        (!self.0.lock().is_empty()).then_some(LEAVE_DEADLINE)
    }

    /// Hands over the keys that have waited for the hooks of the leave, and returns what the shards have cut off.
    pub(super) async fn finish_leave(&self, deadline: Instant) -> DrainReport {
        let all = Vec::from_iter(self.0.lock().iter().map(|(_, hosted)| hosted.clone()));
        let moves = all.iter().map(|hosted| hosted.clone().finish_leave(deadline));
        moves.collect::<JoinSet<_>>().join_all().await;
        let mut report = DrainReport::default();
        report.lost_keys = all.iter().map(|hosted| hosted.lost_keys()).sum();
        report.cancelled_work = all.iter().map(|hosted| hosted.cancelled_work()).sum();
        report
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
    /// How long the loads of keys have taken, including those that have failed.
    Histogram "rumormill_shard_load_seconds" ["placement"] => each(all, |stats| &stats.load_times);
    /// How long the saves of keys have taken, including those that have failed.
    Histogram "rumormill_shard_save_seconds" ["placement"] => each(all, |stats| &stats.save_times);
    /// Saves of keys that have succeeded (ok), and those that have failed or timed out (failed).
    Counter "rumormill_shard_saves_total" ["placement", "result"] =>
        each(all, |stats| [("ok", stats.saves), ("failed", stats.failed_saves)]);
    /// Idle keys that this node has dropped from memory.
    Counter "rumormill_shard_evictions_total" ["placement"] => each(all, |stats| stats.evictions);
    /// Timers of keys that wait at this node.
    Gauge "rumormill_shard_timers" ["placement"] => each(all, |stats| stats.timers);
    /// Handlers of timers that this node has started.
    Counter "rumormill_shard_timers_fired_total" ["placement"] => each(all, |stats| stats.fired_timers);
    /// How long after their times the timers of keys have begun, without repeated attempts.
    Histogram "rumormill_shard_timer_delay_seconds" ["placement"] => each(all, |stats| &stats.timer_delays);
    /// Handlers that were cancelled while they had their key, and cancelled timers.
    Counter "rumormill_shard_handlers_cancelled_total" ["placement"] => each(all, |stats| stats.cancelled_handlers);
};

pub(super) const SINGLETONS: &[Family<Vec<(String, SingletonStats)>>] = families! { |all|
    /// Whether a singleton runs on this node (1) or not (0).
    Gauge "rumormill_singleton_running" ["singleton"] => each(all, |stats| u64::from(stats.is_running));
    /// How often a singleton has returned an error, has panicked, or has not stopped in time on this node.
    Counter "rumormill_singleton_failures_total" ["singleton"] => each(all, |stats| stats.failures);
};

/// Informs the shards each time that members have declared this node failed.
async fn report_drops(mut incidents: watch::Receiver<Incidents>, hosted: Arc<dyn Hosted>) {
    let mut drops = incidents.borrow().drops;
    while let Ok(later) = incidents.wait_for(|it| it.drops > drops).await.map(|it| it.drops) {
        drops = later;
        hosted.on_dropped();
    }
}

fn each<'a, T, S>(all: &'a [(String, T)], samples: impl Fn(&'a T) -> S) -> Vec<(&'a str, S)> {
    all.iter().map(|(name, stats)| (&**name, samples(stats))).collect()
}

/// Time for an announcement, a hand-over and a fault of 3 s, within the default grace period of Kubernetes.
const LEAVE_DEADLINE: Duration = Duration::from_secs(25);
