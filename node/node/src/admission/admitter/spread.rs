//! Spreads revocations between members.
//!
//! Two nodes compare digests, and then give each other the lists that they lack. A node does that with
//! some members when it learns of a revocation, when it joins, when a member joins or returns, and now and
//! then. In a cluster without revocations only joiners ask.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use bytes::Bytes;
use rand::{RngExt, SeedableRng, rngs::StdRng, seq::IndexedRandom};
use rumormill_endpoint::Revocations;
use rumormill_gossip::Event;
use rumormill_protocol::{Protocol, REVOCATIONS_PROTOCOL};
use rumormill_transport_api::{NodeId, with_causes};
use tokio::{
    sync::broadcast::error::RecvError,
    task::JoinSet,
    time::{Instant, sleep_until, timeout_at},
};
use tracing::{debug, warn};

use super::{Admitter, task::Context};
use crate::{
    member_lookup::member_ids,
    tickets::revocation_set::{decode, encode},
};

/// The exchanges that this node has begun.
struct Exchanges<'a> {
    context: &'a Context,
    running: JoinSet<Option<()>>,
    /// About how many members are live.
    members: usize,
    rng: StdRng,
}

impl Context {
    pub(super) fn revocations_protocol(&self) -> Protocol {
        let handler =
            async |admitter: Arc<Admitter>, caller: rumormill_protocol::Caller, request: Bytes| {
                let (digest, lists) = request.split_first_chunk::<32>().ok_or_else(Bytes::new)?;
                admitter.merge(decode(lists));
                if !lists.is_empty() {
                    // The reply confirms a removal, so a crash must not undo it. The task logs errors.
                    admitter.save_revocations().await.unwrap_or_default();
                }
                let is_asked = lists.is_empty() && *digest != admitter.revoked.lock().digest();
                Ok(admitter.message(caller.node(), |_| is_asked).into())
            };
        Protocol::bytes(REVOCATIONS_PROTOCOL, self.admitter.clone(), handler).concurrency(2)
    }

    pub(super) async fn spread_revocations(&self) {
        let admitter = &self.admitter;
        let mut events = self.gossip.events();
        let rng = StdRng::seed_from_u64(admitter.endpoint.internals().session());
        let mut exchanges = Exchanges { context: self, running: JoinSet::new(), members: 0, rng };
        let mut next_round = Instant::now() + MIN_INTERVAL;
        let mut has_joined = false;
        loop {
            let has_lists = !admitter.revoked.lock().is_empty();
            let joined =
                self.gossip.wait_for(|members| members.iter().any(|it| it.status().is_live()));
            tokio::select! {
                biased;
                () = admitter.revoked_changed.notified() => {
                    let learned = self.log_removals();
                    admitter.sign_removals_again();
                    self.gossip.internals().recheck_tickets().await;
                    exchanges.with_random(|members| members.max(1).ilog2() as usize + EXTRA_FANOUT);
                    if let Err(error) = admitter.save_removals(learned).await {
                        warn!("{}; this node tries again, and may miss removals after a restart until then", with_causes(&error));
                    }
                }
                _ = joined, if !has_joined => {
                    has_joined = true;
                    exchanges.with_random(|_| 2);
                }
                () = sleep_until(next_round) => {
                    exchanges.with_random(|_| has_lists.into());
                    let factor = (exchanges.members / 32).clamp(1, MAX_INTERVAL_FACTOR);
                    next_round = Instant::now() + MIN_INTERVAL * factor as u32;
                }
                event = events.recv() => match event {
                    Ok(Event::Joined(node) | Event::Returned(node)) if has_lists => exchanges.greet(node),
                    Ok(_) | Err(RecvError::Lagged(_)) => (),
                    Err(RecvError::Closed) => return,
                },
            }
        }
    }

    /// Sends new lists to live members. Returns how many of them confirm in time that `serial` is revoked.
    pub(super) async fn confirm(&self, live: &[NodeId], lists: &[Bytes], serial: u64) -> usize {
        let deadline = Instant::now() + CONFIRM_TIMEOUT;
        let mut waiting = live.iter().take(MAX_CONFIRMATIONS);
        let lists = Bytes::from(encode(lists.iter(), usize::MAX));
        let mut running = JoinSet::new();
        let mut confirmed = 0;
        loop {
            for node in waiting.by_ref().take(MAX_EXCHANGES - running.len()) {
                running.spawn(self.clone().confirm_at(*node, lists.clone(), serial));
            }
            match timeout_at(deadline, running.join_next()).await {
                Ok(Some(reply)) => confirmed += usize::from(matches!(reply, Ok(Some(true)))),
                Ok(None) | Err(_) => return confirmed,
            }
        }
    }

