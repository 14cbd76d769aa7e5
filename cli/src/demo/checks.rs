//! The checks of the demo.

use std::time::Duration;

use rumormill_gossip::MemberStatus;

use super::{
    check_result::CheckResult,
    plan::{SEED_NODE, VICTIM},
    state::DemoState,
};

pub(super) const FULL_VIEW: &str = "all nodes see each other";
pub(super) const BROADCASTS_DELIVERED: &str = "each rumor arrives once";
pub(super) const FAILURE_DETECTED: &str = "a killed node is detected";
pub(super) const NODE_RETURNED: &str = "it rejoins with its key";
pub(super) const TRAFFIC_REROUTED: &str = "traffic is rerouted";
pub(super) const REQUESTS_REPLIED: &str = "all requests get replies";
pub(super) const LEAVE_DETECTED: &str = "a leave is no failure";
pub(super) const NO_FALSE_FAILURES: &str = "no false failure reports";
pub(super) const CLEANED_UP: &str = "nothing is left behind";

impl DemoState {
    /// Checks that all running nodes see each other. `began` is when the demo began.
    pub(super) fn check_full_view(&self, began: u64) -> CheckResult {
        let (seen, all) = self.views();
        let last = self.status_changes.iter().map(|change| change.at).max().unwrap_or(began);
        CheckResult {
            name: FULL_VIEW,
            expected: format!("{all} views"),
            seen: format!("{seen} of {all} views"),
            detail: format!("after {}", since(last, began)),
            passed: seen == all && all > 0,
        }
    }

    /// Checks that `wanted` rumors were sent, and that each arrived unaltered and once at every
    /// other node.
    pub(super) fn check_broadcasts(&self, wanted: usize) -> CheckResult {
        let mut latencies = Vec::new();
        let mut altered = 0;
        let mut repeated = 0;
        let present: Vec<_> = self.present().collect();
        for ((origin, number, by), received) in &self.received {
            match self.sent.get(&(*origin, *number)) {
                Some(sent) if sent.text == received.text && present.contains(by) => {
                    latencies.push(received.at.saturating_sub(sent.at));
                }
                Some(sent) if sent.text == received.text => (),
                _ => altered += 1,
            }
            repeated += received.times - 1;
        }
        let all = wanted * present.len().saturating_sub(1);
        latencies.sort_unstable();
        let flaws = [(repeated as u64, "twice"), (altered, "altered"), (self.lost, "lost")];
        let flaws: Vec<_> = flaws.into_iter().filter(|(count, _)| *count > 0).collect();
        let flaws_text: String =
            flaws.iter().map(|(count, flaw)| format!(", {count} {flaw}")).collect();
        CheckResult {
            name: BROADCASTS_DELIVERED,
            expected: format!("{all} deliveries"),
            seen: format!("{} of {all}{flaws_text}", latencies.len()),
            detail: format!(
                "p50 {}, p99 {}",
                quantile(&latencies, 50).map_or_else(none, millis),
                quantile(&latencies, 99).map_or_else(none, millis)
            ),
            passed: latencies.len() == all && flaws.is_empty() && self.sent.len() == wanted,
        }
    }

    /// Checks that all others report the victim failed. `killed` is when it was killed.
    pub(super) fn check_failure_detected(&self, killed: u64) -> CheckResult {
        let all = self.others(VICTIM).count();
        let at = |status| self.firsts(VICTIM, status, killed);
        let suspected = at(MemberStatus::Suspected);
        let failed = at(MemberStatus::Failed);
        let reporters =
            self.others(VICTIM).filter(|by| self.has_status(*by, VICTIM, MemberStatus::Failed));
        let seen = reporters.count();
        CheckResult {
            name: FAILURE_DETECTED,
            expected: format!("by {all}"),
            seen: format!("by {seen} of {all}"),
            detail: format!(
                "suspected after {}, failed after {} to {}",
                suspected.first().map_or_else(none, |at| since(*at, killed)),
                failed.first().map_or_else(none, |at| since(*at, killed)),
                failed.last().map_or_else(none, |at| since(*at, killed))
            ),
            passed: seen == all && all > 0,
        }
    }

