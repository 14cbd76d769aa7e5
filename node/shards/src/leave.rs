//! The part of shards in the leave of their node.

use std::{collections::BTreeSet, time::Duration};

use bytes::Bytes;
use rumormill_endpoint::{Features, Retry};
use rumormill_protocol::{Caller, ErrorKind, Protocol, Protocols};
use rumormill_state::{Member, Owners, Readiness};
use rumormill_transport_api::NodeId;
use tokio::time::{Instant, sleep_until, timeout_at};
use tracing::{debug, warn};

use crate::{
    holder::{Holder, tag},
    waits::{LATE_TIMEOUT, doubling, retry_at},
};

/// Lets leaving holders ask whether this node would still call them. The view of any owners serves all placements.
pub(crate) fn serve_confirmations(protocols: &Protocols, owners: &Owners) {
    let handler = async |owners: Owners, caller: Caller, tag: Bytes| {
        let has_tag = owners.has_tag(caller.node(), &String::from_utf8_lossy(&tag));
        if has_tag { Err(Bytes::new()) } else { Ok(Bytes::new()) }
    };
    if !protocols.serves(PROTOCOL) {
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
    let out_of_time = async {
        // A hook that waits for the remaining keys needs time to write them.
        sleep_until(deadline - deadline.saturating_duration_since(Instant::now()) / 4).await;
        drop(timeout_at(deadline, holder.awaited.wait()).await);
    };
    let has_takers = tokio::select! {
        biased;
        has_takers = hand_over(holder) => Some(has_takers),
        () = out_of_time => None,
    };
    holder.table.lock().tokens.close();
    holder.changed.notify_waiters();
    let has_tasks = {
        let table = holder.table.lock();
        table.save.is_some() || table.stats.singleton.is_some()
    };
    if has_tasks {
        drop(timeout_at(deadline, holder.idle()).await);
    }
    // Counted first, since the program takes the keys as soon as the shards are closed.
    let keys = unsaved(holder);
    let timers = holder.table.lock().waiting_timers();
    holder.close();
    if timers > 0 && keys == 0 {
        warn!(
            placement = &*holder.name,
            timers, "no member has taken these timers, so they wait until their keys are loaded"
        );
    }
    if keys > 0 {
        let reason = match has_takers {
            Some(_) => "no member is left to take them",
            None => {
                "the time is over; see the warnings, check min_members, or raise leave.deadline"
            }
        };
        return Err(format!(
            "{keys} keys were not handed over, since {reason}. `Shards::remaining` returns them"
        ));
    }
    let selector = holder.placement.selector();
    let was_candidate = holder.state.view().get(holder.own).is_some_and(|it| it.matches(selector));
    holder.state.update(|edit| _ = edit.remove_tag(&tag(&holder.name))).unwrap_or_default();
    if was_candidate && has_takers == Some(true) {
        // A caller cannot know whether a call has run whose holder is gone, and would have to fail it.
        let limit = deadline.min(Instant::now() + LATE_TIMEOUT);
        let is_confirmed = timeout_at(limit, confirmations(holder)).await.is_ok();
        debug!(placement = &*holder.name, is_confirmed, "the wait for late calls has ended");
    }
    Ok(())
}

/// Waits until no further partition can move, and returns whether other members take keys.
async fn hand_over<T>(holder: &Holder<T>) -> bool {
    let is_taker = |member: &Member| {
        !member.is_local()
            && member.matches(holder.placement.selector())
            && member.readiness() != Some(Readiness::Draining)
    };
    if unsaved(holder) > 0 || holder.table.lock().waiting_timers() > 0 {
        // A successor may have started, whose tag is still on its way.
        let successor = holder.state.wait_for(|view| view.iter().any(is_taker));
        drop(timeout_at(Instant::now() + LATE_TIMEOUT, successor).await);
    }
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
}

/// Returns the number of keys that no store has.
fn unsaved<T>(holder: &Holder<T>) -> usize {
    let table = holder.table.lock();
    let cells = table.partitions.iter().flat_map(|partition| partition.keys.values());
    cells.filter(|cell| cell.lock().state.is_unsaved(table.save.is_some())).count()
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
    let is_client =
        |node| endpoint.peer_features(node).is_some_and(|it| it.contains(Features::IS_CLIENT));
    let was_heard = |node| endpoint.peer_status(node)?.last_heard.filter(|ago| *ago < LATE_TIMEOUT);
    let peers = endpoint.peers().into_iter().filter(|peer| is_client(peer.node));
    peers.filter(|it| it.is_connected || was_heard(it.node).is_some()).map(|it| it.node).collect()
}

const PROTOCOL: &str = "rumormill/leaves/1";
const RETRY: Retry = doubling(Duration::from_millis(20), Duration::from_millis(250));
/// The hook ends so much before it would be cut off, so that its report has the number of keys.
const HOOK_MARGIN: Duration = Duration::from_millis(50);
