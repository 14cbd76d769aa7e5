//! Follows the members, and computes the owners of keys.
//!
//! A change of the candidates takes effect after `settle`, whatever follows it. A node that drains relies on
//! that: it serves for so long, and its keys have then moved everywhere.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::SeqCst},
    },
    time::Duration,
};

use rumormill_primitives::sync::RwLock;
#[cfg(feature = "typed")]
use rumormill_protocol::{Call, PendingItems, StreamCall};
use rumormill_protocol::{CandidateSender, PendingCall, PendingOpen, ServiceClient};
use rumormill_transport_api::NodeId;
use tokio::{task::AbortHandle, time::Instant};
use tracing::debug;

use crate::{
    driver::sleep_until_some,
    member_state::Readiness,
    observer::Observer,
    ownership::{Ownership, OwnershipChange},
    placement::{Candidate, DEFAULT_SETTLE, Placement},
    services::send_candidates,
    settled::Settled,
    signal::Signal,
    view::{Member, View},
};

/// Which members are responsible for a key. The handles of equal placements share one table, which follows the
/// members, so a handle is cheap to get for each request.
///
/// **This is no lock.** Each node computes the owners from its own view. Views differ for some seconds
/// after a change, and for as long as a partition lasts, so a key can have two first owners or none. Use
/// it for caches and for spreading work, and a system with consensus where two owners would do harm.
///
/// There are no owners until the node is [synced](crate::ClusterState::synced), or a starting node would
/// own everything. There are no owners either while the cluster [does not admit](rumormill_gossip::Exclusion)
/// the node, or once it has left.
///
/// ```
/// # use rumormill_state::{ClusterState, Placement};
/// # async fn example(state: ClusterState) {
/// let mut owners = state.owners(Placement::new("feeds").partitions(64));
/// while let Some(change) = owners.changed().await {
///     change.lost().for_each(|partition| println!("stop {partition}"));
///     change.gained().for_each(|partition| println!("start {partition}"));
/// }
/// # }
/// ```
#[derive(Clone, Debug)]
pub struct Owners {
    table: Arc<Table>,
    /// What [`changed`](Self::changed) has last returned.
    reported: Ownership,
}

/// What the handles of a placement share. It follows the members until it is dropped.
#[derive(Debug)]
pub(crate) struct Table {
    pub(crate) placement: Placement,
    latest: Arc<Latest>,
    client: ServiceClient,
    task: AbortHandle,
}

#[derive(Debug)]
struct Latest {
    ownership: RwLock<Ownership>,
    /// The table without owners, which applies once the task has ended.
    vacant: Ownership,
    /// The candidates that have lately lost their keys, and when.
    former: RwLock<Vec<(Candidate, Instant)>>,
    /// The live members. An owner that has failed is missing here before its keys have moved.
    view: RwLock<View>,
    /// Whether the task has ended.
    is_final: AtomicBool,
    changed: Signal,
}

/// The task's side of [`Latest`], which ends all waits when it is dropped.
struct Publisher(Arc<Latest>);

impl From<Arc<Table>> for Owners {
    fn from(table: Arc<Table>) -> Self {
        Self { reported: table.latest.vacant.clone(), table }
    }
}

impl Owners {
    /// The present owners. Keep the result for many look-ups, or to use one view for all of them.
    pub fn current(&self) -> Ownership {
        self.table.current()
    }

    /// Whether the node has left, or the client is closed.
    #[doc(hidden)]
    pub fn has_ended(&self) -> bool {
        self.table.has_ended()
    }

    /// Whether a member is live now. One that has failed owns its keys until the owners have settled.
    fn is_live(&self, member: NodeId) -> bool {
        self.table.latest.view.read().get(member).is_some()
    }

    /// Whether a member is live now, and has this tag.
    #[doc(hidden)]
    pub fn has_tag(&self, member: NodeId, tag: &str) -> bool {
        self.table.latest.view.read().get(member).is_some_and(|member| member.tag(tag).is_some())
    }

    /// Returns the member that has owned a key until it began to drain, if that was lately and it still has this tag.
    /// Also returns when it lost the key.
    #[doc(hidden)]
    pub fn draining_owner(&self, key: &str, tag: &str) -> Option<(NodeId, Instant)> {
        let Latest { former, view, .. } = &*self.table.latest;
        let is_draining = |(candidate, since): &&(Candidate, Instant)| {
            view.read().get(candidate.node).is_some_and(|member| {
                member.readiness() == Some(Readiness::Draining)
                    && member.tag(tag).is_some()
                    && since.elapsed() < FORMER_TIME
            })
        };
        let (draining, times): (Vec<_>, Vec<_>) =
            former.read().iter().filter(is_draining).cloned().unzip();
        if draining.is_empty() {
            return None;
        }
        let candidates = [&draining, self.current().candidates()].concat();
        let owner = *self.table.placement.locate(key.as_bytes(), &candidates).1.first()?;
        draining.iter().position(|candidate| candidate.node == owner).map(|at| (owner, times[at]))
    }

