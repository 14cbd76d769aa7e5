//! Decides when a peer is dialled, when it is tried again, and when its messages are given up. Pure.
//!
//! Each reason for a dial becomes a *job*. A driver [polls](Dialer::poll) the job with the present [`Input`], does
//! what the returned [`Action`] says, and polls again. Nothing here reads a clock, waits or takes a lock.
//!
//! | reason | its job |
//! |---|---|
//! | `NoConn` | dials with retries, lets other conns substitute, and gives up ([`delivery`]) |
//! | `BetterRoute` | dials with a back-off, as long as there is a better route |
//! | `Transfer` | dials once after the cool-down, and otherwise fails the transfers |
//! | all others | dials once |
//!
//! Each role has one dial at a time, since each new conn would replace the last one and get its unacked frames.
//! A further reason joins that dial, which then begins again, once: a dial that began during an outage has backed
//! off or has old addresses, and hangs for seconds after the peer is back. Messages replace the running dial with
//! their own, and so does a doubt if the running one can wait.

mod delivery;
mod input;
#[cfg(test)]
mod tests;

use std::{mem::discriminant, time::Duration};

use rumormill_pool::{
    Retry,
    internal::{DialRetries, REDIAL_DELAY, saturating_add},
};
use rumormill_primitives::backoff_delay;
use tokio::time::Instant;
use tracing::debug;

use self::delivery::Bridge;
pub(crate) use self::input::{Facts, Input};
use super::{
    conns::ConnRole,
    route::{Routes, health::search_delay},
};

/// The jobs that dial one peer, and the history that their decisions need.
#[derive(Debug, Default)]
pub(crate) struct Dialer {
    /// At most one for each role and reason.
    jobs: Vec<(JobId, Job)>,
    /// How often in a row messages were given up or a conn has ended at once.
    give_ups: u32,
    /// Pays for the retries of a channel or of bulk messages, so that a dead address takes none from others.
    retries: DialRetries,
    /// The dials of a watched peer since its stream has lasted, and when the last one began.
    watch_dials: Option<(u32, Instant)>,
    accepted_at: Option<Instant>,
    extended_at: Option<Instant>,
    key_lost_at: Option<Instant>,
    is_removed: bool,
}

/// Why a peer is dialled.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum DialReason {
    /// Messages wait, and no conn carries them.
    NoConn,
    /// There may be a better route than that of the current conn.
    BetterRoute,
    /// The session key has to be renewed soon, or the certificates of the conn have to.
    NewKey,
    /// The peer has dialled this node, and some of its addresses were never dialled.
    UntriedRoutes,
    /// The current conns may be dead, or lead to an earlier session of the peer.
    Doubt,
    /// The ack of the current conn has been overdue since this time.
    Overdue(Instant),
    /// The peer is watched, and this node has dialled no stream to it.
    Watch,
    /// Datagrams have replaced a stream, but cannot carry a transfer.
    Transfer,
}

/// Names a job of a peer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct JobId {
    pub(crate) role: ConnRole,
    pub(crate) reason: DialReason,
}

/// What has happened to a peer, or to one of its jobs.
#[derive(Clone, Copy, Debug)]
pub(crate) enum DialEvent {
    /// A listener has accepted a dial, whose handshake is still to come.
    Accepted,
    /// A handshake over datagrams has got a reply, and so more time.
    Extended,
    /// The dial of this job has opened a conn.
    Connected(JobId),
    /// It has failed, or has ended after it was cancelled.
    Failed(JobId),
    /// A conn is in use, or the peer has returned.
    Reached,
    /// A conn has ended just after its handshake.
    HungUp,
    /// A conn was closed because it had no usable key.
    KeyLost,
    /// A watched peer has its stream.
    WatchedOverStream,
    RoutesChanged,
    /// The endpoint is closed, and the time for the last dials of this job begins.
    Closing(JobId),
    Removed,
}

