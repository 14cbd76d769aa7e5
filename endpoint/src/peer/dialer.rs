//! Decides when a peer is dialled, when it is tried again, and when its messages are given up. Pure.
//!
//! Each reason for a dial becomes a *job*. A driver [polls](Dialer::poll) the job with the present [`Facts`], does
//! what the returned [`Action`] says, and polls again. Nothing here reads a clock, waits or takes a lock.
//!
//! | reason | its job |
//! |---|---|
//! | `NoConn` | dials with retries, lets other conns substitute, and gives up ([`delivery`]) |
//! | `BetterRoute` | dials with a back-off, as long as there is a better route |
//! | `Transfer` | dials once after the cool-down, and otherwise fails the transfers |
//! | all others | dials once |

mod delivery;
pub(crate) mod facts;
pub(crate) mod retries;

use std::time::Duration;

use rand::rngs::StdRng;
use rumormill_transport_api::backoff_delay;
use tokio::time::Instant;

use self::{
    delivery::Bridge,
    facts::{Better, Facts},
    retries::SharedRetries,
};
use crate::{
    connect::local_faults::REDIAL_DELAY,
    peer::{conns::ConnRole, route::health::search_delay},
    retry::{Retry, RetryBudget},
};

/// The jobs that dial one peer, and what earlier dials have left.
#[derive(Debug, Default)]
pub(crate) struct Dialer {
    jobs: Vec<Job>,
    last_id: u32,
    /// How often in a row messages were given up or a conn has ended at once.
    failures: u32,
    /// Pays for the retries of a channel or of bulk messages, so that a dead address takes none from others.
    budget: RetryBudget,
    /// The dials of a watched peer since its stream has lasted, and when the last one began.
    watch_dials: Option<(u32, Instant)>,
    accepted_at: Option<Instant>,
    extended_at: Option<Instant>,
    key_lost_at: Option<Instant>,
    is_closed: bool,
}

/// Why a peer is dialled.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum DialReason {
    /// Messages wait, and no conn carries them.
    NoConn,
    /// There may be a better route than that of the current conn.
    BetterRoute,
    /// The session key has to be renewed soon.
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

/// Names a job, and says what it dials.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct JobId {
    number: u32,
    pub(crate) role: ConnRole,
    pub(crate) reason: DialReason,
}

/// What has happened to a peer, or to one of its jobs.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Event {
    /// A listener has accepted a dial, whose handshake is still to come.
    DialAccepted,
    /// A handshake over datagrams has got a reply, and so more time.
    DialExtended,
    /// A conn is in use, or the peer has returned.
    Reached,
    /// A conn has ended just after its handshake.
    HungUp,
    /// A conn was closed because it had no usable key.
    KeyLost,
    /// A watched peer has its stream.
    WatchedOverStream,
    /// The peer was removed.
    Removed,
    /// The preparation of an [attempt](Action::BeginAttempt) has ended.
    Prepared(JobId),
    /// The dial of this job has opened a conn.
    Connected(JobId),
    DialFailed(JobId),
    /// The addresses of the peer have changed while this job [waited](Wake::Routes) for that.
    RoutesChanged(JobId),
    /// The endpoint is closed, and the time for the last dials of this job begins.
    Closing(JobId),
}

/// What the driver of a job has to do next.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Action {
    /// Note which messages are queued, and look up the address of a channel. Perhaps request the other kind of conn.
    BeginAttempt {
        with_substitute: bool,
    },
    Dial,
    /// Let other roles carry the lane. Those without a conn count only if they may be dialled.
    Substitute {
        may_be_dialled: bool,
    },
    /// Report that messages wait in vain, so that gossip asks a relay.
    ReportStuck,
    /// Report that, too, and move the messages to a better peer of the same node.
    Reroute,
    CountRetry,
    /// Drop the messages that have had an attempt. It is news unless the peer had failed before.
    GiveUp {
        is_news: bool,
    },
    /// Drop all messages, since the time of a close is over.
    GiveUpAll {
        is_news: bool,
    },
    FailTransfers,
    /// Poll again at the deadline, or after an event of this job.
    Wait(Option<Instant>, Wake),
    /// The job is over, and its dial is cancelled.
    End,
}

/// Which changes of the peer end a [wait](Action::Wait) early.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Wake {
    Never,
    Conns,
    Routes,
}

/// All that a poll reads or uses up beside the dialer.
pub(crate) struct Input<'a> {
    pub(crate) facts: &'a Facts,
    pub(crate) now: Instant,
    pub(crate) rng: &'a mut StdRng,
    pub(crate) shared_retries: &'a mut SharedRetries,
}

