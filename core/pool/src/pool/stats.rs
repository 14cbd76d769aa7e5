//! The counters of a pool.

/// Why a conn of a pool was closed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum Ended {
    /// The pool was closed or dropped.
    Closed,
    /// Its use was cancelled, timed out, panicked, or did not end with `give_back`. It may still
    /// carry a reply.
    Dirty,
    /// It was idle, and there were too many idle conns, or room was needed for another conn; or
    /// it had carried an early request, and was replaced.
    Displaced,
    /// Its target was removed from the pool, or its node has left.
    Evicted,
    /// It was idle for too long.
    Expired,
    /// Its peer or transport has closed it, or the peer has sent an unsolicited message; or another
    /// conn of its target has died or stayed silent in use.
    Unhealthy,
}

/// A copy of the counters of a pool: `created = active + idle + closed`.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Snapshot {
    /// Conns that were dialled successfully.
    pub created: u64,
    /// Checkouts that reused a conn.
    pub reused: u64,
    /// Conns in use.
    pub active: usize,
    /// Idle conns.
    pub idle: usize,
    /// Checkouts that wait.
    pub waiting: usize,
    /// Targets that have conns or waiting checkouts.
    pub targets: usize,
    /// Dials that failed.
    pub failed_dials: u64,
    /// Closed conns, by reason.
    pub ended: Vec<(Ended, u64)>,
}

/// The live counters, under the lock of the idle conns.
#[derive(Debug, Default)]
pub(super) struct PoolCounters {
    created: u64,
    reused: u64,
    active: usize,
    idle: usize,
    ended: [u64; REASONS.len()],
    pub(super) failed_dials: u64,
}

impl Snapshot {
    /// Returns the number of closed conns.
    pub fn closed(&self) -> u64 {
        self.ended.iter().map(|(_, count)| count).sum()
    }

    /// Returns the number of conns that were closed for this reason.
    pub fn ended(&self, why: Ended) -> u64 {
        self.ended.iter().filter(|(reason, _)| *reason == why).map(|(_, count)| count).sum()
    }

    /// Returns the share of checkouts that needed no dial, from 0 to 1; 0 if there were none.
    pub fn reuse_rate(&self) -> f64 {
        match self.reused + self.created {
            0 => 0.0,
            all => self.reused as f64 / all as f64,
        }
    }
}

impl PoolCounters {
    pub(super) fn created(&mut self) {
        self.created += 1;
        self.active += 1;
    }

    pub(super) fn reused(&mut self) {
        self.reused += 1;
    }

    /// Counts an idle conn as in use.
    pub(super) fn taken(&mut self) {
        self.idle -= 1;
        self.active += 1;
    }

    /// Counts a conn that was in use as idle.
    pub(super) fn kept(&mut self) {
        self.active -= 1;
        self.idle += 1;
    }

    /// Counts a conn that was in use as closed.
    pub(super) fn active_ended(&mut self, why: Ended) {
        self.active -= 1;
        self.ended[why as usize] += 1;
    }

    /// Counts an idle conn as closed.
    pub(super) fn idle_ended(&mut self, why: Ended) {
        self.idle -= 1;
        self.ended[why as usize] += 1;
    }

    pub(super) fn snapshot(&self, targets: usize, waiting: usize) -> Snapshot {
        Snapshot {
            created: self.created,
            reused: self.reused,
            active: self.active,
            idle: self.idle,
            waiting,
            targets,
            failed_dials: self.failed_dials,
            ended: REASONS.into_iter().zip(self.ended).collect(),
        }
    }
}

const REASONS: [Ended; 6] = [
    Ended::Closed,
    Ended::Dirty,
    Ended::Displaced,
    Ended::Evicted,
    Ended::Expired,
    Ended::Unhealthy,
];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reasons_are_listed_in_enum_order() {
        assert!(REASONS.iter().enumerate().all(|(index, why)| *why as usize == index));
    }

    #[test]
    fn every_conn_is_active_idle_or_closed() {
        let mut counters = PoolCounters::default();
        counters.created();
        counters.kept();
        counters.taken();
        counters.reused();
        counters.active_ended(Ended::Dirty);
        counters.created();
        counters.kept();
        counters.idle_ended(Ended::Expired);
        counters.created();
        let snapshot = counters.snapshot(1, 0);
        assert_eq!((snapshot.created, snapshot.active, snapshot.idle), (3, 1, 0));
        assert_eq!((snapshot.closed(), snapshot.ended(Ended::Dirty)), (2, 1));
        assert_eq!(snapshot.reuse_rate(), 0.25);
    }
}
