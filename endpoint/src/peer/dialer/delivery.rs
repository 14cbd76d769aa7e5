//! The job for messages that no conn carries. It ends when one does, when nothing waits, or when it gives up.

use std::time::Duration;

use tokio::time::Instant;

use super::{Action, Dialer, Input, Job, Stage, Wake, facts::Facts};
use crate::{clock::saturating_add, connect::local_faults::REDIAL_DELAY};

/// Looks after the messages while an attempt takes longer than usual. Open conns of other roles carry them meanwhile.
/// If there are none, the peer is reported as stuck.
#[derive(Clone, Copy, Debug)]
pub(super) struct Bridge {
    since: Instant,
    report_at: Instant,
    state: BridgeState,
}

#[derive(Clone, Copy, Debug)]
enum BridgeState {
    /// The next check is due at this time.
    Checking(Instant),
    /// The peer has no conn, and its report is over.
    Unconnected,
    Substituted,
}

impl Dialer {
    pub(super) fn deliver(&mut self, job: &mut Job, input: &mut Input<'_>) -> Option<Action> {
        let action = self.step(job, input)?;
        let (Action::Wait(deadline, wake), Some(since)) = (action, job.closing_since) else {
            return Some(action);
        };
        // In a close, all attempts together get the time of one dial. A peer that replies has not departed, and its
        // dial may take twice as long.
        let dials = if self.extended_at >= Some(since) { 2 } else { 1 };
        let end = since + input.facts.dial_timeout * input.facts.slowdown * dials;
        if input.now < end {
            return Some(Action::Wait(Some(deadline.map_or(end, |it| it.min(end))), wake));
        }
        job.finish(Action::GiveUpAll { is_news: self.count_give_up(input.facts) })
    }

    fn step(&mut self, job: &mut Job, input: &mut Input<'_>) -> Option<Action> {
        let Input { facts, now, .. } = *input;
        match job.stage {
            Stage::New => {
                job.stage = Stage::Substituted;
                // Messages do not wait for a dial that will fail. A search goes on beside them.
                (!facts.own.may_work).then_some(Action::Substitute { may_be_dialled: false })
            }
            Stage::Substituted => {
                let delay = if facts.has_waiting { self.cool_down(input) } else { Duration::ZERO };
                job.stage = Stage::CoolDown(now + delay);
                self.has_failed(facts).then_some(Action::ReportStuck)
            }
            Stage::CoolDown(until) | Stage::Backoff(until) | Stage::AwaitingRoute(until)
                if now < until =>
            {
                Some(Action::Wait(Some(until), Wake::Never))
            }
            Stage::CoolDown(_) | Stage::Scheduling | Stage::Rerouted if !facts.has_waiting => {
                Some(Action::End)
            }
            Stage::CoolDown(_) if self.expects_redial(facts, now) => {
                job.enter(Stage::CoolDown(now + CHECK_INTERVAL))
            }
            Stage::CoolDown(_) => {
                job.is_last_round = facts.is_closed;
                job.enter(Stage::Scheduling)
            }
            Stage::Scheduling => self.schedule(job, input),
            Stage::Backoff(_) | Stage::AwaitingRoute(_) => {
                // Its dials have failed on the same fault, and it may be the only one that a firewall lets pass.
                let with_substitute =
                    matches!(job.stage, Stage::AwaitingRoute(_)) && facts.other.exists;
                let report_at = now + facts.unreported;
                job.bridge =
                    Some(Bridge { since: now, report_at, state: BridgeState::Checking(now) });
                job.stage = Stage::Preparing;
                Some(Action::BeginAttempt { with_substitute })
            }
            Stage::Preparing | Stage::Dialling(_) => job
                .bridge
                .as_mut()
                .expect("invariant: an attempt has a bridge")
                .step(self, facts, now),
            Stage::Prepared => {
                let has_better = (facts.other.exists && !facts.own.exists) || facts.other.is_up;
                if !facts.own.is_up && facts.can_substitute(has_better) {
                    return job.finish(Action::Substitute { may_be_dialled: has_better });
                }
                job.dial(now)
            }
            Stage::Failed(began) if facts.stream_since > Some(began) => Some(Action::End),
            // A route that was down may be up again, which only a dial can tell.
            Stage::Failed(_) if facts.can_substitute(facts.other.exists) => {
                job.finish(Action::Substitute { may_be_dialled: facts.other.exists })
            }
            Stage::Failed(_) => {
                job.stage = Stage::Rerouted;
                Some(Action::Reroute)
            }
            Stage::Rerouted if facts.awaits_route() => {
                job.enter(Stage::AwaitingRoute(now + REDIAL_DELAY))
            }
            Stage::Rerouted => {
                job.attempt += 1;
                job.enter(Stage::Scheduling)
            }
            Stage::Done => Some(Action::End),
        }
    }

