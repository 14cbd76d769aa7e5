//! The job for messages that no conn carries. It ends when one does, when nothing waits, or when it gives up.

use std::time::Duration;

use rumormill_pool::internal::REDIAL_DELAY;
use tokio::time::Instant;

use super::{Action, Dialer, Input, Job, JobId, Stage, Step};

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
    /// The peer has no conn, and the time of its report is over.
    Unconnected,
    Substituted,
}

impl Dialer {
    /// Takes one step of the job.
    pub(super) fn deliver(&mut self, id: JobId, job: &mut Job, input: &mut Input<'_>) -> Step {
        let Input { facts, routes, conns, now, .. } = *input;
        let own = id.role.delivery();
        let other = id.role.substitute().delivery();
        let is_up = |delivery| !routes.up(delivery, now).is_empty();
        match job.stage {
            Stage::New => {
                job.stage = Stage::Substituted;
                // Messages do not wait for a dial that will fail. A search goes on beside them.
                (!routes.may_work(own)).then_some(Action::Substitute { may_be_dialled: false })
            }
            Stage::Substituted => {
                let delay = if facts.has_waiting { self.cool_down(input) } else { Duration::ZERO };
                job.pause(delay, Stage::CooledDown, now);
                self.has_failed(routes).then_some(Action::ReportStuck)
            }
            Stage::CooledDown | Stage::Scheduling | Stage::Rerouted if !facts.has_waiting => {
                Some(Action::End)
            }
            Stage::CooledDown if self.expects_redial(input) => {
                job.pause(CHECK_INTERVAL, Stage::CooledDown, now)
            }
            Stage::CooledDown => {
                job.is_last_round = facts.is_closed;
                job.enter(Stage::Scheduling)
            }
            Stage::Scheduling => self.schedule(job, input),
            // Its dials have failed on the same fault, and it may be the only one that a firewall lets pass.
            Stage::AwaitedRoute if routes.has(other) => {
                job.then(Stage::BackedOff, Action::DialSubstitute)
            }
            Stage::BackedOff | Stage::AwaitedRoute => {
                let state = BridgeState::Checking(now);
                job.bridge = Some(Bridge { since: now, report_at: now + facts.unreported, state });
                job.enter(Stage::Ready)
            }
            Stage::Ready => {
                let may_be_dialled = (routes.has(other) && !routes.has(own)) || is_up(other);
                if !is_up(own) && conns.can_substitute(id.role, may_be_dialled) {
                    return job.then(Stage::Done, Action::Substitute { may_be_dialled });
                }
                match self.dial(id, job, now) {
                    Some(Action::Wait(_)) => self.bridge(id, job, input),
                    action => action,
                }
            }
            Stage::Dialling(_) => self.bridge(id, job, input),
            Stage::Failed(began) if facts.stream_since > Some(began) => Some(Action::End),
            // A route that was down may be up again, which only a dial can tell.
            Stage::Failed(_) if conns.can_substitute(id.role, routes.has(other)) => {
                job.then(Stage::Done, Action::Substitute { may_be_dialled: routes.has(other) })
            }
            Stage::Failed(_) => job.then(Stage::Rerouted, Action::Reroute),
            Stage::Rerouted if facts.awaits_route() => {
                job.pause(REDIAL_DELAY, Stage::AwaitedRoute, now)
            }
            Stage::Rerouted => {
                job.attempt += 1;
                job.enter(Stage::Scheduling)
            }
            Stage::Done => Some(Action::End),
        }
    }

    /// Limits a wait to the time that a close leaves: all attempts together get that of one dial. Then it
    /// gives up.
    pub(super) fn limit_wait(
        &mut self,
        job: &mut Job,
        deadline: Option<Instant>,
        input: &Input<'_>,
    ) -> Action {
        let Some(since) = job.closing_since else { return Action::Wait(deadline) };
        // A peer that replies has not departed, and its dial may take twice as long.
        let dials = if self.extended_at >= Some(since) { 2 } else { 1 };
        let end = since + input.facts.dial_timeout * input.facts.slowdown * dials;
        if input.now < end {
            return Action::Wait(Some(deadline.map_or(end, |deadline| deadline.min(end))));
        }
        self.give_up(job, true, input)
    }

