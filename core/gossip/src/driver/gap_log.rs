//! Counts the gaps of topics by reason, and logs them.

use std::time::Duration;

use rumormill_primitives::sync::Mutex;
use rumormill_transport_api::NodeId;
use tokio::time::Instant;
use tracing::{debug, field::display, warn};

use crate::broadcast::topics::gap_reason::GapReason;

/// The gaps of a node so far, for each reason.
#[derive(Debug, Default)]
pub(super) struct GapLog(Mutex<[Tally; GapReason::ALL.len()]>);

#[derive(Clone, Copy, Debug, Default)]
struct Tally {
    gaps: u64,
    warned_at: Option<Instant>,
}

impl GapLog {
    /// Records a gap that subscribers get. `missed` is the number of its messages, if that is known.
    /// `error` is that of a codec.
    pub(super) fn record(
        &self,
        reason: GapReason,
        origin: Option<NodeId>,
        name: Option<&str>,
        missed: Option<u64>,
        error: Option<&str>,
    ) {
        let now = Instant::now();
        let mut tallies = self.0.lock();
        let tally = &mut tallies[reason as usize];
        tally.gaps += 1;
        let total = tally.gaps;
        let is_due = tally.warned_at.is_none_or(|at| now - at >= MIN_WARNING_INTERVAL);
        if is_due {
            tally.warned_at = Some(now);
        }
        drop(tallies);
        let origin = origin.map(display);
        let label = display(reason.label());
        if is_due {
            warn!(
                reason = label,
                origin, name, missed, total, error, "a topic has a gap: {reason}"
            );
        } else {
            debug!(
                reason = label,
                origin, name, missed, total, error, "a topic has a gap: {reason}"
            );
        }
    }

    /// The number of gaps for the label of each reason.
    pub(super) fn counts(&self) -> Vec<(&'static str, u64)> {
        let tallies = self.0.lock();
        GapReason::ALL.map(|reason| (reason.label(), tallies[reason as usize].gaps)).into()
    }
}

/// How long further gaps for the same reason are logged only at `debug`. A partition causes one for each origin.
const MIN_WARNING_INTERVAL: Duration = Duration::from_secs(10);
