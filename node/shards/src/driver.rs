//! Starts the shards of a member, and follows the owners and the members.

use std::{collections::BTreeSet, future::pending, sync::Arc, time::Duration};

use rumormill_endpoint::Endpoint;
use rumormill_primitives::{
    sync::{Mutex, RwLock},
    task::{Boxed, boxed},
};
use rumormill_protocol::Protocols;
use rumormill_state::{
    ClusterState, MemberChange, Ownership, OwnershipChange, Placement, Readiness, Removal,
};
use tokio::{
    sync::{Notify, Semaphore, watch},
    task::JoinSet,
    time::{Instant, sleep_until},
};
use tracing::warn;

use crate::{
    absences, checks,
    client::{ShardClient, selector},
    error::ShardsError,
    event::{Event, Stats},
    hand_over::{self, MAX_BATCHES},
    holder::{Holder, Table, tag},
    janitor, leave, loads, receiver, saves, search,
    shards::{Shards, Value},
    source::Source,
    timers::MAX_TIMER_HANDLERS,
    tokens::Subject,
    waits::{Latch, sleep_until_some},
    wire::Version,
};

/// What a node does for its shards.
pub trait Hosted: Send + Sync {
    /// The hook of the leave, which is cut off at `deadline`.
    fn leave(self: Arc<Self>, deadline: Instant) -> Boxed<Result<(), String>>;
    /// Hands over what had to wait for the hooks of the leave.
    fn finish_leave(self: Arc<Self>, deadline: Instant) -> Boxed<()>;
    /// The keys that the leave has not handed over, and that no store has.
    fn lost_keys(&self) -> usize;
    /// The handlers and saves that the leave has cancelled.
    fn cancelled_work(&self) -> usize;
    /// Notes that members had declared this node failed.
    fn on_dropped(&self);
    /// Returns the current counters.
    fn stats(&self) -> Stats;
    /// Whether no partition will move, or be made, until the members change.
    fn is_settled(&self) -> bool;
}

/// The shards, their side for the node, and their task. They are closed when that is dropped.
type Started<T> = (Shards<T>, Arc<dyn Hosted>, Boxed<()>);

struct StopOnDrop<T>(Arc<Holder<T>>);

impl<T: Value> Shards<T> {
    /// Serves the protocols of the shards, and then announces them.
    #[doc(hidden)]
    pub fn start(
        endpoint: &Arc<Endpoint>,
        state: &ClusterState,
        protocols: &Protocols,
        placement: Placement,
        source: Source<T>,
    ) -> Result<Started<T>, ShardsError> {
        let own = endpoint.node();
        let name: Box<str> = placement.name().into();
        let partitions = placement.partition_count();
        let announced = placement.clone().among(selector(&placement)?);
        let client = ShardClient::new(own, protocols.clone(), placement, |it| state.owners(it))?;
        let holder = Arc::new(Holder {
            name: name.clone(),
            own,
            partitions,
            placement: announced,
            endpoint: Arc::downgrade(endpoint),
            runtime: endpoint.internals().runtime().clone(),
            clock: endpoint.internals().clock(),
            state: state.clone(),
            protocols: protocols.clone(),
            owners: client.owners().clone(),
            table: Mutex::new(Table::new(
                own,
                partitions,
                source.store.is_some(),
                endpoint.internals().clock().moment_at(Instant::now()),
            )),
            source,
            loads: Semaphore::new(loads::MAX_LOADS),
            checks: Semaphore::new(checks::MAX_CHECKS),
            begin_save: saves::begin_save,
            merge: RwLock::default(),
            on_event: RwLock::default(),
            on_saved: RwLock::default(),
            evict_after: watch::Sender::new(None),
            changed: Notify::new(),
            lacks: Notify::new(),
            doubts: Notify::new(),
            inherits: Notify::new(),
            asking: Default::default(),
            batches: Semaphore::new(MAX_BATCHES),
            timer_handlers: Semaphore::new(MAX_TIMER_HANDLERS as usize),
            handlers_cancelled: Latch::new(),
            saves_cancelled: Latch::new(),
            awaited: Latch::new(),
            closed: Latch::new(),
            stopped: Latch::new(),
        });
        // The newer version first, so that no sender finds only the older one.
        let versions = [Version::V3, Version::V2];
        let offers = versions.map(|it| receiver::protocol(&holder, it));
        for protocol in
            [search::protocol(&holder), janitor::protocol(&holder)].into_iter().chain(offers)
        {
            let state = state.clone();
            let protocol = protocol.reserved().allow(move |node| state.view().get(node).is_some());
            protocols.serve(protocol).map_err(|error| ShardsError::of_serve(&error, &name))?;
        }
        if let Err(error) = state.set_tag(&tag(&name), &partitions.to_string()) {
            // The program may try again.
            protocols.stop_serving(&search::protocol_name(&name));
            protocols.stop_serving(&janitor::protocol_name(&name));
            versions.iter().for_each(|it| _ = protocols.stop_serving(&it.protocol_name(&name)));
            return Err(error.into());
        }
        holder.clone().spawn(endpoint.internals().pausable(boxed(stay_awake(holder.clone()))));
        let task = boxed(run(StopOnDrop(holder.clone())));
        Ok((Self { holder: holder.clone(), client }, holder, task))
    }
}