#[derive(Clone, Copy, Debug)]
struct Job {
    id: JobId,
    stage: Stage,
    attempt: u32,
    /// Set during an attempt for waiting messages.
    bridge: Option<Bridge>,
    /// Whether its attempts have begun after the close.
    is_last_round: bool,
    closing_since: Option<Instant>,
}

/// How far a job has come. Only that for waiting messages passes all stages.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    New,
    Substituted,
    CoolDown(Instant),
    Scheduling,
    Backoff(Instant),
    /// The pause during a fault of this host.
    AwaitingRoute(Instant),
    Preparing,
    Prepared,
    /// Its dial runs since this time.
    Dialling(Instant),
    /// The dial that began at this time has failed.
    Failed(Instant),
    Rerouted,
    Done,
}

impl DialReason {
    /// Whether the program or gossip has messages that wait for this dial.
    pub(crate) fn has_waiting(self) -> bool {
        matches!(self, Self::NoConn | Self::Transfer)
    }

    fn is_search(self) -> bool {
        matches!(self, Self::BetterRoute | Self::UntriedRoutes)
    }
}

impl JobId {
    /// Whether this job makes a further one needless.
    fn covers(self, role: ConnRole, reason: DialReason) -> bool {
        match reason {
            DialReason::NoConn | DialReason::Transfer => {
                self.role == role && self.reason.has_waiting()
            }
            DialReason::BetterRoute | DialReason::UntriedRoutes => {
                self.role == role && self.reason.is_search()
            }
            DialReason::Watch => self.reason == reason,
            DialReason::NewKey | DialReason::Doubt | DialReason::Overdue(_) => false,
        }
    }
}

impl Dialer {
    /// Adds a job, unless another one covers it. The caller has to start its driver.
    #[must_use]
    pub(crate) fn request(
        &mut self,
        role: ConnRole,
        reason: DialReason,
        now: Instant,
    ) -> Option<JobId> {
        let is_covered = self.jobs.iter().any(|job| job.id.covers(role, reason));
        if self.is_closed
            || is_covered
            || (reason == DialReason::Watch && !self.count_watch_dial(now))
        {
            return None;
        }
        self.last_id = self.last_id.wrapping_add(1);
        let id = JobId { number: self.last_id, role, reason };
        self.jobs.push(Job {
            id,
            stage: Stage::New,
            attempt: 0,
            bridge: None,
            is_last_round: false,
            closing_since: None,
        });
        Some(id)
    }

    pub(crate) fn handle(&mut self, event: Event, now: Instant) {
        match event {
            Event::DialAccepted => self.accepted_at = Some(now),
            Event::DialExtended => self.extended_at = Some(now),
            Event::KeyLost => self.key_lost_at = Some(now),
            Event::Reached => {
                self.failures = 0;
                self.budget = RetryBudget::default();
            }
            Event::HungUp => self.failures = self.failures.saturating_add(1),
            Event::WatchedOverStream => {
                self.watch_dials.take_if(|(_, last)| now - *last >= MIN_STABLE_LIFETIME);
            }
            Event::Removed => self.is_closed = true,
            Event::Prepared(id) => self.update(id, |job| job.stage = Stage::Prepared),
            Event::Connected(id) => self.remove(id),
            Event::DialFailed(id) => self.update(id, |job| {
                debug_assert!(matches!(job.stage, Stage::Dialling(_)), "no dial of {job:?} runs");
                if let Stage::Dialling(began) = job.stage {
                    job.stage = Stage::Failed(began);
                }
            }),
            // New addresses are tried soon.
            Event::RoutesChanged(id) => self.update(id, |job| {
                job.attempt = 0;
                job.stage = Stage::New;
            }),
            Event::Closing(id) => self.update(id, |job| job.closing_since = Some(now)),
        }
    }

    /// Returns the next action of a job. Each one may change the facts, so the next poll needs new ones.
    pub(crate) fn poll(&mut self, id: JobId, input: &mut Input<'_>) -> Action {
        let Some(mut job) = self.jobs.iter().copied().find(|job| job.id == id) else {
            return Action::End;
        };
        let action = loop {
            let action = match id.reason {
                _ if job.stage == Stage::Done => Some(Action::End),
                DialReason::NoConn => self.deliver(&mut job, input),
                DialReason::Transfer => self.dial_for_transfers(&mut job, input),
                // A close must not wait for the others.
                _ if input.facts.is_closed => Some(Action::End),
                DialReason::BetterRoute => self.search(&mut job, input),
                _ => job.dial_once(input.now),
            };
            if let Some(action) = action {
                break action;
            }
        };
        if action == Action::End {
            self.remove(id);
        } else {
            self.update(id, |known| *known = job);
        }
        action
    }