    /// Calls the first owner of a key, or the next of its [replicas](Placement::replicas) if that one fails
    /// calls, is busy, drains or is suspected. If no owner can be reached, the call waits until the key has
    /// moved, within its deadline. It is repeated by the rules of a [`ServiceClient`].
    #[cfg(feature = "typed")]
    pub fn call<C: Call>(
        &self,
        key: impl AsRef<[u8]>,
        request: C,
    ) -> PendingCall<C::Reply, C::Error> {
        self.table.client.call(request).in_order(self.order(key.as_ref()))
    }

    /// Calls the protocol `name` of an owner with bytes, and chooses that owner as `call` does. The call counts
    /// as not idempotent.
    pub fn call_bytes(
        &self,
        key: impl AsRef<[u8]>,
        name: &str,
        request: impl AsRef<[u8]>,
    ) -> PendingCall {
        self.table.client.call_bytes(name, request).in_order(self.order(key.as_ref()))
    }

    /// Calls an owner for a stream of items. The call stays with that member, even if the key moves.
    #[cfg(feature = "typed")]
    pub fn call_stream<C: StreamCall>(
        &self,
        key: impl AsRef<[u8]>,
        request: C,
    ) -> PendingItems<C::Item, C::Error> {
        self.table.client.call_stream(request).in_order(self.order(key.as_ref()))
    }

    /// Opens a stream to the protocol `name` of an owner. It stays with that member, even if the key moves.
    pub fn open(&self, key: impl AsRef<[u8]>, name: &str) -> PendingOpen {
        self.table.client.open(name).in_order(self.order(key.as_ref()))
    }

    /// Returns a function that returns the live owners of a key at each moment.
    fn order(&self, key: &[u8]) -> impl Fn() -> Vec<NodeId> + Send + Sync + use<> {
        let partition = self.reported.partition(key);
        // The clone keeps the owners current for as long as the call lasts.
        let owners = self.clone();
        move || {
            let mut order = owners.current().partition_owners(partition).to_vec();
            // A call to a failed owner would wait for its dial, even after the key has moved.
            order.retain(|owner| owners.is_live(*owner));
            order
        }
    }

    /// Waits until the owners differ from what the last call has returned, or a candidate has restarted.
    /// The first call reports all partitions of this node as gained. A slow reader gets one change for
    /// many. Returns `None` once the node has left. Cancel-safe.
    pub async fn changed(&mut self) -> Option<OwnershipChange> {
        let check = || {
            let is_final = self.table.has_ended();
            // The end is reported as `None`, and not as a change to the vacant table.
            let new = self.table.latest.ownership.read().clone();
            let has_changed = new.candidates() != self.reported.candidates();
            (has_changed || is_final).then(|| has_changed.then_some(new))
        };
        let new = self.table.latest.changed.until(check).await?;
        Some(OwnershipChange { old: std::mem::replace(&mut self.reported, new.clone()), new })
    }

    /// Waits until the owners satisfy `is_enough`, and returns them. Returns `None` if the node leaves
    /// first. Cancel-safe.
    pub async fn wait_for(
        &self,
        mut is_enough: impl FnMut(&Ownership) -> bool,
    ) -> Option<Ownership> {
        let check = || {
            let is_final = self.table.has_ended();
            let enough = Some(self.current()).filter(&mut is_enough);
            (enough.is_some() || is_final).then_some(enough)
        };
        self.table.latest.changed.until(check).await
    }
}

impl Table {
    pub(crate) fn start(observer: Observer, placement: Placement) -> Self {
        debug!(placement = %placement.name, "following a placement");
        let vacant = Ownership::among(Vec::new(), &placement, observer.node());
        let latest = Arc::new(Latest {
            ownership: RwLock::new(vacant.clone()),
            vacant,
            former: RwLock::default(),
            view: RwLock::new(View::default()),
            is_final: AtomicBool::new(false),
            changed: Signal::default(),
        });
        let publisher = Publisher(latest.clone());
        let description = format!("owns a key of '{}'", placement.name);
        // Owners are called in their order, so the seed decides nothing.
        let (client, sender) = ServiceClient::new(observer.protocols().clone(), &description, 0);
        let followed = placement.clone();
        let task = observer
            .clone()
            .spawn(async move { follow(&observer, &followed, publisher, sender).await });
        Self { placement, latest, client, task: task.abort_handle() }
    }