/// What the driver of a job has to do next.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Action {
    Dial,
    /// Wake the job whose dial [is cancelled](Dialer::is_cancelled).
    Cancel,
    /// Let other roles carry the lane. Those without a conn count only if they may be dialled.
    Substitute {
        may_be_dialled: bool,
    },
    /// Request a dial of the other kind of conn.
    DialSubstitute,
    /// Report that messages wait in vain, so that gossip asks a relay.
    ReportStuck,
    /// Report that, too, and move the messages to a better peer of the same node.
    Reroute,
    CountRetry,
    /// Drop the messages that were queued at the last dial, or all. A first failure is news for the log.
    GiveUp {
        drops_all: bool,
        is_news: bool,
    },
    FailTransfers,
    /// Poll again at the deadline, or when the conns, routes or dials of the peer change.
    Wait(Option<Instant>),
    /// The job is over. Drop its dial, if it has one.
    End,
}

/// The result of one step of a job: an action, or `None` if the next step can follow at once.
type Step = Option<Action>;

#[derive(Clone, Copy, Debug, Default)]
struct Job {
    stage: Stage,
    /// When the stage begins.
    due: Option<Instant>,
    attempt: u32,
    is_cancelled: bool,
    /// Whether a dial of this attempt was cancelled in order to begin again.
    is_restarted: bool,
    /// Set during an attempt for waiting messages.
    bridge: Option<Bridge>,
    /// Whether its attempts have begun after the close.
    is_last_round: bool,
    closing_since: Option<Instant>,
}

/// How far a job has come. Only that for waiting messages passes all stages.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Stage {
    #[default]
    New,
    Substituted,
    CooledDown,
    Scheduling,
    BackedOff,
    /// It has paused for a fault of this host.
    AwaitedRoute,
    /// It dials as soon as its role has no other dial.
    Ready,
    Dialling(Instant),
    /// The dial that began at this time has failed, or the job has joined another one then.
    Failed(Instant),
    Rerouted,
    Done,
}

impl DialReason {
    /// Whether messages wait for this dial.
    pub(crate) fn is_for_messages(self) -> bool {
        matches!(self, Self::NoConn | Self::Transfer)
    }

    pub(crate) fn is_doubt(self) -> bool {
        matches!(self, Self::Doubt | Self::Overdue(_))
    }
}

impl JobId {
    /// Whether this job makes another one needless.
    fn covers(self, other: Self) -> bool {
        let is_search =
            |reason| matches!(reason, DialReason::BetterRoute | DialReason::UntriedRoutes);
        let is_alike = discriminant(&self.reason) == discriminant(&other.reason)
            || (self.reason.is_for_messages() && other.reason.is_for_messages())
            || (is_search(self.reason) && is_search(other.reason));
        // One stream is enough to watch a peer.
        is_alike && (self.role == other.role || self.reason == DialReason::Watch)
    }
}

impl Dialer {
    /// Adds a job, unless another one covers it. Returns whether the caller has to start a driver for it.
    #[must_use]
    pub(crate) fn request(&mut self, id: JobId, now: Instant) -> bool {
        let is_new = !self.is_removed
            && !self.jobs.iter().any(|(known, _)| known.covers(id))
            && (id.reason != DialReason::Watch || self.count_watch_dial(now));
        if is_new {
            self.jobs.push((id, Job::default()));
        }
        is_new
    }

    pub(crate) fn handle(&mut self, event: DialEvent, now: Instant) {
        match event {
            DialEvent::Accepted => self.accepted_at = Some(now),
            DialEvent::Extended => self.extended_at = Some(now),
            DialEvent::Connected(id) => {
                self.remove(id);
                // The jobs that have waited for this dial need none of their own.
                for (other, job) in &mut self.jobs {
                    if other.role == id.role && job.stage == Stage::Ready {
                        job.stage = Stage::Done;
                    }
                }
            }
            DialEvent::Failed(id) => {
                let job = self.job(id);
                let Stage::Dialling(began) = job.stage else { unreachable!("invariant: it dials") };
                // A dial that begins again is no further attempt.
                job.is_restarted &= job.is_cancelled;
                job.stage = if job.is_restarted { Stage::Ready } else { Stage::Failed(began) };
            }
            DialEvent::Reached => {
                self.give_ups = 0;
                self.retries = DialRetries::default();
            }
            DialEvent::HungUp => {
                self.give_ups = self.give_ups.saturating_add(1);
                self.retries.on_failed(now);
            }
            DialEvent::KeyLost => self.key_lost_at = Some(now),
            DialEvent::WatchedOverStream => {
                self.watch_dials.take_if(|(_, last)| now - *last >= MIN_STABLE_LIFETIME);
            }
            DialEvent::RoutesChanged => {
                for (id, job) in &mut self.jobs {
                    // New addresses are tried soon.
                    if id.reason == DialReason::BetterRoute && job.stage == Stage::BackedOff {
                        *job = Job::default();
                    }
                }
            }
            DialEvent::Closing(id) => self.job(id).closing_since = Some(now),
            DialEvent::Removed => self.is_removed = true,
        }
    }