    /// Whether messages wait for a dial of `role`.
    pub(crate) fn is_awaited(&self, role: ConnRole) -> bool {
        self.jobs.iter().any(|job| job.id.covers(role, DialReason::NoConn))
    }

    /// Whether messages were given up or a conn has ended at once, since the peer was last reached.
    pub(crate) fn has_failures(&self) -> bool {
        self.failures > 0
    }

    pub(crate) fn has_accepted_since(&self, since: Instant) -> bool {
        self.accepted_at >= Some(since)
    }

    fn search(&self, job: &mut Job, input: &mut Input<'_>) -> Option<Action> {
        let Input { facts, now, .. } = *input;
        match job.stage {
            Stage::Dialling(_) => Some(Action::Wait(None, Wake::Never)),
            Stage::Backoff(until) if now < until => Some(Action::Wait(Some(until), Wake::Routes)),
            Stage::Backoff(_) => match facts.better {
                Better::None => Some(Action::End),
                // A better route is not worth evicting the conn of another peer.
                Better::Usable if facts.has_room && !self.is_awaited(job.id.role) => job.dial(now),
                Better::Usable | Better::Avoided => job.enter(Stage::New),
            },
            _ => {
                job.attempt += 1;
                let delay = search_delay(job.attempt, facts.own.has_worked, input.rng);
                job.enter(Stage::Backoff(now + delay))
            }
        }
    }

    /// Dials a stream for the transfers that wait while datagrams carry their lane. They fail without one.
    fn dial_for_transfers(&self, job: &mut Job, input: &mut Input<'_>) -> Option<Action> {
        let Input { facts, now, .. } = *input;
        match job.stage {
            Stage::AwaitingRoute(until) if now < until && !facts.is_closed => {
                Some(Action::Wait(Some(until), Wake::Never))
            }
            // The transfers request another dial when this one has ended.
            Stage::AwaitingRoute(_) => Some(Action::End),
            Stage::Failed(_) if !facts.is_carried_by_datagrams => Some(Action::End),
            Stage::Failed(_) if facts.awaits_route() => {
                job.enter(Stage::AwaitingRoute(now + REDIAL_DELAY))
            }
            Stage::Failed(_) => job.finish(Action::FailTransfers),
            _ if facts.is_closed => job.enter(Stage::Failed(now)),
            Stage::New => job.enter(Stage::CoolDown(now + self.cool_down(input))),
            Stage::CoolDown(until) if now < until => Some(Action::Wait(Some(until), Wake::Never)),
            _ => job.dial_once(now),
        }
    }

    /// Returns how long to wait after the peer could not be reached, so that frequent sends do not cause frequent
    /// dials.
    fn cool_down(&self, input: &mut Input<'_>) -> Duration {
        let retry = input.facts.retry;
        Retry { cap: retry.cap.min(MAX_COOL_DOWN), ..retry }.wait(self.failures, input.rng)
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

    fn update(&mut self, id: JobId, change: impl FnOnce(&mut Job)) {
        self.jobs.iter_mut().find(|job| job.id == id).map(change);
    }

    fn remove(&mut self, id: JobId) {
        self.jobs.retain(|job| job.id != id);
        // Most peers have no job for most of the time.
        self.jobs.shrink_to_fit();
    }
}

/// Each of these is a step, which returns `None` if the next one can follow at once.
impl Job {
    fn enter(&mut self, stage: Stage) -> Option<Action> {
        self.stage = stage;
        None
    }

    fn finish(&mut self, action: Action) -> Option<Action> {
        self.stage = Stage::Done;
        Some(action)
    }

    fn dial(&mut self, now: Instant) -> Option<Action> {
        self.stage = Stage::Dialling(now);
        Some(Action::Dial)
    }

    fn dial_once(&mut self, now: Instant) -> Option<Action> {
        match self.stage {
            Stage::Dialling(_) => Some(Action::Wait(None, Wake::Never)),
            Stage::Failed(_) => Some(Action::End),
            _ => self.dial(now),
        }
    }
}

/// The longest cool-down after a peer could not be reached.
const MAX_COOL_DOWN: Duration = Duration::from_secs(1);
/// The delay before the third dial in a row of a watched peer. It doubles with each further one.
const MIN_WATCH_BACKOFF: Duration = Duration::from_millis(250);
const MAX_WATCH_BACKOFF: Duration = Duration::from_secs(60);
/// How long a stream has to last to end that back-off.
const MIN_STABLE_LIFETIME: Duration = Duration::from_secs(5);
