//! What shards report to their program and to operators.

use rumormill_primitives::Histogram;
use rumormill_transport_api::NodeId;

use crate::singleton::SingletonStats;

/// State that shards could not keep: see [`Shards::on_event`](crate::Shards::on_event).
#[derive(Debug)]
#[non_exhaustive]
pub enum Event<T> {
    /// A value that has lost to another one: two members have held the key, as after a split, and no
    /// [`merge`](crate::Shards::merge) has combined the copies. With a store, this happens only to values that
    /// come from a holder without one.
    Duplicate {
        /// The key, which keeps its other value or stays removed.
        key: String,
        /// The value that is dropped.
        value: T,
    },
    /// A member has failed or restarted without a leave. The keys that it held or had been offered are loaded again
    /// at their next use.
    Lost {
        /// That member.
        member: NodeId,
    },
}

/// What one member holds and has moved.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Stats {
    /// The keys that it holds.
    pub keys: usize,
    /// The partitions that it holds, including empty ones.
    pub partitions: usize,
    /// The partitions that it has handed over.
    pub sent: u64,
    /// The partitions that it has taken over.
    pub received: u64,
    /// For how long each batch of partitions that it has offered was frozen.
    pub hand_overs: Histogram,
    /// The members that have ended without handing their keys over.
    pub losses: u64,
    /// The keys of which it has received a second copy.
    pub duplicates: u64,
    /// How long each load or check of a key has taken, whether or not it has succeeded.
    pub load_times: Histogram,
    /// The same for saves.
    pub save_times: Histogram,
    /// The saves that have succeeded.
    pub saves: u64,
    /// The saves that have failed, met a conflict, panicked or timed out.
    pub failed_saves: u64,
    /// The idle keys that it has dropped.
    pub evictions: u64,
    /// The timers that wait.
    pub timers: usize,
    /// How often the handler of a timer has begun.
    pub fired_timers: u64,
    /// How long after its time each timer has first begun.
    pub timer_delays: Histogram,
    /// The handlers that were cancelled while they had their key, and all cancelled timers.
    pub cancelled_handlers: u64,
    /// Only if the placement is that of a singleton.
    #[doc(hidden)]
    pub singleton: Option<SingletonStats>,
}
