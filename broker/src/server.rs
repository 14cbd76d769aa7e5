//! The tasks that move frames between conns and topics. Only this part of the broker awaits.
//!
//! Each topic has a lock of its own. The outputs of a topic are put into the conns' outboxes while
//! that lock is held, so that every conn sees them in the same order. The write loops are woken
//! after the lock is released. The lock order is: table of topics, configuration, topic, table of conns,
//! table of subscriptions to patterns, the members of one, then a sink, a conn's outbox or its topics.

mod accept;
mod backlog;
mod bridge;
mod by_name;
mod close_reason;
mod conn;
mod conn_guard;
mod conn_table;
mod created_topics;
mod crossing;
mod current_config;
mod deferred;
mod direct;
mod exclusions;
mod group_access;
mod handshake;
mod identity;
mod inner;
mod limit_log;
mod members;
mod movable;
mod outbox;
mod pattern_index;
mod pattern_subscription;
mod patterns;
mod queue_admin;
mod read_loop;
mod reload;
mod removed_queues;
mod restrictions;
mod session;
mod shared_topic;
mod sink;
mod stats;
mod stop;
mod timer;
mod timer_loop;
mod topic_lookup;
mod topic_table;
mod trust;
mod validate;
mod write_loop;

pub use self::identity::ClusterMembers;
pub use self::queue_admin::{ParkedJob, QueueError};
#[cfg(feature = "nats")]
pub(crate) use self::{
    accept::ListenerGuard,
    bridge::{Bridge, Outgoing, Receivers},
    by_name::{ByName, Named, is_sparse},
    close_reason::CloseReason,
    conn::ClientConn,
    conn_guard::ConnGuard,
    deferred::{Deferred, MAX_BLOCK_OVERHEAD},
    direct::Audience,
    identity::Identity,
    outbox::{ReadyTopic, WriteAction},
    pattern_index::PatternIndex,
    session::LINGER_TIMEOUT,
    shared_topic::SharedTopic,
    sink::{DirectMessage, Forwarded, Pushed, Sink},
    topic_lookup::TopicLookup,
    trust::{HUB_NAME, Standing, Trust},
};
pub(crate) use self::{inner::BrokerInner, timer_loop::timer_loop, validate::validate};