    /// Returns when each node first saw `of` in this status after `from`, in order.
    fn firsts(&self, of: usize, status: MemberStatus, from: u64) -> Vec<u64> {
        let first = |by| {
            let changes =
                self.status_changes.iter().filter(|change| change.by == by && change.of == of);
            changes
                .filter(|change| change.to == status && from <= change.at)
                .map(|change| change.at)
                .next()
        };
        let mut firsts: Vec<_> = (0..self.nodes.len()).filter_map(first).collect();
        firsts.sort_unstable();
        firsts
    }

    /// Checks that the victim, which was started again, sees all others and is seen by them.
    pub(super) fn check_returned(&self, restarted: u64) -> CheckResult {
        let all = self.others(VICTIM).count();
        let seen = self
            .others(VICTIM)
            .filter(|by| self.has_status(*by, VICTIM, MemberStatus::Alive))
            .count();
        let last = self.firsts(VICTIM, MemberStatus::Alive, restarted).last().copied();
        CheckResult {
            name: NODE_RETURNED,
            expected: format!("by {all}"),
            seen: format!("seen by {seen} of {all}"),
            detail: format!("after {}", last.map_or_else(none, |at| since(at, restarted))),
            passed: seen == all && all > 0 && self.sees_all(VICTIM),
        }
    }

    /// Checks that a blocked transport had no traffic, while others had some.
    pub(super) fn check_rerouted(&self, blocked: &str) -> CheckResult {
        let received = self.bytes_between(BLOCKED, AFTER);
        let by = |is_blocked: bool| {
            let bytes = received.iter().filter(move |(it, _)| (it == blocked) == is_blocked);
            bytes.map(|(_, it)| *it)
        };
        let by_blocked: u64 = by(true).sum();
        let by_others: u64 = by(false).sum();
        CheckResult {
            name: TRAFFIC_REROUTED,
            expected: format!("0 B by {blocked}"),
            seen: format!("{by_blocked} B by {blocked}"),
            detail: format!("{by_others} B by others"),
            passed: by_blocked == 0 && by_others > 0,
        }
    }

    /// Returns how many bytes the seed node received by each transport between two counts.
    pub(super) fn bytes_between(&self, from: &str, to: &str) -> Vec<(String, u64)> {
        let at = |when| self.nodes[SEED_NODE].bytes_received.get(when).cloned().unwrap_or_default();
        let before = at(from);
        let received = |(scheme, bytes): (String, u64)| {
            let earlier = before.iter().find(|(it, _)| *it == scheme).map_or(0, |(_, it)| *it);
            (scheme, bytes.saturating_sub(earlier))
        };
        at(to).into_iter().map(received).collect()
    }

    /// Checks that every request had a reply, also those that were sent while a transport was
    /// blocked.
    pub(super) fn check_replies(&self) -> CheckResult {
        let replied = self.requests.answered.len();
        let failed = self.requests.unanswered.len();
        let all = replied + failed;
        let slowest = self.requests.answered.iter().max();
        let repeated = self.requests.repeated;
        let why = self.requests.unanswered.first().map_or_else(String::new, |it| format!("; {it}"));
        let again = if repeated == 0 { String::new() } else { format!(", {repeated} sent again") };
        CheckResult {
            name: REQUESTS_REPLIED,
            expected: format!("{all} replies"),
            seen: format!("{replied} of {all}"),
            detail: format!(
                "the slowest after {}{again}{why}",
                slowest.map_or_else(none, |micros| millis(*micros))
            ),
            passed: failed == 0 && replied > 0 && self.requests.is_over,
        }
    }