    pub(crate) fn current(&self) -> Ownership {
        let Latest { ownership, vacant, .. } = &*self.latest;
        if self.has_ended() { vacant.clone() } else { ownership.read().clone() }
    }

    pub(crate) fn has_ended(&self) -> bool {
        self.latest.is_final.load(SeqCst)
    }

    /// Waits until it gives this node no key.
    pub(crate) async fn keys_moved(&self) {
        let has_moved = || self.current().my_partitions().next().is_none().then_some(());
        self.latest.changed.until(has_moved).await;
    }
}

impl Publisher {
    fn publish(&self, ownership: Ownership) {
        let old = self.0.ownership.read().clone();
        let has_gone = |old: &Candidate| {
            ownership.candidates().binary_search_by_key(&old.node, |new| new.node).is_err()
        };
        let mut former = self.0.former.write();
        former.retain(|(candidate, since)| has_gone(candidate) && since.elapsed() < FORMER_TIME);
        let gone = old.candidates().iter().filter(|candidate| has_gone(candidate));
        former.extend(gone.map(|candidate| (candidate.clone(), Instant::now())));
        drop(former);
        *self.0.ownership.write() = ownership;
        self.0.changed.notify();
    }
}

impl Drop for Publisher {
    fn drop(&mut self) {
        self.0.is_final.store(true, SeqCst);
        self.0.changed.notify();
    }
}

impl Drop for Table {
    fn drop(&mut self) {
        self.task.abort();
    }
}

async fn follow(
    observer: &Observer,
    placement: &Placement,
    publisher: Publisher,
    sender: CandidateSender,
) {
    let is_joiner = observer.is_joiner();
    if !observer.synced().await {
        return;
    }
    let mut views = observer.views();
    let mut view = views.current();
    let mut reach = observer.reach();
    let own = observer.node();
    let mut exclusion = observer.exclusion();
    let mut first = placement.reached_candidates(&view, &reach.borrow_and_update(), own);
    if exclusion.borrow_and_update().is_some() {
        first.clear();
    }
    // A joiner needs its first table at once, so it is ahead of the members for `settle` and the time of gossip.
    let own_epoch = first.iter().find(|it| it.node == own).map(|it| it.epoch);
    let is_ahead = is_joiner && first.iter().any(|other| Some(other.epoch) < own_epoch);
    let ahead_until = is_ahead.then(|| Instant::now() + placement.settle + DEFAULT_SETTLE);
    let mut settled = Settled::new(first.clone(), placement.settle);
    publisher.publish(Ownership::among(first, placement, own));
    loop {
        let before = view.clone();
        *publisher.0.view.write() = view.clone();
        sender.set_shortage(placement.shortage(&view, &reach.borrow(), own));
        // After a change of the owners, this wakes the calls that wait for one.
        send_candidates(observer, &sender, &view, &placement.selector);
        tokio::select! {
            biased;
            () = sleep_until_some(settled.next_due()) => {
                let now = Instant::now();
                let mut candidates = placement.if_enough(settled.advance(now));
                // Keys that have to move anyway must not be without an owner while their next ones settle.
                if candidates.is_empty() {
                    settled.hasten(now);
                    candidates = placement.if_enough(settled.advance(now));
                }
                debug!(placement = %placement.name, candidates = candidates.len(), "keys move");
                publisher.publish(Ownership::among(candidates, placement, own));
                continue;
            }
            changed = views.changed() => {
                let Some(changed) = changed else { return };
                view = changed;
            }
            Ok(()) = reach.changed() => (),
            Ok(()) = exclusion.changed() => (),
        }
        // Nothing has to settle: the members have moved the keys of this node already.
        if exclusion.borrow_and_update().is_some() {
            settled = Settled::new(Vec::new(), placement.settle);
            publisher.publish(publisher.0.vacant.clone());
            continue;
        }
        let now = Instant::now();
        // A member that is ready when it appears has claimed its keys, too. If each joiner held on to those of the
        // next one, their times with two owners would add up.
        let is_fellow_joiner = |node| {
            ahead_until.is_some_and(|until| now < until)
                && before.get(node).and_then(Member::readiness).is_none()
        };
        let candidates = placement.reached_candidates(&view, &reach.borrow_and_update(), own);
        settled.observe(candidates, is_fellow_joiner, now);
    }
}

/// How long a former owner is remembered. A leave with shards takes less by default.
const FORMER_TIME: Duration = Duration::from_secs(30);
