//! Picks the member for each attempt of the calls of one protocol, and learns from its outcome. Pure.
//!
//! The members with the lowest [`Rank`] may get the call, and the better of two random ones does. Those of
//! the caller's zone are drawn first.

use std::{mem, time::Duration};

use rand::{RngExt, SeedableRng, rngs::StdRng};
use rumormill_endpoint::RetryBudget;
use rumormill_transport_api::NodeId;
use tokio::time::Instant;

use super::{
    candidates::Candidate,
    health::{Health, LeftOut, Rank},
    hedging::Latencies,
    load::{InFlight, Load, Moment, Sample},
    outcome::Outcome,
    zones::{OtherZones, Queueing},
};

/// The members of a service, with what one caller has learned of them from the calls of one protocol.
#[derive(Debug)]
pub(super) struct Balancer {
    /// By id.
    members: Vec<Member>,
    /// The choice for first attempts, which is kept so that a call need not look at all members.
    choice: Option<Choice>,
    other_zones: OtherZones,
    pub(super) latencies: Latencies,
    pub(super) budget: RetryBudget,
    picks: u64,
    next_serial: u64,
    rng: StdRng,
}

/// The member for an attempt.
#[derive(Clone, Copy, Debug)]
pub(super) struct Pick {
    pub(super) to: NodeId,
    pub(super) rank: Rank,
    pub(super) queueing: Queueing,
}

/// The members that an attempt prefers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Preference {
    None,
    OwnZone,
}

/// An attempt that counts as in flight.
#[derive(Clone, Copy, Debug)]
pub(super) struct Attempt {
    pub(super) to: NodeId,
    pub(super) start: Instant,
    /// The serial of the member, and its record of the attempt; `None` if it is no candidate.
    counted: Option<(u64, InFlight)>,
}

#[derive(Debug)]
struct Member {
    id: NodeId,
    epoch: u64,
    /// Differs from that of any earlier entry for the same id, whose attempts may still end.
    serial: u64,
    is_in_own_zone: bool,
    is_suspected: bool,
    is_reserve: bool,
    health: Health,
    load: Load,
}

/// The indices of the members that may get an attempt.
#[derive(Debug, Default)]
struct Choice {
    all: Vec<usize>,
    /// The healthy ones among them that are in the caller's zone.
    own_zone: Vec<usize>,
    /// When the rank of a member changes by itself.
    expiry: Option<Instant>,
}

impl Balancer {
    pub(super) fn new(seed: u64) -> Self {
        Self {
            members: Vec::new(),
            choice: None,
            other_zones: OtherZones::default(),
            latencies: Latencies::default(),
            budget: RetryBudget::new(RETRIES_PER_THOUSAND_CALLS, MAX_SAVED_RETRIES),
            picks: 0,
            next_serial: 0,
            rng: StdRng::seed_from_u64(seed),
        }
    }

    /// Replaces the members by candidates that are sorted by id. What is known of those that stay is kept.
    pub(super) fn set_candidates(&mut self, own_zone: Option<&str>, candidates: &[Candidate]) {
        let mut old = mem::take(&mut self.members).into_iter().peekable();
        for &Candidate { id, ref zone, epoch, is_suspected, is_reserve } in candidates {
            while old.next_if(|member| member.id < id).is_some() {}
            let (serial, health, load) = match old.next_if(|member| member.id == id) {
                Some(old) if old.epoch == epoch && old.is_reserve == is_reserve => {
                    (old.serial, old.health, old.load)
                }
                _ => {
                    self.next_serial += 1;
                    (self.next_serial, Health::default(), Load::default())
                }
            };
            let is_in_own_zone = own_zone.is_some() && zone.as_deref() == own_zone;
            let member = Member {
                id,
                epoch,
                serial,
                is_in_own_zone,
                is_suspected,
                is_reserve,
                health,
                load,
            };
            self.members.push(member);
        }
        self.choice = None;
    }