    /// Checks that all others know that `leaver` has left, and that none has reported it failed
    /// since then.
    pub(super) fn check_leave(&self, leaver: usize, from: u64) -> CheckResult {
        let all = self.others(leaver).count();
        let seen = self
            .others(leaver)
            .filter(|by| self.has_status(*by, leaver, MemberStatus::Left))
            .count();
        let failed = self.firsts(leaver, MemberStatus::Failed, from).len();
        let last = self.firsts(leaver, MemberStatus::Left, from).last().copied();
        let Some((asked, confirmed)) = self.nodes[leaver].leave_acks else {
            return CheckResult::not_run(LEAVE_DETECTED, "its process did not leave");
        };
        CheckResult {
            name: LEAVE_DETECTED,
            expected: format!("{all} see it left"),
            seen: format!("{seen} see it left, {failed} failed"),
            detail: format!(
                "after {}, {confirmed} of {asked} confirmed",
                last.map_or_else(none, |at| since(at, from))
            ),
            passed: seen == all && all > 0 && failed == 0,
        }
    }

    /// Checks that no running node was ever reported failed.
    pub(super) fn check_false_failures(&self) -> CheckResult {
        let suspected = |change: &&super::state::StatusChange| change.to == MemberStatus::Suspected;
        let suspicions = self.status_changes.iter().filter(suspected).count();
        CheckResult {
            name: NO_FALSE_FAILURES,
            expected: "0 false reports".into(),
            seen: format!("{} false reports", self.false_failures),
            detail: format!("{suspicions} suspicions in all"),
            passed: self.false_failures == 0,
        }
    }

    /// Checks that all processes have ended when they should, and that their files are gone.
    pub(super) fn check_cleanup(&self, is_folder_gone: bool) -> CheckResult {
        let all = self.nodes.len();
        let ended = self.nodes.iter().filter(|node| node.process.has_ended()).count();
        let files = if is_folder_gone { "no file" } else { "files" };
        CheckResult {
            name: CLEANED_UP,
            expected: "no process, no file".into(),
            seen: format!("{ended} of {all} ended, {files}"),
            detail: String::new(),
            passed: ended == all && is_folder_gone,
        }
    }
}

/// The names of the counts that the seed node makes of its bytes.
pub(super) const FIRST: &str = "first";
pub(super) const BEFORE: &str = "before";
pub(super) const BLOCKED: &str = "blocked";
pub(super) const AFTER: &str = "after";
pub(super) const LATER: &str = "later";

/// Formats the time from `from` to `at`, both in microseconds.
pub(super) fn since(at: u64, from: u64) -> String {
    let elapsed = Duration::from_micros(at.saturating_sub(from));
    if elapsed < Duration::from_secs(1) {
        millis(elapsed.as_micros() as u64)
    } else {
        format!("{:.1} s", elapsed.as_secs_f64())
    }
}

fn millis(micros: u64) -> String {
    format!("{} ms", (micros + 500) / 1000)
}

fn none() -> String {
    "-".into()
}

