//! The keys of `[reach]` and `[pool]`: which advertised addresses are dialled, and the pool of
//! conns.

use std::time::Duration;

use super::{DAY, HOUR, MS, duration, integer, list, set};
use crate::config::{
    draft::Draft,
    key::{Key, keys},
    rule::{Boolean, OrKeyword, directory, network, scheme},
};

pub(in crate::config) const REACH: &[Key<Draft>] = keys! {
    Draft:
    "reach.schemes", Restart OrKeyword("all", set(scheme())), |c| c.reach.schemes,
        "The transports over which advertised addresses are dialled. \"all\": all of this build.";
    "reach.networks", Restart list(network()), |c| c.reach.networks,
        "The networks in which advertised addresses are dialled. Empty: all.";
    "reach.denied", Restart list(network()), |c| c.reach.denied,
        "The networks in which they are never dialled. A list of your own replaces the default one.";
    "reach.loopback", Restart Boolean, |c| c.reach.loopback,
        "Whether loopback addresses are dialled, for clusters on one machine.";
    "reach.names", Restart Boolean, |c| c.reach.names,
        "Whether names are dialled. A name may resolve to any address.";
    "reach.directories", Restart list(directory()), |c| c.reach.directories,
        "The directories whose sockets are dialled, with those below them. Only trusted users may write there.";
    "reach.local", Restart Boolean, |c| c.reach.local,
        "Whether other names within this machine are dialled, such as those of nodes in the same process.";
};

pub(in crate::config) const POOL: &[Key<Draft>] = keys! {
    Draft:
    "pool.per_target", Restart integer(1, 1 << 20), |c| c.pool.per_target,
        "Conns that may be checked out for one target at once. Further checkouts wait.";
    "pool.idle", Restart integer(0, 1 << 20), |c| c.pool.idle,
        "Idle conns that are kept. If there are more, those that were unused longest are closed.";
    "pool.warm", Restart duration(Duration::ZERO, HOUR), |c| c.pool.warm,
        "How long a returned conn does not count as idle.";
    "pool.idle_for", Restart duration(MS, DAY), |c| c.pool.idle_for,
        "How long an idle conn is kept.";
    "pool.queue", Restart integer(0, 1 << 20), |c| c.pool.queue,
        "Checkouts that may wait at once. A further one fails at once.";
    "pool.wait", Restart duration(MS, DAY), |c| c.pool.wait,
        "How long a checkout may take, its dial included.";
    "pool.dial", Restart duration(MS, DAY), |c| c.pool.dial,
        "How long that dial may take.";
};
