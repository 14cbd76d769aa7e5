//! A semaphore that no single destination can exhaust.
//!
//! A destination holds no more than it leaves free, as the queues of a switch with dynamic thresholds do. So one alone
//! gets half of all, and those of one protocol leave a quarter. A fixed share for each would grow with the cluster.

use std::{collections::BTreeMap, sync::Arc};

use rumormill_primitives::sync::Mutex;
use tokio::sync::Notify;

/// Counts requests or bytes by their destination.
pub(super) struct Limiter {
    state: Mutex<State>,
    released: Notify,
}

/// What one request holds of a [`Limiter`], until it is dropped.
pub(super) struct Permit {
    limiter: Arc<Limiter>,
    names: [String; 2],
    count: usize,
}

struct State {
    free: usize,
    shares: BTreeMap<String, Share>,
}

/// A destination or protocol that has permits.
#[derive(Default)]
struct Share {
    permits: usize,
    held: usize,
    /// Keeps the permits that wait in order.
    queue: Arc<tokio::sync::Mutex<()>>,
}

impl Limiter {
    pub(super) fn new(max_share: usize) -> Arc<Self> {
        let state = State { free: 2 * max_share, shares: BTreeMap::new() };
        Arc::new(Self { state: Mutex::new(state), released: Notify::new() })
    }

    /// Returns a permit that holds nothing yet. The first word of `destination` is its protocol.
    pub(super) fn permit(self: &Arc<Self>, destination: &str) -> Permit {
        let protocol = destination.split(' ').next().unwrap_or_default();
        let names = [format!("at {destination}"), protocol.into()];
        for name in &names {
            self.state.lock().shares.entry(name.clone()).or_default().permits += 1;
        }
        Permit { limiter: self.clone(), names, count: 0 }
    }
}

impl Permit {
    /// Waits behind the earlier permits of its destination until it holds `count`. Cancel-safe.
    pub(super) async fn grow_to(&mut self, count: usize) {
        let limiter = self.limiter.clone();
        let queue = limiter.state.lock().share(&self.names[0]).queue.clone();
        let _turn = queue.lock().await;
        while let released = limiter.released.notified()
            && !self.try_resize(count)
        {
            released.await;
        }
    }

    /// Returns whether it holds `count` now. Shrinking always succeeds.
    pub(super) fn try_resize(&mut self, count: usize) -> bool {
        let mut state = self.limiter.state.lock();
        let [own, protocol] = self.names.each_ref().map(|name| state.share(name).held);
        let growth = count.saturating_sub(self.count);
        // Its protocol weighs a third, so that many stuck members leave room to other protocols.
        if growth > 0 && (2 * own + protocol) / 3 + growth > state.free.saturating_sub(growth) {
            return false;
        }
        state.share(&self.names[0]).held = own + count - self.count;
        state.share(&self.names[1]).held = protocol + count - self.count;
        state.free = state.free + self.count - count;
        if count < self.count {
            self.limiter.released.notify_waiters();
        }
        self.count = count;
        true
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        self.try_resize(0);
        let mut state = self.limiter.state.lock();
        for name in &self.names {
            state.share(name).permits -= 1;
            if state.share(name).permits == 0 {
                state.shares.remove(name);
            }
        }
    }
}

impl State {
    fn share(&mut self, name: &str) -> &mut Share {
        self.shares.get_mut(name).expect("invariant: a share outlives its permits")
    }
}
