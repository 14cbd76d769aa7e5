//! Checks that nodes make no trouble of their own in runs in which nothing fails.

use std::{num::NonZeroU64, time::Duration};

use rumormill::{protocol::ErrorKind, state::Removal};

use super::{Verdict, ensure};
use crate::services::history::{History, Received, Traffic};

/// Over datagrams, a loaded run has messages that are too long for any route.
pub(super) fn no_needless_gap(history: &History) -> Verdict {
    if !history.is_orderly && !history.load.as_ref().is_some_and(|load| load.is_reliable) {
        return Ok(());
    }
    history.processes.iter().try_for_each(|(process, lifetime)| {
        lifetime.received.iter().flatten().try_for_each(|(at, event)| {
            let is_gap = matches!(event, Received::Gap { .. });
            ensure(!is_gap, *at, || format!("{process} gets {event:?}"))
        })
    })
}

pub(super) fn load_drops_no_member(history: &History) -> Verdict {
    if history.load.is_none() {
        return Ok(());
    }
    history.processes.iter().try_for_each(|(process, lifetime)| {
        lifetime.selected_changes.iter().try_for_each(|change| {
            ensure(change.removal != Some(Removal::Failed), change.at, || {
                format!("{process} reports n{} as failed", change.node)
            })
        })
    })
}

/// This holds for the cluster, and for each slow node, whose waste a large cluster would hide.
///
/// The two runs have to do the same work. But a slow link holds `publish` up, so a message may fall before a join
/// in one run and after it in the other, or after the end of the work. Whichever run has delivered more is
/// therefore credited with one copy of the difference.
pub(super) fn slow_links_cost_no_more(history: &History) -> Verdict {
    let Some(load) = history.load.as_ref().filter(|load| load.is_reliable) else { return Ok(()) };
    let all: Vec<_> = history.traffic.keys().copied().collect();
    load.bandwidths.keys().map(|node| vec![*node]).chain([all]).try_for_each(|nodes| {
        let sums = |count: fn(&Traffic) -> u64| -> [u64; 2] {
            [&history.traffic, &load.quick_traffic]
                .map(|traffic| nodes.iter().filter_map(|node| traffic.get(node)).map(count).sum())
        };
        let [slow, quick] = sums(|traffic| traffic.sent + traffic.received);
        let [slow_work, quick_work] = sums(|traffic| traffic.delivered);
        let slow = (slow + quick_work).saturating_sub(slow_work);
        ensure(slow as f64 <= quick as f64 * MAX_BYTES_RATIO, history.observed_at, || {
            format!("the nodes {nodes:?} send and receive {slow} bytes, but {quick} on quick links")
        })
    })
}

/// `Busy` is a right answer while a link is still full of other work. So long after the work has ended, that is
/// the backlog of a topic.
pub(super) fn calls_recover(history: &History) -> Verdict {
    history.recoveries.iter().filter(|_| history.load.is_some()).try_for_each(|recovery| {
        let has_other_work = history.processes.values().any(|lifetime| {
            let is_backlog = |at: &Duration| *at > recovery.at && Some(*at) < history.calm_at;
            lifetime.received.iter().flatten().any(|(at, _)| is_backlog(at))
        });
        let is_right = recovery.error.is_none_or(|kind| kind == ErrorKind::Busy && has_other_work);
        ensure(is_right, recovery.at, || format!("{recovery:?}"))
    })
}

/// The links stay slow until the nodes agree. That may take as long as on quick links, and the time in which
/// the slow ones carry all that the quick ones did.
pub(super) fn cluster_recovers(history: &History) -> Verdict {
    let Some(load) = &history.load else { return Ok(()) };
    let seconds = |bytes: u64, rate: Option<NonZeroU64>| rate.map_or(0, |rate| bytes / rate);
    let needed = load.bandwidths.iter().filter_map(|(node, bandwidth)| {
        let Traffic { sent, received, .. } = *load.quick_traffic.get(node)?;
        Some(seconds(sent, bandwidth.up).max(seconds(received, bandwidth.down)))
    });
    let deadline = load.quick_calm_at + Duration::from_secs(needed.sum()) + CATCH_UP_TIME;
    ensure(history.calm_at.is_some_and(|at| at <= deadline), deadline, || {
        format!("the nodes agree at {:?}", history.calm_at)
    })
}

const MAX_BYTES_RATIO: f64 = 1.2;
const CATCH_UP_TIME: Duration = Duration::from_secs(10);
