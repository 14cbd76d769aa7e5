//! Which member has reported that another one is suspected or has failed.

use std::collections::BTreeMap;

use rumormill_gossip::Event;
use rumormill_transport_api::NodeId;

/// The last report about each suspected or failed member: its id, and that of the reporter.
#[derive(Clone, Debug, Default)]
pub(super) struct StatusReports(BTreeMap<NodeId, NodeId>);

impl StatusReports {
    /// Records an event. Events can end without one that the member is back, so there is a limit.
    pub(super) fn record(&mut self, event: &Event) {
        match event {
            Event::Suspected { node, by } | Event::Failed { node, by }
                if self.0.len() < MAX_REPORTS || self.0.contains_key(node) =>
            {
                self.0.insert(*node, *by);
            }
            Event::Joined(node)
            | Event::Cleared(node)
            | Event::Returned(node)
            | Event::Left(node) => {
                self.0.remove(node);
            }
            _ => (),
        }
    }

    /// Returns the member that has reported this one.
    pub(super) fn reporter(&self, of: NodeId) -> Option<NodeId> {
        self.0.get(&of).copied()
    }
}

/// Members whose reports are kept. Reports about further ones are not.
const MAX_REPORTS: usize = 16_384;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_report_is_kept_until_the_member_is_back() {
        let [node, by, other] = [1, 2, 3].map(|byte| NodeId([byte; 32]));
        let mut reports = StatusReports::default();
        reports.record(&Event::Suspected { node, by });
        reports.record(&Event::Failed { node, by: other });
        assert_eq!((reports.reporter(node), reports.reporter(by)), (Some(other), None));
        reports.record(&Event::Returned(node));
        assert_eq!(reports.reporter(node), None);
    }
}
