//! Dials an address for which messages wait, and hands them to the node that answers.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use rumormill_transport_api::Addr;
use tokio::time::{Instant, timeout};
use tracing::{debug, info};

use super::CLASS;
use crate::{
    dial::connector::wait,
    endpoint::{
        error::{Error, SendError},
        inner::EndpointInner,
    },
    frame::{Lane, Payload},
    handshake::Established,
    peer::{Peer, conns::ConnRole, cool_down, status::dial_problem},
    stats::Dropped,
};

/// The task that owns the queue of one address. If it is aborted, it counts the messages as dropped.
pub(super) struct AddressDial {
    endpoint: Arc<EndpointInner>,
    addr: Addr,
    /// Once the queue is removed, a later one for this address belongs to another task.
    has_queue: bool,
}

impl AddressDial {
    pub(super) fn new(endpoint: Arc<EndpointInner>, addr: Addr) -> Self {
        Self { endpoint, addr, has_queue: true }
    }

    /// Dials as long as messages wait, and runs the conn.
    pub(super) async fn run(mut self) {
        // The conn of a `connect` is put into use only by its task, which may have run since the send.
        if self.end_unless_needed() {
            return;
        }
        let mut pause = self.cool_down_of_last_node();
        let mut failures = 0_u32;
        loop {
            // Frequent sends must not cause frequent dials. A close does not wait for that.
            if !pause.is_zero() {
                timeout(pause, self.endpoint.tasks.closed()).await.ok();
            }
            if self.end_unless_needed() {
                return;
            }
            match self.dial_with_retries().await {
                Ok(established) => return self.run_conn(established).await,
                Err(error) if failures == 0 => {
                    info!(addr = %self.addr, problem = %dial_problem(&error), "no peer at the address");
                }
                Err(_) => (),
            }
            failures = failures.saturating_add(1);
            pause = cool_down(&self.endpoint.config.retry, failures, &mut *self.endpoint.rng());
        }
    }

    /// Returns the pause that a node has earned here, for example by hanging up right after its handshake.
    fn cool_down_of_last_node(&self) -> Duration {
        let endpoint = &self.endpoint;
        let last = endpoint.address_table.lock().remove(&self.addr);
        let peer = last.and_then(|last| endpoint.peer(last.node));
        peer.map(|peer| peer.cool_down(&endpoint.config.retry, &mut *endpoint.rng()))
            .unwrap_or_default()
    }

    /// Removes the queue if it is empty, or if the node has dialled from this address meanwhile. Returns
    /// whether it did.
    fn end_unless_needed(&mut self) -> bool {
        let mut table = self.endpoint.address_table.lock();
        if table.remove_queue_if_empty(&self.addr) {
            self.has_queue = false;
        } else if let Some(peer) = self.endpoint.peer_at(&mut table, &self.addr) {
            drop(table);
            self.end_at(&peer);
        }
        !self.has_queue
    }

    /// If all attempts fail, drops the messages that were queued when the last one began.
    async fn dial_with_retries(&self) -> Result<Established, Error> {
        let Self { endpoint, addr, .. } = self;
        let mut attempt = 0;
        endpoint.retry_budget.lock().earn();
        loop {
            // Each attempt queues again, so dead addresses delay a living one, but never keep it out.
            let turn = endpoint.address_dials.acquire().await;
            let queued = endpoint.address_table.lock().position(addr);
            debug!(%addr, attempt, "dialling");
            let error = match endpoint.connect(addr, None, Lane::Urgent).await {
                Ok(established) => return Ok(established),
                Err(error) => error,
            };
            drop(turn);
            endpoint.count_failed_dial(addr, &error);
            if let Error::Refused { refusal, .. } = &error {
                endpoint.refusal_log.refused_by(addr, refusal, Instant::now());
            }
            attempt += 1;
            let delay = if is_final(&error) { None } else { endpoint.retry_delay(attempt) };
            let Some(delay) = delay else {
                let dropped = endpoint.address_table.lock().drop_until(addr, queued);
                endpoint.counters.dropped(CLASS, Dropped::Unreachable, dropped);
                return Err(error);
            };
            wait(delay).await;
        }
    }

    async fn run_conn(mut self, established: Established) {
        let endpoint = self.endpoint.clone();
        let addr = self.addr.clone();
        let peer = established.peer.clone();
        let theirs = established.session.theirs;
        debug!(%addr, node = %peer.node, "found a peer at the address");
        self.add_route(&peer);
        peer.with_routes(|routes| routes.on_success(&addr, established.info.caps));
        endpoint.address_table.lock().insert(addr.clone(), theirs);
        // A closing endpoint ends a conn as soon as it finds nothing queued.
        let waiting = endpoint.address_table.lock().take_waiting(&addr);
        self.hand_over(waiting, &peer);
        let role = ConnRole::of_conn(established.info.caps.delivery, Lane::Urgent);
        // The first poll puts the conn into use. A message that found no queue before that would dial again.
        tokio::join!(biased; endpoint.run_dialled(established, addr, role), async { self.end_at(&peer) });
    }

    /// Makes the address the peer's route over its transport, so that unacked messages survive a broken
    /// conn. Routes that the program or gossip has set stay as they are.
    fn add_route(&self, peer: &Peer) {
        if peer.is_inbound_only() {
            let mut addrs = peer.routes();
            addrs.retain(|known| known.scheme() != self.addr.scheme());
            addrs.insert(0, self.addr.clone());
            peer.set_routes(self.endpoint.routes(addrs));
        }
    }

    /// Hands the waiting messages to a connected peer, and removes the queue.
    fn end_at(&mut self, peer: &Arc<Peer>) {
        let mut table = self.endpoint.address_table.lock();
        // With the lock, no later message overtakes these.
        self.hand_over(table.take_waiting(&self.addr), peer);
        let is_removed = table.remove_queue_if_empty(&self.addr);
        debug_assert!(is_removed, "only this task removes the queue");
        drop(table);
        self.has_queue = false;
        self.endpoint.shared.dials.dial_for_all(peer);
    }

    /// Moves messages that are counted as sent to the outbox of their peer.
    fn hand_over(&self, messages: Vec<Bytes>, peer: &Peer) {
        let count_dropped = |why, count| self.endpoint.counters.dropped(CLASS, why, count);
        for message in messages {
            if message.len() > self.endpoint.shared.max_message_to(peer, message.len()) {
                count_dropped(Dropped::TooLarge, 1);
                continue;
            }
            match peer.outbox.push(CLASS.lane(), Payload::message(CLASS, message)) {
                Ok(pushed) => count_dropped(Dropped::Displaced, pushed.displaced),
                Err(SendError::Full) => count_dropped(Dropped::Displaced, 1),
                Err(_) => count_dropped(Dropped::Forgotten, 1),
            }
        }
    }
}

impl Drop for AddressDial {
    fn drop(&mut self) {
        if self.has_queue {
            let mut table = self.endpoint.address_table.lock();
            let dropped = table.drop_until(&self.addr, u64::MAX);
            table.remove_queue_if_empty(&self.addr);
            self.endpoint.counters.dropped(CLASS, Dropped::Closed, dropped);
        }
    }
}

/// Whether a node has answered, and would give the same answer again.
fn is_final(error: &Error) -> bool {
    matches!(error, Error::Denied { .. })
        || error.is_not_admitted()
        || error.is_other_cluster()
        || error.is_own_node()
}
