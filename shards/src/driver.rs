//! Starts the shards of a member, follows the owners and the members, and takes part in the leave.

use std::{collections::BTreeSet, future::pending, sync::Arc, time::Duration};

use rumormill_primitives::{
    sync::{Mutex, RwLock},
    task::{Boxed, boxed},
};
use rumormill_protocol::Protocols;
use rumormill_state::{
    ClusterState, Member, MemberChange, OwnershipChange, Placement, Readiness, Removal,
};
use rumormill_transport_api::NodeId;
use tokio::{
    sync::{Notify, Semaphore, watch},
    task::JoinSet,
    time::{Instant, sleep_until, timeout_at},
};
use tracing::{debug, warn};

use crate::{
    client::{ShardClient, selector},
    error::ShardsError,
    event::{Event, Stats},
    hand_over::{self, MAX_BATCHES},
    holder::{Holder, Table, tag},
    search,
    shards::{Load, Shards, Value},
    tokens::Tokens,
};

/// What a node does for its shards.
#[doc(hidden)]
#[non_exhaustive]
pub struct Hosted {
    /// It runs until the hooks of a leave have ended. The shards are closed when it is dropped.
    pub task: Boxed<()>,
    /// The hook of the leave, which takes the time at which it is cut off.
    pub leave: Box<dyn FnOnce(Instant) -> Boxed<Result<(), String>> + Send>,
    pub stats: Box<dyn Fn() -> Stats + Send + Sync>,
}

struct CloseOnDrop<T>(Arc<Holder<T>>);

impl<T: Value> Shards<T> {
    /// Serves the protocols of the shards at the member `own`, and then announces them.
    #[doc(hidden)]
    pub fn start(
        own: NodeId,
        state: &ClusterState,
        protocols: &Protocols,
        placement: Placement,
        load: impl Load<T>,
    ) -> Result<(Self, Hosted), ShardsError> {
        let name: Box<str> = placement.name().into();
        let partitions = placement.partition_count();
        let selector = selector(&placement)?;
        let client = ShardClient::new(own, protocols.clone(), placement, |it| state.owners(it))?;
        let holder = Arc::new(Holder {
            name: name.clone(),
            own,
            partitions,
            selector,
            state: state.clone(),
            protocols: protocols.clone(),
            owners: client.owners().clone(),
            table: Mutex::new(Table {
                tokens: Tokens::new(own, partitions),
                keys: (0..partitions).map(|_| Default::default()).collect(),
                last_offer: 0,
                stats: Stats::default(),
            }),
            load: Box::new(move |key| boxed(load.clone()(key))),
            merge: RwLock::default(),
            on_event: RwLock::default(),
            changed: Notify::new(),
            lacks: Notify::new(),
            asking: Default::default(),
            is_closed: watch::Sender::new(false),
        });
        for protocol in [search::protocol(&holder), hand_over::protocol(&holder)] {
            let state = state.clone();
            let protocol = protocol.reserved().allow(move |node| state.view().get(node).is_some());
            protocols.serve(protocol).map_err(|error| ShardsError::of_serve(&error, &name))?;
        }
        state.set_tag(&tag(&name), &partitions.to_string())?;
        let for_leave = holder.clone();
        let for_stats = holder.clone();
        let hosted = Hosted {
            task: boxed(run(CloseOnDrop(holder.clone()))),
            leave: Box::new(move |deadline| {
                boxed(async move { leave(&for_leave, deadline).await })
            }),
            stats: Box::new(move || for_stats.stats()),
        };
        Ok((Self { holder, client }, hosted))
    }
}

async fn run<T: Value>(closer: CloseOnDrop<T>) {
    let holder = &closer.0;
    // A task of its own, since it calls the program, which may block.
    let mut losses = JoinSet::new();
    losses.spawn(boxed(report_losses(holder.clone())));
    let mut is_closed = holder.is_closed.subscribe();
    tokio::select! {
        biased;
        _ = is_closed.wait_for(|is_closed| *is_closed) => (),
        () = follow_owners(holder) => (),
        () = search::find_lacking(holder) => (),
    }
}