impl<T: Value> Hosted for Holder<T> {
    fn leave(self: Arc<Self>, deadline: Instant) -> Boxed<Result<(), String>> {
        boxed(async move { leave::leave(&self, deadline).await })
    }

    fn finish_leave(self: Arc<Self>, deadline: Instant) -> Boxed<()> {
        boxed(async move { leave::finish(&self, deadline).await })
    }

    fn lost_keys(&self) -> usize {
        self.table.lock().lost_keys()
    }

    fn cancelled_work(&self) -> usize {
        self.table.lock().leftovers.cancelled_work
    }

    fn on_dropped(&self) {
        self.doubt(&mut self.table.lock(), "members had dropped it");
    }

    fn stats(&self) -> Stats {
        let table = self.table.lock();
        let keys = table.partitions.iter().map(|partition| partition.keys.len()).sum();
        let timers = table.waiting_timers();
        let mut stats =
            Stats { keys, partitions: table.tokens.count(), timers, ..table.stats.clone() };
        drop(table);
        if let Some(singleton) = &mut stats.singleton {
            singleton.owner = self.owners.current().partition_owners(0).first().copied();
        }
        stats
    }

    fn is_settled(&self) -> bool {
        let owners = self.owners.current();
        // The candidates do not depend on the number of partitions, and one is cheap to assign.
        let due =
            Ownership::of(&self.state.view(), &self.placement.clone().partitions(1), self.own);
        if self.closed.is_set() || due.members().len() == 0 {
            return true;
        } else if !owners.members().eq(due.members()) {
            return false;
        }
        let misplaced = hand_over::misplaced(self);
        let Table { tokens, stuck, has_searched, .. } = &*self.table.lock();
        misplaced.keys().all(|owner| stuck.contains(owner))
            && tokens.held().filter(|it| !tokens.is_doubted(*it)).count() == tokens.count()
            && (*has_searched || !owners.my_partitions().any(|it| tokens.is_absent(it)))
    }
}

async fn run<T: Value>(stopper: StopOnDrop<T>) {
    let holder = &stopper.0;
    // Tasks of their own, since they call the program, which may block.
    let mut tasks = JoinSet::new();
    tasks.spawn(boxed(report_losses(holder.clone())));
    tasks.spawn(boxed(absences::follow(holder.clone())));
    tasks.spawn(boxed(loads::evict_idle(holder.clone())));
    if holder.has_store() {
        tasks.spawn(boxed(saves::save_inherited(holder.clone())));
        tasks.spawn(boxed(checks::check_watched(holder.clone())));
    }
    tokio::select! {
        biased;
        () = holder.closed.wait() => (),
        () = follow_owners(holder) => holder.close(),
        () = search::run(holder, Subject::Lacking, &holder.lacks) => (),
        () = search::run(holder, Subject::Doubted, &holder.doubts) => (),
    }
    // Saves go on until the node has drained.
    pending().await
}