    /// Returns the next action of a job. Each one may change the input, so the next poll needs a new one.
    pub(crate) fn poll(&mut self, id: JobId, input: &mut Input<'_>) -> Action {
        let mut job = *self.job(id);
        let action = loop {
            match self.step(id, &mut job, input) {
                Some(Action::Wait(deadline)) => break self.limit_wait(&mut job, deadline, input),
                Some(action) => break action,
                None => (),
            }
        };
        *self.job(id) = job;
        if action == Action::End {
            self.remove(id);
        }
        action
    }

    /// Whether messages wait for a dial of `role`.
    pub(crate) fn is_awaited(&self, role: ConnRole) -> bool {
        self.jobs.iter().any(|(id, _)| id.role == role && id.reason.is_for_messages())
    }

    /// Whether the dial of `role` has to end as soon as that is safe.
    pub(crate) fn is_cancelled(&self, role: ConnRole) -> bool {
        self.jobs.iter().any(|(id, job)| id.role == role && job.is_dialling() && job.is_cancelled)
    }

    /// Whether messages were given up or a conn has ended at once, and no route has worked since.
    pub(crate) fn has_failed(&self, routes: &Routes) -> bool {
        self.give_ups > 0 && !routes.has_working()
    }

    pub(crate) fn has_accepted_since(&self, since: Instant) -> bool {
        self.accepted_at >= Some(since)
    }

    /// Takes one step of a job.
    fn step(&mut self, id: JobId, job: &mut Job, input: &mut Input<'_>) -> Step {
        use DialReason::{BetterRoute, NoConn, Transfer};
        let Input { facts, routes, conns, now, .. } = *input;
        let lacks_stream = conns.role_for(id.role.lane()) == Some(ConnRole::Packets);
        match (id.reason, job.stage) {
            (_, Stage::Done) => Some(Action::End),
            _ if self.is_removed => Some(Action::End),
            (Transfer, _) if facts.is_closed && lacks_stream => {
                job.then(Stage::Done, Action::FailTransfers)
            }
            // A close waits only for the dials of its last messages.
            (reason, _) if facts.is_closed && reason != NoConn => Some(Action::End),
            _ if job.due > Some(now) => Some(Action::Wait(job.due)),
            (NoConn, _) => self.deliver(id, job, input),
            (_, Stage::Ready) => self.dial(id, job, now),
            (_, Stage::Dialling(_)) => Some(Action::Wait(None)),
            (BetterRoute, Stage::BackedOff) if !facts.has_better_route => Some(Action::End),
            // A better route is not worth evicting the conn of another peer.
            (BetterRoute, Stage::BackedOff) if facts.has_room && !self.is_awaited(id.role) => {
                job.enter(Stage::Ready)
            }
            (BetterRoute, _) => {
                job.attempt += 1;
                let has_worked = routes.has_worked(id.role.delivery());
                job.pause(search_delay(job.attempt, has_worked, input.rng), Stage::BackedOff, now)
            }
            (Transfer, Stage::New) => job.pause(self.cool_down(input), Stage::Ready, now),
            // When this job has ended, the conn that holds up the transfers requests another one.
            (Transfer, Stage::Failed(_)) if lacks_stream && facts.awaits_route() => {
                job.pause(REDIAL_DELAY, Stage::AwaitedRoute, now)
            }
            (Transfer, Stage::Failed(_)) if lacks_stream => {
                job.then(Stage::Done, Action::FailTransfers)
            }
            (_, Stage::New) => job.enter(Stage::Ready),
            _ => Some(Action::End),
        }
    }

