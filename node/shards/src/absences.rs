//! Counts the members that have lately failed, so that a member knows when it is on the smaller side of a split.

use std::{cmp::Ordering, collections::BTreeMap, sync::Arc, time::Duration};

use rumormill_state::{MemberChange, Removal};
use rumormill_transport_api::NodeId;
use tokio::time::Instant;

use crate::holder::Holder;

/// When each member has failed that has not returned. It has only those of the last two minutes.
#[derive(Default)]
pub(crate) struct Absences(BTreeMap<NodeId, Instant>);

impl Absences {
    /// Compares this member's side with the other one. Of the `live` members, the `silent` ones have not failed yet.
    pub(crate) fn compare_sides(&self, live: usize, silent: usize) -> Ordering {
        let failed = self.0.values().filter(|at| at.elapsed() < MAX_AGE).count();
        live.saturating_sub(silent).cmp(&(failed + silent))
    }
}

/// Keeps the absences of a holder current. Returns when the node has ended.
pub(crate) async fn follow<T>(holder: Arc<Holder<T>>) {
    let (_, mut changes) = holder.state.watch_members();
    while let Some(change) = changes.next().await {
        let absences = &mut holder.table.lock().absences.0;
        match change {
            MemberChange::Removed { member, reason: Removal::Failed } => {
                absences.retain(|_, at| at.elapsed() < MAX_AGE);
                absences.insert(member.id(), Instant::now());
            }
            MemberChange::Added(member) => _ = absences.remove(&member.id()),
            _ => (),
        }
    }
}

/// A node that is cut off drops all members within this time.
const MAX_AGE: Duration = Duration::from_secs(120);