    /// Begins the back-off before the next attempt, or gives up.
    fn schedule(&mut self, job: &mut Job, input: &mut Input<'_>) -> Option<Action> {
        let Input { facts, now, .. } = *input;
        // A peer without addresses is not dialled. It must not use up the retry budget of the others.
        if let Some(delay) = facts.retry.delay(job.attempt, input.rng)
            && (!facts.has_routes || self.pay_for(job.attempt, input))
        {
            job.stage = Stage::Backoff(saturating_add(now, delay));
            return (job.attempt > 0 && facts.has_routes).then_some(Action::CountRetry);
        }
        // The last messages may have had no attempt yet, and another job would have another timeout.
        if facts.is_closed && !job.is_last_round {
            job.is_last_round = true;
            job.attempt = 0;
            return None;
        }
        job.finish(Action::GiveUp { is_news: self.count_give_up(facts) })
    }

    /// Charges an attempt to a budget. Returns whether it may be made.
    fn pay_for(&mut self, attempt: u32, input: &mut Input<'_>) -> bool {
        let facts = input.facts;
        // Many members can fail at once, so their dials share a budget. But one reset of all conns uses that up,
        // and must not cost the program its messages.
        let has_own_budget = facts.is_channel || facts.has_bulk_work;
        match attempt {
            0 if has_own_budget => self.budget.earn(),
            0 => input.shared_retries.earn(),
            // A node that has refused this one would do so again.
            _ if facts.is_channel => return !facts.is_refused && self.budget.spend(),
            _ => {
                return (has_own_budget && self.budget.spend())
                    || input.shared_retries.spend(input.now);
            }
        }
        true
    }

    /// Whether a peer that cannot be dialled still has the time of a dial to return, after its conn has lost its
    /// key. Without a key no close is sent, so over datagrams the peer learns of it only when it retransmits.
    fn expects_redial(&self, facts: &Facts, now: Instant) -> bool {
        let is_recent = self.key_lost_at.is_some_and(|at| now < at + facts.dial_timeout);
        is_recent && !facts.has_routes && !facts.is_closed
    }

    fn has_failed(&self, facts: &Facts) -> bool {
        self.has_failures() && !facts.has_working_route
    }

    /// Returns whether the failure is news.
    fn count_give_up(&mut self, facts: &Facts) -> bool {
        let is_news = !self.has_failed(facts);
        self.failures = self.failures.saturating_add(1);
        is_news
    }
}

impl Bridge {
    fn step(&mut self, dialer: &Dialer, facts: &Facts, now: Instant) -> Option<Action> {
        match self.state {
            BridgeState::Checking(due) if now < due => {
                return Some(Action::Wait(Some(due), Wake::Never));
            }
            BridgeState::Substituted if facts.is_carried => {
                return Some(Action::Wait(None, Wake::Conns));
            }
            // The dial may hang for long after a substitute has ended.
            BridgeState::Substituted => (),
            _ if facts.is_connected && now >= self.since + facts.head_start => {
                self.state = BridgeState::Substituted;
                return Some(Action::Substitute { may_be_dialled: false });
            }
            _ if facts.is_connected => (),
            BridgeState::Checking(_) if now < self.report_at => {
                return Some(Action::Wait(Some(self.report_at), Wake::Conns));
            }
            BridgeState::Checking(_) => {
                self.state = BridgeState::Unconnected;
                // A handshake that is slow would be no faster through a relay.
                return (!dialer.has_accepted_since(self.since)).then_some(Action::ReportStuck);
            }
            // Many dials hang when a zone is lost, and none of them should wake the node.
            BridgeState::Unconnected => return Some(Action::Wait(None, Wake::Conns)),
        }
        self.state = BridgeState::Checking(now + CHECK_INTERVAL);
        None
    }
}

/// How often to check whether another conn can carry the messages that wait for a dial.
const CHECK_INTERVAL: Duration = Duration::from_millis(100);
