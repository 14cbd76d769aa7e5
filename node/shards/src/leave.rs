//! The part of shards in the leave of their node.
//!
//! No key takes another one with it. Work that keeps a partition here is cancelled shortly before the time is up. A
//! value that cannot move goes to the program, and the rest of its partition moves when the hooks have ended, since the
//! next holder would load that key before the program has written it.

use std::{collections::BTreeSet, mem::take, sync::Arc, time::Duration};

use bytes::Bytes;
use rumormill_endpoint::{Features, Retry};
use rumormill_protocol::{Caller, ErrorKind, Protocol, Protocols};
use rumormill_state::{Owners, Readiness, View};
use rumormill_transport_api::NodeId;
use tokio::time::{Instant, sleep_until, timeout_at};
use tracing::{debug, warn};

use crate::{
    driver::follow_owners,
    holder::{Holder, Table, tag},
    shards::Value,
    timers::MAX_TIMER_HANDLERS,
    waits::{LATE_TIMEOUT, doubling, retry_at},
};

/// Lets leaving holders ask whether this node would still call them. The view of any owners serves all placements.
pub(crate) fn serve_confirmations(protocols: &Protocols, owners: &Owners) {
    let handler = async |owners: Owners, caller: Caller, tag: Bytes| {
        let has_tag = owners.has_tag(caller.node(), &String::from_utf8_lossy(&tag));
        if has_tag { Err(Bytes::new()) } else { Ok(Bytes::new()) }
    };
    if !protocols.internals().serves(PROTOCOL) {
        // It fails only if another client was faster, or the node has ended.
        drop(protocols.serve(Protocol::bytes(PROTOCOL, owners.clone(), handler).reserved()));
    }
}

/// Waits until other members have all partitions. What is left when none can take it, or at the deadline, stays for the
/// program.
pub(crate) async fn leave<T>(holder: &Holder<T>, deadline: Instant) -> Result<(), String> {
    let deadline = deadline - HOOK_MARGIN;
    holder.table.lock().tokens.begin_leave();
    holder.table.lock().arriving.clear();
    let mut has_takers = None;
    let moving = async {
        has_takers = Some(hand_over(holder).await);
        holder.idle().await;
    };
    tokio::select! {
        biased;
        () = moving => (),
        () = run_out_of_time(holder, deadline) => holder.table.lock().tokens.close(),
    }
    set_aside(holder);
    let (keys, has_rejected) = {
        let table = holder.table.lock();
        (table.lost_keys(), !table.leftovers.rejected.is_empty())
    };
    holder.close();
    if keys > 0 {
        let reason = match has_takers {
            Some(_) if has_rejected => {
                "their values cannot be encoded or decoded; see the warnings"
            }
            Some(_) => "no member is left to take them",
            None => {
                "the time is over; see the warnings, check min_members, or raise leave.deadline"
            }
        };
        return Err(format!(
            "{keys} keys were not handed over, since {reason}. `Shards::remaining` returns them"
        ));
    }
    if !has_rejected {
        withdraw(holder, deadline, has_takers == Some(true)).await;
    }
    Ok(())
}

/// Does what is left once the hooks have ended.
pub(crate) async fn finish<T: Value>(holder: &Arc<Holder<T>>, deadline: Instant) {
    hand_over_rest(holder, deadline).await;
    // A timer that has removed its key holds no partition back, and would not fire again anywhere.
    drop(timeout_at(deadline, holder.timer_handlers.acquire_many(MAX_TIMER_HANDLERS)).await);
    let running = MAX_TIMER_HANDLERS as usize - holder.timer_handlers.available_permits();
    holder.table.lock().leftovers.cancelled_work += running;
}

/// Hands over the partitions whose rejected values were set aside.
async fn hand_over_rest<T: Value>(holder: &Arc<Holder<T>>, deadline: Instant) {
    // A value may have changed since its last offer, so further ones can be rejected.
    while !take(&mut holder.table.lock().leftovers.rejected).is_empty() {
        debug!(placement = &*holder.name, "hands partitions over without their rejected values");
        holder.table.lock().tokens.resume_offers();
        let has_takers = tokio::select! {
            biased;
            has_takers = hand_over(holder) => has_takers,
            () = follow_owners(holder) => false,
            () = sleep_until(deadline) => false,
        };
        holder.table.lock().tokens.close();
        if has_takers {
            set_aside(holder);
        } else {
            let mut table = holder.table.lock();
            table.leftovers.rejected.clear();
            warn!(
                placement = &*holder.name,
                keys = table.lost_keys(),
                "no member has taken the keys that had waited for the hooks; another call of `Shards::remaining` returns them"
            );
        }
        if holder.table.lock().tokens.count() == 0 {
            return withdraw(holder, deadline, has_takers).await;
        }
    }
}

/// Waits until no further partition can move, and closes the tokens. Returns whether other members take keys.
async fn hand_over<T>(holder: &Holder<T>) -> bool {
    let has_work = {
        let table = holder.table.lock();
        table.lost_keys() > 0 || table.waiting_timers() > 0
    };
    if has_work {
        // A successor may have started, whose tag is still on its way.
        let successor = holder.state.wait_for(|view| has_takers(holder, view));
        drop(timeout_at(Instant::now() + LATE_TIMEOUT, successor).await);
    }
    loop {
        let changed = holder.changed.notified();
        let may_move = has_takers(holder, &holder.state.view());
        {
            let Table { tokens, leftovers, .. } = &mut *holder.table.lock();
            // Without takers, only the answers to its offers are worth waiting for.
            let stays = |partition: &u32| !may_move || leftovers.rejected.contains_key(partition);
            if tokens.held().filter(stays).count() == tokens.count() {
                // With the same lock, so that no offer begins that would be cut off.
                tokens.close();
                holder.changed.notify_waiters();
                return may_move;
            }
        }
        tokio::select! {
            biased;
            () = changed => (),
            Some(_) = holder.state.wait_for(|view| has_takers(holder, view) != may_move) => (),
        }
    }
}

