//! Leaving the cluster, with confirmations of other members.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use rumormill_transport_api::NodeId;

use crate::time::Time;

/// How far the news of this node's leave has come.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub struct LeaveReport {
    /// How many members were asked to confirm it, without those that have left meanwhile.
    pub asked: usize,
    /// How many of them did.
    pub confirmed: usize,
    /// How many members were live, without those.
    pub live: usize,
}

impl LeaveReport {
    /// Whether enough members have confirmed for the news to reach all: three, or all in smaller
    /// clusters.
    #[must_use]
    pub fn is_success(&self) -> bool {
        self.live.min(3) <= self.confirmed
    }
}

/// The state of this node's leave.
#[derive(Debug)]
pub(crate) struct Leave {
    unconfirmed: BTreeSet<NodeId>,
    /// The members that have not confirmed all topic messages of this node.
    behind: BTreeMap<NodeId, Behind>,
    report: LeaveReport,
    /// When the leave ends, whatever was confirmed.
    deadline: Time,
    /// When the unconfirmed members are asked again.
    next_request: Time,
    /// When the leave ends after all confirmations, with time to answer probes in between.
    end: Option<Time>,
}

/// Whether a member is still receiving the topic messages of this node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Progress {
    Receiving,
    Stalled,
}

#[derive(Debug, Default)]
struct Behind {
    /// Up to this number it lacks none.
    prefix: u64,
    /// The requests since that has risen.
    requests: u32,
}

/// The requests without progress after which a member counts as stalled, once.
const STALLED_AFTER: u32 = 3;

impl Leave {
    /// Starts a leave that the members in `asked` are to confirm.
    pub(crate) fn new(asked: Vec<NodeId>, live: usize, now: Time, timeout: Duration) -> Self {
        let report = LeaveReport { asked: asked.len(), confirmed: 0, live };
        let unconfirmed: BTreeSet<NodeId> = asked.into_iter().collect();
        let end = unconfirmed.is_empty().then_some(now);
        let behind = BTreeMap::new();
        Self { unconfirmed, behind, report, deadline: now + timeout, next_request: now, end }
    }

    /// Keeps the leave from ending before these members have all topic messages, or until its deadline.
    pub(crate) fn await_topics(&mut self, members: Vec<NodeId>) {
        self.behind = members.into_iter().map(|node| (node, Behind::default())).collect();
    }

    /// Notes that a member lacks no topic message up to `prefix`, of those up to `last`.
    pub(crate) fn confirm_topics(&mut self, by: NodeId, prefix: u64, last: u64) {
        if prefix >= last {
            self.behind.remove(&by);
        } else if let Some(behind) = self.behind.get_mut(&by).filter(|it| prefix > it.prefix) {
            *behind = Behind { prefix, requests: 0 };
        }
    }

    /// Returns the members to ask about topics now. Call it before [`due_requests`](Self::due_requests).
    pub(crate) fn due_topic_requests(
        &mut self,
        now: Time,
        is_member: impl Fn(NodeId) -> bool,
    ) -> Vec<(NodeId, Progress)> {
        self.behind.retain(|node, _| is_member(*node));
        if now < self.next_request {
            return Vec::new();
        }
        let request = |(node, behind): (&NodeId, &mut Behind)| {
            behind.requests = (behind.requests + 1) % STALLED_AFTER;
            (*node, if behind.requests == 0 { Progress::Stalled } else { Progress::Receiving })
        };
        self.behind.iter_mut().map(request).collect()
    }

    /// Whether a member has not confirmed all topic messages. One that has not confirmed the leave either
    /// may have crashed, and counts only if no member has replied.
    pub(crate) fn has_undelivered_topics(&self) -> bool {
        let counts = |node| self.report.confirmed == 0 || !self.unconfirmed.contains(node);
        self.behind.keys().any(counts)
    }

    /// Handles a confirmation. After the last one, the node still answers probes for the time
    /// `linger`.
    pub(crate) fn confirm(&mut self, by: NodeId, now: Time, linger: Duration) {
        if self.unconfirmed.remove(&by) {
            self.report.confirmed += 1;
            self.end = self.unconfirmed.is_empty().then(|| now + linger);
        }
    }