/// Shows that the tasks of the node run, so that a pause is noticed.
async fn stay_awake<T>(holder: Arc<Holder<T>>) {
    loop {
        let now = Instant::now();
        // Read first, so that a suspension in between is not overlooked.
        let moment = holder.clock.moment_at(now);
        holder.table_at(now).awake_at = moment;
        sleep_until(now + AWAKE_INTERVAL).await;
    }
}

/// Starts a sender for each member that owns partitions which this one holds. Returns when the node has ended.
pub(crate) async fn follow_owners<T: Value>(holder: &Arc<Holder<T>>) {
    let mut owners = holder.owners.clone();
    let mut senders = JoinSet::new();
    let mut receivers = BTreeSet::new();
    let mut search_at = None;
    loop {
        let changed = holder.changed.notified();
        for to in hand_over::misplaced(holder).into_keys().filter(|to| receivers.insert(*to)) {
            let holder = holder.clone();
            senders.spawn(boxed(async move {
                hand_over::push(&holder, to).await;
                to
            }));
        }
        tokio::select! {
            biased;
            change = owners.changed() => {
                let Some(change) = change else { return };
                note_former_owners(holder, &change);
                // Another side of a split may have the keys now, so their watchers must not wait here.
                if change.new.members().len() == 0 {
                    (0..holder.partitions).for_each(|it| holder.table.lock().end_streams(it));
                }
                // A sender may wait for the handlers of a partition that no longer has to move.
                holder.changed.notify_waiters();
                search_at = Some(Instant::now() + SEARCH_DELAY);
            }
            Some(ended) = senders.join_next() => match ended {
                Ok(to) => _ = receivers.remove(&to),
                Err(error) => return warn!(placement = &*holder.name, %error, "the shards of this node have stopped"),
            },
            () = sleep_until_some(search_at) => {
                search_at = None;
                holder.lacks.notify_one();
            }
            () = changed => (),
        }
    }
}

/// Notes where the partitions probably are that this member has gained, so that it can send callers there.
fn note_former_owners<T>(holder: &Holder<T>, change: &OwnershipChange) {
    let mut table = holder.table.lock();
    table.has_searched = false;
    for partition in change.gained() {
        if let Some(former) = change.old.partition_owners(partition).first() {
            table.tokens.set_hint(partition, *former);
        }
    }
}

/// Reports each member that ends while it announces the shards. One that has handed all over no longer does.
async fn report_losses<T: Value>(holder: Arc<Holder<T>>) {
    let (_, mut changes) = holder.state.watch_selected(holder.placement.selector());
    let mut last_lost = None;
    while let Some(change) = changes.next().await {
        let member = match change {
            MemberChange::Removed { member, reason: Removal::Failed | Removal::Forgotten } => {
                member
            }
            MemberChange::Restarted { old, .. } => old,
            // If the only two members lose each other, gossip reports neither as dropped.
            MemberChange::Added(member)
                if last_lost == Some((member.id(), member.epoch()))
                    && holder.state.view().len() == 2 =>
            {
                holder.on_dropped();
                continue;
            }
            _ => continue,
        };
        if member.is_local() || member.readiness() == Some(Readiness::Starting) {
            continue;
        }
        last_lost = Some((member.id(), member.epoch()));
        if holder.table.lock().stats.singleton.is_some() {
            continue;
        }
        let outcome = if holder.has_store() { "" } else { "are lost and " };
        warn!(
            placement = &*holder.name,
            member = %member.id(),
            name = member.name(),
            "a member has ended without a leave, so the keys that it held {outcome}will be loaded again"
        );
        holder.table.lock().stats.losses += 1;
        holder.report(Event::Lost { member: member.id() });
    }
}

impl<T> Drop for StopOnDrop<T> {
    fn drop(&mut self) {
        // No partition moves any more.
        self.0.table.lock().leftovers.rejected.clear();
        self.0.stopped.set();
        self.0.close();
    }
}

/// How long a member waits for the partitions that it has gained, before it asks for them without a call that needs them.
const SEARCH_DELAY: Duration = Duration::from_secs(3);
const AWAKE_INTERVAL: Duration = Duration::from_millis(500);