/// Returns when the hand-over has to end. Shortly before, it cancels the work that keeps partitions here.
async fn run_out_of_time<T>(holder: &Holder<T>, deadline: Instant) {
    let time = deadline.saturating_duration_since(Instant::now());
    let step = (time / 16).min(MAX_CANCEL_STEP);
    let last_start = deadline - 4 * step;
    // A hook that waits for the remaining keys needs time to write them.
    sleep_until(last_start - time / 4).await;
    drop(timeout_at(last_start, holder.awaited.wait()).await);
    let end = Instant::now() + 4 * step;
    // The last two steps let the partitions move. Without a taker, the work gets that time.
    let successor = holder.state.wait_for(|view| has_takers(holder, view));
    drop(timeout_at(end - 2 * step, successor).await);
    debug!(placement = &*holder.name, "the leave is running out of time, and cancels slow work");
    let began = Instant::now();
    // Fast handlers get one step to end, and the saves of the cancelled ones another.
    holder.table.lock().tokens.stop_handlers();
    holder.changed.notify_waiters();
    sleep_until(began + step).await;
    holder.handlers_cancelled.set();
    sleep_until(began + 2 * step).await;
    holder.saves_cancelled.set();
    // The cancelled saves have to end before their keys are counted.
    sleep_until(end.max(Instant::now() + HOOK_MARGIN / 2)).await;
}

/// Sets the rejected values aside. Without a member that could take the other keys, the program gets those, too.
fn set_aside<T>(holder: &Holder<T>) {
    let has_takers = has_takers(holder, &holder.state.view());
    let mut table = holder.table.lock();
    table.leftovers.rejected.retain(|_, _| has_takers);
    table.set_aside();
}

fn has_takers<T>(holder: &Holder<T>, view: &View) -> bool {
    view.iter().any(|member| {
        !member.is_local()
            && member.matches(holder.placement.selector())
            && member.readiness() != Some(Readiness::Draining)
    })
}

/// Stops announcing the shards. If other members have taken the keys, waits for the calls that are still on their way.
async fn withdraw<T>(holder: &Holder<T>, deadline: Instant, has_takers: bool) {
    let selector = holder.placement.selector();
    let was_candidate = holder.state.view().get(holder.own).is_some_and(|it| it.matches(selector));
    holder.state.update(|edit| _ = edit.remove_tag(&tag(&holder.name))).unwrap_or_default();
    if was_candidate && has_takers {
        // A caller cannot know whether a call has run whose holder is gone, and would have to fail it.
        let limit = deadline.min(Instant::now() + LATE_TIMEOUT);
        let is_confirmed = timeout_at(limit, confirmations(holder)).await.is_ok();
        debug!(placement = &*holder.name, is_confirmed, "the wait for late calls has ended");
    }
}

/// Waits until each member and client has seen that this node no longer announces the shards.
async fn confirmations<T>(holder: &Holder<T>) {
    let tag = tag(&holder.name);
    let mut confirmed = BTreeSet::from([holder.own]);
    let mut known_clients = BTreeSet::new();
    for failures in 0.. {
        // In an outage, the question itself can end the conn of a client that goes on calling.
        known_clients.extend(clients(holder));
        let view = holder.state.view();
        let callers = view.ids().chain(known_clients.iter().copied());
        let open = Vec::from_iter(callers.filter(|it| !confirmed.contains(it)));
        if open.is_empty() {
            return;
        }
        sleep_until(retry_at(RETRY, failures)).await;
        let mut replies = holder.protocols.query_bytes(open, PROTOCOL, &tag);
        while let Some((node, reply)) = replies.next().await {
            // A node without the protocol calls no shards.
            if reply.err().is_none_or(|error| error.kind() == Some(ErrorKind::UnknownProtocol)) {
                confirmed.insert(node);
            }
        }
    }
}

/// Returns the clients whose calls may be on their way.
fn clients<T>(holder: &Holder<T>) -> Vec<NodeId> {
    let Some(endpoint) = holder.endpoint.upgrade() else { return Vec::new() };
    let is_client = |node| {
        endpoint.internals().peer_features(node).is_some_and(|it| it.contains(Features::IS_CLIENT))
    };
    let was_heard = |node| endpoint.peer_status(node)?.last_heard.filter(|ago| *ago < LATE_TIMEOUT);
    let peers = endpoint.peers().into_iter().filter(|peer| is_client(peer.node));
    peers.filter(|it| it.is_connected || was_heard(it.node).is_some()).map(|it| it.node).collect()
}

const PROTOCOL: &str = "rumormill/leaves/1";
const RETRY: Retry = doubling(Duration::from_millis(20), Duration::from_millis(250));
/// The hook ends so much before it would be cut off, so that its report has the number of keys.
const HOOK_MARGIN: Duration = Duration::from_millis(50);
/// The time between the steps in which slow work is cancelled. The last partitions then have two such steps to move.
const MAX_CANCEL_STEP: Duration = Duration::from_secs(1);