    /// Returns the better of two random members that are not among `tried`.
    pub(super) fn pick(
        &mut self,
        preference: Preference,
        tried: &[NodeId],
        now: Instant,
    ) -> Option<Pick> {
        let moment = self.moment(now);
        let for_retry;
        let choice = if tried.is_empty() {
            self.choice.take_if(|choice| choice.expiry.is_some_and(|expiry| expiry <= now));
            self.choice.get_or_insert_with(|| Choice::among(&self.members, tried, moment))
        } else {
            for_retry = Choice::among(&self.members, tried, moment);
            &for_retry
        };
        let mut draw = |indices| better_of_two(&self.members, indices, moment, &mut self.rng);
        if preference == Preference::None
            || choice.own_zone.is_empty()
            || choice.own_zone.len() == choice.all.len()
            || self.other_zones.take_probe(moment)
        {
            return Some(draw(&choice.all)?.pick(tried, now));
        }
        let with_precedence = |own: &Member| {
            let queueing = self.other_zones.yield_to(&own.load, moment)?;
            Some(Pick { queueing, ..own.pick(tried, now) })
        };
        if let Some(pick) = draw(&choice.own_zone).and_then(with_precedence) {
            return Some(pick);
        }
        // A member without precedence still gets its share, or it could never regain it.
        let any = draw(&choice.all)?;
        let own = if any.is_in_own_zone { None } else { draw(&choice.own_zone) };
        own.and_then(with_precedence).or_else(|| Some(any.pick(tried, now)))
    }

    /// Returns the first member of `order` with the lowest rank that is not among `tried`.
    pub(super) fn pick_in_order(
        &self,
        order: &[NodeId],
        tried: &[NodeId],
        now: Instant,
    ) -> Option<Pick> {
        let pick = |&to: &NodeId| match self.get(to) {
            Some(member) => member.pick(tried, now),
            None => Pick { to, rank: Rank::NoCandidate, queueing: Queueing::Allowed },
        };
        order.iter().filter(|id| !tried.contains(id)).map(pick).min_by_key(|pick| pick.rank)
    }

    /// Counts an attempt as in flight, until [`end`](Self::end).
    pub(super) fn begin(&mut self, to: NodeId, now: Instant) -> Attempt {
        let moment = self.moment(now);
        self.picks += 1;
        let counted = self.index(to).map(|index| {
            let member = &mut self.members[index];
            self.choice.take_if(|_| member.is_reserve);
            (member.serial, member.load.begin(moment))
        });
        Attempt { to, start: now, counted }
    }

    /// Counts the end of an attempt. Returns whether that leaves its member out.
    pub(super) fn end(
        &mut self,
        attempt: Attempt,
        outcome: Outcome,
        now: Instant,
    ) -> Option<LeftOut> {
        let time = now - attempt.start;
        let has_given_up = matches!(outcome, Outcome::Abandoned | Outcome::TimedOut);
        let is_overdue =
            time > if has_given_up { self.latencies.min_wait() } else { self.latencies.limit() };
        // The caller has not waited for as long as a healthy member may take.
        let outcome = if has_given_up && !is_overdue { Outcome::Inconclusive } else { outcome };
        if matches!(outcome, Outcome::Opened | Outcome::Replied)
            || (outcome == Outcome::Rejected && is_overdue)
        {
            self.latencies.record(time);
        }
        let sample = match outcome {
            // Its time shows the distance and not the load, so all streams would gather at the nearest member.
            Outcome::Opened => Some(Sample::Reply(Duration::ZERO)),
            Outcome::Replied => Some(Sample::Reply(time)),
            Outcome::Busy | Outcome::Full | Outcome::Inconclusive | Outcome::Refused => None,
            // A quick error does not count as a quick reply.
            _ => Some(Sample::Error(is_overdue.then_some(time))),
        };

        let (serial, in_flight) = attempt.counted?;
        let index = self.index(attempt.to)?;
        let member = Some(&mut self.members[index]).filter(|member| member.serial == serial)?;
        member.load.end(in_flight, outcome, sample, now);
        match sample {
            Some(sample) if member.is_in_own_zone => self.other_zones.record_own(sample),
            Some(sample) => self.other_zones.record(sample),
            None => (),
        }
        let state = |health: &Health| (health.rank(now), health.failing_until(now).is_some());
        let before = state(&member.health);
        let left_out = member.health.record(outcome, now, &mut self.rng);
        if state(&member.health) != before || member.is_reserve {
            self.choice = None;
        }
        left_out
    }