/// Starts a sender for each member that owns partitions which this one holds. Returns when the node has ended.
async fn follow_owners<T: Value>(holder: &Arc<Holder<T>>) {
    let mut owners = holder.owners.clone();
    let batches = Arc::new(Semaphore::new(MAX_BATCHES));
    let mut senders = JoinSet::new();
    let mut receivers = BTreeSet::new();
    let mut search_at = None;
    loop {
        let changed = holder.changed.notified();
        for to in hand_over::misplaced(holder).into_keys().filter(|to| receivers.insert(*to)) {
            let (holder, batches) = (holder.clone(), batches.clone());
            senders.spawn(boxed(async move {
                hand_over::push(&holder, to, &batches).await;
                to
            }));
        }
        tokio::select! {
            biased;
            change = owners.changed() => {
                let Some(change) = change else { return };
                note_former_owners(holder, &change);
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
    let tokens = &mut holder.table.lock().tokens;
    for partition in change.gained() {
        if let Some(former) = change.old.partition_owners(partition).first() {
            tokens.set_hint(partition, *former);
        }
    }
}

/// Reports each member that ends while it announces the shards. One that has handed all over no longer does.
async fn report_losses<T: Value>(holder: Arc<Holder<T>>) {
    let (_, mut changes) = holder.state.watch_selected(&holder.selector);
    while let Some(change) = changes.next().await {
        let member = match change {
            MemberChange::Removed { member, reason: Removal::Failed | Removal::Forgotten } => {
                member
            }
            MemberChange::Restarted { old, .. } => old,
            _ => continue,
        };
        if member.is_local() || member.readiness() == Some(Readiness::Starting) {
            continue;
        }
        warn!(
            placement = &*holder.name,
            member = %member.id(),
            name = member.name(),
            "a member has ended without a leave, so the keys that it held are lost and will be loaded again"
        );
        holder.table.lock().stats.losses += 1;
        holder.report(Event::Lost { member: member.id() });
    }
}

/// Waits until other members have all partitions. What is left when none can take it, or at the deadline, stays for the
/// program.
async fn leave<T: Value>(holder: &Holder<T>, deadline: Instant) -> Result<(), String> {
    let deadline = deadline - HOOK_MARGIN;
    holder.table.lock().tokens.begin_leave();
    let is_taker = |member: &Member| {
        !member.is_local()
            && member.matches(&holder.selector)
            && member.readiness() != Some(Readiness::Draining)
    };
    if holder.stats().keys > 0 {
        // A successor may have started, whose tag is still on its way.
        let successor = holder.state.wait_for(|view| view.iter().any(is_taker));
        drop(timeout_at(deadline.min(Instant::now() + LATE_TIMEOUT), successor).await);
    }
    let handed_over = async {
        loop {
            let changed = holder.changed.notified();
            let has_takers = holder.state.view().iter().any(is_taker);
            let (count, held) = {
                let tokens = &holder.table.lock().tokens;
                (tokens.count(), tokens.held().count())
            };
            // Without takers, only the answers to its offers are worth waiting for.
            if count == 0 || (!has_takers && count == held) {
                return has_takers;
            }
            tokio::select! {
                biased;
                () = changed => (),
                Some(_) = holder.state.wait_for(|view| view.iter().any(is_taker) != has_takers) => (),
            }
        }
    };
    let has_takers = timeout_at(deadline, handed_over).await;
    holder.close();
    let keys = holder.stats().keys;
    if keys > 0 {
        let reason = if has_takers.is_ok() {
            "no member is left to take them"
        } else {
            "the time is over; see the warnings, check min_members, or raise leave.deadline"
        };
        return Err(format!(
            "{keys} keys were not handed over, since {reason}. `Shards::remaining` returns them"
        ));
    }
    let was_candidate =
        holder.state.view().get(holder.own).is_some_and(|own| own.matches(&holder.selector));
    holder.state.update(|edit| _ = edit.remove_tag(&tag(&holder.name))).unwrap_or_default();
    if was_candidate && has_takers == Ok(true) {
        // A caller cannot know whether a call has run whose holder is gone, and would have to fail it.
        debug!(
            placement = &*holder.name,
            "all partitions are handed over, and late calls get their hints"
        );
        sleep_until(deadline.min(Instant::now() + LATE_TIMEOUT)).await;
    }
    Ok(())
}

async fn sleep_until_some(at: Option<Instant>) {
    match at {
        Some(at) => sleep_until(at).await,
        None => pending().await,
    }
}

impl<T> Drop for CloseOnDrop<T> {
    fn drop(&mut self) {
        self.0.close();
    }
}

/// How long a member waits for the partitions that it has gained, before it asks for them without a call that needs them.
const SEARCH_DELAY: Duration = Duration::from_secs(3);
/// How long a leaving member waits for what a fault of 3 s may have held up: a successor's tag, and later calls.
const LATE_TIMEOUT: Duration = Duration::from_secs(4);
/// The hook ends so much before it would be cut off, so that its report has the number of keys.
const HOOK_MARGIN: Duration = Duration::from_millis(50);
