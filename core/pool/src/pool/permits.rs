//! Decides which checkout may use a conn next.
//!
//! A target gets a further conn only while it has fewer than three times as many as are still free. So
//! one target takes three quarters of the pool, and however many servers hang, some conns stay free for
//! the others. Switches share their buffers in this way (dynamic thresholds: Choudhury and Hahne, 1998).

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use rumormill_primitives::sync::Mutex;
use tokio::{
    sync::{Notify, oneshot},
    time::{Instant, timeout_at},
};

use crate::{
    conn_limiter::{ConnLimiter, Permit},
    pool::{Limits, error::Error, idle::TargetId},
};

/// The permits of the checkouts of a pool, and the checkouts that wait for one. Of those whose target is
/// below its share, the oldest is served first.
pub(super) struct Permits {
    conn_limiter: Arc<ConnLimiter>,
    limits: Limits,
    state: Mutex<State>,
    /// Notified when a checkout begins to wait.
    has_waiting: Notify,
}

/// The place of a checkout in the queue, and then its permit. Dropping it gives up either.
pub(super) struct Turn {
    permits: Arc<Permits>,
    target: TargetId,
    number: u64,
}

#[derive(Default)]
struct State {
    targets: BTreeMap<TargetId, TargetUse>,
    /// The first waiting checkout of each target, the oldest first.
    first: BTreeSet<(u64, TargetId)>,
    granted: BTreeMap<u64, Permit>,
    waiting: usize,
    next_number: u64,
}

#[derive(Default)]
struct TargetUse {
    granted: usize,
    waiting: BTreeMap<u64, oneshot::Sender<()>>,
}

impl Permits {
    pub(super) fn new(conn_limiter: Arc<ConnLimiter>, limits: Limits) -> Arc<Self> {
        Arc::new(Self { conn_limiter, limits, state: Mutex::default(), has_waiting: Notify::new() })
    }

    /// Waits for the right to use one conn of `target`.
    ///
    /// Cancel-safe: dropping the future gives up its turn.
    pub(super) async fn acquire(
        self: &Arc<Self>,
        target: TargetId,
        deadline: Instant,
    ) -> Result<Turn, Error> {
        let since = Instant::now();
        let (turn, granted) = self.enter(target);
        let Some((granted, waiting)) = granted else { return Ok(turn) };
        let (setting, limit) = if waiting > self.limits.queue {
            ("queue", self.limits.queue)
        } else {
            self.has_waiting.notify_one();
            if timeout_at(deadline, granted).await.is_ok() {
                return Ok(turn);
            }
            self.reached_limit(target)
        };
        tracing::debug!(setting, limit, "a checkout has found no room in the pool");
        Err(Error::Exhausted { setting, limit, waited: since.elapsed() })
    }

    /// Returns the number of waiting checkouts.
    pub(super) fn waiting(&self) -> usize {
        self.state.lock().waiting
    }

    /// Serves waiting checkouts whenever a link has left room. Never returns. Cancel-safe.
    pub(super) async fn follow_links(&self) {
        loop {
            let released = self.conn_limiter.released();
            self.grant(&mut self.state.lock());
            if self.waiting() > 0 {
                released.await;
            } else {
                self.has_waiting.notified().await;
            }
        }
    }

    /// Begins a turn. If it has to wait, also returns the signal of its permit, and how many wait.
    fn enter(self: &Arc<Self>, target: TargetId) -> (Turn, Option<(oneshot::Receiver<()>, usize)>) {
        let mut state = self.state.lock();
        let number = state.next_number;
        state.next_number += 1;
        let turn = Turn { permits: self.clone(), target, number };
        if state.waiting == 0 && self.try_grant(&mut state, target, number) {
            return (turn, None);
        }
        let (sender, receiver) = oneshot::channel();
        state.push(target, number, sender);
        self.grant(&mut state);
        let is_waiting = !state.granted.contains_key(&number);
        (turn, is_waiting.then_some((receiver, state.waiting)))
    }

    /// Serves the waiting checkouts for which there is room.
    fn grant(&self, state: &mut State) {
        let mut from = 0;
        while let Some(&(number, target)) = state.first.range((from, 0)..).next()
            && self.conn_limiter.room_for_pool() > 0
        {
            from = number + 1;
            if self.try_grant(state, target, number)
                && let Some(sender) = state.remove_waiting(target, number)
            {
                // If the checkout has just given up, its turn returns the permit.
                sender.send(()).ok();
            }
        }
    }

    fn try_grant(&self, state: &mut State, target: TargetId, number: u64) -> bool {
        let share = self.conn_limiter.room_for_pool().saturating_mul(CONNS_PER_FREE_CONN);
        if state.granted_to(target) >= share.min(self.limits.per_target) {
            return false;
        }
        let Some(permit) = self.conn_limiter.try_reserve_for_pool() else { return false };
        state.granted.insert(number, permit);
        state.targets.entry(target).or_default().granted += 1;
        true
    }

    /// Returns the setting for which checkouts of `target` wait, and its value.
    fn reached_limit(&self, target: TargetId) -> (&'static str, usize) {
        if self.state.lock().granted_to(target) >= self.limits.per_target {
            ("per_target", self.limits.per_target)
        } else {
            ("conns", self.conn_limiter.limit())
        }
    }
}

impl State {
    fn granted_to(&self, target: TargetId) -> usize {
        self.targets.get(&target).map_or(0, |used| used.granted)
    }

    fn push(&mut self, target: TargetId, number: u64, sender: oneshot::Sender<()>) {
        let waiting = &mut self.targets.entry(target).or_default().waiting;
        if waiting.is_empty() {
            self.first.insert((number, target));
        }
        waiting.insert(number, sender);
        self.waiting += 1;
    }

    fn remove_waiting(&mut self, target: TargetId, number: u64) -> Option<oneshot::Sender<()>> {
        let waiting = &mut self.targets.get_mut(&target)?.waiting;
        let sender = waiting.remove(&number)?;
        self.waiting -= 1;
        if self.first.remove(&(number, target)) {
            self.first.extend(waiting.keys().next().map(|next| (*next, target)));
        }
        Some(sender)
    }

    fn end_turn(&mut self, target: TargetId, number: u64) {
        self.remove_waiting(target, number);
        let used = self.targets.get_mut(&target).expect("invariant: a turn keeps its target");
        if self.granted.remove(&number).is_some() {
            used.granted -= 1;
        }
        if used.granted == 0 && used.waiting.is_empty() {
            self.targets.remove(&target);
        }
    }
}

impl Drop for Turn {
    fn drop(&mut self) {
        let mut state = self.permits.state.lock();
        state.end_turn(self.target, self.number);
        self.permits.grant(&mut state);
    }
}

/// How many conns a target may use for each one that is still free.
const CONNS_PER_FREE_CONN: usize = 3;
