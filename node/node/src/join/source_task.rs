//! The tasks of one source: one asks it and keeps its last list, the other announces the node.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::{Duration, SystemTime},
};

use rand::seq::SliceRandom;
use rumormill_discovery::{Announcement, AnySource, Candidate};
use rumormill_primitives::{LogLimiter, sync::Mutex};
use rumormill_transport_api::{Addr, NodeId};
use tokio::{
    sync::{Notify, watch},
    time::{Instant, sleep_until, timeout, timeout_at},
};
use tracing::{debug, info, warn};

use super::screen::{Screen, Screened};

/// What the tasks of a source share with the join loop.
pub(super) struct SourceHandle {
    name: Box<str>,
    pub(super) origin: Origin,
    interval: Duration,
    wanted: Notify,
    gains: watch::Sender<u64>,
    state: Mutex<State>,
}

/// How a node has come by a source.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Origin {
    Config(Addr),
    Program,
    Remembered,
}

/// What a source of addresses has found.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct SourceStatus {
    /// The source as the configuration names it, or `remembered` for the members in the state directory.
    pub source: Box<str>,
    /// When the node has last asked it.
    pub asked_at: Option<SystemTime>,
    /// The number of addresses in its list. After a problem, this includes those of its last good answer.
    pub found: usize,
    /// The number of those that are not dialled, since `reach` denies them or their name is not resolved.
    pub skipped: usize,
    /// What is wrong with its last answer or with the announcement, and what to do about it.
    pub problem: Option<Box<str>>,
}

/// The latest answer of a source.
#[derive(Clone, Debug, Default)]
pub(super) struct Answer {
    /// The candidates that may be dialled. None has a host name.
    pub(super) candidates: Arc<[Candidate]>,
    /// Whether the source may know further nodes.
    pub(super) is_incomplete: bool,
    /// Whether the source is being asked.
    pub(super) is_busy: bool,
    pub(super) is_remembered: bool,
}

struct State {
    answer: Answer,
    status: SourceStatus,
    announce_problem: Option<Box<str>>,
    fresh_until: Instant,
    limiter: LogLimiter<String>,
}

/// What the task keeps from one answer to the next.
#[derive(Default)]
struct Memory {
    /// The last answer without a problem.
    good: Vec<Candidate>,
    /// The addresses of the names in the last list.
    resolved: BTreeMap<Addr, Vec<Addr>>,
}

impl SourceHandle {
    pub(super) fn new(
        name: Box<str>,
        origin: Origin,
        interval: Duration,
        gains: watch::Sender<u64>,
    ) -> Self {
        let state = Mutex::new(State {
            answer: Answer { is_remembered: origin == Origin::Remembered, ..Answer::default() },
            status: SourceStatus { source: name.clone(), ..SourceStatus::default() },
            announce_problem: None,
            fresh_until: Instant::now(),
            limiter: LogLimiter::new(MAX_PROBLEM_KINDS),
        });
        Self { name, origin, interval, wanted: Notify::new(), gains, state }
    }

    pub(super) fn status(&self) -> SourceStatus {
        let state = self.state.lock();
        let problem = state.status.problem.clone().or_else(|| state.announce_problem.clone());
        SourceStatus { problem, ..state.status.clone() }
    }

    pub(super) fn answer(&self) -> Answer {
        self.state.lock().answer.clone()
    }

    pub(super) fn is_stale(&self) -> bool {
        Instant::now() >= self.state.lock().fresh_until
    }

    /// Has the source asked, unless that is under way.
    pub(super) fn ask(&self) {
        if !std::mem::replace(&mut self.state.lock().answer.is_busy, true) {
            self.wanted.notify_one();
        }
    }

    /// Asks the source when that is wanted, and when it has changed.
    pub(super) async fn run(self: Arc<Self>, source: AnySource, screen: Arc<Screen>) {
        let mut memory = Memory::default();
        loop {
            tokio::select! {
                biased;
                () = self.wanted.notified() => (),
                () = source.changed() => drop(timeout(CHANGE_DELAY, self.wanted.notified()).await),
            }
            self.refresh(&source, &screen, &mut memory).await;
        }
    }