/// Returns the smallest number that is not below `percent` of all. The numbers are sorted.
fn quantile(sorted: &[u64], percent: usize) -> Option<u64> {
    let rank = (sorted.len() * percent).div_ceil(100).max(1);
    sorted.get(rank - 1).copied()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::demo::{
        chaos::Chaos,
        messages::{ChildEvent, ChildEventKind},
        plan::{MIN_SECONDS, Plan},
        state::ProcessState,
    };

    /// Four nodes that are up and see each other.
    fn four_nodes() -> DemoState {
        let plan = Plan::new(4, vec!["tcp", "udp"], Chaos::default(), MIN_SECONDS);
        let mut state = DemoState::new(&plan);
        for at in 0..4 {
            state.start(at, 100 + at as u32);
            report(
                &mut state,
                at,
                1,
                ChildEventKind::Ready { addrs: vec!["tcp://127.0.0.1:1".into()] },
            );
        }
        for (by, of) in pairs() {
            change_status(&mut state, by, of, 10, MemberStatus::Alive);
        }
        state
    }

    fn pairs() -> impl Iterator<Item = (usize, usize)> {
        (0..4).flat_map(|by| (0..4).filter(move |of| *of != by).map(move |of| (by, of)))
    }

    fn report(state: &mut DemoState, by: usize, at: u64, kind: ChildEventKind) {
        state.on_event(by, ChildEvent { at, kind });
    }

    fn change_status(state: &mut DemoState, by: usize, of: usize, at: u64, to: MemberStatus) {
        let node = state.nodes[of].name.into();
        report(state, by, at, ChildEventKind::StatusChanged { node, to });
    }

    fn send(state: &mut DemoState, by: usize, number: u64) {
        report(
            state,
            by,
            100,
            ChildEventKind::BroadcastSent { number, text: format!("{by} {number}") },
        );
    }

    fn receive(state: &mut DemoState, by: usize, (origin, number): (usize, u64), text: &str) {
        let origin = state.nodes[origin].name.into();
        report(
            state,
            by,
            150_100,
            ChildEventKind::RumorReceived { origin, number, text: text.into() },
        );
    }

    /// Four nodes, each of which has sent a rumor that all others have received.
    fn all_received() -> DemoState {
        let mut state = four_nodes();
        (0..4).for_each(|by| send(&mut state, by, 1));
        pairs().for_each(|(by, of)| receive(&mut state, by, (of, 1), &format!("{of} 1")));
        state
    }

    #[test]
    fn the_view_is_incomplete_if_one_member_is_suspected() {
        let mut state = four_nodes();
        assert!(state.check_full_view(0).passed);
        change_status(&mut state, 3, 1, 20, MemberStatus::Suspected);
        let result = state.check_full_view(0);
        assert_eq!((result.passed, &*result.seen), (false, "11 of 12 views"));
    }

    #[test]
    fn a_missing_delivery_fails_the_check() {
        let mut state = all_received();
        let result = state.check_broadcasts(4);
        assert_eq!((result.passed, &*result.seen), (true, "12 of 12"));
        assert_eq!(result.detail, "p50 150 ms, p99 150 ms");
        state.received.remove(&(2, 1, 0));
        assert_eq!(state.check_broadcasts(4).seen, "11 of 12");
        assert!(!state.check_broadcasts(4).passed);
    }

    #[test]
    fn a_broadcast_that_was_never_sent_fails_the_check() {
        let state = all_received();
        assert!(!state.check_broadcasts(5).passed);
    }

    #[test]
    fn duplicate_altered_and_lost_rumors_fail_the_check() {
        let check = |change: fn(&mut DemoState), seen: &str| {
            let mut state = all_received();
            change(&mut state);
            let result = state.check_broadcasts(4);
            assert_eq!((result.passed, &*result.seen), (false, seen));
        };
        check(|it| receive(it, 0, (1, 1), "1 1"), "12 of 12, 1 twice");
        check(|it| receive(it, 0, (1, 9), "forged"), "12 of 12, 1 altered");
        check(|it| report(it, 0, 200, ChildEventKind::Lost(2)), "12 of 12, 2 lost");
    }

    #[test]
    fn all_nodes_must_report_the_killed_node_failed() {
        let mut state = four_nodes();
        state.nodes[VICTIM].process = ProcessState::Killed;
        report(&mut state, VICTIM, 1_000_000, ChildEventKind::Ended);
        for by in [0, 1] {
            change_status(&mut state, by, VICTIM, 1_500_000, MemberStatus::Suspected);
            change_status(&mut state, by, VICTIM, 4_000_000, MemberStatus::Failed);
        }
        assert_eq!(state.check_failure_detected(1_000_000).seen, "by 2 of 3");
        assert!(!state.check_failure_detected(1_000_000).passed);
        change_status(&mut state, 3, VICTIM, 5_000_000, MemberStatus::Failed);
        let result = state.check_failure_detected(1_000_000);
        assert_eq!(result.detail, "suspected after 500 ms, failed after 3.0 s to 4.0 s");
        assert!(result.passed && state.check_false_failures().passed);

        state.start(VICTIM, 7);
        assert!(!state.check_returned(6_000_000).passed);
        for other in [0, 1, 3] {
            change_status(&mut state, other, VICTIM, 6_100_000, MemberStatus::Alive);
            change_status(&mut state, VICTIM, other, 6_200_000, MemberStatus::Alive);
        }
        assert!(state.check_returned(6_000_000).passed);
    }

    #[test]
    fn a_live_node_reported_failed_fails_the_check() {
        let mut state = four_nodes();
        change_status(&mut state, 0, 1, 20, MemberStatus::Failed);
        change_status(&mut state, 0, 1, 30, MemberStatus::Alive);
        assert!(!state.check_false_failures().passed);
    }

    #[test]
    fn traffic_on_a_blocked_transport_and_missing_replies_fail_the_check() {
        let mut state = four_nodes();
        let count = |state: &mut DemoState, when: &str, tcp, udp| {
            let bytes = vec![("tcp".into(), tcp), ("udp".into(), udp)];
            report(state, SEED_NODE, 1, ChildEventKind::BytesReceived { when: when.into(), bytes });
        };
        assert!(!state.check_rerouted("tcp").passed, "nothing was counted");
        count(&mut state, BLOCKED, 10, 20);
        count(&mut state, AFTER, 10, 50);
        assert!(state.check_rerouted("tcp").passed);
        count(&mut state, AFTER, 11, 50);
        assert!(!state.check_rerouted("tcp").passed);

        report(&mut state, 1, 1, ChildEventKind::Replied { micros: 5000, times: 1 });
        assert!(!state.check_replies().passed, "more may come");
        report(&mut state, 1, 1, ChildEventKind::RequestsStopped);
        assert!(state.check_replies().passed);
        report(&mut state, 1, 1, ChildEventKind::RequestFailed("late".into()));
        assert_eq!((state.check_replies().passed, &*state.check_replies().seen), (false, "1 of 2"));
    }

    #[test]
    fn a_leave_reported_as_a_failure_fails_the_check() {
        let mut state = four_nodes();
        state.nodes[3].process = ProcessState::Leaving;
        (0..2).for_each(|by| change_status(&mut state, by, 3, 30, MemberStatus::Left));
        assert!(!state.check_leave(3, 20).passed, "it has not left yet");
        report(&mut state, 3, 40, ChildEventKind::Left { asked: 3, confirmed: 3 });
        assert_eq!(state.check_leave(3, 20).seen, "2 see it left, 0 failed");
        change_status(&mut state, 2, 3, 40, MemberStatus::Failed);
        change_status(&mut state, 2, 3, 50, MemberStatus::Left);
        let result = state.check_leave(3, 20);
        assert_eq!((result.passed, &*result.seen), (false, "3 see it left, 1 failed"));
    }

    #[test]
    fn leftover_processes_and_files_fail_the_check() {
        let mut state = four_nodes();
        assert!(!state.check_cleanup(true).passed);
        state.nodes.iter_mut().for_each(|node| node.process = ProcessState::Ending);
        (0..4).for_each(|at| report(&mut state, at, 60, ChildEventKind::Ended));
        assert!(state.check_cleanup(true).passed && !state.check_cleanup(false).passed);
    }

    #[test]
    fn an_unexpected_exit_is_an_error() {
        let mut state = four_nodes();
        report(&mut state, 1, 60, ChildEventKind::Ended);
        assert_eq!(state.error.as_deref(), Some("bob (process 101) has ended by itself"));
    }

    #[test]
    fn quantiles_are_numbers_of_the_list() {
        let sorted: Vec<u64> = (1..=200).collect();
        assert_eq!((quantile(&sorted, 50), quantile(&sorted, 99)), (Some(100), Some(198)));
        assert_eq!((quantile(&[7], 99), quantile(&[], 50)), (Some(7), None));
    }
}