    /// Starts the dial of a job, unless its role has one.
    fn dial(&mut self, id: JobId, job: &mut Job, now: Instant) -> Step {
        let running =
            self.jobs.iter_mut().find(|(other, job)| other.role == id.role && job.is_dialling());
        let Some((other, running)) = running else {
            job.is_cancelled = false;
            return job.then(Stage::Dialling(now), Action::Dial);
        };
        let may_wait = !other.reason.is_for_messages() && !other.reason.is_doubt();
        let takes_over = id.reason.is_for_messages() || (id.reason.is_doubt() && may_wait);
        // Only once, or repeated reasons could keep a slow dial from its end.
        let restarts = !takes_over && !may_wait && !running.is_restarted;
        if (takes_over || restarts) && !running.is_cancelled {
            debug!(?id, running = ?other.reason, restarts, "a further reason cancels a dial");
            running.is_cancelled = true;
            running.is_restarted = restarts;
            return Some(Action::Cancel);
        }
        if takes_over {
            return Some(Action::Wait(None));
        }
        debug!(?id, running = ?other.reason, "a further reason joins a dial");
        job.enter(Stage::Failed(now))
    }

    /// Returns how long to wait after the peer could not be reached, so that frequent sends do not cause frequent
    /// dials.
    fn cool_down(&self, input: &mut Input<'_>) -> Duration {
        if input.facts.has_own_budget() && self.retries.is_fault_over(input.now) {
            return Duration::ZERO;
        }
        let retry = input.facts.retry;
        Retry { cap: retry.cap.min(MAX_COOL_DOWN), ..retry }.wait(self.give_ups, input.rng)
    }

    /// Counts a dial of a watched peer. Returns false during its back-off.
    fn count_watch_dial(&mut self, now: Instant) -> bool {
        let (count, last) = self.watch_dials.unwrap_or((0, now));
        let delay = |earlier| backoff_delay(MIN_WATCH_BACKOFF, MAX_WATCH_BACKOFF, earlier);
        let is_due = now >= last + count.checked_sub(2).map_or(Duration::ZERO, delay);
        if is_due {
            self.watch_dials = Some((count.saturating_add(1), now));
        }
        is_due
    }

    fn job(&mut self, id: JobId) -> &mut Job {
        let found = self.jobs.iter_mut().find(|(known, _)| *known == id);
        &mut found.expect("invariant: a job stays until its driver ends it").1
    }

    fn remove(&mut self, id: JobId) {
        self.jobs.retain(|(known, _)| *known != id);
        // Most peers have no job for most of the time.
        self.jobs.shrink_to_fit();
    }
}

impl Job {
    fn is_dialling(&self) -> bool {
        matches!(self.stage, Stage::Dialling(_))
    }

    /// Goes on with a stage at once.
    fn enter(&mut self, stage: Stage) -> Step {
        self.stage = stage;
        None
    }

    /// Goes on with a stage after a delay.
    fn pause(&mut self, delay: Duration, stage: Stage, now: Instant) -> Step {
        self.due = Some(saturating_add(now, delay));
        self.enter(stage)
    }

    /// Goes on with a stage after an action.
    fn then(&mut self, stage: Stage, action: Action) -> Step {
        self.stage = stage;
        Some(action)
    }
}

/// The longest cool-down after a peer could not be reached.
const MAX_COOL_DOWN: Duration = Duration::from_secs(1);
/// The delay before the third dial in a row of a watched peer. It doubles with each further one.
const MIN_WATCH_BACKOFF: Duration = Duration::from_millis(250);
const MAX_WATCH_BACKOFF: Duration = Duration::from_secs(60);
/// How long a stream has to last to end that back-off.
const MIN_STABLE_LIFETIME: Duration = Duration::from_secs(5);