    /// Stops waiting for members that have left themselves, since they will not confirm.
    pub(crate) fn remove_left(
        &mut self,
        has_left: impl Fn(NodeId) -> bool,
        now: Time,
        linger: Duration,
    ) {
        let before = self.unconfirmed.len();
        self.unconfirmed.retain(|node| !has_left(*node));
        let left = before - self.unconfirmed.len();
        self.report.asked -= left;
        self.report.live = self.report.live.saturating_sub(left);
        if left > 0 && self.unconfirmed.is_empty() {
            self.end = Some(now + linger);
        }
    }

    /// Returns the members to ask now, again or for the first time.
    pub(crate) fn due_requests(&mut self, now: Time, interval: Duration) -> Vec<NodeId> {
        if now < self.next_request {
            return Vec::new();
        }
        self.next_request = now + interval;
        self.unconfirmed.iter().copied().collect()
    }

    /// Returns the report once the leave has ended.
    pub(crate) fn report(&self, now: Time) -> Option<LeaveReport> {
        (self.ends_at() <= now).then_some(self.report)
    }

    /// When the next task of the leave is due.
    pub(crate) fn next_due(&self) -> Time {
        if self.unconfirmed.is_empty() && self.behind.is_empty() {
            self.ends_at()
        } else {
            self.next_request.min(self.ends_at())
        }
    }

    fn ends_at(&self) -> Time {
        let end = self.end.filter(|_| self.behind.is_empty());
        end.map_or(self.deadline, |end| end.min(self.deadline))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    fn at(seconds: u64) -> Time {
        Time(Duration::from_secs(seconds))
    }

    fn node(byte: u8) -> NodeId {
        NodeId([byte; 32])
    }

    #[test]
    fn members_that_have_not_confirmed_are_asked_again() {
        let mut leave = Leave::new(vec![node(1), node(2)], 9, at(0), 10 * SECOND);
        assert_eq!(leave.due_requests(at(0), SECOND), [node(1), node(2)]);
        assert_eq!((leave.due_requests(at(0), SECOND), leave.next_due()), (vec![], at(1)));
        leave.confirm(node(1), at(1), SECOND);
        leave.confirm(node(1), at(1), SECOND);
        leave.confirm(node(9), at(1), SECOND);
        assert_eq!(leave.due_requests(at(1), SECOND), [node(2)]);
        let report = LeaveReport { asked: 2, confirmed: 1, live: 9 };
        assert_eq!((leave.report(at(9)), leave.report(at(10))), (None, Some(report)));
        leave.confirm(node(2), at(2), SECOND);
        assert_eq!((leave.next_due(), leave.report(at(2))), (at(3), None), "it lingers");
        assert!(leave.report(at(3)).is_some_and(|report| report.confirmed == 2));
    }

    #[test]
    fn members_that_leave_too_need_not_confirm() {
        let mut leave = Leave::new(vec![node(1), node(2)], 2, at(0), 10 * SECOND);
        leave.remove_left(|other| other == node(1), at(1), SECOND);
        assert_eq!(leave.due_requests(at(1), SECOND), [node(2)]);
        leave.remove_left(|_| true, at(2), SECOND);
        leave.remove_left(|_| true, at(3), SECOND);
        let report = LeaveReport { asked: 0, confirmed: 0, live: 0 };
        assert_eq!((leave.report(at(2)), leave.report(at(3))), (None, Some(report)));
        assert!(report.is_success());
    }

    #[test]
    fn three_confirmations_suffice_or_all_in_smaller_clusters() {
        let check = |live, confirmed, expected| {
            let report = LeaveReport { asked: live, confirmed, live };
            assert_eq!(report.is_success(), expected, "{report:?}");
        };
        check(0, 0, true);
        check(2, 1, false);
        check(2, 2, true);
        check(9, 2, false);
        check(9, 3, true);
        assert!(Leave::new(vec![], 0, at(0), SECOND).report(at(0)).is_some());
    }
}