    async fn confirm_at(self, node: NodeId, lists: Bytes, serial: u64) -> Option<bool> {
        let digest = self.admitter.revoked.lock().digest();
        if self.call(node, [&digest[..], &lists].concat()).await?.starts_with(&digest) {
            return Some(true);
        }
        // It knows other lists than this node, or has not accepted these.
        let reply = self.call(node, digest.into()).await?;
        let (theirs, lists) = reply.split_first_chunk::<32>()?;
        let has_serial =
            |list| Revocations::unverified(list).is_ok_and(|it| it.serials.contains(&serial));
        Some(*theirs == digest || decode(lists).any(has_serial))
    }

    async fn call(&self, node: NodeId, request: Vec<u8>) -> Option<Bytes> {
        let reply = self.protocols.call_bytes(node, REVOCATIONS_PROTOCOL, request).await;
        reply.inspect_err(|error| debug!(%node, %error, "no revocations were exchanged")).ok()
    }

    async fn exchange(self, node: NodeId) -> Option<()> {
        let reply = self.call(node, self.admitter.message(node, |_| false)).await?;
        let (digest, lists) = reply.split_first_chunk::<32>()?;
        self.admitter.merge(decode(lists));
        if *digest == self.admitter.revoked.lock().digest() {
            return Some(());
        }
        let theirs: BTreeSet<_> = decode(lists).collect();
        let missing = self.admitter.message(node, |list| !theirs.contains(list));
        self.call(node, Some(missing).filter(|missing| missing.len() > digest.len())?)
            .await
            .map(drop)
    }
}

impl Admitter {
    /// Returns the digest, and the lists that are wanted. If they do not fit into a message to this node,
    /// each message has others of them.
    fn message(&self, to: NodeId, is_wanted: impl Fn(&[u8]) -> bool) -> Vec<u8> {
        let max =
            self.endpoint.internals().named_sender(to).map_or(0, |sender| sender.max_message());
        let revoked = self.revoked.lock();
        let mut lists: Vec<_> = revoked.lists().filter(|list| is_wanted(list)).collect();
        // Each list follows its length, and an unknown node has no limit yet.
        if let Some(list) = lists.iter().find(|list| max > 0 && 2 + list.len() + OVERHEAD > max) {
            self.warned_of_large_list.call_once(|| {
                warn!(
                    %to, len = list.len(),
                    "a revocation list is too large for the datagrams to a member, which may admit revoked nodes; \
                     add a transport such as tcp, or set admission.revocations on that member"
                );
            });
        }
        let first = (self.endpoint.internals().clock().micros() as usize).checked_rem(lists.len());
        lists.rotate_left(first.unwrap_or(0));
        [&revoked.digest()[..], &encode(lists.into_iter(), max.saturating_sub(OVERHEAD))].concat()
    }
}

impl Exchanges<'_> {
    /// Begins exchanges with as many members as `count` returns for their number.
    fn with_random(&mut self, count: impl FnOnce(usize) -> usize) {
        let live = member_ids(&self.context.gossip, |member| member.status().is_live());
        self.members = live.len();
        let chosen: Vec<_> = live.sample(&mut self.rng, count(live.len())).collect();
        chosen.into_iter().for_each(|node| self.begin(*node));
    }

    /// Lets a few members of the cluster begin an exchange with one that was away.
    fn greet(&mut self, node: NodeId) {
        self.members += 1;
        if self.rng.random_range(0..self.members) < GREETERS {
            self.begin(node);
        }
    }

    fn begin(&mut self, node: NodeId) {
        while self.running.try_join_next().is_some() {}
        if self.running.len() < MAX_EXCHANGES {
            self.running.spawn(self.context.clone().exchange(node));
        }
    }
}

/// The members that get a new revocation from each node, beyond the logarithm of their number.
const EXTRA_FANOUT: usize = 4;
/// The members that turn to one that has joined or returned, on average.
const GREETERS: usize = 4;
/// Exchanges that run at a time. Further ones are left to other members and later rounds.
const MAX_EXCHANGES: usize = 64;
/// The members that are asked to confirm a removal, and how long they may take. The others learn it from them.
const MAX_CONFIRMATIONS: usize = 256;
const CONFIRM_TIMEOUT: Duration = Duration::from_secs(2);
/// The time between two rounds. It grows with the cluster, up to ten minutes.
const MIN_INTERVAL: Duration = Duration::from_secs(30);
const MAX_INTERVAL_FACTOR: usize = 20;
/// The digest, and the head of a request.
const OVERHEAD: usize = 128;