    /// Announces the node now, and whenever its addresses change.
    pub(super) async fn announce(
        self: Arc<Self>,
        source: AnySource,
        node: NodeId,
        mut advertised: watch::Receiver<Vec<Addr>>,
    ) {
        loop {
            let announcement = Announcement::new(node, advertised.borrow_and_update().clone());
            let error = source.announce(&announcement).await.err();
            let problem = error.map(|error| format!("this node is not announced: {error}"));
            self.state.lock().announce_problem = problem.as_deref().map(Box::from);
            if let Some(problem) = problem {
                self.log(&problem);
                sleep_until(Instant::now() + self.interval).await;
            } else if advertised.changed().await.is_err() {
                return;
            }
        }
    }

    async fn refresh(&self, source: &AnySource, screen: &Screen, memory: &mut Memory) {
        {
            let mut state = self.state.lock();
            (state.answer.is_busy, state.status.asked_at) = (true, Some(SystemTime::now()));
            state.fresh_until = Instant::now() + self.interval;
        }
        let (mut listed, problem) = self.list(source, &mut memory.good).await;
        let found = listed.len();
        if found > MAX_SAMPLE {
            listed.shuffle(&mut rand::rng());
            listed.truncate(MAX_SAMPLE);
        }
        memory.resolved.retain(|name, _| listed.iter().any(|candidate| candidate.addr == *name));
        let mut names = screen.look_up(&listed);
        let deadline = Instant::now() + source.timeout();
        // No address waits for the look-up of another.
        while !names.is_done() && Instant::now() < deadline {
            self.publish(screen.apply(&listed, &memory.resolved).allowed);
            let until = deadline.min(Instant::now() + PUBLISH_INTERVAL);
            timeout_at(until, names.finish(&mut memory.resolved)).await.unwrap_or_default();
        }
        self.finish(found, screen.apply(&listed, &memory.resolved), problem);
    }

    /// Returns the list of the source. With a problem, it has the last good one, too.
    async fn list(
        &self,
        source: &AnySource,
        good: &mut Vec<Candidate>,
    ) -> (Vec<Candidate>, Option<String>) {
        match source.candidates().await {
            Ok(found) if found.is_empty() && self.origin != Origin::Remembered => {
                (good.clone(), Some(EMPTY.into()))
            }
            Ok(found) => {
                good.clone_from(&found);
                (found, None)
            }
            Err(error) => {
                let all: BTreeSet<_> = error.found().iter().chain(&*good).collect();
                (all.into_iter().cloned().collect(), Some(error.to_string()))
            }
        }
    }

    fn finish(&self, found: usize, screened: Screened, problem: Option<String>) {
        let Screened { allowed, skipped, reason } = screened;
        let problem = problem.or(reason);
        problem.iter().for_each(|problem| self.log(problem));
        let mut state = self.state.lock();
        if problem.is_none() && state.status.problem.is_some() {
            info!(source = &*self.name, found, "the source works again");
        }
        (state.status.found, state.status.skipped) = (found, skipped);
        (state.answer.is_incomplete, state.answer.is_busy) = (problem.is_some(), false);
        state.status.problem = problem.map(Box::from);
        self.publish_in(&mut state, allowed);
    }

    fn publish(&self, candidates: Vec<Candidate>) {
        self.publish_in(&mut self.state.lock(), candidates);
    }

    fn publish_in(&self, state: &mut State, candidates: Vec<Candidate>) {
        let known: BTreeSet<_> = state.answer.candidates.iter().collect();
        let has_new = candidates.iter().any(|candidate| !known.contains(candidate));
        state.answer.candidates = candidates.into();
        self.gains.send_modify(|gains| *gains += u64::from(has_new));
    }

    /// Warns once for each kind of problem, and later ever more rarely.
    fn log(&self, problem: &str) {
        let kind = problem.chars().filter(|c| !c.is_ascii_digit()).collect();
        let source = &*self.name;
        let admitted = self.state.lock().limiter.admit(kind, Instant::now());
        match admitted {
            Some(unlogged) => warn!(source, problem, "discovery has a problem{unlogged}"),
            None => debug!(source, problem, "discovery has a problem"),
        }
    }
}

const EMPTY: &str = "the list is empty; have it name some members, or this node if it is the first";
/// The candidates of a list that are used. Of a longer list, each answer takes a new random sample.
const MAX_SAMPLE: usize = 256;
/// How long a change waits for further ones.
const CHANGE_DELAY: Duration = Duration::from_millis(200);
/// How often the names that are resolved so far reach the join loop.
const PUBLISH_INTERVAL: Duration = Duration::from_millis(250);
const MAX_PROBLEM_KINDS: usize = 16;