    pub(super) fn is_suspected(&self, id: NodeId) -> bool {
        self.get(id).is_some_and(|member| member.is_suspected)
    }

    /// Whether a member is suspected, or takes no more calls.
    pub(super) fn is_gone(&self, id: NodeId) -> bool {
        self.get(id).is_none_or(|member| member.is_suspected)
    }

    fn moment(&self, now: Instant) -> Moment {
        let members = self.members.len() as u64;
        Moment { now, picks: self.picks, members, limit: self.latencies.limit() }
    }

    /// A reserve counts as gone, so an attempt that is lost on it costs nothing of the retry budget.
    fn get(&self, id: NodeId) -> Option<&Member> {
        self.members.get(self.index(id)?).filter(|member| !member.is_reserve)
    }

    fn index(&self, id: NodeId) -> Option<usize> {
        self.members.binary_search_by(|member| member.id.cmp(&id)).ok()
    }
}

impl Member {
    fn pick(&self, tried: &[NodeId], now: Instant) -> Pick {
        Pick { to: self.id, rank: self.rank(tried, now), queueing: Queueing::Allowed }
    }

    /// A reserve may still be broken, so it gets one call at a time, and another one for each reply in a row.
    fn has_earned_call(&self, moment: Moment) -> bool {
        let earned = if self.load.is_silent(moment) { 0 } else { self.health.replies() };
        self.load.in_flight() <= earned
    }

    /// Only a first attempt finds out whether a member has recovered, so a call meets few that have not.
    fn rank(&self, tried: &[NodeId], now: Instant) -> Rank {
        let rank = if tried.is_empty() { self.health.rank(now) } else { self.health.last_rank() };
        if self.is_suspected { rank.max(Rank::Suspected) } else { rank }
    }
}

impl Choice {
    fn among(members: &[Member], tried: &[NodeId], moment: Moment) -> Self {
        let now = moment.now;
        let changes =
            |member: &Member| [member.health.avoided_until(now), member.health.failing_until(now)];
        let expiry = members.iter().flat_map(changes).flatten().min();
        let mut choice = Self { expiry, ..Self::default() };
        let needs_reserve = members
            .iter()
            .all(|member| member.is_reserve || member.health.failing_until(now).is_some());
        let usable = members.iter().enumerate().filter(|(_, member)| {
            !member.is_reserve || (needs_reserve && member.has_earned_call(moment))
        });
        let untried = usable.clone().filter(|(_, member)| !tried.contains(&member.id));
        let ranks = untried.map(|(index, member)| (index, member.rank(tried, now)));
        let lowest = ranks.clone().map(|(_, rank)| rank).min();
        // As in Envoy's panic mode: if most members fail, the calls are the likely cause, and the few others
        // could not carry them all.
        let failing = ranks.clone().filter(|(_, rank)| *rank == Rank::Failing).count();
        let takes_failing = tried.is_empty() && failing > usable.count() / 2;
        for (index, rank) in ranks {
            if Some(rank) == lowest || (takes_failing && rank == Rank::Failing) {
                choice.all.push(index);
            }
            if rank == Rank::Healthy && members[index].is_in_own_zone {
                choice.own_zone.push(index);
            }
        }
        choice
    }
}

fn better_of_two<'a>(
    members: &'a [Member],
    indices: &[usize],
    moment: Moment,
    rng: &mut StdRng,
) -> Option<&'a Member> {
    let len = indices.len();
    if len < 2 {
        return members.get(*indices.first()?);
    }
    let position = rng.random_range(0..len);
    let mut better = &members[indices[position]];
    let mut worse = &members[indices[(position + rng.random_range(1..len)) % len]];
    if worse.load.is_lower_than(&better.load, moment) {
        mem::swap(&mut better, &mut worse);
    }
    Some(if rng.random_bool(better.load.odds_against(&worse.load, moment)) {
        better
    } else {
        worse
    })
}

const RETRIES_PER_THOUSAND_CALLS: u32 = 100;
/// The retries with which a protocol begins, and the most that it saves up.
const MAX_SAVED_RETRIES: u32 = 20;