    /// Begins the back-off before the next attempt, or gives up.
    fn schedule(&mut self, job: &mut Job, input: &mut Input<'_>) -> Step {
        let has_routes = input.routes.len() > 0;
        if job.attempt > 0 && has_routes {
            self.retries.on_failed(input.now);
            if !input.facts.is_channel {
                input.shared_retries.on_failed(input.now);
            }
        }
        // A peer without addresses is not dialled. It must not use up the retry budget of the others.
        if let Some(delay) = input.facts.retry.delay(job.attempt, input.rng)
            && (!has_routes || self.pay_for(job.attempt, input))
        {
            job.pause(delay, Stage::BackedOff, input.now);
            return (job.attempt > 0 && has_routes).then_some(Action::CountRetry);
        }
        // The last messages may have had no attempt yet, and another job would have another timeout.
        if input.facts.is_closed && !job.is_last_round {
            job.is_last_round = true;
            job.attempt = 0;
            return None;
        }
        Some(self.give_up(job, false, input))
    }

    /// Charges an attempt to a budget. Returns whether it may be made.
    fn pay_for(&mut self, attempt: u32, input: &mut Input<'_>) -> bool {
        let has_own_budget = input.facts.has_own_budget();
        match attempt {
            0 if has_own_budget => self.retries.earn(input.now),
            0 => input.shared_retries.earn(input.now),
            // A node that has refused this one would do so again.
            _ if input.facts.is_channel => {
                return !input.routes.is_refused() && self.retries.spend();
            }
            _ if has_own_budget && self.retries.spend() => (),
            _ => return input.shared_retries.spend(),
        }
        true
    }

    /// Whether a peer that cannot be dialled still has the time of a dial to return, after its conn has lost its
    /// key. Without a key no close is sent, so over datagrams the peer learns of it only when it retransmits.
    fn expects_redial(&self, input: &Input<'_>) -> bool {
        let is_recent = |at| input.now < at + input.facts.dial_timeout;
        self.key_lost_at.is_some_and(is_recent) && input.routes.len() == 0 && !input.facts.is_closed
    }

    fn give_up(&mut self, job: &mut Job, drops_all: bool, input: &Input<'_>) -> Action {
        // Gossip that is dropped during a fault of this host says nothing about the peer.
        let is_excused = input.facts.has_passing_fault && !input.facts.is_channel;
        let is_news = !self.has_failed(input.routes) && !is_excused;
        self.give_ups = self.give_ups.saturating_add(1);
        job.stage = Stage::Done;
        Action::GiveUp { drops_all, is_news }
    }

    fn bridge(&self, id: JobId, job: &mut Job, input: &Input<'_>) -> Step {
        let Input { facts, conns, now, .. } = *input;
        let Bridge { since, report_at, state } =
            job.bridge.as_mut().expect("invariant: an attempt has a bridge");
        let is_connected = conns.links().next().is_some();
        match *state {
            BridgeState::Checking(due) if now < due => return Some(Action::Wait(Some(due))),
            BridgeState::Substituted if conns.carries(id.role.lane()) => {
                return Some(Action::Wait(None));
            }
            // The dial may hang for long after a substitute has ended.
            BridgeState::Substituted => (),
            _ if is_connected && now >= *since + facts.head_start => {
                *state = BridgeState::Substituted;
                return Some(Action::Substitute { may_be_dialled: false });
            }
            _ if is_connected => (),
            BridgeState::Checking(_) if now < *report_at => {
                return Some(Action::Wait(Some(*report_at)));
            }
            BridgeState::Checking(_) => {
                *state = BridgeState::Unconnected;
                // A handshake that is slow would be no faster through a relay.
                return (!self.has_accepted_since(*since)).then_some(Action::ReportStuck);
            }
            // Many dials hang when a zone is lost, and none of them should wake the node.
            BridgeState::Unconnected => return Some(Action::Wait(None)),
        }
        *state = BridgeState::Checking(now + CHECK_INTERVAL);
        None
    }
}

/// How often to check whether another conn can carry the messages that wait for a dial.
const CHECK_INTERVAL: Duration = Duration::from_millis(100);
